//! Ends the process at a panic, so that its supervisor starts a sound one. Only threads that say so outlive a panic.

/// The threads on which a server interprets what containers write to the console's terminals.
pub const TERMINAL_THREAD: &str = "terminal";

/// Prints a panic as usual and aborts, unless it happened on a thread named `contained`. There it unwinds, and tokio
/// ends only the task.
pub fn abort_except_on(contained: Option<&'static str>) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        if contained.is_none() || std::thread::current().name() != contained {
            std::process::abort();
        }
    }));
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    const THREAD: &str = "WHERRY_TEST_PANICS_ON";

    #[test]
    fn only_the_named_thread_outlives_a_panic() {
        if let Ok(name) = std::env::var(THREAD) {
            super::abort_except_on(Some("proxy"));
            let thread = std::thread::Builder::new().name(name).spawn(|| panic!("on purpose")).unwrap();
            return assert!(thread.join().is_err());
        }
        let end_of = |thread: &str| {
            let mut again = Command::new("sh");
            again.args(["-c", "ulimit -c 0; exec \"$0\" only_the_named_thread"]).arg(std::env::current_exe().unwrap());
            again.env(THREAD, thread).output().unwrap().status
        };
        assert!(end_of("proxy").success());
        assert_eq!(end_of("resolver").signal(), Some(6));
    }
}
