//! The `wherry-dataplane` process: its command line, its saved plan and its control socket.
//!
//! A process that starts while another runs takes over from it. The earlier one ends with its last open connection.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use clap::Parser;
use gateway::Gateway;
use proto::endpoint::EndpointTable;
use sd_notify::NotifyState;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::demand::Demand;
use crate::dns::lookups::Lookups;
use crate::ingress::Ingress;
use crate::network::kernel::{self, Kernel};
use crate::network::plan::NetworkPlan;
use crate::network::wireguard::{Launcher, process as wireguard};
use crate::protocol::{ControlRequest, DataplaneDir, DataplaneStatus, PROGRAM_NAME, line};
use crate::sockets::{NamedSockets, Sockets};
use crate::{client, handover, meter, server};

const PLAN_FILE: &str = "plan.json";
/// Least time between two writes of the plan.
const SAVE_EVERY: Duration = Duration::from_millis(200);
/// How often the process checks that its directory still exists.
const ORPHANED_EVERY: Duration = Duration::from_secs(1);

/// Serves DNS, forwards published ports and maintains this node's network rules, even while the agent is stopped.
#[derive(Debug, Parser)]
#[command(name = PROGRAM_NAME, version = proto::version::text())]
#[command(after_help = "The agent starts the data plane automatically if it is not already running.")]
struct DataplaneArgs {
    /// The agent's data directory
    #[arg(long, value_name = "DIR", env = "WHERRY_DATA_DIR", default_value = "/var/lib/wherry/agent")]
    data_dir: PathBuf,
    /// Stop the running data plane and remove its rules and routes; stop the agent first
    #[arg(long)]
    remove: bool,
    /// Run user-space WireGuard for this device instead of the data plane
    #[arg(long, value_name = "DEVICE", hide = true)]
    wireguard: Option<String>,
    /// Started by `reparent`
    #[arg(long, hide = true)]
    reparented: bool,
}

/// Whether this process was started as the data plane.
pub fn is_called() -> bool {
    std::env::args_os().next().is_some_and(|name| name == PROGRAM_NAME)
}

pub fn main(words: Vec<OsString>) -> ExitCode {
    let args = DataplaneArgs::parse_from(words);
    // A request that the gateway cannot cope with must not take names and published ports down.
    proto::panics::abort_except_on(Some(gateway::THREAD_NAME));
    if let Some(device) = &args.wireguard {
        return crate::process::exit_code(wireguard::run(device));
    }
    // Only a running data plane starts this program by that name with systemd's socket.
    if is_called() && !args.reparented && std::env::var_os("NOTIFY_SOCKET").is_some() {
        return crate::process::exit_code_of(reparent(&args.data_dir));
    }
    proto::journal::open("info");
    proto::open_files::raise_limit();
    // Ctrl-C on the agent's terminal must not end this process. Fails for a process that a shell started, as it should.
    let _ = rustix::process::setsid();
    let _fence = crate::fence::Fence::of(&args.data_dir).watch();
    crate::process::exit_code_of(async {
        let dir = DataplaneDir::open(&args.data_dir);
        let dir = dir.with_context(|| format!("cannot use the directory {}", args.data_dir.display()))?;
        if args.remove { remove(&dir).await.context("cannot remove the node's network rules") } else { run(dir).await }
    })
}

/// Starts the real successor and exits once that serves, which makes it a child of systemd. As a child of its
/// predecessor, which lives until its last connection closes, its death would go unnoticed.
async fn reparent(data_dir: &Path) -> anyhow::Result<()> {
    let dir = DataplaneDir::open(data_dir)?;
    let mut successor = dir.command(&std::env::current_exe()?).arg("--reparented").spawn()?;
    let pid = format!("{}\n", successor.id().unwrap_or_default());
    while !std::fs::read_to_string(dir.file("pid")).is_ok_and(|written| written == pid) {
        if let Ok(status) = tokio::time::timeout(SAVE_EVERY, successor.wait()).await {
            anyhow::bail!(
                "cannot upgrade the data plane: the new process exited ({}); see the log lines above",
                status?
            );
        }
    }
    // An exit before the predecessor has the confirmation would look to it like a failure.
    tokio::time::sleep(SAVE_EVERY).await;
    Ok(())
}

/// Ends the data plane, and removes what it has put into the kernel.
pub async fn remove(dir: &DataplaneDir) -> io::Result<()> {
    client::stop(dir).await?;
    if let Some(plan) = saved_plan(dir)
        && let Some(bridge) = &plan.bridge
    {
        kernel::remove(&plan, bridge)?;
        std::fs::remove_file(dir.file(PLAN_FILE))?;
    }
    Ok(())
}

/// A file that a power cut damaged counts as absent: the agent sends the plan again.
fn saved_plan(dir: &DataplaneDir) -> Option<NetworkPlan> {
    serde_json::from_slice(&std::fs::read(dir.file(PLAN_FILE)).ok()?).ok()
}

