//! Runs one restic command: with its secrets in the environment only, and with limits on its time and output.

use proto::streams::Output;
use proto::v1::{Repository, StreamOutput};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Child;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::program::Program;
use super::retries::{Outage, Retries, awaits_removed_snapshot};
use crate::copies::step::{CopyError, Result, problem, unless_cancelled};
use crate::copies::storage::{Mirror, Storage, create_dir};

/// Time between SIGINT and SIGKILL, in which restic removes its lock.
const INTERRUPT_GRACE: Duration = Duration::from_secs(4);
/// A command is stalled if it reads and writes less than `PROGRESS_MIN_BYTES` for so long.
const STALLED_AFTER: Duration = Duration::from_secs(300);
const STALL_REPORTED_AFTER: Duration = Duration::from_secs(30);
const PROGRESS_MIN_BYTES: u64 = 256 << 10;
const LOOK_EVERY: Duration = Duration::from_millis(100);
const LOCK_AGAIN_AFTER_MS: u64 = 2_000;
const OUTPUT_MAX_BYTES: u64 = 64 << 20;
const LINE_MAX_BYTES: u64 = 16 << 10;
const MESSAGE_LINES: usize = 6;
const MESSAGE_LINE_MAX_CHARS: usize = 400;
/// Shorter values occur in any text by chance.
const SECRET_MIN_BYTES: usize = 4;
const INHERITED: [&str; 8] =
    ["PATH", "HOME", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// Prefixes of variables that would choose other code, another repository or another password.
const RESERVED: [&str; 4] = ["PATH", "LD_", "RESTIC_PASSWORD", "RESTIC_REPOSITORY"];
pub const LOCKED: &str = "already locked";
/// Newer versions retry for a quarter of an hour after this.
pub const NO_BUCKET: &str = "bucket does not exist";
/// A storage that keeps listing a file that it does not have is left to restic's own retries.
const RESTARTS_MAX: u32 = 5;

/// How S3 refuses an access key or its secret. restic retries that until it times out.
const WRONG_KEYS: [&str; 4] = [
    "signature we calculated does not match",
    "SignatureDoesNotMatch",
    "Key Id you provided does not exist",
    "InvalidAccessKeyId",
];

/// How much CPU and time restic gets. Each command derives a key first, which is slow at low priority on a busy host.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub niceness: u8,
    /// For commands that move little data, so that an unreachable storage is reported soon.
    pub quick_within: Duration,
}

impl Limits {
    pub const ON_NODE: Limits = Limits { niceness: 10, quick_within: Duration::from_secs(38) };
}

/// restic, for one repository and one step.
pub struct Restic {
    pub program: Program,
    pub repository: Repository,
    pub cache: PathBuf,
    limits: Limits,
    scratch: Mirror,
    leader: mpsc::Sender<StreamOutput>,
    cancel: CancellationToken,
}

#[derive(Default, Clone, Copy)]
pub struct Options<'a> {
    pub dir: Option<&'a Path>,
    pub deadline: Option<Instant>,
    /// How long to wait for another's lock on the repository.
    pub lock_patience: Duration,
    /// Stop when only the disk's reserve is left.
    pub fills_disk: bool,
}

pub struct Outcome {
    pub output: Vec<u8>,
    /// Without secrets.
    pub failure: Option<String>,
    /// It was stopped because a snapshot that it had listed was removed.
    must_restart: bool,
}

impl Restic {
    pub async fn new(
        storage: &Storage,
        repository: Repository,
        limits: Limits,
        leader: mpsc::Sender<StreamOutput>,
        cancel: &CancellationToken,
    ) -> Result<Restic> {
        let is_reserved = |name: &&String| name.contains('=') || RESERVED.iter().any(|prefix| name.starts_with(prefix));
        if let Some(name) = repository.environment.keys().find(is_reserved) {
            return Err(problem(format!("a backup target cannot set the variable `{name}`; remove it")));
        }
        let location = repository.location.trim_start_matches("local:");
        if !location.starts_with('/') && !location.contains(':') {
            return Err(problem("the repository is a relative path; use an absolute path, or a URL such as `s3:...`"));
        }
        let program =
            Program::find().await.map_err(|why| problem(format!("{why}; install restic 0.14 or later on the node")))?;
        let (scratch, cache) = (storage.temporary().await?, storage.restic_cache());
        create_dir(&cache)?;
        Ok(Restic { program, repository, cache, limits, scratch, leader, cancel: cancel.clone() })
    }

