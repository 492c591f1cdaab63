//! The decisions, and pieces made from files that stand in for a log.

use proto_model::digest::sha256_hex;
use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::chain::{
    self, Break, ImageSource, Log, Manifest, Mark, PIECE_MAX_BYTES, Saved, Uptime, check_link, digest_before,
};
use super::layout::{Layout, Segment};
use super::piece::{LiveLog, unpack};
use super::records::{self, Kind, Pages};
use super::replay::{Replay, Target, Transcript, leaves_at, start_of};
use super::status::{End, Settings};
use super::stop::Search;

const MIB: u64 = 1 << 20;
/// Timeline 2 begins in the middle of segment 3.
const HISTORY: &str = "1\t0/380000\tno recovery target specified\n";
const SWITCH: u64 = 3 * MIB + MIB / 2;

fn layout(timeline: u32) -> Layout {
    Layout::new(MIB, timeline, if timeline == 2 { HISTORY } else { "" }).unwrap()
}

fn manifest(timeline: u32, from: u64, end: u64) -> Manifest {
    Manifest {
        system_id: 7,
        layout: layout(timeline),
        from,
        end,
        until_unix_ms: 1,
        data_dir: "18/docker".to_owned(),
        image_id: String::new(),
        image_names: Vec::new(),
        image_as_written: String::new(),
        image_layers: Vec::new(),
        runtime: None,
        prepared_transactions: 0,
        tracks_commit_times: false,
    }
}

/// Has the segments from this number on, all with the same content, and commits at these Unix times in seconds.
struct Kept(u64, &'static [i64]);

const WHOLE: Kept = Kept(0, &[]);

impl Log for Kept {
    fn has(&self, segment: &Segment) -> bool {
        u64::from_str_radix(&segment.name[8..], 16).unwrap() >= self.0
    }

    fn digest(&self, _: &Segment) -> Option<String> {
        Some("same".to_owned())
    }

    fn read(&self, _: (u64, u64), take: impl FnMut(records::Record) -> ControlFlow<()>) -> Option<ControlFlow<()>> {
        let commit = |at: &i64| records::Record { lsn: 0, previous: 0, kind: Kind::End(at * 1_000_000) };
        Some(self.1.iter().map(commit).try_for_each(take))
    }
}

/// On another boot than that of the mark.
fn continuation(log: &Kept, now: &Manifest, saved: &Saved, preferred: u64) -> Result<u64, Break> {
    chain::continuation(log, now, Uptime { boot: 1, seconds: 0 }, saved, preferred)
}

fn saved(timeline: u32, lsn: u64) -> Saved {
    Saved { system_id: 7, timeline, lsn, intact_lsn: lsn, mark: mark("same") }
}

fn mark(digest: &str) -> Mark {
    Mark { confirmed_lsn: 1, until_unix_ms: 1, digest: digest.to_owned(), ..Mark::default() }
}

fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString + std::fmt::Debug>, phrase: &str) {
    let why = result.unwrap_err().to_string();
    assert!(why.contains(phrase), "{why}");
}

#[test]
fn segments_are_named_after_the_timeline_that_completed_them() {
    let list = |layout: &Layout, from, end| Vec::from_iter(layout.segments(from, end).map(|one| (one.name, one.bytes)));
    let names = ["000000010000000000000002", "000000020000000000000003", "000000020000000000000004"].map(str::to_owned);
    assert_eq!(list(&layout(2), 2 * MIB + 1, 4 * MIB + 9), Vec::from_iter(names.into_iter().zip([MIB, MIB, 9])));
    let names = ["0000000100000000000000FF", "000000010000000100000000"].map(|name| (name.to_owned(), 16 * MIB));
    assert_eq!(list(&Layout::new(16 * MIB, 1, "").unwrap(), (1 << 32) - 1, (1 << 32) + 16 * MIB), names);
    assert_eq!([Layout::new(0, 1, ""), Layout::new(3 * MIB, 1, ""), Layout::new(MIB, 2, "1 x")], [None, None, None]);
}

