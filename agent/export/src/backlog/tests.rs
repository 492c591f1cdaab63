//! A backlog on files that are written and rotated as Docker does it.

use std::time::SystemTime;

use proto_model::id::{BlobDigest, Slot, TaskId};
use proto_otlp::logs::LogsRequest;
use proto_otlp::{Message, Value};

use super::*;
use crate::batch::LINE_MAX_BYTES;
use crate::cursor::unix_ns;
use crate::entry::{Format, LocalEntry, PIECE_BYTES, Piece};

const DRIVERS: [&str; 2] = ["json-file", "local"];
const NOTHING: [&str; 0] = [];

struct Node {
    root: tempfile::TempDir,
    sources: Sources,
    backlog: Backlog,
}

struct Container {
    source: Source,
    files: LogFiles,
    dir: PathBuf,
}

impl Node {
    fn new() -> Node {
        let export = Export {
            receiver: BlobDigest(String::new()),
            signals: [Signal::Logs].into(),
            project: "shop".parse().ok(),
            excluded: ["shop/secret".parse().unwrap()].into(),
            sample_ppm: 0,
            multiline: false,
            since: Wall(1),
            widened: Wall(1),
        };
        let root = tempfile::tempdir().unwrap();
        let backlog = Backlog::open(root.path().join("export"), export, Health::new(Wall(1)));
        Node { root, sources: Sources::new(), backlog }
    }

    fn run(&mut self, service: &str, driver: &str, max_files: usize) -> Container {
        let container = self.sources.len().to_string();
        let dir = self.root.path().join(&container);
        fs::create_dir_all(dir.join("local-logs")).unwrap();
        let files = LogFiles::locate(&dir, driver, &[("max-file".to_owned(), max_files.to_string())].into()).unwrap();
        File::create(&files.path).unwrap();
        let origin =
            Origin { container: container.clone(), service: service.parse().unwrap(), slot: Slot(1), run_of: None };
        let source = Source { origin, task: TaskId(1), files: Ok(files.clone()) };
        self.sources.insert(container, source.clone());
        Container { source, files, dir }
    }

    fn with(driver: &str) -> (Node, Container) {
        let mut node = Node::new();
        let web = node.run("shop/web", driver, 3);
        (node, web)
    }

    fn restart(&mut self) {
        self.backlog.save();
        let export = self.backlog.export.clone();
        self.backlog = Backlog::open(self.backlog.dir.clone(), export.clone(), Health::new(export.since));
    }

    fn remove(&mut self, container: &Container) {
        self.backlog.spool(&container.source, Instant::now());
        fs::remove_dir_all(&container.dir).unwrap();
    }

    /// The lines of the next request, and whether more are waiting.
    fn request(&mut self) -> (Vec<String>, bool) {
        let mut batch = Batch::new();
        self.backlog.follow(&self.sources, Instant::now());
        let more = self.backlog.fill(&mut batch, "pi");
        assert!(batch.body.len() < 1_000_000);
        let scopes = LogsRequest::decode(&*batch.body).unwrap().resources.into_iter().flat_map(|it| it.scopes);
        let bodies = scopes.flat_map(|scope| scope.records).map(|record| record.body.unwrap().value.unwrap());
        (bodies.map(|body| if let Value::Text(text) = body { text } else { panic!("{body:?}") }).collect(), more)
    }

    fn send_all(&mut self) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let (lines, more) = self.request();
            self.backlog.acknowledge();
            all.extend(lines);
            if !more {
                return all;
            }
        }
    }

    #[track_caller]
    fn assert_gaps(&self, gaps: u64, why: &str) {
        let losses = self.backlog.health.losses();
        assert!(losses.gaps == gaps && losses.last_loss.contains(why), "{losses:?}");
    }
}

