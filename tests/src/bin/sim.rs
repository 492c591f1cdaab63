//! `make sim`: runs seeds through the simulators until one breaks a promise: a share of them first through those of several
//! servers, of data, of copies, of commits, of priorities, of rewinds and of clocks, then all through those of a whole cluster, of features
//! and of causes, and last a share through that of commands.
//!
//! Says first what it runs, then how often each trouble was seen to happen, and last how to run a failing seed again.

use std::process::ExitCode;

use tests::sim::World;
use tests::sim::causes::CauseWorld;
use tests::sim::clocks::ClockWorld;
use tests::sim::clones::CloneWorld;
use tests::sim::commands::CommandWorld;
use tests::sim::commits::CommitWorld;
use tests::sim::copies::CopyWorld;
use tests::sim::council::Council;
use tests::sim::data::DataWorld;
use tests::sim::features::FeatureWorld;
use tests::sim::many::{Simulated, many, reproduce, run};
use tests::sim::priorities::PriorityWorld;
use tests::sim::rewinds::RewindWorld;
use tests::sim::server_clones::ServerCloneWorld;
use tests::sim::sync::SyncWorld;
use tests::sim::trace::Trace;

const USAGE: &str = "sim [--council | --data | --copies | --features | --commits | --priorities | --clocks | --causes \
    | --clusters | --clones | --server-clones | --rewinds | --sync | --commands] \
    ([--seeds COUNT] [--from SEED] [--threads N] [--keep-going] | --seed SEED [--trace])";
/// Of so many seeds one is run through the simulators of several servers, of data, of copies, of commits and of
/// priorities, too.
const SHARE: u64 = 5;
/// The same for that of commands, whose seeds take longer.
const SHARE_OF_COMMANDS: u64 = 20;

#[derive(Debug, Default)]
struct Args {
    seeds: u64,
    from: u64,
    threads: usize,
    seed: Option<u64>,
    trace: bool,
    keep_going: bool,
    clusters: bool,
    council: bool,
    data: bool,
    copies: bool,
    features: bool,
    commits: bool,
    priorities: bool,
    rewinds: bool,
    clocks: bool,
    causes: bool,
    clones: bool,
    server_clones: bool,
    sync: bool,
    commands: bool,
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Ok(args) => match args.seed {
            Some(seed) if args.council => one::<Council>(seed, args.trace),
            Some(seed) if args.data => one::<DataWorld>(seed, args.trace),
            Some(seed) if args.copies => one::<CopyWorld>(seed, args.trace),
            Some(seed) if args.commands => one::<CommandWorld>(seed, args.trace),
            Some(seed) if args.features => one::<FeatureWorld>(seed, args.trace),
            Some(seed) if args.commits => one::<CommitWorld>(seed, args.trace),
            Some(seed) if args.clocks => one::<ClockWorld>(seed, args.trace),
            Some(seed) if args.priorities => one::<PriorityWorld>(seed, args.trace),
            Some(seed) if args.clones => one::<CloneWorld>(seed, args.trace),
            Some(seed) if args.server_clones => one::<ServerCloneWorld>(seed, args.trace),
            Some(seed) if args.rewinds => one::<RewindWorld>(seed, args.trace),
            Some(seed) if args.causes => one::<CauseWorld>(seed, args.trace),
            Some(seed) if args.sync => one::<SyncWorld>(seed, args.trace),
            Some(seed) => one::<World>(seed, args.trace),
            None if args.clusters => all::<World>(&args, args.seeds),
            None if args.council => all::<Council>(&args, args.seeds),
            None if args.data => all::<DataWorld>(&args, args.seeds),
            None if args.copies => all::<CopyWorld>(&args, args.seeds),
            None if args.commands => all::<CommandWorld>(&args, args.seeds),
            None if args.features => all::<FeatureWorld>(&args, args.seeds),
            None if args.commits => all::<CommitWorld>(&args, args.seeds),
            None if args.clocks => all::<ClockWorld>(&args, args.seeds),
            None if args.priorities => all::<PriorityWorld>(&args, args.seeds),
            None if args.clones => all::<CloneWorld>(&args, args.seeds),
            None if args.server_clones => all::<ServerCloneWorld>(&args, args.seeds),
            None if args.rewinds => all::<RewindWorld>(&args, args.seeds),
            None if args.causes => all::<CauseWorld>(&args, args.seeds),
            None if args.sync => all::<SyncWorld>(&args, args.seeds),
            None => each_simulator(&args),
        },
        Err(problem) => {
            eprintln!("sim: {problem}\nusage: {USAGE}");
            ExitCode::from(2)
        }
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Args, String> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut args = Args { seeds: 10_000, from: 1, threads, ..Args::default() };
    while let Some(word) = words.next() {
        let mut number = || words.next().and_then(|w| w.parse::<u64>().ok()).ok_or(format!("{word} wants a number"));
        match word.as_str() {
            "--seeds" => args.seeds = number()?,
            "--from" => args.from = number()?,
            "--threads" => args.threads = number()?.clamp(1, 64) as usize,
            "--seed" => args.seed = Some(number()?),
            "--trace" => args.trace = true,
            "--keep-going" => args.keep_going = true,
            "--clusters" => args.clusters = true,
            "--council" => args.council = true,
            "--data" => args.data = true,
            "--copies" => args.copies = true,
            "--features" => args.features = true,
            "--commits" => args.commits = true,
            "--clocks" => args.clocks = true,
            "--priorities" => args.priorities = true,
            "--clones" => args.clones = true,
            "--server-clones" => args.server_clones = true,
            "--rewinds" => args.rewinds = true,
            "--causes" => args.causes = true,
            "--sync" => args.sync = true,
            "--commands" => args.commands = true,
            other => return Err(format!("`{other}` is not an option")),
        }
    }
    Ok(args)
}

