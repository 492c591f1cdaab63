//! Runs a tool's command as a process of its own, which can be cancelled and has no way to the client's streams.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use proto::{command, v1};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::args::McpArgs;
use crate::client::Client;
use crate::confinement::ROOT_VARIABLE;
use crate::context::Contexts;
use crate::exit::{Failure, cannot};
use crate::session::Session;

/// A Compose file can print any variable in an error, so a command gets only those that ctl itself needs.
#[rustfmt::skip]
const VARIABLES: &[&str] = &[
    "PATH", "HOME", "TMPDIR", "TZ", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS",
    "DOCKER_CONFIG", "DOCKER_CONTEXT", "DOCKER_HOST",
    "APPDATA", "LOCALAPPDATA", "PATHEXT", "SYSTEMROOT", "TEMP", "TMP", "USERPROFILE",
];
/// Of each of a command's two outputs. It is more than an answer takes, so that a JSON document can still be parsed.
const OUTPUT_KEPT_BYTES: usize = 4 << 20;
/// An apply may build images.
const COMMAND_WITHIN: Duration = Duration::from_secs(30 * 60);
const ROLES_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Runner {
    program: PathBuf,
    contexts: Contexts,
    context: String,
    root: PathBuf,
    /// The directory is so wide that it has the user's keys.
    pub is_too_wide: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ended {
    /// `None` if it was killed.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Runner {
    pub(super) fn new(session: &Session, args: &McpArgs) -> Result<Runner, Failure> {
        let (target, contexts) = (&session.target, Contexts::of(&session.places));
        let socket = target.socket.as_ref().map(|path| path.to_string_lossy().into_owned());
        let chosen = [("WHERRY_CONTEXT", &target.context), ("WHERRY_DEV", &target.cluster), ("WHERRY_SOCKET", &socket)];
        if chosen.iter().any(|(variable, value)| value.is_some() && value.as_ref() != session.env.get(*variable)) {
            let why =
                "`ctl mcp` uses only the assistant's own context, so it takes no --context, --cluster or --socket";
            return Err(Failure::usage(why).hint("select that context with --name"));
        }
        contexts.kept(&args.name).map_err(|failure| Failure {
            hints: vec![format!("create it with `{}`", command!("ctl mcp setup --name {}", args.name))],
            ..failure
        })?;
        let root = root(session, args)?;
        let program = std::env::current_exe().map_err(cannot("find", Path::new("ctl")))?;
        let is_too_wide = has_keys(session, &root);
        Ok(Runner { program, contexts, context: args.name.clone(), root, is_too_wide })
    }

    /// If the cluster does not answer, all tools are offered. The servers refuse them in any case.
    pub(super) async fn may_deploy(&self) -> bool {
        let ask = async {
            let remote = self.contexts.open(&self.context).await.ok()?;
            let client = Client::remote(&self.context, &remote, self.contexts.clone()).await.ok()?;
            client.call(v1::GetCallerRequest {}).await.ok()
        };
        let caller = tokio::time::timeout(ROLES_WITHIN, Box::pin(ask)).await.ok().flatten();
        caller.is_none_or(|caller| caller.calls.iter().any(|call| call == "Control/ApplyProject"))
    }

    /// Dropping the future kills the process.
    pub(super) async fn run(&self, words: &[String]) -> std::io::Result<Ended> {
        let mut command = tokio::process::Command::new(&self.program);
        command.arg(format!("--context={}", self.context)).args(words).current_dir(&self.root);
        command.env_clear().envs(VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.env(ROOT_VARIABLE, &self.root).env("PWD", &self.root).env("NO_COLOR", "1");
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let (out, err) = (end_of(child.stdout.take()), end_of(child.stderr.take()));
        let ended = async {
            let (out, err, status) = tokio::try_join!(out, err, child.wait())?;
            Ok(Ended { code: status.code(), out, err })
        };
        tokio::time::timeout(COMMAND_WITHIN, ended).await.unwrap_or_else(|_| {
            let err = "the command was stopped after 30 minutes; call `status` to see what runs".to_owned();
            Ok(Ended { err, ..Ended::default() })
        })
    }
}

/// The directory from which tools may read, without links.
pub(super) fn root(session: &Session, args: &McpArgs) -> Result<PathBuf, Failure> {
    let dir = args.dir.as_ref().map_or(session.dir.clone(), |dir| session.dir.join(dir));
    let real = dir.canonicalize().map_err(cannot("open", &dir))?;
    // On Windows, a child's working directory does not keep the prefix of that form.
    if cfg!(windows) { std::path::absolute(&dir).map_err(cannot("open", &dir)) } else { Ok(real) }
}

/// Some clients start their servers in `/` or in the home directory.
pub(super) fn has_keys(session: &Session, root: &Path) -> bool {
    let private = [std::env::home_dir(), Some(session.places.config.join("contexts"))];
    private
        .into_iter()
        .flatten()
        .any(|dir| dir.canonicalize().is_ok_and(|dir| root.canonicalize().is_ok_and(|root| dir.starts_with(root))))
}

async fn end_of(stream: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let Some(mut stream) = stream else { return Ok(String::new()) };
    let (mut kept, mut chunk) = (VecDeque::new(), vec![0; 1 << 16]);
    while let length @ 1.. = stream.read(&mut chunk).await? {
        kept.extend(&chunk[..length]);
        kept.drain(..kept.len().saturating_sub(OUTPUT_KEPT_BYTES));
    }
    Ok(String::from_utf8_lossy(kept.make_contiguous()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_end_of_a_long_output_is_kept() {
        let output = "x".repeat(OUTPUT_KEPT_BYTES) + "end";
        assert_eq!(end_of(Some(output.as_bytes())).await.unwrap(), output[3..]);
    }
}