struct Dataplane {
    dir: DataplaneDir,
    plan: watch::Sender<Option<Arc<NetworkPlan>>>,
    status: watch::Receiver<Option<DataplaneStatus>>,
    sockets: Sockets,
    gateway: Arc<OnceLock<Gateway>>,
    demand: Arc<Demand>,
    lookups: Arc<Lookups>,
    stop: CancellationToken,
    /// Held during a handover, so that the plan stays the one that the successor got.
    frozen: tokio::sync::Mutex<()>,
}

async fn run(dir: DataplaneDir) -> anyhow::Result<()> {
    // Of two processes that start at once, the second takes over from the first.
    dir.handle.lock()?;
    let predecessor = std::os::unix::net::UnixStream::connect(dir.socket()).ok();
    let (plan, inherited) = match &predecessor {
        Some(predecessor) => handover::take(predecessor)
            .context("cannot take over from the running data plane; restart the agent to try again")?,
        None => (saved_plan(&dir).filter(|_| !dir.is_in_doubt()), NamedSockets::new()),
    };
    let (sockets, stop) = (Sockets::inheriting(inherited), CancellationToken::new());
    let (mut control, registration) = sockets.open("control".to_owned(), || bind_control(&dir))?;
    let control = UnixListener::from_std(OwnedFd::from(control.remove(0)).into())?;
    let (mut terminate, on_signal) = (signal(SignalKind::terminate())?, stop.clone());
    tokio::spawn(async move { terminate.recv().await.map(|()| on_signal.cancel()) });

    let (has_plan, plan) = (plan.is_some(), watch::Sender::new(plan.map(Arc::new)));
    let (report, mut status) = watch::channel(None);
    let kernel = Kernel::new(Launcher { dir: dir.path(), program: "/proc/self/exe".into(), called: PROGRAM_NAME });
    let ingress = Ingress::new(dir.file("access.log"), sockets.clone());
    let (gateway, demand) = (Arc::clone(&ingress.gateway), Arc::clone(&ingress.demand));
    let lookups = Arc::<Lookups>::default();
    let host = server::HostParts { kernel, ingress, dir: dir.path(), lookups: Arc::clone(&lookups) };
    let serving = tokio::spawn(server::serve(plan.subscribe(), report, Some(host), sockets.clone(), stop.clone()));
    status.wait_for(|status| status.is_some() || !has_plan).await?;
    // There may be no service manager, and the file is only for people.
    let _ = sd_notify::notify(&[NotifyState::MainPid(std::process::id()), NotifyState::Ready]);
    let _ = std::fs::write(dir.file("pid"), format!("{}\n", std::process::id()));
    predecessor
        .as_ref()
        .map(handover::confirm)
        .transpose()
        .context("this new data plane process took too long to replace the old one; restart the agent to retry")?;
    dir.handle.unlock()?;
    tracing::info!(took_over = predecessor.is_some(), "the data plane is ready");

    let dataplane =
        Arc::new(Dataplane { dir, plan, status, sockets, gateway, demand, lookups, stop, frozen: Default::default() });
    let mut connections = JoinSet::new();
    tokio::select! {
        () = dataplane.accept(control, &mut connections) => {}
        () = dataplane.save_plans() => {}
        () = dataplane.orphaned() => dataplane.stop.cancel(),
        () = dataplane.stop.cancelled() => dataplane.save_plan().await,
        () = dataplane.sockets.handed_over.cancelled() => connections.abort_all(),
    }
    drop(registration);
    Ok(serving.await?)
}

fn bind_control(dir: &DataplaneDir) -> io::Result<Vec<socket2::Socket>> {
    // Left by a process that has ended, if it is there.
    let _ = std::fs::remove_file(dir.socket());
    let listener = std::os::unix::net::UnixListener::bind(dir.socket())?;
    listener.set_nonblocking(true)?;
    Ok(vec![OwnedFd::from(listener).into()])
}

impl Dataplane {
    async fn accept(self: &Arc<Self>, control: UnixListener, connections: &mut JoinSet<()>) {
        loop {
            while connections.try_join_next().is_some() {}
            let Ok((stream, _)) = control.accept().await else {
                // Out of file descriptors, most likely.
                tokio::time::sleep(SAVE_EVERY).await;
                continue;
            };
            let dataplane = Arc::clone(self);
            connections.spawn(async move {
                // A reset only means that the agent has ended.
                if let Err(error) = dataplane.answer(BufReader::new(stream)).await
                    && error.kind() != io::ErrorKind::ConnectionReset
                {
                    tracing::warn!(%error, "a control connection failed; the data plane keeps running with its last network \
                     configuration");
                }
            });
        }
    }

