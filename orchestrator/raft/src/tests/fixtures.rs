//! Files written by every released version stay readable: `orchestrator/raft/fixtures/` against today's code.
//!
//! `WHERRY_UPDATE_EXPECT=1 cargo test -p orchestrator raft::tests::fixtures` writes the missing ones. Those that are
//! there are never rewritten: delete one by hand only as long as no release has it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use openraft::{BasicNode, EntryPayload, Membership};
use orchestrator_engine::model::Event;
use orchestrator_engine::{SLOT_VOLUMES, Stamped, State, apply};
use proto::id::RequestId;
use proto::revision::{Time, Wall};

use super::sample;
use crate::codec;
use crate::record::{self, Position, SnapshotRecord, VoteRecord};
use crate::type_config::{Batch, Encoded, Entry, Proposed, SnapshotMeta, StoredMembership, Vote};

type Check = Box<dyn Fn(&[u8])>;

/// A fixture: its file, the bytes of today's code, and a check that bytes mean what they should.
struct Fixture {
    name: String,
    today: Vec<u8>,
    check: Check,
}

const REQUEST: RequestId = RequestId { client: 0x0123_4567_89ab_cdef, sequence: 42 };

fn members() -> Membership<u64, BasicNode> {
    let nodes = BTreeMap::from([(1, BasicNode::new("10.0.0.1:7421")), (2, BasicNode::new("10.0.0.2:7421"))]);
    Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], nodes)
}

fn entry(name: &str, payload: EntryPayload<crate::TypeConfig>) -> Fixture {
    let entry = Entry { log_id: Position { term: 3, server: 1, index: 9 }.into(), payload };
    Fixture {
        name: format!("entry-{name}.bin"),
        today: record::seal_entry(&entry).unwrap(),
        check: Box::new(move |bytes| {
            let read = record::open_entry(bytes).unwrap();
            // openraft's Entry compares by content.
            assert_eq!(read, entry);
        }),
    }
}

fn command(name: &str, command: orchestrator_engine::Command) -> Fixture {
    proposed(name, Proposed { request: Some(REQUEST), by: None, command })
}

fn proposed(name: &str, proposed: Proposed) -> Fixture {
    let version = proposed.command.version();
    let encoded = Encoded(codec::encode_body(&proposed).unwrap().into());
    let batch = Batch { version, at: Time(1_000), wall: Wall(1_700_000_000_000), commands: vec![encoded] };
    Fixture {
        name: format!("command-{name}.bin"),
        today: codec::seal(version, &batch).unwrap(),
        check: Box::new(move |bytes| {
            let batch: Batch = codec::open(bytes).unwrap();
            let read: Proposed = codec::decode_body(&batch.commands[0].0).unwrap();
            assert_eq!((read, batch.at, batch.wall), (proposed.clone(), Time(1_000), Wall(1_700_000_000_000)));
        }),
    }
}

fn snapshot(name: &str, state: State) -> Fixture {
    let at = Position { term: 3, server: 1, index: 9 }.into();
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::new(Some(at), members()),
        snapshot_id: "3-9".to_owned(),
    };
    let record = SnapshotRecord::new(&meta, state);
    let today = codec::seal(record.state.version(), &record).unwrap();
    assert_eq!(codec::open::<SnapshotRecord>(&today).unwrap(), record, "{name}");
    Fixture {
        name: format!("snapshot-{name}.bin"),
        today,
        check: Box::new(move |bytes| {
            let read: SnapshotRecord = codec::open(bytes).unwrap();
            assert!(find(bytes, &encoded_events(&read.state)).is_some(), "events are read exactly as they were stored");
            assert_eq!((read.meta(), &read), (meta.clone(), &with_messages_of(&read.state, &record)));
        }),
    }
}

/// Stored events keep the messages of the version that recorded them, while the expected State is replayed with
/// today's. This replaces only the messages: the number of events, their other fields and all other texts must match.
fn with_messages_of(stored: &State, replayed: &SnapshotRecord) -> SnapshotRecord {
    assert_eq!(stored.events().count(), replayed.state.events().count(), "the number of events differs");
    let pairs = replayed.state.events().zip(stored.events());
    let events = Vec::from_iter(pairs.map(|(new, old)| Event { message: old.message.clone(), ..(**new).clone() }));
    let (body, today) = (codec::encode_body(replayed).unwrap(), encoded_events(&replayed.state));
    let at = find(&body, &today).expect("a snapshot contains its events");
    let reworded = codec::encode_body(&events).unwrap();
    codec::decode_body(&[&body[..at], &reworded[..], &body[at + today.len()..]].concat()).unwrap()
}

