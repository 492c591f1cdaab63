//! An archive beside files that are written, rotated and removed as Docker does it.

use std::collections::HashMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::ops::Range;
use std::path::PathBuf;

use agent_export::{LogFiles, Origin, Source};
use proto_model::id::{ServiceKey, Slot, TaskId};
use proto_pattern::Pattern;

use crate::block::DAY_NS;
use crate::manifest::Manifest;
use crate::{Archive, Limits, Progress, Query, Search, Target};

const START_NS: u64 = 1_700_000_000_000_000_000;
const NOW_NS: u64 = START_NS + DAY_NS;

struct Node {
    root: tempfile::TempDir,
    archive: Archive,
}

struct Container {
    dir: PathBuf,
    archived: PathBuf,
    source: Source,
}

/// The time of the line with this number.
fn at(number: u64) -> u64 {
    START_NS + number * 1_000_000
}

fn query(project: &str) -> Query {
    let targets = vec![Target::project(project.parse().unwrap())];
    Query { targets, since_ns: START_NS, now_ns: NOW_NS, ..Query::default() }
}

fn text_of(search: &mut Search, batches: usize) -> String {
    let lines = std::iter::from_fn(|| search.next_batch()).take(batches).flatten().flat_map(|run| run.lines);
    lines.map(|line| String::from_utf8(line.bytes).unwrap()).collect()
}

/// The lines' numbers, such as `0..5 7..9`.
fn ranges(text: &str) -> String {
    let numbers = Vec::from_iter(text.lines().map(|line| line.split(' ').next().unwrap().parse::<u64>().unwrap()));
    let runs = numbers.chunk_by(|one, next| one + 1 == *next);
    Vec::from_iter(runs.map(|run| format!("{}..{}", run[0], run[0] + run.len() as u64))).join(" ")
}

impl Node {
    fn new(budget_mib: u32) -> Node {
        let root = tempfile::tempdir().unwrap();
        Node { archive: Archive::new(root.path().join("logs"), Limits { days: 14, budget_mib }), root }
    }

    fn restart(&mut self) {
        self.archive = Archive::new(self.root.path().join("logs"), self.archive.limits());
        self.archive.resume(true, NOW_NS).unwrap();
    }

    fn start(&self, project: &str, task: u64) -> Container {
        let dir = self.root.path().join(format!("containers/{task}"));
        fs::create_dir_all(&dir).unwrap();
        let service = ServiceKey { project: project.parse().unwrap(), service: "web".parse().unwrap() };
        let origin = Origin { container: task.to_string(), service, slot: Slot(1), run_of: None };
        let files = LogFiles::locate(&dir, "json-file", &HashMap::from([("max-file".into(), "2".into())]));
        let source = Source { origin, task: TaskId(task), files };
        self.archive.follow(&source).unwrap();
        Container { dir, archived: self.root.path().join(format!("logs/{project}/{task}")), source }
    }

    fn remove(&self, container: &Container) {
        self.archive.save(&container.source, NOW_NS).unwrap();
        fs::remove_dir_all(&container.dir).unwrap();
    }

    fn work(&self) {
        loop {
            let (progress, failure) = self.archive.work(NOW_NS);
            assert!(failure.is_none(), "{failure:?}");
            if progress != Progress::Behind {
                return;
            }
        }
    }

    fn run_once(&self, project: &str, task: u64, numbers: impl Iterator<Item = u64>) -> Container {
        let container = self.start(project, task);
        container.write(numbers);
        self.remove(&container);
        self.work();
        container
    }

    fn rotate_and_write(&self, container: &Container, numbers: Range<u64>) {
        container.rotate();
        container.write(numbers);
        self.work();
    }

    /// The numbers of the lines, and after them what is said to be missing.
    fn find(&self, query: Query) -> String {
        let (mut search, coverage) = self.archive.search(query).unwrap();
        let found = ranges(&text_of(&mut search, usize::MAX));
        Vec::from_iter([found].into_iter().chain(search.gaps()).chain(coverage.note)).join("; ")
    }
}

impl Container {
    fn file(&self, suffix: &str) -> PathBuf {
        self.dir.join(format!("{}-json.log{suffix}", self.source.task.0))
    }

    fn append(&self, entries: impl Iterator<Item = (u64, String)>) {
        let entry = |(number, text): (u64, String)| {
            let time = jiff::Timestamp::from_nanosecond(at(number).into()).unwrap();
            format!("{{\"log\":{text:?},\"stream\":\"stdout\",\"time\":\"{time}\"}}\n")
        };
        let mut file = File::options().append(true).create(true).open(self.file("")).unwrap();
        file.write_all(String::from_iter(entries.map(entry)).as_bytes()).unwrap();
    }

