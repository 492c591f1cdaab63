//! The causes that one program recognises in another's message. No other module looks into our own messages.
//!
//! Released agents and servers send only text, the log replays it, and the agent's state files hold it. So these phrases
//! are part of the protocol, and may never change. Writers take them from here, and readers get a typed answer. See
//! `docs/decisions/0055-causes-from-text.md`.

use crate::route::{CERTIFICATE_PROBLEM, DOUBLE_DOLLARS, SERVICE_PROBLEM};

pub const POST_START: &str = "post_start";
/// An agent could neither finish nor undo the exchange of several volumes, so their tasks must not start yet.
pub const PARTLY_INSTALLED: &str = "only some volumes may have been replaced";
/// Ends the refusal of an archive.
pub const VOLUME_UNCHANGED: &str = "; the volume is unchanged";
pub const CHECK_FAILED: &str = "health check failed: ";
pub const NOT_PULLED: &str = "cannot be pulled";
pub const NOT_SHIPPED: &str = "cannot be fetched from the cluster";
/// Precedes a host path that does not exist.
pub const NO_MOUNT_SOURCE: &str = "the bind mount source `";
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
/// What the data plane calls a port's holder, in a line that begins with `port N`. It may not look into other processes.
pub const UNNAMED_HOLDER: &str = "another program";
/// Begins the reason of a service during a canary step.
pub const CANARY: &str = "canary ";
/// Ends a server's answer when the leader has changed.
pub const ASK_AGAIN: &str = "; ask again";

/// Begins the cause of a failed promotion in the record of a standby copy.
pub const PROMOTION_FAILED: &str = "the promotion has failed";
/// Begins a refusal of a key or proof. The first release says it of all P-256 keys.
pub const KEY_NOT_PROVED: &str = "the caller did not prove";
/// In the description of a release. Servers before 0.3.0 have no field for it.
pub const ROLLED_BACK_TO: &str = " rolled back to ";
/// Begins the event of a preempted task. Before State 12, the other project's service followed.
pub const MAKES_ROOM_FOR: &str = "the task makes room for ";

/// A warning about a container for a sentence. All but the agent's own two are Docker's words.
pub fn attributed(warning: &str) -> String {
    let is_own = warning.starts_with(DRIFTED) || child_kills(warning).is_some();
    format!("{}{warning}", if is_own { "" } else { "the engine says: " })
}

/// How many child processes were killed for lack of memory, if a warning is about that.
pub fn child_kills(warning: &str) -> Option<u32> {
    let rest = warning.strip_prefix(CHILD_KILLED)?;
    Some(rest.split(' ').find_map(|word| word.parse().ok()).unwrap_or(1))
}

/// For the problem of a published port.
pub fn lacks_address(problem: &str) -> bool {
    problem.contains(NO_SUCH_ADDRESS)
}

/// For the message of a task that has no container.
pub fn lacks_host_path(message: &str) -> bool {
    message.contains(NO_MOUNT_SOURCE)
}

/// For an agent's error.
pub fn is_partly_installed(error: &str) -> bool {
    error.contains(PARTLY_INSTALLED)
}

/// For the problem with which the restore of an archive has ended.
pub fn is_volume_unchanged(problem: &str) -> bool {
    problem.ends_with(VOLUME_UNCHANGED)
}

/// For the failure of a standby copy.
pub fn is_failed_promotion(failure: &str) -> bool {
    failure.starts_with(PROMOTION_FAILED)
}

/// For the refusal of an enrolment.
pub fn is_key_refused(refusal: &str) -> bool {
    refusal.starts_with(KEY_NOT_PROVED)
}

/// For the description of a release.
pub fn is_rollback(description: &str) -> bool {
    description.contains(ROLLED_BACK_TO)
}

/// For the reason of a service: the part that describes its canary step.
pub fn canary_step(reason: &str) -> Option<&str> {
    reason.split("; ").next().filter(|first| first.starts_with(CANARY))
}

/// A server's answer, for a call that is not safe to repeat.
pub fn without_retry_advice(answer: &str) -> &str {
    answer.trim_end_matches(ASK_AGAIN)
}

