//! Finds restic on this host.

use proto::restic::{VERSION_MIN, Version, version_in};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

use crate::copies::step::{Result, problem};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Program {
    pub file: PathBuf,
    pub version: Version,
}

impl Program {
    pub fn file() -> Option<PathBuf> {
        on_path("restic")
    }

    pub async fn find() -> Result<Program> {
        let file = Program::file().ok_or_else(|| problem("restic is not installed"))?;
        match output_of(&file, &["version"]).await.as_deref().and_then(version_in) {
            Some(version) if version >= VERSION_MIN => Ok(Program { file, version }),
            Some((major, minor)) => Err(problem(format!("restic {major}.{minor} is older than 0.14"))),
            None => Err(problem(format!("`{} version` does not work", file.display()))),
        }
    }

    /// A command that runs it under `nice`, and that does not outlive the agent if the host has `setpriv`.
    pub async fn command(&self, niceness: u8) -> Command {
        let mut command = Command::new("nice");
        command.arg("-n").arg(niceness.to_string());
        if let Some(setpriv) = on_path("setpriv")
            && output_of(&setpriv, &["--help"]).await.is_some_and(|help| help.contains("--pdeathsig"))
        {
            command.arg(setpriv).args(["--pdeathsig", "KILL"]);
        }
        command.arg(&self.file);
        command
    }
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_absolute() && file.is_file())
}

async fn output_of(file: &Path, words: &[&str]) -> Option<String> {
    let mut command = Command::new(file);
    command.args(words).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    String::from_utf8(tokio::time::timeout(ANSWER_WITHIN, command.output()).await.ok()?.ok()?.stdout).ok()
}
