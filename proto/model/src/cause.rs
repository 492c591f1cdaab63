//! The causes that one program recognises in another's message.
//!
//! Released agents and servers send only text, and the log replays it. So these phrases are part of the protocol:
//! writers take them from here, and readers ask `Cause::of`.

pub const POST_START: &str = "post_start";
/// An agent could neither finish nor undo the exchange of several volumes, so their tasks must not start yet.
pub const PARTLY_INSTALLED: &str = "only some volumes may have been replaced";
pub const CHECK_FAILED: &str = "health check failed: ";
pub const NOT_PULLED: &str = "cannot be pulled";
pub const NOT_SHIPPED: &str = "cannot be fetched from the cluster";
pub const EXITED_WITH: &str = "exited with code ";
pub const WAITS_FOR_NODE: &str = "waits for node";
pub const STILL_REGISTERED: &str = "drains once it is out of the load balancing on ";
pub const STOPPED_FROM_OUTSIDE: &str = "its container was stopped from outside";
pub const DRIFTED: &str = "something had put a copy in the container's place";
pub const DATA_BLOCKED: &str = "not started, to protect its data: ";
pub const PROCESS_GONE: &str = "its process has exited, and Docker has not said how";
/// In the problem of a port that is published on an address of another host.
pub const NO_SUCH_ADDRESS: &str = "this host has no address";
/// Begins a warning. From the second kill on, the count follows.
pub const CHILD_KILLED: &str = "the kernel has killed a child process for lack of memory";

/// A warning about a container for a sentence. All but the agent's own two are Docker's words.
pub fn attributed(warning: &str) -> String {
    let is_own = warning.starts_with(DRIFTED) || warning.starts_with(CHILD_KILLED);
    format!("{}{warning}", if is_own { "" } else { "the engine says: " })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause<'a> {
    /// A `post_start` hook is still running, or failed.
    PostStart,
    /// With the check's output.
    CheckFailed(&'a str),
    ImagePull,
    /// The agent knows only the exit code.
    Exit(i32),
    /// A service cannot be removed while it has a task on a lost node.
    LostNode,
    /// A stopping task waits for nodes that still send it connections.
    StillRegistered,
    /// Somebody stopped a container with `restart: unless-stopped`, and it stays stopped.
    StoppedFromOutside,
    /// The task's data is missing, or a foreign container writes to it.
    DataBlocked,
    Other,
}

impl Cause<'_> {
    pub fn of(message: &str) -> Cause<'_> {
        let code = message.strip_prefix(EXITED_WITH).and_then(|code| code.parse().ok());
        match message.strip_prefix(CHECK_FAILED) {
            Some(output) => Cause::CheckFailed(output),
            None if message.starts_with(POST_START) => Cause::PostStart,
            None if message.starts_with(WAITS_FOR_NODE) => Cause::LostNode,
            None if message.starts_with(STILL_REGISTERED) => Cause::StillRegistered,
            None if message.starts_with(STOPPED_FROM_OUTSIDE) => Cause::StoppedFromOutside,
            None if message.starts_with(DATA_BLOCKED) => Cause::DataBlocked,
            None if message.contains(NOT_PULLED) || message.contains(NOT_SHIPPED) => Cause::ImagePull,
            None => code.map_or(Cause::Other, Cause::Exit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_phrases_of_the_protocol_are_recognised() {
        for (message, cause) in [
            ("post_start has not finished yet", Cause::PostStart),
            ("health check failed: cannot be pulled", Cause::CheckFailed("cannot be pulled")),
            ("image `a` cannot be pulled: denied", Cause::ImagePull),
            ("exited with code 3", Cause::Exit(3)),
            ("exited with code 3: no space", Cause::Other),
            ("waits for node n1, which is lost", Cause::LostNode),
        ] {
            assert_eq!(Cause::of(message), cause, "{message}");
        }
    }
}