impl Container {
    fn entry(&self, source: &str, time_nano: u64, text: &[u8]) -> Vec<u8> {
        if self.files.format == Format::Json {
            let time = jiff::Timestamp::from_nanosecond(time_nano.into()).unwrap().to_string();
            let entry = serde_json::json!({"log": String::from_utf8_lossy(text), "stream": source, "time": time});
            return format!("{entry}\n").into_bytes();
        }
        let (line, piece) = text.strip_suffix(b"\n").map_or((text, Some(Piece { last: false })), |line| (line, None));
        let message = LocalEntry { source: source.to_owned(), time_nano, line: line.to_vec(), piece }.encode_to_vec();
        let length = (message.len() as u32).to_be_bytes();
        [&length[..], &message, &length].concat()
    }

    fn append(&self, bytes: &[u8]) {
        File::options().append(true).create(true).open(&self.files.path).unwrap().write_all(bytes).unwrap();
    }

    fn print(&self, text: impl AsRef<[u8]>) {
        self.print_at(now_ns(), text);
    }

    fn print_at(&self, at: u64, text: impl AsRef<[u8]>) {
        let pieces = text.as_ref().split_inclusive(|b| *b == b'\n').flat_map(|line| line.chunks(PIECE_BYTES));
        self.append(&Vec::from_iter(pieces.flat_map(|piece| self.entry("stdout", at, piece))));
    }

    /// For a log of three files, or of one.
    fn rotate_and_print(&self, text: &str) {
        let (at, path) = (now_ns(), &self.files.path);
        let older = |suffix| format!("{}.{suffix}", path.display());
        if self.files.max_files > 1 && self.files.format == Format::Json {
            let _ = fs::rename(older("1"), older("2"));
            fs::hard_link(path, older("1")).unwrap();
        } else if self.files.max_files > 1 {
            let _ = fs::rename(older("1.gz"), older("2.gz"));
            let mut gzip = flate2::write::GzEncoder::new(File::create(older("1.gz")).unwrap(), Default::default());
            gzip.write_all(&fs::read(path).unwrap()).unwrap();
        }
        fs::remove_file(path).unwrap();
        self.print_at(at, text);
    }
}

fn now_ns() -> u64 {
    unix_ns(SystemTime::now())
}

fn numbers(range: std::ops::Range<u32>) -> String {
    range.map(|number| format!("{number}\n")).collect()
}

#[test]
fn lines_arrive_once_through_rotations_restarts_and_a_removal() {
    for (driver, restarts) in DRIVERS.into_iter().flat_map(|driver| [(driver, false), (driver, true)]) {
        let (mut node, web) = Node::with(driver);
        web.print(numbers(0..30_000));
        let mut got = Vec::new();
        for step in 0..4 {
            let (lines, _) = node.request();
            match step {
                0 => web.rotate_and_print(&numbers(30_000..31_000)),
                1 => web.rotate_and_print(&numbers(31_000..32_000)),
                2 => node.remove(&web),
                _ => {}
            }
            // Without an answer before the restart, the request counts for nothing.
            if !(restarts && step == 2) {
                node.backlog.acknowledge();
                got.extend(lines);
            }
            if restarts {
                node.restart();
            }
        }
        got.extend(node.send_all());
        assert!(got.iter().eq(numbers(0..32_000).lines()), "{driver}, {restarts}: {} lines", got.len());
        assert_eq!(node.send_all(), NOTHING);
        node.restart();
        node.assert_gaps(0, "");
        assert_eq!((node.backlog.stored.logs.len(), fs::read_dir(&node.backlog.dir).unwrap().count()), (0, 1));
    }
}

#[test]
fn rotation_is_counted_once_whenever_it_happens() {
    for (driver, when) in
        DRIVERS.into_iter().flat_map(|driver| ["unseen", "open", "stopped"].map(|when| (driver, when)))
    {
        let (mut node, web) = Node::with(driver);
        web.print("0\n");
        if when != "unseen" {
            assert_eq!(node.send_all(), ["0"]);
        }
        (1..5).for_each(|number| web.rotate_and_print(&format!("{number}\n")));
        if when == "stopped" {
            node.restart();
        }
        assert_eq!(node.send_all(), ["2", "3", "4"]);
        node.restart();
        assert_eq!(node.send_all(), NOTHING);
        node.assert_gaps(1, "Docker rotated the log of shop/web.1");
    }
}