    async fn answer(&self, mut stream: BufReader<UnixStream>) -> io::Result<()> {
        let mut first = String::new();
        stream.read_line(&mut first).await?;
        match serde_json::from_str(&first)? {
            ControlRequest::Attach { program } => tokio::join!(self.upgrade_to(&program), self.follow_agent(stream)).1,
            ControlRequest::TakeOver => self.hand_over(stream.into_inner()).await,
            ControlRequest::Stop => {
                self.stop.cancel();
                // The caller knows that the ports are free when this connection closes.
                std::future::pending().await
            }
            ControlRequest::Metrics => {
                stream.write_all(self.gateway.get().map(Gateway::metrics).unwrap_or_default().as_bytes()).await
            }
            ControlRequest::Traffic => {
                stream.write_all(&line(&self.gateway.get().map(Gateway::traffic).unwrap_or_default())?).await
            }
            ControlRequest::Paths => {
                stream.write_all(&line(&self.gateway.get().map(Gateway::take_paths).unwrap_or_default())?).await
            }
            ControlRequest::Spans { export } => {
                let spans = self.gateway.get().map(|gateway| gateway.take_spans(&export));
                stream.write_all(&line(&spans.unwrap_or_default())?).await
            }
            ControlRequest::Names { dialled } => stream.write_all(&line(&self.lookups.take(&dialled))?).await,
            ControlRequest::Load => {
                let (mut from_agent, to_agent) = stream.get_mut().split();
                tokio::select! {
                    ended = meter::report(&self.demand, &self.gateway, to_agent) => ended,
                    _ = from_agent.read_u8() => Ok(()),
                }
            }
            ControlRequest::Plan(..) => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// The successor is started from here, not by the agent, so that it belongs to the same systemd unit.
    async fn upgrade_to(&self, program: &Path) {
        let id = |path: &Path| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        if id(program).is_some_and(|wanted| Some(wanted) != id(Path::new("/proc/self/exe"))) {
            tracing::info!(program = %program.display(), "the agent runs a different build of Wherry; starting a new data plane process from that build");
            let ended = self.dir.command(program).status().await;
            let cause = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
            tracing::error!(
                cause,
                "the new data plane process did not take over, so the old version keeps running; restart the agent to \
                 retry the upgrade"
            );
        }
    }

    async fn follow_agent(&self, stream: BufReader<UnixStream>) -> io::Result<()> {
        let (from_agent, mut to_agent) = tokio::io::split(stream);
        let receive = async {
            let mut lines = BufReader::new(from_agent).lines();
            let mut table = EndpointTable::default();
            while let Some(text) = lines.next_line().await? {
                let ControlRequest::Plan(plan, changes) = serde_json::from_str(&text)? else { continue };
                table.apply(changes);
                let plan = NetworkPlan { table: Arc::new(table.clone()), ..*plan };
                let _not_in_handover = self.frozen.lock().await;
                let plan = match &*self.plan.borrow() {
                    Some(previous) => plan.following(previous),
                    None => plan,
                };
                self.plan.send_replace(Some(Arc::new(plan)));
            }
            Ok(())
        };
        let send = async {
            let mut status = self.status.clone();
            status.mark_changed();
            while status.changed().await.is_ok() {
                let text = line(&*status.borrow_and_update())?;
                to_agent.write_all(&text).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = receive => ended,
            ended = send => ended,
        }
    }

    async fn hand_over(&self, successor: UnixStream) -> io::Result<()> {
        let _frozen = self.frozen.lock().await;
        let (plan, sockets) = (self.plan.borrow().clone(), self.sockets.for_successor()?);
        let successor = successor.into_std()?;
        tokio::task::spawn_blocking(move || handover::give(successor, plan.as_deref(), &sockets)).await??;
        tracing::info!("a new data plane process has taken over; this process exits when its last connection closes");
        self.sockets.handed_over.cancel();
        Ok(())
    }

    async fn save_plans(&self) {
        let mut plans = self.plan.subscribe();
        plans.mark_changed();
        while plans.changed().await.is_ok() {
            let begun = std::time::Instant::now();
            self.save_plan().await;
            // The plan is written whole, so a large one less often.
            tokio::time::sleep((begun.elapsed() * 20).clamp(SAVE_EVERY, SAVE_EVERY * 10)).await;
        }
    }

    async fn save_plan(&self) {
        /// A write goes on when its caller is cancelled; the next one must not overtake it.
        static WRITING: proto::sync::Mutex<()> = proto::sync::Mutex::new(());
        let (plans, path) = (self.plan.subscribe(), self.dir.file(PLAN_FILE));
        let write = move || {
            let _alone = WRITING.lock();
            let (plan, beside) = (plans.borrow().clone(), path.with_extension("new"));
            let plan = plan.map(|plan| NetworkPlan { certificates: Default::default(), ..plan.for_successor() });
            std::fs::write(&beside, line(&plan)?).and_then(|()| std::fs::rename(&beside, &path))
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::error!(%error, "cannot save the network configuration; if the data plane restarts, DNS and published ports will not \
             work until the agent connects");
        }
    }

    /// Returns when the node's directory was deleted: nobody could reach or end this process any more.
    async fn orphaned(&self) {
        while self.dir.socket().exists() {
            tokio::time::sleep(ORPHANED_EVERY).await;
        }
        tracing::warn!(
            "the data plane is exiting because its control socket was deleted; this is expected if you \
            removed Wherry from this host"
        );
    }
}