    fn write(&self, numbers: impl Iterator<Item = u64>) {
        self.append(numbers.map(|number| {
            let mut noise = DefaultHasher::new();
            number.hash(&mut noise);
            let level = if number % 1000 == 7 { "ERROR" } else { "info" };
            (number, format!("{number} {:>80x} {level}\r\n", noise.finish()))
        }));
    }

    fn rotate(&self) {
        fs::rename(self.file(""), self.file(".1")).unwrap();
    }
}

#[test]
fn each_line_is_found_once_through_rotations_a_crash_and_the_removal() {
    let mut node = Node::new(100);
    let web = node.start("p", 1);
    web.write(0..10);
    assert_eq!(node.find(query("p")), "0..10");
    for round in 1..6 {
        node.rotate_and_write(&web, round * 10..round * 10 + 5);
        web.write(round * 10 + 5..round * 10 + 10);
        assert_eq!(node.find(query("p")), format!("0..{}", round * 10 + 10));
    }
    // The agent dies after it has written a block, and before the manifest.
    let manifest = fs::read(web.archived.join("manifest.json")).unwrap();
    node.rotate_and_write(&web, 60..70);
    fs::write(web.archived.join("manifest.json"), manifest).unwrap();
    node.restart();
    assert_eq!(node.find(query("p")), "0..70");
    web.write(70..80);
    node.remove(&web);
    node.restart();
    assert_eq!(node.find(query("p")), "0..80");
    let plain = zstd::decode_all(File::open(web.archived.join("000000000000.zst")).unwrap()).unwrap();
    assert_eq!(ranges(&String::from_utf8(plain).unwrap()), "0..80", "other programs can read a chunk");
}

#[test]
fn a_removal_leaves_a_large_log_to_be_compressed_later() {
    let mut node = Node::new(100);
    let web = node.start("p", 1);
    web.write(0..100_000);
    node.remove(&web);
    node.restart();
    assert_eq!(node.find(query("p")), "0..100000");
    assert!(web.archived.join("spool").exists());
    node.work();
    assert!(!web.archived.join("spool").exists());
    assert_eq!(node.find(query("p")), "0..100000");
}

#[test]
fn a_slow_reader_continues_in_the_archive_when_docker_deletes_its_files() {
    let node = Node::new(100);
    let web = node.start("p", 1);
    web.write(0..9000);
    let (mut search, _) = node.archive.search(query("p")).unwrap();
    let first = text_of(&mut search, 1);
    (9..13).for_each(|round| node.rotate_and_write(&web, round * 1000..round * 1000 + 1000));
    node.remove(&web);
    assert_eq!(ranges(&(first + &text_of(&mut search, usize::MAX))), "0..13000");
    assert_eq!(search.gaps(), [""; 0]);
}

#[test]
fn many_logs_are_merged_by_time_and_filtered() {
    let node = Node::new(100);
    (0..50).for_each(|task| drop(node.run_once("p", task, (task..20_000).step_by(50))));
    node.run_once("other", 50, 0..10);
    node.start("p", 51).write(20_000..20_010);
    assert_eq!(node.find(query("p")), "0..20010");
    assert_eq!(node.find(Query { since_ns: at(500), until_ns: Some(at(600)), ..query("p") }), "500..601");
    assert_eq!(node.find(Query { tail: Some(2), ..query("p") }), "19900..20000 20008..20010");
    assert_eq!(node.find(Query { followed_from_ns: Some(at(20_004)), ..query("p") }), "0..20004");
    for pattern in ["ERROR", "(?i)error$", r"^\d*007 ", r"\w+R\b", "nothing|RR"] {
        let found = node.find(Query { since_ns: at(18_008), pattern: Pattern::new(pattern), ..query("p") });
        assert_eq!(found, "19007..19008 20007..20008", "{pattern}");
    }
    let mut of_new_project = query("p");
    of_new_project.targets[0].first_task = 51;
    assert_eq!(node.find(of_new_project), "20000..20010");
}

#[test]
fn a_long_line_is_returned_whole_wherever_its_match_is() {
    let (node, piece) = (Node::new(100), "x".repeat(16 << 10));
    let web = node.start("p", 1);
    web.append(std::iter::repeat_n((0, piece.clone()), 70).chain([(0, "END\n".into()), (1, "other\n".into())]));
    node.remove(&web);
    let (mut search, _) = node.archive.search(Query { pattern: Pattern::new("xEND"), ..query("p") }).unwrap();
    assert!(text_of(&mut search, usize::MAX) == piece.repeat(70) + "END\n");
}