#[test]
fn a_rotation_is_counted_although_the_times_of_files_lag() {
    for (first_line_after_ms, gaps) in [(25, 1), (50, 0)] {
        let mut node = Node::new();
        let web = node.run("shop/web", "json-file", 1);
        let created_ns = unix_ns(web.files.path.metadata().unwrap().created().unwrap());
        web.print_at(created_ns + first_line_after_ms * 1_000_000, "a\n");
        assert_eq!(node.send_all(), ["a"]);
        node.assert_gaps(gaps, "");
    }
}

#[test]
fn a_log_of_one_file_is_followed_when_replaced_or_truncated() {
    let mut node = Node::new();
    let (web, later) = (node.run("shop/web", "json-file", 1), now_ns() + 600_000_000_000);
    web.print_at(later, numbers(0..20_000));
    node.send_all();
    web.print("a\n");
    web.rotate_and_print("b\n");
    assert_eq!(node.send_all(), ["a", "b"]);
    node.assert_gaps(0, "");
    web.rotate_and_print("lost\n");
    web.rotate_and_print("");
    web.print_at(later, "c\n");
    assert_eq!(node.send_all(), ["c"]);
    File::create(&web.files.path).unwrap();
    web.print("d\ne\n");
    assert_eq!(node.send_all(), ["d", "e"]);
    node.assert_gaps(2, "rotated");
}

#[test]
fn a_log_of_one_file_is_followed_when_an_old_engine_renames_it() {
    let mut node = Node::new();
    let mut web = node.run("shop/web", "json-file", 1);
    web.print_at(now_ns() + 600_000_000_000, "a\n");
    assert_eq!(node.send_all(), ["a"]);
    web.files.max_files = 3;
    web.rotate_and_print("b\n");
    assert_eq!(node.send_all(), ["b"]);
    web.print("c\n");
    web.rotate_and_print("d\n");
    node.remove(&web);
    assert_eq!(node.send_all(), ["c", "d"]);
    node.assert_gaps(0, "");
}

#[test]
fn long_lines_are_joined_up_to_a_limit() {
    for driver in DRIVERS {
        let ((mut node, web), piece) = (Node::with(driver), "x".repeat(PIECE_BYTES));
        web.print_at(now_ns() + 4_000_000_000, format!("a\n{piece}"));
        web.append(&web.entry("stderr", now_ns(), b"between\n"));
        assert_eq!(node.send_all(), ["a"]);
        web.rotate_and_print("end\n");
        assert_eq!(node.send_all(), ["between", &format!("{piece}end")]);
        web.print(piece.repeat(80) + "y\n");
        assert!(node.send_all().iter().map(String::len).eq([LINE_MAX_BYTES; 10].into_iter().chain([1])));
        web.print_at(now_ns() - 60_000_000_000, &piece);
        assert_eq!(node.send_all(), [piece]);
    }
}

#[test]
fn odd_bytes_half_written_entries_and_damage_stop_nothing() {
    for driver in DRIVERS {
        let (mut node, web) = Node::with(driver);
        web.print_at(5, "before the export\n");
        web.print(b"tty\r\n\n\xff\0\nlast words");
        let entry = web.entry("stdout", now_ns(), b"whole\n");
        web.append(&entry[..20]);
        assert_eq!(node.send_all(), ["tty", "", "\u{fffd}\0", "last words"]);
        web.append(&[&entry[20..], &entry[..20], &vec![0; 1 << 20], b"\n", &entry].concat());
        assert_eq!(node.send_all(), ["whole", "whole"]);
        node.assert_gaps(1, "damaged");
    }
}

#[test]
fn a_chatty_container_takes_turns_even_with_one_whose_lines_are_days_older() {
    let (mut node, chatty) = Node::with("local");
    chatty.print(numbers(0..50_000));
    node.run("shop/quiet", "local", 3).print("quiet\n");
    node.run("shop/old", "local", 3).print_at(now_ns() / 2, "old\n");
    let [_, second, third] = [(); 3].map(|()| node.request().0);
    assert_eq!((&*second[0], third), ("quiet", vec!["old".to_owned()]));
}

