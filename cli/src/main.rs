//! `ctl`: hands the command line to the library and its exit code to the shell. Decides nothing.

use std::process::ExitCode;

/// What Linux and macOS give a main thread. Windows gives it 1 MiB.
const STACK_BYTES: usize = 8 << 20;

fn main() -> ExitCode {
    let run = || cli::main(std::env::args_os().collect());
    if cfg!(windows)
        && let Ok(thread) = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run)
    {
        return thread.join().unwrap_or(ExitCode::FAILURE);
    }
    run()
}