#[test]
fn what_happened_while_the_agent_was_away_is_reported() {
    let mut node = Node::new(100);
    let web = node.start("p", 1);
    web.write(0..1000);
    node.work();
    node.rotate_and_write(&web, 1000..2000);
    for round in 2..5 {
        web.rotate();
        web.write(round * 1000..round * 1000 + 1000);
    }
    node.restart();
    assert_eq!(
        node.find(query("p")),
        "0..2000 3000..5000; lines of p/web are missing from 2023-11-14T22:13:21Z until 2023-11-14T22:13:25Z: Docker \
         deleted them before the agent read them; raise the logging option `max-size`"
    );
    assert_eq!(node.find(Query { until_ns: Some(at(99)), ..query("p") }), "0..100");
    fs::remove_dir_all(&web.dir).unwrap();
    node.restart();
    assert!(node.find(query("p")).ends_with("removed before the agent had saved its log"));
}

#[test]
fn the_budget_takes_from_the_largest_project_and_the_disk_from_all() {
    let node = Node::new(1);
    node.run_once("quiet", 100, 0..10);
    (1..=20).for_each(|task| drop(node.run_once("loud", task, task * 5000..task * 5000 + 5000)));
    assert!((800 << 10..1 << 20).contains(&node.archive.sweep(0, NOW_NS).unwrap()));
    assert_eq!(node.find(query("quiet")), "0..10");
    let loud = node.find(query("loud"));
    assert!(!loud.starts_with("5000..") && loud.contains("..105000; ") && loud.contains("budget"), "{loud}");

    let running = node.start("running", 101);
    running.write(0..10);
    node.work();
    node.rotate_and_write(&running, 10..20);
    assert_eq!(node.archive.sweep(1 << 20, NOW_NS).unwrap(), 0);
    assert!(node.find(query("quiet")).ends_with("the disk was nearly full"));
    assert_eq!(node.find(query("running")), "0..20", "Docker still has them");
}

#[test]
fn deleted_projects_have_one_share_together() {
    let node = Node::new(1);
    node.archive.set_projects(["live".parse().unwrap()].into());
    node.run_once("live", 100, 0..10_000);
    (1..=20).for_each(|task| drop(node.run_once(&format!("gone{task}"), task, 0..5000)));
    assert!((800 << 10..1 << 20).contains(&node.archive.sweep(0, NOW_NS).unwrap()));
    assert_eq!(node.find(query("live")), "0..10000");
}

#[test]
fn logs_expire_and_damage_hides_no_other_log() {
    let node = Node::new(100);
    let logs = [0, 1, 2].map(|task| node.run_once("p", task, task * 10..task * 10 + 10));
    fs::write(logs[0].archived.join("000000000000.zst"), [7; 200]).unwrap();
    fs::write(logs[2].archived.join("manifest.json"), "{").unwrap();
    node.archive.sweep(0, START_NS + 14 * DAY_NS).unwrap();
    let found = node.find(query("p"));
    assert!(found.starts_with("10..20; ") && found.matches("damaged").count() == 2, "{found}");
    let now_ns = START_NS + 29 * DAY_NS;
    assert_eq!(node.archive.sweep(0, now_ns).unwrap(), 0);
    assert!(node.find(Query { now_ns, ..query("p") }).starts_with("; lines older than 14d may be missing"));
}

#[test]
fn nothing_expires_while_the_clock_is_doubted() {
    let node = Node::new(100);
    node.run_once("p", 0, 0..10);
    for doubts in [true, false] {
        node.archive.doubt_clock(doubts);
        assert_eq!(node.archive.sweep(0, START_NS + 365 * DAY_NS).unwrap() > 0, doubts);
    }
}

#[test]
fn a_chunk_from_the_future_expires_with_the_next_one() {
    let (node, next_year) = (Node::new(100), 365 * 86_400_000);
    node.run_once("p", 0, (next_year..next_year + 10).chain(0..10));
    let all_bytes = node.archive.sweep(0, NOW_NS).unwrap();
    assert!(all_bytes > 0 && node.archive.sweep(0, START_NS + 13 * DAY_NS).unwrap() == all_bytes);
    assert_eq!(node.archive.sweep(0, START_NS + 15 * DAY_NS).unwrap(), 0);
}