#[test]
fn a_piece_reaches_back_as_far_as_is_wanted_and_kept() {
    let from = |kept, lsn| continuation(&Kept(kept, &[]), &manifest(1, 0, 9 * MIB), &saved(1, lsn), 2 * MIB);
    assert_eq!([from(0, 5 * MIB + 1), from(3, 5 * MIB + 1), from(4, 5 * MIB)], [2, 5, 4].map(|n| Ok(n * MIB)));
    assert_fails(from(6, 5 * MIB + 1), "deleted a part");
    let far = manifest(1, 0, PIECE_MAX_BYTES + 2 * MIB);
    assert_fails(continuation(&WHOLE, &far, &saved(1, MIB + 1), 0), "deleted a part");
}

#[test]
fn what_a_pass_without_an_outcome_has_saved_is_saved_again() {
    let saved = Saved { intact_lsn: 3 * MIB + 1, ..saved(1, 7 * MIB) };
    let from = |kept| continuation(&Kept(kept, &[]), &manifest(1, 0, 9 * MIB), &saved, 9 * MIB);
    assert_eq!([from(3), from(4)], [Ok(3 * MIB), Err(Break::Deleted)]);
}

#[test]
fn other_content_never_continues_a_chain() {
    let from = |saved| continuation(&WHOLE, &manifest(1, 0, 9 * MIB), &saved, 0);
    assert_fails(from(Saved { system_id: 8, ..saved(1, MIB) }), "another database");
    for other in [Saved { mark: mark("other"), ..saved(1, MIB) }, saved(1, 10 * MIB), saved(2, MIB)] {
        assert_fails(from(other), "replaced or reverted");
    }
}

#[test]
fn a_chain_continues_across_a_failover_from_where_the_timelines_part() {
    let from = |saved: Saved| continuation(&WHOLE, &manifest(2, 0, 4 * MIB), &saved, saved.lsn);
    assert_eq!([from(saved(1, 2 * MIB + 1)), from(saved(1, 6 * MIB + 1))], [Ok(2 * MIB), Ok(3 * MIB)]);
    assert_fails(from(Saved { mark: mark("other"), ..saved(1, SWITCH) }), "replaced or reverted");
}

#[test]
fn a_database_that_was_rewound_by_hand_does_not_continue_its_chain() {
    let without_target = |confirmed_lsn| {
        let saved = Saved { mark: Mark { confirmed_lsn, ..mark("same") }, ..saved(1, 6 * MIB) };
        continuation(&WHOLE, &manifest(2, 0, 4 * MIB), &saved, 0)
    };
    assert_fails(without_target(SWITCH + 1), "replaced or reverted");
    assert_eq!(without_target(SWITCH), Ok(0));
    // Also if it has discarded only what was not saved yet.
    let layout = Layout::new(MIB, 2, "1\t0/380000\tbefore 2027-01-04 10:41:00+00\n").unwrap();
    let rewound = Manifest { layout, ..manifest(2, 0, 4 * MIB) };
    assert_fails(continuation(&WHOLE, &rewound, &saved(1, MIB), 0), "replaced or reverted");
    assert_eq!(continuation(&WHOLE, &rewound, &saved(2, 4 * MIB), 0), Ok(0));
}

#[test]
fn a_clock_that_jumped_and_was_corrected_between_two_passes_ends_the_chain() {
    let from = |commits| continuation(&Kept(0, commits), &manifest(1, 0, 9 * MIB), &saved(1, MIB), 0);
    assert_eq!(from(&[5, 100, 10, 9_000]), Ok(0));
    assert_fails(from(&[5, 101, 10, 9_000]), "set back");
    assert_fails(from(&[-90, 10]), "set back");
}

#[test]
fn a_clock_that_was_set_back_ends_the_chain() {
    let from = |until_unix_ms| {
        let mark = Mark::parse(&Mark { until_unix_ms, ..mark("same") }.text()).unwrap();
        continuation(&WHOLE, &manifest(1, 0, 9 * MIB), &Saved { mark, ..saved(1, MIB) }, 0)
    };
    assert_eq!(from(2_001), Ok(0));
    assert_fails(from(2_002), "set back");
}