#[test]
fn only_covered_services_are_sent_even_from_the_spool() {
    let mut node = Node::new();
    for service in ["shop/web", "blog/web", "shop/secret", "shop/fix", "shop/secret-run-7", "shop/db"] {
        let mut container = node.run(service, "local", 3);
        container.source.origin.run_of = "secret".parse().ok().filter(|_| service == "shop/fix");
        container.print(service);
        node.remove(&container);
    }
    node.backlog.export.excluded.insert("shop/db".parse().unwrap());
    node.restart();
    assert_eq!(node.send_all(), ["shop/web", "shop/secret-run-7"]);
}

#[test]
fn what_was_written_while_excluded_is_never_sent() {
    let (mut node, web) = Node::with("local");
    let secret = node.run("shop/secret", "local", 3);
    web.print_at(5_000_000, "unsent\n");
    secret.print_at(5_000_000, "hidden\n");
    node.request();
    (node.backlog.export.excluded, node.backlog.export.widened) = (Default::default(), Wall(6));
    node.restart();
    secret.print_at(7_000_000, "shown\n");
    assert_eq!(node.send_all(), ["unsent", "shown"]);
    node.assert_gaps(0, "");
}

#[test]
fn the_spool_holds_only_unsent_bytes_and_keeps_the_newest_when_full() {
    let (mut node, web) = Node::with("json-file");
    node.backlog.spool_max_bytes = 300;
    web.print(numbers(0..100));
    node.send_all();
    web.print("bye\n");
    node.remove(&web);
    node.assert_gaps(0, "");
    let db = node.run("shop/db", "json-file", 3);
    db.print("a\nb\n");
    db.rotate_and_print("newest\n");
    node.remove(&db);
    assert_eq!(node.send_all(), ["bye", "newest"]);
    node.assert_gaps(1, "shop/db.1 was removed before its log was sent (the export's disk buffer was full)");
}

#[test]
fn a_project_that_fills_the_spool_leaves_room_for_the_others() {
    let mut node = Node::new();
    (node.backlog.export.project, node.backlog.spool_max_bytes) = (None, 32_000);
    let mut spool_until_full = |service: &str| {
        let fits = |_: &usize| {
            let container = node.run(service, "json-file", 3);
            container.print("x".repeat(400) + "\n");
            node.remove(&container);
            node.backlog
                .stored
                .logs
                .get(&container.source.origin.container)
                .is_some_and(|log| log.spooled_bytes > Some(0))
        };
        (0..1000).take_while(fits).count()
    };
    let filler = spool_until_full("shop/web");
    let others = Vec::from_iter((0..12).map(|number| spool_until_full(&format!("p{number}/web"))));
    assert!((60..80).contains(&filler) && others[..8] == [2; 8] && others[11] == 0, "{filler} {others:?}");
}

#[test]
fn a_container_that_somebody_else_removes_is_read_to_its_end_or_counted() {
    for restarts in [false, true] {
        let (mut node, web) = Node::with("json-file");
        web.print("a\n");
        node.send_all();
        web.print("b\n");
        fs::remove_dir_all(&web.dir).unwrap();
        if restarts {
            node.restart();
        }
        assert_eq!(node.send_all().is_empty(), restarts);
        node.backlog.follow(&node.sources, Instant::now() + REMOVED_GRACE);
        node.assert_gaps(restarts.into(), "");
        assert!(node.backlog.stored.logs.is_empty());
    }
}

#[test]
fn an_unreadable_log_is_a_problem_and_then_a_loss() {
    let (mut node, mut web) = Node::with("local");
    web.source.files = LogFiles::locate(&web.dir, "journald", &Default::default());
    node.backlog.follow(&[("0".to_owned(), web.source.clone())].into(), Instant::now());
    assert!(node.backlog.health.status(Instant::now() + REMOVED_GRACE).problem.contains("driver is journald"));
    node.remove(&web);
    node.assert_gaps(1, "journald");
}

