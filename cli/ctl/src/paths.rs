//! Locates the server's socket and the directories of dev clusters.
//!
//! Reads the environment and the state directory, and probes sockets; changes nothing.

use std::path::{Path, PathBuf};

use proto::command;

use crate::args::Target;
use crate::exit::{Exit, Failure};
use crate::platform::environment;

/// The socket of the server a package installs.
pub const SYSTEM_SOCKET: &str = "/run/wherry/api.sock";
/// The data directory of that server.
const SYSTEM_SERVER_DIR: &str = "/var/lib/wherry/server";
/// The default name of a dev cluster.
pub const DEFAULT_DEV: &str = "default";

/// Base paths, derived from the environment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Places {
    /// `$XDG_STATE_HOME/wherry` or `~/.local/state/wherry`.
    pub state: PathBuf,
    pub system_socket: PathBuf,
    /// `$XDG_CONFIG_HOME/wherry` or `~/.config/wherry`; on Windows `%LOCALAPPDATA%\wherry`.
    /// Holds the contexts and their keys.
    pub config: PathBuf,
}

impl Places {
    pub fn of_process() -> Places {
        let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let (state, config) = environment::base_directories();
        let state = absolute("XDG_STATE_HOME").unwrap_or(state);
        let config = absolute("XDG_CONFIG_HOME").unwrap_or(config);
        Places {
            state: state.join("wherry"),
            system_socket: PathBuf::from(SYSTEM_SOCKET),
            config: config.join("wherry"),
        }
    }

    /// The directory of the dev cluster `name`.
    pub fn dev_dir(&self, name: &str) -> PathBuf {
        self.state.join(format!("dev-{name}"))
    }

    /// Names of the dev clusters that have a directory, in order.
    pub fn dev_names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.state).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_prefix("dev-")?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }

    /// Chooses the socket. In order: `--socket`, `--cluster`, the dev cluster `default`, the only running dev cluster,
    /// the system socket.
    pub fn socket(&self, target: &Target, alive: impl Fn(&Path) -> bool) -> Result<PathBuf, Failure> {
        if let Some(path) = &target.socket {
            return Ok(path.clone());
        }
        let of_dev = |name: &str| self.dev_dir(name).join("api.sock");
        if let Some(name) = &target.cluster {
            check_name(name)?;
            return if self.dev_dir(name).exists() { Ok(of_dev(name)) } else { Err(no_such(name, &self.dev_names())) };
        }
        let names = self.dev_names();
        let running: Vec<&String> = names.iter().filter(|name| alive(&of_dev(name))).collect();
        if running.iter().any(|name| *name == DEFAULT_DEV) {
            return Ok(of_dev(DEFAULT_DEV));
        }
        match running.as_slice() {
            [one] => Ok(of_dev(one)),
            _ if self.system_socket.exists() => Ok(self.system_socket.clone()),
            [] => Err(nothing_runs(&names, &self.system_socket)),
            several => Err(several_run(several)),
        }
    }
}

/// Validates a dev cluster's name by the rules for project names, since it becomes part of a path.
pub fn check_name(name: &str) -> Result<(), Failure> {
    proto::id::check_like_project(name)
        .map_err(|why| Failure::usage(format!("`{name}` is not a valid dev cluster name: {why}")))
}

/// Whether a server listens on the socket. "Permission denied" counts as yes, so that the user sees that error.
pub fn alive(path: &Path) -> bool {
    match environment::probe_server(path) {
        Ok(()) => true,
        Err(e) => e.kind() == std::io::ErrorKind::PermissionDenied,
    }
}

/// What to do if nobody listens on `socket` although `cluster init` or `cluster join` has set up a server for it.
pub fn exited_server_hint(socket: &Path) -> Option<String> {
    let (data, doctor) = if socket == Path::new(SYSTEM_SOCKET) {
        (PathBuf::from(SYSTEM_SERVER_DIR), command!("sudo wherry doctor --local"))
    } else {
        let dir = socket.parent().filter(|run| run.ends_with("run"))?.parent()?;
        (dir.join("server"), command!("sudo wherry doctor --local --dir {}", Path::new(".").join(dir).display()))
    };
    data.is_dir().then(|| format!("this host has a server, which is not running; to find out why, run `{doctor}`"))
}

