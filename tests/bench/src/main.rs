//! `make bench`: measures what it is asked for and prints rows for docs/measured.md.
//!
//! Built with the release profile beside the programs it measures. Ends with 1 when a part was left out or failed.
//! One file per figure. It never asserts a bound, and prints both raw numbers of each comparison.

mod api;
mod awake;
mod calls;
mod engine;
mod fleet;
mod flood;
mod hosts;
mod idle;
mod log;
mod many_services;
mod names;
mod network;
mod peers;
mod replicas;
mod report;
mod restart;
mod routes;
mod scale;
mod shipping;
mod streams;
mod used;
mod world;
mod writes;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use report::Report;

/// What loads a server shares its processors, and is to cost little.
#[global_allocator]
static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PARTS: &[&str] = &[
    "api", "engine", "scale", "fleet", "streams", "log", "flood", "writes", "restart", "replicas", "names", "network",
    "rules", "routes", "calls", "awake", "shipping", "idle", "hosts", "peers",
];
/// These only drive and observe other processes, so an unoptimised `bench` can measure a release build.
const OBSERVING: &[&str] =
    &["peers", "idle", "restart", "replicas", "names", "awake", "shipping", "network", "calls", "fleet", "hosts"];

fn main() -> ExitCode {
    // The other processes of the part `flood`.
    let words: Vec<String> = std::env::args().skip(1).collect();
    let other = match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [flood::SERVER, dir] => Some(flood::serve(Path::new(dir))),
        [flood::FLOOD, dir, address] => {
            Some(address.parse().map_err(Into::into).and_then(|address| flood::flood(Path::new(dir), address)))
        }
        _ => None,
    };
    if let Some(ended) = other {
        return ended.map_or_else(
            |error| {
                eprintln!("bench: {error:#}");
                ExitCode::FAILURE
            },
            |()| ExitCode::SUCCESS,
        );
    }
    let (parts, minutes) = match parse(std::env::args().skip(1)) {
        Ok(asked) => asked,
        Err(problem) => {
            eprintln!(
                "bench: {problem}\nusage: bench [PART...] [--idle-minutes N]; all parts without one: {}",
                PARTS.join(" ")
            );
            return ExitCode::from(2);
        }
    };
    // `api`, `awake`, `flood`, `routes` and `calls` compare the program with itself, `network` is mostly the kernel, and `replicas`
    // mostly Docker: a debug build tells something.
    let is_ratio = parts
        .iter()
        .all(|part| ["api", "awake", "flood", "routes", "calls", "network", "replicas"].contains(&part.as_str()));
    let only_observes = parts.iter().all(|part| OBSERVING.contains(&part.as_str()));
    if let Some(program) = std::env::var_os("WHERRY_PROGRAM").filter(|_| only_observes) {
        println!("measuring {}", program.display());
    } else if cfg!(debug_assertions) && is_ratio {
        println!("built without optimisation");
    } else if cfg!(debug_assertions) {
        eprintln!("bench: built without optimisation; use `make bench`");
        return ExitCode::from(2);
    }
    println!("bench {} on {} processors", parts.join(" "), std::thread::available_parallelism().map_or(1, usize::from));
    let mut report = Report::default();
    let mut failed = false;
    for part in parts {
        if let Err(error) = measure(&part, &mut report, minutes) {
            eprintln!("!! {part} FAILED: {error:#}");
            failed = true;
        }
    }
    if !report.left_out().is_empty() {
        eprintln!("!! left out: {}", report.left_out().join(", "));
    }
    if failed || !report.left_out().is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<(Vec<String>, u64), String> {
    let (mut parts, mut minutes) = (Vec::new(), 10);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--idle-minutes" => {
                minutes = words.next().and_then(|w| w.parse().ok()).ok_or("--idle-minutes wants a number")?;
            }
            part if PARTS.contains(&part) => parts.push(word),
            other => return Err(format!("`{other}` is not a part")),
        }
    }
    if parts.is_empty() {
        parts = PARTS.iter().map(ToString::to_string).collect();
    }
    Ok((parts, minutes))
}

fn measure(part: &str, report: &mut Report, minutes: u64) -> anyhow::Result<()> {
    match part {
        "api" => return api::run(report),
        "engine" => engine::run(report),
        "scale" => return scale::run(report),
        "fleet" => return fleet::run(report),
        "hosts" => return hosts::run(report),
        "streams" => return streams::run(report),
        "shipping" => return shipping::run(report),
        "flood" => return flood::run(report),
        "log" => return log::run(report, &directory()),
        "writes" => return writes::run(report, &directory()),
        "restart" => restart::run(report),
        "network" => network::run(report),
        "rules" => many_services::run(report),
        "routes" => return routes::run(report),
        "calls" => return calls::run(report),
        "awake" => awake::run(report),
        "replicas" => replicas::run(report),
        "peers" => peers::run(report),
        "names" => return names::run(report),
        _ => return idle::run(report, minutes),
    }
    Ok(())
}

/// On a disk: the one of the build, unless another is named.
fn directory() -> PathBuf {
    let named = std::env::var_os("WHERRY_BENCH_DIR").map(PathBuf::from);
    named.unwrap_or_else(|| std::env::current_exe().map(|exe| exe.with_file_name("bench-data")).unwrap_or_default())
}
