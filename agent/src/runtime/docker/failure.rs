//! Classifies Docker's errors as `RuntimeError`s.
//!
//! Only a 404 about the requested object itself means `NotFound`. An unparsable, truncated or late response means that
//! the outcome is unknown.

use super::super::RuntimeError;
use bollard::errors::Error;

/// Longest cause passed on, in characters.
const CAUSE_MAX: usize = 300;

/// The object that a Docker call operates on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object<'a> {
    Engine,
    /// A container by id or name.
    Container(&'a str),
    Image(&'a str),
    Network(&'a str),
    Volume(&'a str),
    /// A command within a container.
    Exec(&'a str),
}

impl Object<'_> {
    /// Whether a 404 message refers to this object, and not to one that it depends on.
    fn is_meant_by(self, words: &str) -> bool {
        let words = words.to_lowercase();
        match self {
            Object::Engine => false,
            Object::Container(_) => words.contains("no such container"),
            Object::Image(_) => words.contains("no such image"),
            Object::Network(name) => {
                words.contains("no such network")
                    || words.contains(&format!("network {} not found", name.to_lowercase()))
            }
            Object::Volume(_) => words.contains("no such volume"),
            Object::Exec(_) => words.contains("no such exec instance"),
        }
    }
}

impl std::fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Object::Engine => write!(f, "the engine"),
            Object::Container(id) => write!(f, "container `{}`", short_id(id)),
            Object::Image(reference) => write!(f, "image `{reference}`"),
            Object::Network(name) => write!(f, "network `{name}`"),
            Object::Volume(name) => write!(f, "Docker volume `{name}`"),
            Object::Exec(id) => write!(f, "exec `{}`", short_id(id)),
        }
    }
}

/// Shortens a container id to 12 characters; leaves names unchanged.
fn short_id(id: &str) -> &str {
    if id.len() == 64 && id.bytes().all(|b| b.is_ascii_hexdigit()) { &id[..12] } else { id }
}

pub fn classify(endpoint: &str, call: &'static str, thing: Object<'_>, error: Error) -> RuntimeError {
    let unreachable = |cause: String| RuntimeError::Unreachable { endpoint: endpoint.to_owned(), cause };
    match error {
        // Docker was replaced by another version. The next call negotiates again.
        Error::DockerResponseServerError { status_code: 400, message } if message.starts_with("client version ") => {
            unreachable(one_line(&message))
        }
        Error::DockerResponseServerError { status_code, message } => refusal(call, thing, status_code, &message),
        Error::DockerStreamError { error } => RuntimeError::Refused { call, cause: one_line(&error) },
        Error::SocketNotFoundError(path) => unreachable(format!("no socket at {path}; is Docker running?")),
        Error::HyperLegacyError { err } if speaks_no_http(&err) => nonsense(call, &deepest(&err)),
        Error::HyperLegacyError { err } => unreachable(connect_cause(&err)),
        Error::HyperResponseError { err } => unreachable(deepest(&err)),
        // The decoder's error for a JSON stream that ends in the middle of a value.
        Error::IOError { err } if err.to_string().contains("bytes remaining") => nonsense(call, &err.to_string()),
        error if is_own_error_frame(&error) => nonsense(call, "Docker sent an error in place of the output"),
        Error::IOError { err } => unreachable(err.to_string()),
        Error::RequestTimeoutError => unreachable("no answer".to_owned()),
        other => nonsense(call, &other.to_string()),
    }
}

/// Whether a container's output ended with a frame of Docker's own, as it does at a damaged line of a log.
pub fn is_own_error_frame(error: &Error) -> bool {
    matches!(error, Error::IOError { err } if err.kind() == std::io::ErrorKind::InvalidData)
}

fn nonsense(call: &'static str, cause: &str) -> RuntimeError {
    RuntimeError::Nonsense { call, cause: one_line(cause) }
}

fn deepest(error: &dyn std::error::Error) -> String {
    let mut at = error;
    while let Some(next) = at.source() {
        at = next;
    }
    at.to_string()
}

