//! The multi-call binary `wherry`. `argv[0]` or the first argument selects the program; the default is `ctl`.

#[cfg(target_os = "linux")]
mod dev_cluster;
#[cfg(target_os = "linux")]
mod embedded;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

#[cfg(target_os = "linux")]
#[global_allocator]
static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    proto::version::set_commit(env!("WHERRY_COMMIT"));
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let called = words.first().and_then(|word| Path::new(word).file_name()).map(|name| name.to_owned());
    let role = match called.as_ref().and_then(|name| name.to_str()).and_then(role) {
        Some(role) => Some(role),
        // For `wherry agent ...`, drop `wherry` so that the program sees its own name as argv[0].
        None => words.get(1).and_then(|word| word.to_str()).and_then(role).inspect(|_| drop(words.remove(0))),
    };
    match role {
        #[cfg(target_os = "linux")]
        Some(Program::Orchestrator) => orchestrator::program::main(words),
        #[cfg(target_os = "linux")]
        Some(Program::Agent) => agent::program::main(words),
        #[cfg(target_os = "linux")]
        Some(Program::Dataplane) => agent_dataplane::program::main(words),
        #[cfg(not(target_os = "linux"))]
        Some(Program::Orchestrator | Program::Agent | Program::Dataplane) => {
            eprintln!("error: servers and agents run on Linux only");
            ExitCode::FAILURE
        }
        Some(Program::Ctl) | None => {
            #[cfg(target_os = "linux")]
            cli_ctl::dev::embedded::register(&embedded::ServerAndAgent);
            cli_ctl::manual::register(include_bytes!(concat!(env!("OUT_DIR"), "/manual.gz")));
            cli_ctl::main(words)
        }
    }
}

enum Program {
    Ctl,
    Orchestrator,
    Agent,
    Dataplane,
}

fn role(name: &str) -> Option<Program> {
    match name {
        "ctl" => Some(Program::Ctl),
        "orchestrator" => Some(Program::Orchestrator),
        "agent" => Some(Program::Agent),
        "dataplane" => Some(Program::Dataplane),
        #[cfg(target_os = "linux")]
        agent_dataplane::protocol::PROGRAM_NAME => Some(Program::Dataplane),
        _ => None,
    }
}
