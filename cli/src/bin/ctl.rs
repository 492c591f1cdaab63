//! The program `ctl`. On Linux, it only starts the `wherry` beside it, like the link that a release installs: because of
//! `ctl dev`, it would otherwise be a second copy of that whole program.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    use std::os::unix::process::CommandExt;

    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_else(|| "ctl".into());
    let Ok(own) = std::env::current_exe() else {
        eprintln!("error: cannot find the program `wherry`, because /proc/self/exe cannot be read");
        eprintln!("hint: mount /proc, or run `wherry` with the same arguments");
        return ExitCode::FAILURE;
    };
    let wherry = own.with_file_name("wherry");
    let error = if own == wherry.canonicalize().unwrap_or_default() {
        std::io::Error::other("that file is only ctl's launcher")
    } else {
        std::process::Command::new(&wherry).arg0(name).args(words).exec()
    };
    eprintln!("error: cannot run {}: {error}", wherry.display());
    eprintln!("hint: ctl needs the program `wherry` in the same directory; build, install and copy them together");
    ExitCode::FAILURE
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    /// What Linux and macOS give a main thread. Windows gives it 1 MiB.
    const STACK_BYTES: usize = 8 << 20;

    proto::version::set_commit(env!("WHERRY_COMMIT"));
    cli_ctl::manual::register(include_bytes!(concat!(env!("OUT_DIR"), "/manual.gz")));
    let run = || cli_ctl::main(std::env::args_os().collect());
    if cfg!(windows)
        && let Ok(thread) = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run)
    {
        return thread.join().unwrap_or(ExitCode::FAILURE);
    }
    run()
}