fn connect_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let cause = deepest(error);
    if cause.to_lowercase().contains("permission denied") {
        return "permission denied; run as root or as a member of the group `docker`".to_owned();
    }
    cause
}

fn speaks_no_http(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut at = error.source();
    while let Some(error) = at {
        if error.to_string().starts_with("invalid HTTP") {
            return true;
        }
        at = error.source();
    }
    false
}

/// Advice to append to errors that need a fix on the node; empty for other errors.
fn remedy(message: &str) -> &'static str {
    let words = message.to_lowercase();
    let has = |part: &str| words.contains(part);
    if has("could not select device driver") || has("unresolvable cdi devices") || has("cdi device injection failed") {
        return "; the node has no such devices, or Docker does not detect them: install the device vendor's container \
         toolkit on the node";
    }
    if has("error looking up volume plugin") || has("volume driver") && has("not found") {
        return "; install the driver on the node (`docker plugin install`)";
    }
    ""
}

fn refusal(call: &'static str, thing: Object<'_>, status: u16, message: &str) -> RuntimeError {
    let cause = format!("{}{}", one_line(message), remedy(message));
    if status == 404 && thing.is_meant_by(message) {
        return RuntimeError::NotFound { what: thing.to_string() };
    }
    match taken(status, message, thing) {
        Some(what) => RuntimeError::Conflict { what, cause },
        None => RuntimeError::Refused { call, cause },
    }
}

/// If the error is a conflict, names the resource that is already in use.
fn taken(status: u16, message: &str, thing: Object<'_>) -> Option<String> {
    let words = message.to_lowercase();
    let has = |part: &str| words.contains(part);
    if has("port is already allocated") || has("bind: address already in use") {
        return Some("a host port".to_owned());
    }
    if has("address already in use") {
        return Some("the address".to_owned());
    }
    if has("pool overlaps") {
        return Some("the subnet".to_owned());
    }
    if has("is already in use by container") {
        return Some("the container name".to_owned());
    }
    let other = status == 409 || has("same bridge name") || has("has active endpoints") || has("already exists");
    other.then(|| thing.to_string())
}

/// Collapses a Docker message to one line and truncates it.
pub fn one_line(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(CAUSE_MAX) {
        Some((at, _)) => format!("{}...", &line[..at]),
        None => line,
    }
}