#[test]
fn a_clock_that_has_left_the_machines_uptime_ends_the_chain() {
    let from = |boot, until_unix_ms| {
        let now = Manifest { until_unix_ms, ..manifest(1, 0, 9 * MIB) };
        chain::continuation(&WHOLE, &now, Uptime { boot, seconds: 100 }, &saved(1, MIB), 0)
    };
    let expected = [Err(Break::ClockSetBack), Ok(0), Ok(0), Err(Break::ClockSetForward)];
    assert_eq!([70_000, 70_001, 130_001, 130_002].map(|until| from(0, until)), expected);
    assert_eq!(from(1, 9_000_000), Ok(0));
}

#[test]
fn an_image_is_pulled_by_its_digest_before_a_tag_is_trusted() {
    use ImageSource::{Local, Registry};
    let image_names = vec!["db:18".to_owned(), "db@sha256:1".to_owned()];
    let last = Manifest { image_id: "id".to_owned(), image_names, ..manifest(1, 0, MIB) };
    let expected = [Local("id"), Local("db@sha256:1"), Registry("db@sha256:1"), Local("db:18"), Registry("db:18")];
    assert_eq!(last.image_sources(), expected);
    assert_eq!(manifest(1, 0, MIB).image_sources(), []);
}

#[test]
fn pieces_must_join() {
    let first = manifest(1, 0, 5 * MIB);
    assert_eq!(
        [(1, 5), (2, 3)].map(|(line, n)| check_link(&first, &manifest(line, n * MIB, 9 * MIB))),
        [Ok(()), Ok(())]
    );
    assert_fails(check_link(&first, &manifest(1, 6 * MIB, 9 * MIB)), "gap from 0/500000 to 0/600000");
    assert_fails(check_link(&first, &manifest(2, 4 * MIB, 9 * MIB)), "gap from 0/380000");
    assert_fails(check_link(&manifest(2, 0, 5 * MIB), &first), "two histories");
    assert_fails(check_link(&first, &Manifest { system_id: 8, ..first.clone() }), "two histories");
}

#[test]
fn a_log_that_cannot_be_replayed_is_refused() {
    let with = |index: usize, value: &str| {
        let mut row = ["f", "replica", "f", "t", "-1", "16777216", "0", "off", "digest", "/data", "400"];
        row[index] = value;
        Settings::parse(&[row.map(str::to_owned).into()])
    };
    assert_eq!(with(1, "logical").unwrap().system_id, u64::MAX);
    assert_eq!([900, 899].map(|wanted| with(1, "replica").unwrap().affordable_start(wanted, 1_000)), [900, 1_000]);
    for (index, value, phrase) in
        [(0, "t", "recovery"), (1, "minimal", "minimal"), (2, "t", "tablespace"), (3, "f", "slot")]
    {
        assert_fails(with(index, value), phrase);
    }
    let rows = [&["0", "on"][..], &["5"], &["9", "0/1"], &["1/A0", "0000000B"]]
        .map(|row| row.iter().map(|&word| word.into()).collect());
    assert_eq!(End::parse(&rows), Ok(End { until_unix_ms: 5, timeline: 11, lsn: (1 << 32) + 0xA0, confirmed_lsn: 1 }));
}

#[test]
fn a_replay_succeeds_only_at_its_target_and_on_the_logs_own_history() {
    let verdict = |text: &str, code, leaves_at| {
        let mut transcript = Transcript::default();
        text.as_bytes().chunks(7).for_each(|chunk| transcript.add(chunk));
        transcript.verdict(code, leaves_at)
    };
    let consistent = "LOG:  consistent recovery state reached at 0/100\n";
    let whole = format!("{consistent}LOG:  recovery stopping before commit of transaction 728, time 2027-01-04\n");
    assert_eq!([verdict(&whole, 0, None), verdict(&whole, 0, Some(0x100))], [Ok(()), Ok(())]);
    assert_fails(verdict(&whole, 0, Some(0xF8)), "discarded in a failover");
    assert_fails(verdict(&whole, 137, None), "code 137");
    assert_fails(verdict(consistent, 0, None), "did not confirm");
    assert_fails(verdict("FATAL:  recovery ended before configured recovery target was reached\n", 1, None), "missing");
}

