//! One server as a process of its own, with unix sockets only, for the tests in which a server may crash.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use agent::link::{Link, ServerAddress};
use agent::runtime::fake::FakeRuntime;
use proto::v1;
use proto::v1::control_client::ControlClient;
use tests::programs;
use tests::scratch::Scratch;
use tests::site::{Guest, PATIENCE, snapshot};
use tonic::transport::Channel;

pub struct LoneServer {
    process: Option<Child>,
    pub dir: Scratch,
    /// The value of `WHERRY_TEST_CRASH` for its next starts.
    pub crash: String,
}

impl LoneServer {
    /// One that does not run yet, with `server/` and `keys/` in `dir`.
    pub fn on(dir: Scratch) -> LoneServer {
        LoneServer { process: None, dir, crash: String::new() }
    }

    pub fn path(&self, below: &str) -> PathBuf {
        self.dir.path().join(below)
    }

    /// Returns how it has ended, if it did so instead of answering.
    pub async fn start(&mut self) -> Result<(), ExitStatus> {
        let mut command = orchestrator(&self.path("server"), &self.path("keys/seal.key"), &self.crash);
        command.args(["--bootstrap", "--range", &range(), "--run-dir"]).arg(self.path("run"));
        self.process = Some(command.stderr(File::create(self.path("log")).expect("a log")).spawn().expect("it starts"));
        self.until("it answers", async |server| server.snapshot().await).await.map(drop)
    }

    /// Waits until something holds, or the server has ended.
    pub async fn until<T>(&mut self, what: &str, look: impl AsyncFn(&Self) -> Option<T>) -> Result<T, ExitStatus> {
        let end = tokio::time::Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.process.as_mut().expect("it was started").try_wait().expect("our own child") {
                return Err(status);
            }
            if let Some(found) = look(self).await {
                return Ok(found);
            }
            assert!(tokio::time::Instant::now() < end, "never: {what}\n{}", self.log());
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = (process.kill(), process.wait());
        }
    }

    /// What it has written since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(Link::Unix(self.path("run/api.sock")).channel())
    }

    pub async fn snapshot(&self) -> Option<v1::Snapshot> {
        snapshot(self.control(), v1::GetSnapshotRequest::default()).await
    }

    /// A node on a fake engine. It has joined by then: an apply to a cluster without nodes fails at once.
    pub async fn node(&mut self) -> Guest {
        let address = ServerAddress::Unix(self.path("run/agents.sock"));
        let node = Guest::start(FakeRuntime::new(), self.dir.path(), "node", address);
        self.until("the node joins", async |server| server.snapshot().await?.nodes.pop()).await.expect("it runs");
        node
    }

    /// The standard output of a line of ctl that must succeed.
    #[track_caller]
    pub fn ctl(&self, line: &str) -> String {
        let mut ctl = Command::new(programs::path("ctl"));
        ctl.args(line.split(' ')).current_dir(self.dir.path()).env("WHERRY_SOCKET", self.path("run/api.sock"));
        ctl.env("HOME", self.dir.path()).env("DOCKER_HOST", format!("unix://{}", self.path("no-docker").display()));
        let Output { status, stdout, stderr } = ctl.output().expect("it starts");
        assert!(status.success(), "ctl {line}: {}\n{}", String::from_utf8_lossy(&stderr), self.log());
        String::from_utf8_lossy(&stdout).into_owned()
    }

    #[track_caller]
    pub fn apply(&self, manifest: &str) {
        fs::write(self.path("compose.yaml"), manifest).expect("writes");
        self.ctl("apply -f compose.yaml --timeout 40s");
    }
}

impl Drop for LoneServer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A range of 127/8, whose gateways can be bound without a bridge. It lies above those of `Site`, and differs each time.
fn range() -> String {
    static RANGES: AtomicU32 = AtomicU32::new(0);
    let drawn = std::process::id().wrapping_mul(31).wrapping_add(RANGES.fetch_add(1, Ordering::Relaxed)) % 384;
    format!("127.{}.{}.0/22", 242 + drawn / 32, drawn % 32 * 8)
}

pub fn orchestrator(data_dir: &Path, seal_key: &Path, crash: &str) -> Command {
    let mut command = Command::new(programs::path("orchestrator"));
    command.arg("--data-dir").arg(data_dir).arg("--seal-key").arg(seal_key).env("WHERRY_TEST_CRASH", crash);
    command
}