/// Why a pull failed, with what to do about it.
pub fn pull_cause(words: &str) -> String {
    let lower = words.to_lowercase();
    let remedies: [(&[&str], &str); 7] = [
        (&["no space left"], "free disk space on this node"),
        (&["toomanyrequests", "rate limit"], "wait for the registry's rate limit to reset, or pull through a mirror"),
        (&["no matching manifest"], "the image is not built for this node's platform"),
        (&["x509", "server gave http response"], "configure Docker to trust this registry"),
        (&["manifest unknown", "not found: manifest", "manifest for"], "check the tag"),
        (
            &["denied", "unauthorized", "authentication required", "no basic auth"],
            "check the image name; if the image is private, run `ctl registry login`",
        ),
        (
            &["dial tcp", "no such host", "i/o timeout", "connection refused", "server misbehaving", "client.timeout"],
            "check that this node can reach the registry, or load the image on this node with `docker load`",
        ),
    ];
    let remedy = remedies.iter().find(|(signs, _)| signs.iter().any(|sign| lower.contains(sign)));
    match remedy {
        Some((_, remedy)) => format!("{}; {remedy}", one_line(words)),
        None => format!("{}; try `docker pull` on this node for more details", one_line(words)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning(thing: Object<'_>, status_code: u16, message: &str) -> String {
        let error = Error::DockerResponseServerError { status_code, message: message.to_owned() };
        classify("sock", "start a container", thing, error).to_string()
    }

    #[test]
    fn refusals() {
        let c = Object::Container("web");
        for (thing, status, words, expect) in [
            (c, 404, "No such container: web", "container `web` does not exist"),
            (c, 404, "network abc not found", "the Docker Engine refused `start a container`: network abc not found"),
            (c, 404, "page not found", "the Docker Engine refused `start a container`: page not found"),
            (c, 500, "No such container: web", "the Docker Engine refused `start a container`: No such container: web"),
            (
                c,
                500,
                "could not select device driver \"\" with capabilities: [[gpu]]",
                "the Docker Engine refused `start a container`: could not select device driver \"\" with capabilities: [[gpu]]; \
                 the node has no such devices, or Docker does not detect them: install the device vendor's container toolkit on the node",
            ),
            (Object::Image("a:1"), 404, "No such image: a:1", "image `a:1` does not exist"),
            (Object::Network("n"), 404, "network n not found", "network `n` does not exist"),
            (Object::Volume("v"), 404, "get v: no such volume", "Docker volume `v` does not exist"),
            (
                c,
                500,
                "driver failed programming external connectivity on endpoint web: Bind for 0.0.0.0:80 failed: port is already allocated",
                "a host port is in use: driver failed programming external connectivity on endpoint web: Bind for 0.0.0.0:80 failed: port is already allocated",
            ),
            (
                c,
                500,
                "listen tcp4 0.0.0.0:80: bind: address already in use",
                "a host port is in use: listen tcp4 0.0.0.0:80: bind: address already in use",
            ),
            (c, 403, "Address already in use", "the address is in use: Address already in use"),
            (
                Object::Network("n"),
                403,
                "Pool overlaps with other one on this address space",
                "the subnet is in use: Pool overlaps with other one on this address space",
            ),
            (
                Object::Image("a"),
                409,
                "Conflict. The container name \"/x\" is already in use by container \"y\".",
                "the container name is in use: Conflict. The container name \"/x\" is already in use by container \"y\".",
            ),
            (Object::Volume("v"), 409, "volume is in use", "Docker volume `v` is in use: volume is in use"),
        ] {
            assert_eq!(meaning(thing, status, words), expect);
        }
    }

    #[test]
    fn what_is_not_understood_is_never_gone() {
        for error in [
            Error::JsonDataError { message: "unknown variant `napping`".to_owned(), column: 3 },
            Error::APIVersionParseError {},
            Error::IOError { err: std::io::Error::other("bytes remaining on stream") },
        ] {
            let meant = classify("sock", "list", Object::Container("web"), error);
            assert!(matches!(meant, RuntimeError::Nonsense { .. }), "{meant:?}");
        }
        let cut = Error::IOError { err: std::io::Error::other("connection reset") };
        let meant = classify("sock", "list", Object::Container("web"), cut);
        assert!(matches!(meant, RuntimeError::Unreachable { .. }), "{meant:?}");
    }

    #[test]
    fn causes_are_one_line() {
        assert_eq!(one_line("a\n  b\tc"), "a b c");
        assert_eq!(one_line(&"ä".repeat(400)).chars().count(), CAUSE_MAX + 3);
    }

    #[test]
    fn pulls_come_with_a_remedy() {
        for (words, remedy) in [
            ("Get \"https://r/v2/\": dial tcp: lookup r on 1.1.1.1:53: no such host", "docker load"),
            ("pull access denied for x, repository does not exist", "ctl registry login"),
            ("manifest for nginx:nope not found: manifest unknown: manifest unknown", "check the tag"),
            ("toomanyrequests: You have reached your pull rate limit", "mirror"),
            ("write /var/lib/docker/tmp/x: no space left on device", "disk space"),
            ("something new", "docker pull"),
        ] {
            let cause = pull_cause(words);
            assert!(cause.starts_with(words) && cause.contains(remedy) && !cause.contains('\n'), "{cause}");
        }
    }

    #[test]
    fn ids_are_shown_short() {
        let id = "0123456789abcdef".repeat(4);
        assert_eq!(Object::Container(&id).to_string(), "container `0123456789ab`");
        assert_eq!(Object::Container("shop-web-1").to_string(), "container `shop-web-1`");
    }
}