fn control(system_id: u64, timeline: u32) -> Vec<u8> {
    [&system_id.to_ne_bytes()[..], &[0; 32], &SWITCH.to_ne_bytes(), &timeline.to_ne_bytes()].concat()
}

#[test]
fn a_snapshot_must_be_of_the_logs_database_and_timeline() {
    let last = manifest(2, 0, MIB);
    assert_eq!([1, 2].map(|line| leaves_at(&control(7, line), &last)), [Ok(Some(SWITCH)), Ok(None)]);
    assert_fails(leaves_at(&control(8, 1), &last), "different databases");
    assert_fails(leaves_at(&control(7, 3), &last), "timeline");
}

const SEGMENTS: [&str; 3] = ["000000010000000000000002", "000000020000000000000003", "000000020000000000000004"];
const END: u64 = 4 * MIB + 70_000;

/// Creates `volume` and the empty `piece` and `log` in `root`. Returns the data directory.
fn database(root: &Path) -> PathBuf {
    let data = root.join("volume/18/docker");
    for dir in ["pg_wal", "global", "pg_replslot/kept"].map(|name| data.join(name)) {
        fs::create_dir_all(dir).unwrap();
    }
    ["piece", "log"].iter().for_each(|name| fs::create_dir(root.join(name)).unwrap());
    for (name, text) in [("PG_VERSION", "18"), ("postmaster.pid", "1"), ("postgresql.auto.conf", "mine")] {
        fs::write(data.join(name), text).unwrap();
    }
    fs::write(data.join("global/pg_control"), control(7, 1)).unwrap();
    fs::write(data.join("pg_wal/00000002.history"), HISTORY).unwrap();
    let content = Vec::from_iter((0..MIB).map(|n| (n % 251) as u8 + 1));
    SEGMENTS.iter().for_each(|name| fs::write(data.join("pg_wal").join(name), &content).unwrap());
    data
}

fn find(root: &Path) -> std::io::Result<LiveLog> {
    let settings = Settings {
        system_id: 7,
        segment_bytes: MIB,
        prepared_transactions: 0,
        tracks_commit_times: false,
        pid_file_digest: sha256_hex(b"1"),
        data_directory: "/var/lib/postgresql/18/docker".to_owned(),
        retained_max_bytes: 0,
    };
    LiveLog::find(&root.join("volume"), &settings, 2)
}

#[test]
fn a_piece_holds_the_log_up_to_its_end_and_nothing_after() {
    let root = tempfile::tempdir().unwrap();
    let (root, wanted) = (root.path(), manifest(2, 2 * MIB, END));
    let (live, log) = (database(root).join("pg_wal"), find(root).unwrap());
    log.write_piece(&wanted, 0, &root.join("piece")).unwrap();
    assert_eq!(unpack(&root.join("piece"), &root.join("log")).unwrap(), wanted);
    let mut content = fs::read(live.join(SEGMENTS[2])).unwrap();
    let digest = digest_before(&log, &log.layout, END).unwrap();
    assert_eq!(digest, sha256_hex(&content[..70_000])[..30]);
    let longest = format!("{}{digest}", "ffffffffffffffff.".repeat(5));
    assert!(Mark::parse(&longest).unwrap().text() == longest && longest.len() <= 128);
    assert!(fs::read(root.join("log").join(SEGMENTS[0])).unwrap() == content);
    content[70_000..].fill(0);
    assert!(fs::read(root.join("log").join(SEGMENTS[2])).unwrap() == content);
    assert_eq!(fs::read_to_string(root.join("log/00000002.history")).unwrap(), HISTORY);

    log.check_kept(&wanted).unwrap();
    fs::rename(live.join(SEGMENTS[0]), live.join("000000020000000000000005")).unwrap();
    assert_fails(log.check_kept(&wanted), "deleted its log");
}

