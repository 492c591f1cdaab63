//! `make log-search-bench`: archives 1 GiB of access logs, and searches them beside `zstdgrep`.
//!
//! It fails if a search is slower, finds other lines, or adds 20 MiB to the process. An argument sets the MiB of logs.

use std::error::Error;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use agent_archive::{Archive, Limits, Progress, Query, Target};
use agent_export::{LogFiles, Origin, Source};
use proto_model::id::{ServiceKey, Slot, TaskId};
use proto_pattern::Pattern;

type Outcome<T> = Result<T, Box<dyn Error>>;

const CONTAINERS: u64 = 16;
const START_NS: u64 = 1_700_000_000_000_000_000;

fn main() -> Outcome<()> {
    let mib: u64 = std::env::args().nth(1).map_or(Ok(1024), |text| text.parse())?;
    let (root, before_kib) = (tempfile::tempdir()?, peak_kib()?);
    let archive = Archive::new(root.path().join("logs"), Limits::default());
    let mut archiving = Duration::ZERO;
    for task in 0..CONTAINERS {
        let dir = root.path().join(task.to_string());
        let (source, begun) = (write_log(&dir, task, (mib << 20) / CONTAINERS)?, Instant::now());
        archive.save(&source, START_NS)?;
        fs::remove_dir_all(dir)?;
        while archive.work(START_NS).0 == Progress::Behind {}
        archiving += begun.elapsed();
    }
    println!("archived {mib} MiB in {archiving:.1?}, to {} MiB", shell(root.path(), "du -sm logs | cut -f1")?);
    let mut is_met = true;
    for (pattern, flags) in
        [("ERROR", "ERROR"), ("(?i)error", "-i error"), (" 50[0-9] .*failed", "-E ' 50[0-9] .*failed'")]
    {
        let (ours, lines) = best_of_three(|| search(&archive, Pattern::new(pattern)))?;
        let script = format!("zstdgrep {flags} logs/*/*/*.zst | wc -l");
        let (theirs, expected) = best_of_three(|| shell(root.path(), &script))?;
        println!("`{pattern}`: {lines} lines in {ours:.2?}; zstdgrep: {expected} lines in {theirs:.2?}");
        is_met &= lines == expected && ours <= theirs;
    }
    let begun = Instant::now();
    println!("without a pattern: {} lines in {:.2?}", search(&archive, None)?, begun.elapsed());
    let grown_kib = peak_kib()? - before_kib;
    println!("peak memory grew by {grown_kib} KiB");
    if is_met && grown_kib < 20 << 10 { Ok(()) } else { Err("a target was missed".into()) }
}

fn write_log(dir: &Path, task: u64, mut bytes: u64) -> Outcome<Source> {
    fs::create_dir(dir)?;
    let mut file = BufWriter::new(File::create(dir.join(format!("{task}-json.log")))?);
    let (mut random, mut at) = (task, START_NS);
    while bytes > 0 {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let n = random >> 24;
        at += n % 100_000_000;
        let time = jiff::Timestamp::from_nanosecond(at.into())?;
        let result = if n % 5000 == 1 { "502 ERROR payment failed" } else { "200 INFO request served" };
        let text = format!(
            "{time:.3} 10.0.{}.{} GET /api/orders/{} {result} in {}ms id={n:x}",
            n % 7,
            n % 251,
            n % 99_991,
            n % 89
        );
        writeln!(file, r#"{{"log":"{text}\n","stream":"stdout","time":"{time}"}}"#)?;
        bytes = bytes.saturating_sub(text.len() as u64 + 1);
    }
    file.flush()?;
    let service = ServiceKey { project: "shop".parse()?, service: "web".parse()? };
    let origin = Origin { container: task.to_string(), service, slot: Slot(1), run_of: None };
    Ok(Source { origin, task: TaskId(task), files: LogFiles::locate(dir, "json-file", &Default::default()) })
}

fn search(archive: &Archive, pattern: Option<Pattern>) -> Outcome<usize> {
    let query =
        Query { targets: vec![Target::project("shop".parse()?)], pattern, now_ns: START_NS, ..Query::default() };
    let (mut search, _) = archive.search(query)?;
    Ok(std::iter::from_fn(|| search.next_batch()).flatten().map(|run| run.lines.len()).sum())
}

/// The number that a script prints. grep is fastest in the C locale.
fn shell(dir: &Path, script: &str) -> Outcome<usize> {
    let output = Command::new("sh").args(["-c", script]).env("LC_ALL", "C").current_dir(dir).output()?;
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

fn best_of_three(run: impl Fn() -> Outcome<usize>) -> Outcome<(Duration, usize)> {
    (0..3).try_fold((Duration::MAX, 0), |best, _| {
        let begun = Instant::now();
        run().map(|lines| best.min((begun.elapsed(), lines)))
    })
}

fn peak_kib() -> Outcome<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("the kernel reports no VmHWM")?;
    Ok(peak.trim_end_matches("kB").trim().parse()?)
}
