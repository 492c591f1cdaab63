//! The `orchestrator` program: hands the command line to the library. Decides nothing.

#[global_allocator]
static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    orchestrator::program::main(std::env::args_os().collect())
}