    /// For commands that move little data.
    pub fn quick(&self) -> Options<'static> {
        Options { deadline: Some(Instant::now() + self.limits.quick_within), ..Options::default() }
    }

    /// Returns the standard output.
    pub async fn run(&self, words: &[&str], options: Options<'_>) -> Result<Vec<u8>> {
        let Outcome { output, failure, .. } = self.attempt(words, options).await?;
        failure.map_or(Ok(output), |why| Err(problem(why)))
    }

    pub async fn attempt(&self, words: &[&str], options: Options<'_>) -> Result<Outcome> {
        let (begun, mut restarts) = (Instant::now(), 0);
        loop {
            // Only a command without a lock can run beside `forget`, and those change nothing.
            let may_restart = restarts < RESTARTS_MAX && words.contains(&"--no-lock");
            let outcome = Box::pin(self.run_once(words, options, may_restart)).await?;
            if outcome.must_restart {
                restarts += 1;
                continue;
            }
            let is_locked = outcome.failure.as_ref().is_some_and(|why| why.contains(LOCKED));
            if !is_locked || begun.elapsed() >= options.lock_patience {
                return Ok(outcome);
            }
            // Two that collided must not try again at the same moment.
            let ms = LOCK_AGAIN_AFTER_MS + getrandom::u64().unwrap_or(0) % LOCK_AGAIN_AFTER_MS;
            unless_cancelled(&self.cancel, sleep(Duration::from_millis(ms) + begun.elapsed() / 10)).await?;
        }
    }

    async fn run_once(&self, words: &[&str], options: Options<'_>, may_restart: bool) -> Result<Outcome> {
        let mut child = unless_cancelled(&self.cancel, self.spawn(words, options.dir)).await??;
        let (Some(pid), Some(mut stdout), Some(mut stderr)) = (child.id(), child.stdout.take(), child.stderr.take())
        else {
            return Err(problem("cannot read the output of restic; report this as a bug in Wherry"));
        };
        // If memory runs out, the kernel should kill restic rather than a service.
        let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "900");
        let (mut output, mut said, mut must_restart) = (Vec::new(), VecDeque::new(), false);
        let exited = async {
            let errors = self.read_errors(&mut stderr, &mut said, may_restart.then_some(&mut must_restart));
            tokio::try_join!(read_output(&mut stdout, &mut output), errors)?;
            let status = child.wait().await?;
            if status.success() { Ok(()) } else { Err(problem(format!("failed ({status})"))) }
        };
        let ended = tokio::select! {
            ended = exited => ended,
            why = self.until_limit(pid, options) => Err(problem(why)),
            () = self.cancel.cancelled() => Err(CopyError::Cancelled),
        };
        interrupt(&mut child).await;
        match ended {
            Err(CopyError::Cancelled) => Err(CopyError::Cancelled),
            other => Ok(Outcome { output, failure: other.err().map(|why| message(&why, said.into())), must_restart }),
        }
    }

    async fn spawn(&self, words: &[&str], dir: Option<&Path>) -> Result<Child> {
        let mut command = self.program.command(self.limits.niceness).await;
        let inherited =
            std::env::vars_os().filter(|(name, _)| INHERITED.iter().any(|one| name.eq_ignore_ascii_case(one)));
        // `nice` counts only within the agent's cgroup, so half of the CPUs are left to the services.
        let cpus = std::thread::available_parallelism().map_or(1, |cpus| cpus.get().div_ceil(2));
        command.env_clear().envs(inherited).env("GOMAXPROCS", cpus.to_string()).envs(&self.repository.environment);
        command.env("RESTIC_REPOSITORY", &self.repository.location).env("RESTIC_PASSWORD", &self.repository.password);
        command.env("RESTIC_CACHE_DIR", &self.cache).env("TMPDIR", &self.scratch.dir);
        command.arg("--quiet").args(words).current_dir(dir.unwrap_or(&self.scratch.dir)).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command.spawn().map_err(|error| problem(format!("cannot start restic: {error}")))
    }

    /// For the operator who waits. It is dropped rather than holding restic up.
    fn warn(&self, warning: String) {
        tracing::warn!("{warning}");
        let _ = self.leader.try_send(Output::Stderr(warning.into()).into());
    }

    /// Keeps the last lines. Without `must_restart`, restic is left to wait for a snapshot that was removed.
    async fn read_errors(
        &self,
        from: impl AsyncRead + Unpin,
        said: &mut VecDeque<String>,
        must_restart: Option<&mut bool>,
    ) -> Result<()> {
        let (mut from, mut bytes, mut retries) = (BufReader::new(from), Vec::new(), Retries::default());
        while (&mut from).take(LINE_MAX_BYTES).read_until(b'\n', &mut bytes).await? > 0 {
            let text = redacted(plain_text(&std::mem::take(&mut bytes)), &self.repository);
            if WRONG_KEYS.iter().any(|phrase| text.contains(phrase)) {
                said.clear();
                return Err(problem(
                    "cannot sign in, because the storage refuses the access key or its secret; check \
                     AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
                ));
            }
            if awaits_removed_snapshot(&text)
                && let Some(must_restart) = must_restart
            {
                *must_restart = true;
                return Err(problem("met a snapshot that was being removed"));
            }
            match retries.note(&text, Instant::now()).filter(|_| !text.contains(NO_BUCKET)) {
                Some(Outage::Begins(cause)) => {
                    self.warn(format!("restic cannot use the storage, and will retry for about a minute: {cause:.200}"))
                }
                Some(Outage::Lasts) => {
                    said.drain(..said.len().saturating_sub(1));
                    return Err(problem("was stopped because the storage keeps failing"));
                }
                None => {}
            }
            // After a failure restic keeps trying to remove its lock, which would push the cause out.
            if text.contains("Remove(<lock/") && !said.is_empty() {
                continue;
            }
            let lines = text.lines().filter(|line| !line.trim().is_empty() && !is_stack_frame(line));
            said.extend(lines.map(|line| line.trim().chars().take(MESSAGE_LINE_MAX_CHARS).collect::<String>()));
            said.drain(..said.len().saturating_sub(MESSAGE_LINES));
            if text.contains(NO_BUCKET) {
                return Err(problem("failed"));
            }
        }
        Ok(())
    }

    async fn until_limit(&self, pid: u32, options: Options<'_>) -> &'static str {
        let (mut progress_at, mut progress_bytes, mut reported) = (Instant::now(), 0, None);
        loop {
            if options.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return "timed out (check that the node can reach the storage and is not overloaded)";
            }
            if options.fills_disk && agent_mirror::spare_bytes(&self.cache).is_ok_and(|spare| spare == 0) {
                return "was stopped because the node's disk is nearly full; free some space";
            }
            match transferred_bytes(pid) {
                Some(bytes) if bytes < progress_bytes + PROGRESS_MIN_BYTES => {}
                // Without the kernel's counters, only restic's own timeouts apply.
                bytes => (progress_at, progress_bytes) = (Instant::now(), bytes.unwrap_or(0)),
            }
            let is_slow = options.deadline.is_none() && progress_at.elapsed() > STALL_REPORTED_AFTER;
            if is_slow && reported.replace(progress_at) != Some(progress_at) {
                let minutes = STALLED_AFTER.as_secs() / 60;
                self.warn(format!(
                    "restic is making no progress, and will be stopped after {minutes} minutes without progress"
                ));
            }
            if progress_at.elapsed() > STALLED_AFTER {
                return "was stopped because it made no progress; check that the node can reach the storage";
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

async fn read_output(from: impl AsyncRead + Unpin, output: &mut Vec<u8>) -> Result<()> {
    let bytes = from.take(OUTPUT_MAX_BYTES).read_to_end(output).await? as u64;
    if bytes < OUTPUT_MAX_BYTES {
        Ok(())
    } else {
        Err(problem(
            "produced too much output, probably because the repository has too many snapshots; remove old \
            snapshots",
        ))
    }
}

/// Does nothing if the child has been waited for.
async fn interrupt(child: &mut Child) {
    let Some(pid) = child.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?)) else { return };
    let _ = kill_process(pid, Signal::INT);
    if timeout(INTERRUPT_GRACE, child.wait()).await.is_err() {
        let _ = kill_process_group(pid, Signal::KILL);
        let _ = child.wait().await;
    }
}

/// What a process has read and written, on files and sockets. Not every command of restic reports its progress.
fn transferred_bytes(pid: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    Some(counters.lines().filter_map(|line| line.split_once("char: ")?.1.parse::<u64>().ok()).sum())
}

/// With `--json`, newer versions print errors as JSON too.
fn plain_text(line: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    let text = json["message"].as_str().or(json["error"]["message"].as_str());
    text.map_or_else(|| String::from_utf8_lossy(line).into_owned(), str::to_owned)
}

/// Some errors are followed by Go's stack trace.
fn is_stack_frame(line: &str) -> bool {
    ["\t", "github.com/", "golang.org/", "main.", "runtime."].iter().any(|start| line.starts_with(start))
}

fn message(why: &CopyError, lines: Vec<String>) -> String {
    match lines.join("; ") {
        said if said.contains("wrong password") => {
            "wrong password for this repository; use the password that the repository was created with".to_owned()
        }
        said if said.is_empty() => format!("restic {why}"),
        said => format!("restic {why}: {said}"),
    }
}

fn redacted(text: String, repository: &Repository) -> String {
    let in_url = || Some(repository.location.split_once("://")?.1.rsplit_once('@')?.0.split_once(':')?.1);
    let variables = repository.environment.iter().filter(|(name, _)| !name.contains("REGION"));
    let mut secrets =
        Vec::from_iter(variables.map(|(_, value)| &**value).chain([&*repository.password]).chain(in_url()));
    // restic's fixed words reveal nothing, and must stay recognisable whatever the password is.
    if text.contains("wrong password or no key found") {
        return "wrong password".to_owned();
    }
    secrets.retain(|secret| secret.len() >= SECRET_MIN_BYTES);
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets.into_iter().fold(text, |text, secret| text.replace(secret, "***"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_plain_text_without_secrets() {
        let repository = Repository {
            location: "rest:https://me:in-url@example.com/".into(),
            password: "sesame".into(),
            environment: [("KEY".into(), "sesame&more".into())].into(),
        };
        let line = br#"{"message":"me:in-url@example.com refuses sesame\u0026more and sesame"}"#;
        assert_eq!(redacted(plain_text(line), &repository), "me:***@example.com refuses *** and ***");
    }
}