#[test]
fn a_log_that_is_overwritten_during_the_upload_spoils_nothing_that_was_saved_before() {
    let root = tempfile::tempdir().unwrap();
    let (root, piece) = (root.path(), root.path().join("piece"));
    let live = database(root).join("pg_wal");
    let content = fs::read(live.join(SEGMENTS[0])).unwrap();
    find(root).unwrap().write_piece(&manifest(2, 2 * MIB, END), 2 * MIB + 1, &piece).unwrap();
    SEGMENTS.iter().for_each(|name| fs::write(live.join(name), "recycled").unwrap());
    assert_eq!(SEGMENTS.map(|name| fs::read(piece.join("pg_wal").join(name)).unwrap() == content)[..2], [true, false]);
}

#[test]
fn a_piece_that_lacks_bytes_is_not_unpacked() {
    for (name, length) in [(SEGMENTS[1], None), (SEGMENTS[1], Some(9)), ("000000020000000000000004.tail", Some(9))] {
        let root = tempfile::tempdir().unwrap();
        let (root, piece) = (root.path(), root.path().join("piece"));
        database(root);
        find(root).unwrap().write_piece(&manifest(2, 2 * MIB, END), 0, &piece).unwrap();
        let file = piece.join("pg_wal").join(name);
        length.map_or_else(|| fs::remove_file(&file), |length| fs::write(&file, vec![1; length])).unwrap();
        assert_fails(unpack(&piece, &root.join("log")), &name[..24]);
    }
}

#[test]
fn no_symbolic_link_leads_out_of_the_volume() {
    let root = tempfile::tempdir().unwrap();
    let (root, wanted) = (root.path(), manifest(2, 2 * MIB, END));
    let data = database(root);
    let replace_by_link = |path: PathBuf, outside: &str| {
        fs::rename(&path, root.join(outside)).unwrap();
        symlink(root.join(outside), path).unwrap();
    };
    replace_by_link(data.join("pg_wal").join(SEGMENTS[0]), "segment");
    assert_fails(find(root).unwrap().write_piece(&wanted, 0, &root.join("piece")), SEGMENTS[0]);
    replace_by_link(data.join("pg_wal"), "wal");
    assert_fails(find(root), "not in this volume");

    let prepare = |last: &Manifest| Replay::prepare(&root.join("volume"), &root.join("log"), last, &Target::Before(0));
    assert_fails(prepare(&Manifest { data_dir: data.display().to_string(), ..wanted.clone() }), "outside the volume");
    replace_by_link(data.join("pg_replslot"), "slots");
    assert!(prepare(&wanted).is_err() && root.join("slots/kept").exists());
    replace_by_link(data, "data");
    assert_fails(prepare(&wanted), "no database");
}

#[test]
fn a_replay_drops_the_slots_and_keeps_the_settings() {
    let root = tempfile::tempdir().unwrap();
    let (root, mut transcript) = (root.path(), Transcript::default());
    let data = database(root);
    assert_eq!(start_of(&root.join("volume"), &manifest(2, 0, END)).unwrap(), SWITCH);
    transcript.add(b"LOG:  consistent recovery state reached at 0/1\nLOG:  recovery stopping before commit\n");
    let replay =
        Replay::prepare(&root.join("volume"), &root.join("log"), &manifest(2, 0, END), &Target::Before(0)).unwrap();
    assert!(
        !["pg_replslot/kept", "postmaster.pid", "postgresql.auto.conf"].iter().any(|name| data.join(name).exists())
    );
    fs::remove_file(data.join("recovery.signal")).unwrap();
    transcript.add(b"\t 1: half_dropped = \"a \"shop\"\t(typeid = 19, len = 64)\n");
    assert!(replay.finish(transcript, 0).unwrap().concat().contains("`a \"shop` is unusable"));
    assert_eq!(fs::read_to_string(data.join("postgresql.auto.conf")).unwrap(), "mine");
}

