//! What the simulator of clocks leaves out: older States, contradicting hosts, and the limits of a certificate's dates.

use proto_model::event::EventKind;
use proto_model::id::{BlobDigest, NodeId, ServiceKey};
use proto_model::revision::{Time, Wall};
use proto_model::spec::Retention;
use proto_model::wall_clock::{DOUBTED_FOR_MS, JUMP_MIN_MS};

use super::world::{World, stamped};
use crate::clock_watch::ClockWatch;
use crate::copies::backup::safe_retention;
use crate::model::gateway::{GatewayState, KeyAndChain, ManagedCertificate, OrderFailure};
use crate::model::job::JobRecord;
use crate::model::{Grant, Token};
use crate::networking::certificates::{CertificateStep, LOCAL_BACKDATED_MS, LOCAL_LIFE_MS, next_step};
use crate::{Command, STATE_VERSION, Stamped, State, apply};

const BEGIN_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;
const YEAR_MS: u64 = 365 * DAY_MS;

fn cluster(version: u32) -> State {
    let mut world = World::of_version(version, None);
    (1..=2).for_each(|id| world.register(id, &format!("h{id}"), &[]));
    write(&mut world.0, 0, 0, Command::RaiseVersion { to: version });
    world.0
}

fn write(state: &mut State, at: u64, ahead_ms: u64, command: Command) {
    apply(state, &Stamped { at: Time(at), ..stamped(BEGIN_MS + at + ahead_ms, command) });
}

fn note(differing: &[u64]) -> Command {
    Command::NoteClocks { jumped_ms: None, differences: differing.iter().map(|id| (NodeId(*id), -1 << 30)).collect() }
}

#[test]
fn state_12_follows_no_jump() {
    let mut state = cluster(12);
    let events = state.events_made();
    for ahead_ms in [YEAR_MS, 0] {
        write(&mut state, 1, ahead_ms, Command::RaiseVersion { to: 12 });
        assert_eq!((state.clocks(), state.events_made()), (&Default::default(), events));
    }
    assert_eq!(ClockWatch::default().look(&state, Time(2), Time(2), Wall(BEGIN_MS + YEAR_MS)), None);
}

#[test]
fn a_doubt_stays_while_half_of_the_hosts_contradict_the_leader() {
    let mut state = cluster(STATE_VERSION);
    write(&mut state, 1, YEAR_MS, note(&[2]));
    assert!(state.events().any(|event| event.kind == EventKind::ClockGap));
    write(&mut state, 2 * DOUBTED_FOR_MS, YEAR_MS, note(&[]));
    assert_eq!(state.earliest(state.wall()), Wall(BEGIN_MS + 2 * DOUBTED_FOR_MS));
    write(&mut state, 2 * DOUBTED_FOR_MS, YEAR_MS, note(&[]));
    assert_eq!(state.earliest(state.wall()), state.wall());
}

#[test]
fn a_late_heartbeat_and_a_clock_at_the_limit_raise_no_series_of_events() {
    let (mut state, mut watch) = (cluster(STATE_VERSION), ClockWatch::default());
    let ahead = [0, YEAR_MS, 0].into_iter().chain([JUMP_MIN_MS + 9; 9]).chain([JUMP_MIN_MS - 9; 9]).chain([0; 9]);
    let mut written = Vec::new();
    for (second, ahead_ms) in (1..).zip(ahead) {
        let (now, wall) = (Time(second * 1_000), Wall(BEGIN_MS + second * 1_000));
        watch.hear(NodeId(2), Wall(wall.0 + ahead_ms), now, wall);
        if let Some(command) = watch.look(&state, now, now, wall) {
            write(&mut state, now.0, 0, command);
            written.extend(state.events().last().map(|event| (second, event.kind.clone())));
        }
    }
    assert_eq!(written, [(9, EventKind::ClockDiffers), (27, EventKind::ClockAgrees)]);
}