fn one<W: Simulated>(seed: u64, trace: bool) -> ExitCode {
    println!("{}", W::told(seed));
    let run = run::<W>(seed, Trace::new(trace));
    println!("trace {:016x}, {} lines, {} entries, seen:{}", run.hash, run.lines, run.entries, run.seen);
    match run.failure {
        None => {
            println!("at rest {} s after the last trouble", run.rested_ms / 1_000);
            ExitCode::SUCCESS
        }
        Some(failure) => {
            println!("BROKEN {failure}\n{}", reproduce::<W>(seed));
            ExitCode::FAILURE
        }
    }
}

/// Stops after the first simulator that breaks a promise.
fn each_simulator(args: &Args) -> ExitCode {
    let share = args.seeds.div_ceil(SHARE);
    let is_kept = all::<Council>(args, share) == ExitCode::SUCCESS
        && all::<DataWorld>(args, share) == ExitCode::SUCCESS
        && all::<CopyWorld>(args, share) == ExitCode::SUCCESS
        && all::<SyncWorld>(args, share) == ExitCode::SUCCESS
        && all::<CommitWorld>(args, share) == ExitCode::SUCCESS
        && all::<PriorityWorld>(args, share) == ExitCode::SUCCESS
        && all::<ClockWorld>(args, share) == ExitCode::SUCCESS
        && all::<CloneWorld>(args, share) == ExitCode::SUCCESS
        && all::<ServerCloneWorld>(args, share) == ExitCode::SUCCESS
        && all::<RewindWorld>(args, share) == ExitCode::SUCCESS
        && all::<World>(args, args.seeds) == ExitCode::SUCCESS
        && all::<FeatureWorld>(args, args.seeds) == ExitCode::SUCCESS
        && all::<CauseWorld>(args, args.seeds) == ExitCode::SUCCESS;
    if is_kept { all::<CommandWorld>(args, args.seeds.div_ceil(SHARE_OF_COMMANDS)) } else { ExitCode::FAILURE }
}

/// So many seeds.
fn all<W: Simulated>(args: &Args, count: u64) -> ExitCode {
    println!("{count} {} from {}, {} threads", W::SEEDS, args.from, args.threads);
    std::panic::set_hook(Box::new(|_| {}));
    let seeds: Vec<u64> = (args.from..args.from + count).collect();
    let summary = many::<W>(&seeds, args.threads, args.keep_going);
    println!("{summary}");
    for (seed, failure) in summary.broken.iter().filter(|_| args.keep_going) {
        println!("seed {seed}: {failure}");
    }
    if let Some((seed, _)) = summary.broken.first() {
        println!("{}", W::told(*seed));
    }
    let problem = summary.problem();
    if problem.is_empty() {
        println!("every promise is kept");
        ExitCode::SUCCESS
    } else if summary.broken.is_empty() && args.from != 1 {
        // Only the first seeds are known to include every rare trouble.
        println!("every promise is kept, but {problem}");
        ExitCode::SUCCESS
    } else {
        println!("{problem}");
        ExitCode::FAILURE
    }
}