/// A resource manager, its operation, and a time in milliseconds after the year 2000.
type Record = (u8, u8, i64);
const IN_PLACE: Record = (10, 0x70, 0);
const INSERT: Record = (10, 0, 0);
const DROP_FILES: Record = (4, 0x20, 0);

fn commit(ms: i64) -> Record {
    (1, 0, ms)
}

/// Each record has 56 bytes and each page has room for 64, so most records are split.
fn position(record: usize) -> u64 {
    let offset = record as u64 * 56;
    offset / 64 * 88 + 24 + offset % 64
}

/// `None` if no commit follows the time.
fn search(records: &[Record], until_ms: u64, lost_page: Option<u64>) -> Option<Option<u64>> {
    let bytes = records.iter().enumerate().flat_map(|(number, &(manager, operation, ms))| {
        let previous = number.checked_sub(1).map_or(0, position).to_ne_bytes();
        let header = [&56_u32.to_ne_bytes()[..], &[0; 4], &previous, &[operation, manager], &[0; 6]].concat();
        let mut data = [0; 27];
        data[if operation == 0x10 { 16 } else { 0 }..][..8].copy_from_slice(&(ms * 1_000).to_ne_bytes());
        [&header[..], &[253, 0, 0, 255, 27], &data].concat()
    });
    let (bytes, mut search) = (Vec::from_iter(bytes), Search::new(946_684_800_000 + until_ms));
    let mut pages = Pages::default();
    for (number, bytes) in (0_u64..).zip(bytes.chunks(64)).filter(|(number, _)| Some(*number) != lost_page) {
        let rest = ((56 - number * 64 % 56) % 56) as u32;
        let (flags, at) = (u16::from(rest > 0).to_ne_bytes(), (number * 88).to_ne_bytes());
        let page = [&[0; 2], &flags[..], &[0; 4], &at, &rest.to_ne_bytes(), &[0; 4], bytes].concat();
        if pages.add(number * 88, &page).into_iter().try_for_each(|record| search.add(record)).is_break() {
            return Some(search.found);
        }
    }
    None
}

#[test]
fn a_replay_stops_before_a_lasting_change_that_follows_its_last_commit() {
    let log = [IN_PLACE, commit(5), INSERT, IN_PLACE, DROP_FILES, commit(9), INSERT, commit(12)];
    let early = Some(Some(position(3)));
    assert_eq!([5, 8, 9, 12].map(|ms| search(&log, ms, None)), [early, early, Some(None), None]);
    let log = [commit(5), IN_PLACE, (1, 0x10, 7), DROP_FILES, commit(9)];
    assert_eq!([6, 7].map(|ms| search(&log, ms, None)), [1, 3].map(|record| Some(Some(position(record)))));
}

/// So commits from before a snapshot's checkpoint do not end a search.
#[test]
fn only_the_whole_records_of_a_part_are_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let page = |number: u64| {
        let header = [&[0; 8], &(number << 13).to_ne_bytes()[..], &[0; 8]].concat();
        [header, [&4_084_u32.to_ne_bytes()[..], &[0; 4_084]].concat(), 4_080_u32.to_ne_bytes().into(), vec![0; 4_076]]
    };
    fs::write(&file, Vec::from_iter((0..128).flat_map(page).flatten())).unwrap();
    let read = |from, end| {
        let mut found = Vec::new();
        let take = |record: records::Record| {
            found.push(record.lsn);
            ControlFlow::Continue(())
        };
        assert!(records::read(&layout(1), (from, end), |_| file.reopen(), take).unwrap().is_continue());
        found
    };
    assert_eq!(read(8_192 + 25, 3 * 8_192 - 1), [8_192 + 4_112, 2 * 8_192 + 24]);
    assert_eq!(read(MIB - 8_192, MIB), [MIB - 8_192 + 24, MIB - 4_080]);
}

#[test]
fn a_replay_does_not_stop_early_before_a_damaged_part() {
    let log = [IN_PLACE, INSERT, INSERT, commit(5), INSERT, INSERT, commit(9)];
    assert_eq!(search(&log, 6, Some(2)), Some(None));
}