#[test]
fn lines_are_found_after_the_clock_was_set_back() {
    let node = Node::new(100);
    let web = node.start("p", 1);
    web.write((3_600_000..3_610_000).chain(0..10));
    let find = || node.find(Query { until_ns: Some(at(100)), now_ns: at(200), ..query("p") });
    assert_eq!(find(), "0..10");
    node.remove(&web);
    assert_eq!(find(), "0..10");
}

#[test]
fn thousands_of_overlapping_logs_are_merged() {
    const LOGS: u64 = 3000;
    let node = Node::new(100);
    let first = node.run_once("p", 0, 0..30);
    assert_eq!(node.archive.work(NOW_NS).0, Progress::Unused);
    // Copies spare the writer's syncs.
    let model = Manifest::load(&first.archived).unwrap();
    for task in 1..LOGS {
        let (dir, manifest) = (first.archived.with_file_name(task.to_string()), Manifest { task, ..model.clone() });
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("manifest.json"), serde_json::to_vec(&manifest).unwrap()).unwrap();
        fs::hard_link(model.chunks[0].path(&first.archived), model.chunks[0].path(&dir)).unwrap();
    }
    let (mut search, _) = node.archive.search(query("p")).unwrap();
    let lines = std::iter::from_fn(|| search.next_batch()).flatten().flat_map(|run| run.lines);
    assert!(lines.map(|line| line.at_unix_ns).eq((0..30 * LOGS).map(|index| at(index / LOGS))));
}

#[test]
fn gaps_that_cannot_be_read_are_reported_and_cause_no_further_sweeps() {
    let mut node = Node::new(100);
    let web = node.run_once("p", 1, 0..10);
    std::os::unix::fs::symlink("gaps.json", web.archived.with_file_name("gaps.json")).unwrap();
    node.restart();
    let found = node.find(query("p"));
    assert!(found.starts_with("0..10; ") && found.ends_with("cannot be read"), "{found}");
    assert_eq!([0, 1, DAY_NS].map(|later| node.archive.work(NOW_NS + later).1.is_some()), [true, false, true]);
}

#[test]
fn patterns_are_bounded() {
    let longest = "x".repeat(proto_pattern::TEXT_MAX_BYTES);
    assert!(proto_pattern::is_searchable(&longest) && !proto_pattern::is_searchable(&(longest + "x")));
    assert_eq!(
        ["(?iu)a", "(?x)( ?u:b)", r"\(?user", "(?i)u"].map(proto_pattern::is_searchable),
        [false, false, true, true]
    );
    assert!(Pattern::new("((a{999}){999}){999}").is_none() && Pattern::new("(").is_none());
}

#[test]
fn a_pattern_matches_through_colour_codes() {
    let node = Node::new(100);
    let web = node.start("p", 1);
    web.write(0..5);
    let time = jiff::Timestamp::from_nanosecond(at(5).into()).unwrap();
    let line = r"5 \u001b[33mWARN\u001b[0m \u001b[2mdisk=\u001b[0m97\n";
    let mut file = File::options().append(true).open(web.file("")).unwrap();
    writeln!(file, r#"{{"log":"{line}","stream":"stdout","time":"{time}"}}"#).unwrap();
    let find = || {
        ["WARN disk=97$", "disk=97", "33m"].map(|text| node.find(Query { pattern: Pattern::new(text), ..query("p") }))
    };
    assert_eq!(find(), ["5..6", "5..6", ""], "in Docker's file");
    node.remove(&web);
    node.work();
    assert_eq!(find(), ["5..6", "5..6", ""], "in the archive");
}

#[test]
fn zeros_in_a_log_file_are_missing_lines_only_at_their_time() {
    let node = Node::new(100);
    let web = node.start("p", 1);
    let mut seconds = (0..60).map(|second| second * 1000);
    for lines in [10, 30] {
        web.write(seconds.by_ref().take(lines));
        File::options().append(true).open(web.file("")).unwrap().write_all(&[0; 300]).unwrap();
    }
    web.write(seconds);
    let missing = |since_ns, until_ns| {
        let found = node.find(Query { since_ns, until_ns, ..query("p") });
        Vec::from_iter(found.split("; ").filter_map(|note| note.split_once(" missing ")).map(|it| it.1.to_owned()))
    };
    let check = || {
        let note = "from 2023-11-14T22:13:29Z until 2023-11-14T22:13:31Z: a log file is damaged or cannot be read";
        assert_eq!(missing(START_NS, Some(at(30_000))), [note]);
        assert_eq!((missing(at(12_000), Some(at(38_000))), missing(at(50_000), None)), (vec![], vec![]));
        assert_eq!(missing(START_NS, None).len(), 2);
    };
    check();
    node.remove(&web);
    node.work();
    check();
}