#[test]
fn a_certificate_and_a_pause_from_a_clock_that_was_ahead_are_not_waited_for() {
    let (mut gateway, blob) = (GatewayState::default(), BlobDigest(String::new()));
    gateway.settings.acme.directory = Some("https://acme.test".to_owned());
    let mut step = |name: &str, ahead_ms: u64, pause_ms: u64| {
        let content = KeyAndChain { key: blob.clone(), chain: blob.clone() };
        let (expires_at, retry_at) = (Wall(BEGIN_MS + ahead_ms + LOCAL_LIFE_MS), Wall(BEGIN_MS + pause_ms));
        let failure = Some(OrderFailure { message: String::new(), in_a_row: 1, retry_at });
        let local =
            ManagedCertificate { content, directory: None, expires_at, renew_at: expires_at, order: None, failure };
        gateway.certificates.insert(name.to_owned(), local);
        next_step(&gateway, name, true, Wall(BEGIN_MS))
    };
    assert_eq!(step("a.localhost", LOCAL_BACKDATED_MS, 0), None);
    assert_eq!(step("a.localhost", LOCAL_BACKDATED_MS + 1, 0), Some(CertificateStep::IssueLocally));
    assert_eq!([7 * 86_400_000, YEAR_MS].map(|ms| step("a.test", 0, ms)), [None, Some(CertificateStep::Order)]);
}

fn token(id: u64) -> Command {
    let (hash, grant, history) = ("0".repeat(64), Grant::Agent, Default::default());
    Command::PutToken {
        token: Token { id, hash, grant, uses: 1, used: 0, made: Wall(0), expires: Wall(DAY_MS), history },
    }
}

#[test]
fn a_token_keeps_its_remaining_time_through_a_jump_back_and_the_return() {
    let left_ms = |state: &State, id| state.token(id).unwrap().expires.0.saturating_sub(state.wall().0);
    for lasts_ms in [4_000, 2 * DOUBTED_FOR_MS] {
        let mut state = cluster(STATE_VERSION);
        write(&mut state, 0, 10 * DAY_MS, token(1));
        write(&mut state, 9, 8 * DAY_MS, token(2));
        assert_eq!([1, 2].map(|id| left_ms(&state, id)), [DAY_MS - 9, DAY_MS]);
        for ahead_ms in [8 * DAY_MS, 10 * DAY_MS] {
            write(&mut state, lasts_ms, ahead_ms, note(&[]));
            assert_eq!(left_ms(&state, 1), DAY_MS - lasts_ms);
        }
        assert!(state.clocks().token_dates.is_empty());
    }
}

#[test]
fn a_pause_does_not_bring_back_a_moved_token_that_has_expired() {
    let mut state = cluster(STATE_VERSION);
    write(&mut state, 0, 3 * DAY_MS, token(1));
    write(&mut state, 0, 0, note(&[]));
    write(&mut state, 2 * DAY_MS, 0, note(&[]));
    // The pause ends within the dates that the wrong clock gave it.
    write(&mut state, 2 * DAY_MS, DAY_MS + DOUBTED_FOR_MS, note(&[]));
    assert!(state.token(1).unwrap().check_usable(state.wall()).is_err());
}

#[test]
fn a_run_that_came_weeks_early_does_not_cancel_the_real_one() {
    let (mut state, due) = (cluster(STATE_VERSION), Wall(BEGIN_MS + 27 * DAY_MS));
    let key = ServiceKey { project: "shop".parse().unwrap(), service: "report".parse().unwrap() };
    let job = JobRecord { cursor: due, fired: vec![(Wall(BEGIN_MS), due)], ..Default::default() };
    state.jobs.insert(key.clone(), job.into());
    for by_ms in [29, -29].map(|days| days * DAY_MS.cast_signed()) {
        state.wall = Wall(state.wall.0.saturating_add_signed(by_ms));
        super::clocks::follow(&mut state, Some(by_ms));
    }
    assert_eq!(state.jobs.get(&key).unwrap().fired, [(Wall(BEGIN_MS), Wall(BEGIN_MS + DAY_MS))]);
}

#[test]
fn a_backup_after_a_pause_removes_snapshots_and_one_that_cannot_says_why() {
    let (mut state, keep) = (cluster(STATE_VERSION), Retention { last: 2, daily: 7, ..Default::default() });
    let mut kept_after = |command| {
        write(&mut state, 1, DAY_MS, command);
        safe_retention(&state, NodeId(1), state.clock(), state.wall(), keep)
    };
    assert_eq!(kept_after(note(&[])), Ok(Retention { last: 3, daily: 8, ..keep }));
    assert!(kept_after(note(&[2])).unwrap_err().contains("clocks differ"));
    let jumped = Command::NoteClocks { jumped_ms: Some(DAY_MS.cast_signed()), differences: Default::default() };
    assert!(kept_after(jumped).unwrap_err().contains("has jumped"));
}
