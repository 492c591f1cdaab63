//! Runs the user's program that sets TXT records for DNS-01, with the arguments of lego's `exec` provider.
//!
//! Its path is fixed, so that no call of the API can make a server run a program.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use super::Failure;

const FILE: &str = "acme-dns-hook";
/// The hook's home under systemd, for its credentials and caches. The server's unit hides root's own.
const HOME: &str = "acme-dns-hook.d";
const DONE_WITHIN: Duration = Duration::from_secs(600);

/// Where the hook would have to be, unless it is there.
pub(super) fn missing(data_dir: &Path) -> Option<PathBuf> {
    Some(data_dir.join(FILE)).filter(|path| !path.is_file())
}

/// `verb` is `present` or `cleanup`. Its output may hold credentials, and goes only to the server's own log.
pub(super) async fn run(data_dir: &Path, verb: &str, record: &str, value: &str) -> Result<(), Failure> {
    let cannot = |error: std::io::Error| Failure::from(format!("cannot create the directory {HOME}: {error}"));
    let data_dir = std::path::absolute(data_dir).map_err(cannot)?;
    let home = data_dir.join(HOME);
    tokio::fs::DirBuilder::new().recursive(true).mode(0o700).create(&home).await.map_err(cannot)?;
    let mut command = tokio::process::Command::new(data_dir.join(FILE));
    // Without systemd, the hook keeps the home in which its tools already have their credentials.
    if std::env::var_os("HOME").is_none_or(|home| std::fs::read_dir(home).is_err()) {
        command.env("HOME", &home);
    }
    command.args([verb, &format!("{record}."), value]);
    command.env_remove("WHERRY_TOKEN").env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    let status = async {
        let mut hook = command.spawn()?;
        // The hook must not inherit the server's protection against a lack of memory.
        let _ = hook.id().map(|pid| std::fs::write(format!("/proc/{pid}/oom_score_adj"), "0"));
        hook.wait().await
    };
    let why = match tokio::time::timeout(DONE_WITHIN, status).await {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(Ok(status)) => format!("failed with {status}; the program's output is in the leader's log"),
        Ok(Err(error)) => format!("cannot be run: {error}"),
        Err(_) => format!("did not finish within {DONE_WITHIN:?}"),
    };
    Err(format!("`{FILE} {verb}` {why}").into())
}