fn no_such(name: &str, others: &[String]) -> Failure {
    let failure = Failure::new(Exit::Unreachable, format!("there is no dev cluster `{name}`"));
    match others {
        [] => failure.hint(format!("start the cluster with `{}`", command!("ctl dev --name {}", name))),
        others => failure.hint(format!("available: {}", others.join(", "))),
    }
}

fn nothing_runs(stopped: &[String], system_socket: &Path) -> Failure {
    if !cfg!(target_os = "linux") {
        return Failure::new(Exit::Unreachable, "no cluster is selected")
            .hint("add a cluster with `ctl context add NAME --server HOST --token-file FILE`")
            .hint("or select an existing context with `ctl context use NAME`");
    }
    let failure = Failure::new(Exit::Unreachable, "no server is running on this machine");
    if let Some(hint) = exited_server_hint(system_socket) {
        return failure.hint(hint);
    }
    let failure = match stopped {
        [one] if one != DEFAULT_DEV => {
            failure.hint(format!("start your dev cluster with `{}`", command!("ctl dev --name {}", one)))
        }
        _ => failure.hint("start a local cluster with `ctl dev`"),
    };
    if environment::is_root() {
        return failure;
    }
    failure.hint("if a cluster is already running as root, use `sudo ctl` to reach it instead")
}

fn several_run(names: &[&String]) -> Failure {
    let list: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
    let message = format!("several dev clusters are running: {}", list.join(", "));
    Failure::usage(message).hint(format!(
        "select a cluster with --cluster NAME or WHERRY_DEV, such as `{}`",
        command!("ctl --cluster {} ps", list[0])
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A state directory with these dev clusters, of which those with `+` answer.
    #[track_caller]
    fn check(clusters: &[&str], system: bool, target: &Target, want: Result<&str, Exit>) {
        let dir = tempfile::tempdir().expect("temporary directory");
        let places = Places {
            state: dir.path().join("wherry"),
            system_socket: dir.path().join("system.sock"),
            config: dir.path().join("config"),
        };
        for name in clusters {
            std::fs::create_dir_all(places.dev_dir(name.trim_start_matches('+'))).expect("creates");
        }
        if system {
            std::fs::write(&places.system_socket, "").expect("writes");
        }
        let alive = |path: &Path| {
            clusters.iter().any(|c| c.strip_prefix('+').is_some_and(|n| path == places.dev_dir(n).join("api.sock")))
        };
        let got = places.socket(target, alive);
        match (&got, want) {
            (Ok(path), Ok(want)) => assert_eq!(path, &dir.path().join(want)),
            (Err(failure), Err(exit)) => assert_eq!(failure.exit, exit),
            _ => panic!("{got:?} instead of {want:?}"),
        }
    }

    #[test]
    fn the_nearest_server_is_found() {
        let any = Target::default();
        check(&["+default", "+b"], true, &any, Ok("wherry/dev-default/api.sock"));
        check(&["default", "+b"], true, &any, Ok("wherry/dev-b/api.sock"));
        check(&["+a", "+b"], true, &any, Ok("system.sock"));
        check(&["+a", "+b"], false, &any, Err(Exit::Usage));
        check(&["default"], true, &any, Ok("system.sock"));
        check(&["default"], false, &any, Err(Exit::Unreachable));
        check(&[], false, &any, Err(Exit::Unreachable));
    }

    #[test]
    fn a_host_with_a_servers_directory_is_sent_to_the_doctor() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (state, system_socket) = (dir.path().join("state"), dir.path().join("run/api.sock"));
        let places = Places { state, system_socket, ..Places::default() };
        let hint = || places.socket(&Target::default(), |_| false).expect_err("nothing runs").hints.remove(0);
        assert!(!hint().contains("doctor"), "{}", hint());
        std::fs::create_dir(dir.path().join("server")).expect("creates");
        assert_eq!(hint().contains("wherry doctor --local --dir /"), cfg!(target_os = "linux"), "{}", hint());
    }

    #[test]
    fn what_is_named_wins() {
        let named = Target { cluster: Some("b".into()), ..Target::default() };
        check(&["+default", "b"], true, &named, Ok("wherry/dev-b/api.sock"));
        check(&["+default"], true, &named, Err(Exit::Unreachable));
        let both = Target { socket: Some("/x.sock".into()), cluster: Some("b".into()), context: None };
        check(&["+default"], true, &both, Ok("/x.sock"));
        let wrong = Target { cluster: Some("../up".into()), ..Target::default() };
        check(&[], false, &wrong, Err(Exit::Usage));
    }
}