#[test]
fn the_spool_outlives_positions_that_cannot_be_read() {
    let (mut node, web) = Node::with("json-file");
    web.print("sent\n");
    node.send_all();
    web.print("unsent\n");
    node.remove(&web);
    node.backlog.save();
    let (label, aside) = (node.backlog.dir.join("0").join(recovery::LABEL), node.root.path().join("aside"));
    fs::write(node.backlog.dir.join(POSITIONS), "{").unwrap();
    node.restart();
    // Even while its label cannot be read either.
    fs::rename(&label, &aside).unwrap();
    node.restart();
    node.backlog.save();
    assert!(node.backlog.health.status(Instant::now() + REMOVED_GRACE).problem.contains("whose unsent logs"));
    fs::rename(aside, &label).unwrap();
    node.backlog.save();
    assert_eq!(node.send_all(), ["unsent"]);
    assert_eq!(node.send_all(), NOTHING);
    node.backlog.save();
    assert!(!label.exists());
    node.assert_gaps(0, "");
}

#[test]
fn the_spool_of_an_earlier_export_is_never_sent() {
    let (mut node, web) = Node::with("json-file");
    web.print("unsent\n");
    node.remove(&web);
    node.backlog.save();
    fs::write(node.backlog.dir.join(POSITIONS), "{").unwrap();
    node.backlog.export.since = Wall(2);
    node.restart();
    node.backlog.save();
    assert_eq!(node.send_all(), NOTHING);
    assert!(!node.backlog.dir.join("0").exists());
}

#[test]
fn no_line_of_a_replica_is_sent_an_hour_behind_another() {
    const MINUTE_NS: u64 = 60_000_000_000;
    let (mut node, began) = (Node::new(), now_ns() - 600 * MINUTE_NS);
    // The present container, two earlier ones, and a one-off task that ran beside them.
    for (name, minutes) in [("web", 400..600), ("web", 0..200), ("web", 200..400), ("fix", 100..500)] {
        let mut container = node.run(&format!("shop/{name}"), "json-file", 3);
        container.source.origin.run_of = "web".parse().ok().filter(|_| name == "fix");
        minutes.clone().for_each(|minute| container.print_at(began + minute * MINUTE_NS, format!("{minute}\n")));
        if minutes.end < 600 {
            node.remove(&container);
        }
    }
    let (sent, mut newest) = (node.send_all(), 0);
    assert_eq!(sent.len(), 1_000);
    for minute in sent.iter().map(|line| line.parse::<u64>().unwrap()) {
        newest = minute.max(newest);
        assert!(newest - minute < 60, "minute {minute} came after minute {newest}");
    }
    node.assert_gaps(0, "");
}

#[test]
fn a_stack_trace_is_one_record_on_request() {
    let python = "Traceback (most recent call last):\n  File app.py, line 3\nValueError: no";
    let java = "java.lang.Error: no\n\tat A.a(A.java:1)\nCaused by: java.io.IOException\n\t... 1 more";
    let ((mut node, web), at) = (Node::with("local"), now_ns());
    web.print_at(at, format!("{python}\n"));
    assert_eq!(node.send_all().len(), 3);
    node.backlog.export.multiline = true;
    // They fill several requests.
    web.print_at(at, format!("{python}\nplain\n{java}\n").repeat(3_000));
    assert!(node.send_all() == [python, "plain", java].repeat(3_000));

    web.print_at(at, "Error\n");
    web.append(&web.entry("stderr", at, b" other stream\n"));
    web.print_at(at, " at a.js\n");
    web.print_at(at + 2_000_000_000, " later\n");
    assert_eq!(node.send_all(), ["Error\n at a.js", " other stream", " later"]);

    let endless = " frame\n".repeat(20_000);
    web.print_at(at, &endless);
    let records = node.send_all();
    assert!(records.iter().all(|record| record.len() <= crate::multiline::JOINED_MAX_BYTES));
    assert!(records.join("\n") + "\n" == endless);
}