/// The list of events as a snapshot encodes it.
fn encoded_events(state: &State) -> Vec<u8> {
    let events: Vec<&Event> = state.events().map(|event| &**event).collect();
    codec::encode_body(&events).unwrap()
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

fn vote() -> Fixture {
    let record = VoteRecord::from(Vote::new_committed(3, 1));
    Fixture {
        name: "vote.bin".to_owned(),
        today: codec::seal(0, &record).unwrap(),
        check: Box::new(move |bytes| assert_eq!(codec::open::<VoteRecord>(bytes).unwrap(), record)),
    }
}

fn fixtures() -> Vec<Fixture> {
    let raise = orchestrator_engine::Command::RaiseVersion { to: 9 };
    let mut used = State::empty();
    apply(&mut used, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command: raise.clone() });
    for (_, command) in sample::every_command() {
        apply(&mut used, &Stamped { at: Time(1_000), wall: Wall(2_000), request: Some(REQUEST), by: None, command });
    }
    let mut updating = State::empty();
    for command in sample::history_with_a_rollout() {
        apply(&mut updating, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(updating.services().any(|s| s.rollout.is_some()), "the fixture has what it is for");
    let mut global = State::empty();
    for command in sample::history_with_a_global_service() {
        apply(&mut global, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(global.tasks().any(|t| t.slot.0 == 1), "the fixture has what it is for");
    let mut joined = State::empty();
    for command in [sample::every_command().remove(0).1, orchestrator_engine::Command::RaiseVersion { to: 9 }] {
        apply(&mut joined, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    for (name, command) in sample::commands_of_identities() {
        let outcome =
            apply(&mut joined, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
        assert!(!matches!(outcome, orchestrator_engine::Outcome::Rejected(_)), "{name}: {outcome:?}");
    }
    let mut audited = State::empty();
    for command in sample::history_with_an_audit() {
        let by = Some(sample::asker());
        apply(&mut audited, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by, command });
    }
    let told: Vec<_> = audited.audit().after(0).map(|r| (r.call.as_str(), r.outcome.as_str())).collect();
    assert_eq!(told, [("ApplyProject", "done"), ("FetchBlob", "given"), ("ScaleService", "refused")]);
    let mut several = State::empty();
    let mut said = vec![sample::every_command().remove(0).1, raise.clone()];
    said.extend(sample::commands_of_servers().into_iter().map(|(_, command)| command));
    let remove = said.pop().expect("the last one removes a server");
    for command in said {
        let outcome =
            apply(&mut several, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
        assert!(!matches!(outcome, orchestrator_engine::Outcome::Rejected(_)), "{outcome:?}");
    }
    assert_eq!(several.servers().count(), 1, "the fixture has what it is for");
    let mut removed = several.clone();
    for command in [raise.clone(), remove] {
        apply(&mut removed, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(removed.was_removed(proto::id::ServerId(0x5e)), "the fixture has what it is for");
    // One that is half done, and one that is over.
    let mut rotating = State::empty();
    let mut said = sample::history_before_a_rotation();
    said.extend(sample::commands_of_key_rotation().into_iter().map(|(_, command)| command));
    let (end, half) = (said.split_off(said.len() - 2), said);
    let say = |state: &mut State, command| {
        let outcome = apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
        assert!(matches!(outcome, orchestrator_engine::Outcome::Done { changed: true, .. }), "{outcome:?}");
    };
    half.into_iter().for_each(|command| say(&mut rotating, command));
    let mut rotated = rotating.clone();
    end.into_iter().for_each(|command| say(&mut rotated, command));
    assert!(
        rotating.sealing().rotation.is_some() && rotated.sealing().retired.len() == 1,
        "both are what they are for"
    );
    let mut labelled = State::empty();
    let said = sample::commands_of_labels().into_iter().map(|(_, command)| command);
    sample::history_before_labels().into_iter().chain(said).for_each(|command| say(&mut labelled, command));
    assert!(labelled.nodes().all(|n| n.label("disk") == Some("ssd")), "the fixture has what it is for");
    let mut restarted = global.clone();
    say(&mut restarted, sample::restarted().1);
    assert!(restarted.tasks().any(|t| t.status.restarts == Some(2)), "the fixture has what it is for");
    let mut keeping = restarted.clone();
    let [(_, told), _] = sample::with_slot_volumes();
    let said = [orchestrator_engine::Command::RaiseVersion { to: SLOT_VOLUMES }, told];
    said.into_iter().for_each(|command| say(&mut keeping, command));
    assert!(keeping.volumes().any(|v| v.key.slot().is_some()), "the fixture has what it is for");
    let mut without_node = labelled.clone();
    let said = sample::commands_of_node_removal().into_iter().map(|(_, command)| command);
    for command in [orchestrator_engine::Command::RaiseVersion { to: 10 }].into_iter().chain(said) {
        apply(&mut without_node, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(without_node.was_node_removed(proto::id::NodeId(1)), "the fixture has what it is for");
    let mut with_inventory = labelled.clone();
    say(&mut with_inventory, orchestrator_engine::Command::RaiseVersion { to: 11 });
    for (name, command) in super::sample_data::commands()
        .into_iter()
        .chain(super::sample_shipping::commands())
        .chain(super::sample_alerts::commands())
    {
        let stamped = Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command };
        let outcome = apply(&mut with_inventory, &stamped);
        assert!(!matches!(outcome, orchestrator_engine::Outcome::Rejected(_)), "{name}: {outcome:?}");
    }
    let batch = Batch {
        version: 1,
        at: Time(1_000),
        wall: Wall(1_700_000_000_000),
        commands: vec![Encoded(b"one"[..].into()), Encoded(b"two"[..].into())],
    };
    let mut all = vec![
        vote(),
        entry("blank", EntryPayload::Blank),
        entry("membership", EntryPayload::Membership(members())),
        entry("batch", EntryPayload::Normal(batch)),
        snapshot("empty", State::empty()),
        snapshot("used-9", used),
        snapshot("updating-9", updating),
        snapshot("joined-9", joined),
        snapshot("global-9", global),
        snapshot("audited-9", audited),
        snapshot("several-9", several),
        snapshot("removed-9", removed),
        command("raise-version-9", raise),
        command("raise-version-10", orchestrator_engine::Command::RaiseVersion { to: 10 }),
        snapshot("rotating-9", rotating),
        snapshot("rotated-9", rotated),
        snapshot("labelled-9", labelled),
        snapshot("restarted-9", restarted),
        snapshot("slot-volumes-10", keeping),
        snapshot("without-node-10", without_node),
        snapshot("inventory-11", with_inventory),
    ];
    let commands = sample::every_command()
        .into_iter()
        .chain(sample::commands_of_rollouts())
        .chain(sample::commands_of_identities())
        .chain(sample::commands_of_global_services());
    all.extend(commands.map(|(name, c)| command(name, c)));
    let newer = sample::commands_of_the_audit().into_iter().chain(sample::commands_of_servers());
    for (name, c) in newer.chain(sample::commands_of_key_rotation()).chain(sample::commands_of_labels()) {
        all.push(command(name, c));
    }
    for (name, c) in [sample::restarted(), sample::keys_of_version_10()].into_iter().chain(sample::with_slot_volumes())
    {
        all.push(command(name, c));
    }
    all.push(command("put-project-networks-10", sample::project_with_networks()));
    all.push(command("put-project-names-10", sample::project_with_names_as_compose_has_them()));
    all.extend(sample::commands_of_node_removal().into_iter().map(|(name, c)| command(name, c)));
    all.extend(super::sample_hosts::commands().into_iter().map(|(name, c)| command(name, c)));
    all.extend(super::sample_data::commands().into_iter().map(|(name, c)| command(name, c)));
    all.extend(super::sample_shipping::commands().into_iter().map(|(name, c)| command(name, c)));
    all.push(command("put-project-file-times-12", super::sample_shipping::project_with_file_times()));
    all.extend(super::sample_alerts::commands().into_iter().map(|(name, c)| command(name, c)));
    all.extend(sample::images().into_iter().map(|(name, c)| command(name, c)));
    all.extend(sample::lifecycle().into_iter().map(|(name, c)| command(name, c)));
    all.extend(of_isolation());
    all.extend(of_history("schedules-11", super::sample_schedules::history()));
    all.push(snapshot("restored-volume-11", super::sample_schedules::restored()));
    all.extend(of_history("console-11", super::sample_console::history()));
    all.extend(of_history("scaling-11", super::sample_scaling::history()));
    all.push(command("put-export-12", super::sample_exports::multiline_export()));
    all.extend(super::sample_scaling::commands_of_12().map(|(name, c)| command(name, c)));
    all.push(command("put-project-overlap-12", super::sample_scaling::overlapping_updates()));
    all.extend(of_history("incidents-12", super::sample_scaling::incidents()));
    all.push(snapshot("outages-13", super::sample_scaling::with_outages()));
    all.push(command("step-broken-path-13", super::sample_scaling::broken_path()));
    all.extend(of_history("roles-12", super::sample_console::with_several_roles()));
    all.extend(of_history("issuers-13", super::sample_console::with_issuers()));
    all.extend(of_history("exports-11", super::sample_exports::history()));
    all.extend(of_history("variables-12", super::sample_variables::history()));
    all.extend(of_history("completions-12", super::sample_schedules::with_completion()));
    all.extend(of_history("contents-12", super::sample_schedules::with_contents()));
    all.extend(of_history("sources-12", super::sample_sources::history()));
    all.extend(of_history("zone-12", super::sample_zone::history()));
    all.extend(of_history("git-sources-12", super::sample_git::history()));
    all.extend(of_history("previews-12", super::sample_previews::history()));
    all.extend(of_history("previews-13", super::sample_previews::with_choices()));
    all.extend(of_history("pools-12", super::sample_pools::history()));
    all.extend(of_history("own-snapshots-13", super::sample_schedules::with_own_snapshots()));
    all.extend(of_history("reverted-13", super::sample_schedules::with_reverted_volume()));
    all.extend(of_history("wal-13", super::sample_schedules::with_shipped_log()));
    all.extend(of_history("sync-13", super::sample_sync::history()));
    all.extend(of_history("maintenance-13", super::sample_maintenance::history()));
    all.extend(of_history("commits-13", super::sample_commits::history()));
    all.extend(of_history("clones-13", super::sample_clones::history()));
    all.extend(of_history("restores-13", super::sample_restores::history()));
    all.extend(of_history("gone-back-13", super::sample_restores::gone_back()));
    all.extend(of_history("images-13", super::sample_images::history()));
    all.extend(of_history("deleted-13", super::sample_deleted::history()));
    all.extend(of_history("calls-13", super::sample_calls::history()));
    let (_, scale) = sample::every_command().swap_remove(6);
    all.push(proposed(
        "scale-service-by-5",
        Proposed { request: Some(REQUEST), by: Some(sample::asker()), command: scale },
    ));
    all
}

fn of_isolation() -> Vec<Fixture> {
    let (mut state, mut all, by) = (State::empty(), Vec::new(), Some(super::sample_isolation::deployer()));
    let mut say = |command| {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: by.clone(), command })
    };
    say(sample::every_command().remove(0).1);
    say(orchestrator_engine::Command::RaiseVersion { to: 11 });
    for (name, command) in super::sample_isolation::commands() {
        let outcome = say(command.clone());
        assert!(!matches!(outcome, orchestrator_engine::Outcome::Rejected(_)), "{name}: {outcome:?}");
        all.push(proposed(name, Proposed { request: Some(REQUEST), by: by.clone(), command }));
    }
    assert!(state.services().all(|s| s.names_since.is_some()) && state.blobs().all(|b| !b.uploaded_for.is_empty()));
    all.push(snapshot("isolation-11", state));
    all
}

fn of_history(name: &str, (commands, state): (Vec<(&str, orchestrator_engine::Command)>, State)) -> Vec<Fixture> {
    let entries =
        commands.into_iter().map(|(name, command)| proposed(name, Proposed { request: None, by: None, command }));
    entries.chain([snapshot(name, state)]).collect()
}

fn dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

#[test]
fn what_was_written_is_still_read() {
    let may_write = std::env::var_os("WHERRY_UPDATE_EXPECT").is_some();
    for fixture in fixtures() {
        (fixture.check)(&fixture.today);
        let path = dir().join(&fixture.name);
        if may_write && !path.exists() {
            fs::create_dir_all(dir()).unwrap();
            fs::write(&path, &fixture.today).unwrap();
        }
        let bytes = fs::read(&path).unwrap_or_else(|e| {
            panic!("{}: {e}; WHERRY_UPDATE_EXPECT=1 writes what is missing", path.display());
        });
        (fixture.check)(&bytes);
    }
    let known: BTreeSet<String> = fixtures().into_iter().map(|f| f.name).collect();
    let found: BTreeSet<String> =
        fs::read_dir(dir()).unwrap().map(|f| f.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(found, known, "every file is checked");
}

/// A server of version 9 refuses a field that it does not know.
#[test]
fn volumes_without_a_name_are_told_from_version_10_on() {
    let [(_, told), (_, plan)] = sample::with_slot_volumes();
    let orchestrator_engine::Command::ReportStatuses { node, reports } = told else { panic!("it has others") };
    let for_version = |version| orchestrator_engine::Command::report_statuses(node, reports.clone(), version);
    let of = |command: &orchestrator_engine::Command| {
        let bytes = codec::encode_body(command).unwrap();
        (command.version(), bytes.windows(7).any(|w| w == b"volumes"))
    };
    assert_eq!([SLOT_VOLUMES - 1, SLOT_VOLUMES].map(|v| of(&for_version(v))), [(1, false), (SLOT_VOLUMES, true)]);
    assert_eq!(plan.version(), SLOT_VOLUMES);
}
