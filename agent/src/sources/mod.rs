//! Takes the leader's steps for Git sources. Each runs in a child process of ctl, which deals with the repository.
//!
//! The child reads its step, with the credentials, from a pipe. It writes the attempt's log to standard error and its
//! result to standard output. It and all that it has started are killed, and its files removed, when the step is dropped.

mod log;

use prost::Message;
use proto::id::{NodeId, ProjectName};
use proto::source::STEP_COMMAND;
use proto::v1;
use proto::v1::source_action::Step;
use rustix::process::{Pid, Signal, kill_process_group};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use log::AttemptLog;

/// The child's unprivileged user cannot enter the agent's own directory. Checkouts go to the first, and credentials to
/// the second, which is in memory.
const SCRATCH_PARENTS: [&str; 2] = ["/var/tmp", "/dev/shm"];
const LOGS: &str = "source-logs";
const POLL_WITHIN: Duration = Duration::from_secs(15);
/// For the fetch, all builds with their waits, and the rollout.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(2 * 3_600);
const RESULT_MAX_BYTES: u64 = 256 << 10;
/// What `git` needs to find programs and the way out. The child gets no other variable.
const INHERITED: [&str; 7] = ["PATH", "http_proxy", "https_proxy", "HTTPS_PROXY", "all_proxy", "no_proxy", "NO_PROXY"];

#[derive(Debug, Clone)]
pub struct SourceSteps {
    node: NodeId,
    logs: PathBuf,
}

/// A child with its scratch directories.
struct Running {
    child: Child,
    scratch: Vec<TempDir>,
}

impl SourceSteps {
    pub fn new(node: NodeId, data_dir: &Path) -> SourceSteps {
        SourceSteps { node, logs: data_dir.join(LOGS) }
    }

    pub async fn take(&self, action: v1::SourceAction) -> io::Result<v1::SourceResult> {
        let project: ProjectName = action.project.parse().map_err(io::Error::other)?;
        let (mut log, within) = match &action.step {
            Some(Step::ReadLog(read)) => {
                let log = log::read(&self.logs, &project, read.attempt_id, read.offset)?;
                return Ok(v1::SourceResult { log, ..Default::default() });
            }
            Some(Step::Deploy(deploy)) => {
                (Some(AttemptLog::open(&self.logs, &project, deploy.attempt_id)?), ATTEMPT_WITHIN)
            }
            _ => (None, POLL_WITHIN),
        };
        let mut running = self.start()?;
        tokio::time::timeout(within, running.finish(&action, log.as_mut())).await.unwrap_or_else(|_| {
            let what = if log.is_some() { "the attempt has not ended" } else { "the repository has not answered" };
            let problem = format!("{what} within {}", proto::duration::span(within.as_secs() * 1_000));
            Ok(v1::SourceResult { problem, ..Default::default() })
        })
    }

    fn start(&self) -> io::Result<Running> {
        let make = |parent| tempfile::Builder::new().prefix(&scratch_prefix(self.node)).tempdir_in(parent);
        let scratch = SCRATCH_PARENTS.into_iter().map(make).collect::<io::Result<Vec<_>>>()?;
        let mut command = Command::new(ctl());
        command.arg0("ctl").arg(STEP_COMMAND).args(scratch.iter().map(TempDir::path)).current_dir("/");
        command.env_clear().envs(INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        Ok(Running { child: command.spawn()?, scratch })
    }
}

impl Running {
    async fn finish(
        &mut self,
        action: &v1::SourceAction,
        log: Option<&mut AttemptLog>,
    ) -> io::Result<v1::SourceResult> {
        let pipes = (self.child.stdin.take(), self.child.stdout.take(), self.child.stderr.take());
        let (Some(mut input), Some(output), Some(mut errors)) = pipes else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        input.write_all(&action.encode_to_vec()).await?;
        drop(input);
        let (mut output, mut result) = (output.take(RESULT_MAX_BYTES), Vec::new());
        let logged = async {
            match log {
                Some(log) => log.copy_from(errors).await,
                None => tokio::io::copy(&mut errors, &mut tokio::io::sink()).await.map(drop),
            }
        };
        tokio::try_join!(output.read_to_end(&mut result), logged)?;
        // The length tells a whole result from that of a child that was killed.
        v1::SourceResult::decode_length_delimited(result.as_slice())
            .map_err(|_| io::Error::other("ctl has ended without a result; the node may have run out of memory"))
    }
}

impl Drop for Running {
    /// The child has not been waited for, so its id is still its own.
    fn drop(&mut self) {
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        remove_in_background(Vec::from_iter(self.scratch.drain(..).map(TempDir::keep)));
    }
}

/// This very program, also after an upgrade has replaced its file. Only a build from source has a separate `agent`.
fn ctl() -> PathBuf {
    let separate =
        std::env::current_exe().ok().filter(|own| own.ends_with("agent")).map(|own| own.with_file_name("ctl"));
    separate.filter(|ctl| ctl.is_file()).unwrap_or_else(|| "/proc/self/exe".into())
}

/// The projects whose logs were all begun at least `age` ago.
pub fn projects_with_logs(data_dir: &Path, age: Duration) -> Vec<String> {
    let is_old = |entry: &std::fs::DirEntry| {
        entry.metadata().and_then(|found| found.modified()).is_ok_and(|at| at.elapsed().is_ok_and(|since| since >= age))
    };
    let entries = std::fs::read_dir(data_dir.join(LOGS)).into_iter().flatten().flatten();
    entries.filter(is_old).filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// For projects that no longer have a source. One that has got a new one since the question has a new log.
pub fn remove_logs(data_dir: &Path, projects: &[String], age: Duration) {
    for project in projects_with_logs(data_dir, age).into_iter().filter(|project| projects.contains(project)) {
        // On failure the next collection tries again.
        let _ = std::fs::remove_dir_all(data_dir.join(LOGS).join(project));
    }
}

fn scratch_prefix(node: NodeId) -> String {
    format!("wherry-source-{node}-")
}

/// Removes the scratch directories of an agent that was killed.
pub fn remove_leftovers(node: NodeId) {
    let entries = SCRATCH_PARENTS.into_iter().flat_map(std::fs::read_dir).flatten().flatten();
    let is_own = |entry: &std::fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with(&scratch_prefix(node))
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == 0)
    };
    remove_in_background(entries.filter(is_own).map(|entry| entry.path()).collect());
}

fn remove_in_background(dirs: Vec<PathBuf>) {
    for dir in dirs {
        // A process that has just been killed may still complete a write.
        tokio::task::spawn_blocking(move || (0..3).any(|_| std::fs::remove_dir_all(&dir).is_ok()));
    }
}