/// The problem of a middleware, for a file in which no variable is replaced.
pub fn without_interpolation(problem: &str) -> String {
    problem.replace(DOUBLE_DOLLARS, ". In this file, do not write `$` as `$$`")
}

/// One line of a node's gateway problems, with the name of the program that holds its port.
pub fn with_port_holder(line: &str, holder_of: fn(u16) -> Option<String>) -> String {
    let port = line.strip_prefix("port ").and_then(|rest| rest.split(' ').next()?.parse().ok());
    line.replace(UNNAMED_HOLDER, port.and_then(holder_of).as_deref().unwrap_or(UNNAMED_HOLDER))
}

/// For the stored cause of a rollback, such as `web.1: exit code 1`.
pub fn is_failure_of(cause: &str, service: &str) -> bool {
    cause.starts_with(&format!("{service}."))
}

/// What a server puts before a node's refusal.
pub fn refusal_prefix(host: &str) -> String {
    format!("node {host}: ")
}

/// For a line that `wherry cluster install` has printed on another host.
pub fn is_about_restic(line: &str) -> bool {
    line.contains("restic")
}

/// For the event of a stopping task.
pub fn is_preemption(message: &str) -> bool {
    message.starts_with(MAKES_ROOM_FOR)
}

/// What one line of a node's gateway problems is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GatewaySubject<'a> {
    Certificate(&'a str),
    Project(&'a str),
    AllRoutes,
}

impl GatewaySubject<'_> {
    pub fn of(line: &str) -> GatewaySubject<'_> {
        let between = |start: &str, end: char| Some(line.strip_prefix(start)?.split_once(end)?.0);
        let certificate = between(CERTIFICATE_PROBLEM, '`').map(GatewaySubject::Certificate);
        certificate.or(between(SERVICE_PROBLEM, '/').map(GatewaySubject::Project)).unwrap_or(GatewaySubject::AllRoutes)
    }
}

/// What the message of a task or a service is about.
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
    /// The kernel has shown that the process is gone, and Docker has not.
    ProcessGone,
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
            None if message == PROCESS_GONE => Cause::ProcessGone,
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

    /// The texts are written out, because released programs send exactly these.
    #[test]
    fn the_phrases_outside_statuses_are_recognised() {
        let killed = "the kernel has killed a child process for lack of memory";
        let warnings = [killed, &format!("{killed}, 12 times so far"), "swap limit of 3 is ignored"];
        assert_eq!(warnings.map(child_kills), [Some(1), Some(12), None]);
        assert_eq!(["canary step 1; 2 ready", "2 ready"].map(canary_step), [Some("canary step 1"), None]);
        assert_eq!(without_retry_advice("no leader; ask again"), "no leader");
        let named = with_port_holder("port 80 is used by another program", |port| Some(format!("web{port}")));
        assert_eq!(named, "port 80 is used by web80");
        assert!(lacks_address("port 80: this host has no address 10.0.0.1"));
        assert!(lacks_host_path("the bind mount source `/a.conf` (for /a.conf) does not exist on n1"));
        assert!(is_partly_installed("no space; only some volumes may have been replaced"));
        assert!(is_failed_promotion("the promotion has failed: no space") && !is_failed_promotion("no space"));
        assert!(is_key_refused("the caller did not prove that it holds a private key"));
        assert!(is_rollback("release 3 rolled back to 2") && !is_rollback("applied"));
        assert!(is_preemption("the task makes room for bank/vault") && !is_preemption("scaled down to 1"));
        assert!(is_failure_of("web.1: exit code 1", "web") && !is_failure_of("web2.1: exit code 1", "web"));
        let lines = ["certificate `a.test` cannot be used", "cannot serve shop/web: why", "port 443 is in use"];
        assert_eq!(
            lines.map(GatewaySubject::of),
            [GatewaySubject::Certificate("a.test"), GatewaySubject::Project("shop"), GatewaySubject::AllRoutes]
        );
    }
}
