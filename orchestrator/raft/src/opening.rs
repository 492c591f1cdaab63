//! `RaftHandle::open`: verifies the data directory, then starts openraft and the background tasks.
//!
//! Called by `server`.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use openraft::StorageHelper;
use openraft::storage::RaftLogStorage;
use proto::id::ServerId;
use proto::sync::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::command_forwarding::CommandForwarder;
use super::crashes::CrashCounter;
use super::data_dir::DataDir;
use super::error::RaftError;
use super::fault::Fault;
use super::handle::{Inner, OpenResources, RaftHandle, is_alone};
use super::inbox::Inbox;
use super::last_contact::{Answers, LastContact};
use super::leadership::{self, Leadership};
use super::log_compaction;
use super::log_store::LogStore;
use super::meter::Meter;
use super::network::Network;
use super::options::RaftOptions;
use super::pause::Pause;
use super::peer_receiver::PeerReceiver;
use super::pre_vote;
use super::proposer::{Log, Proposer};
use super::record::SnapshotRecord;
use super::reverted_logs::RevertedLogs;
use super::snapshot::Snapshots;
use super::state_machine::StateMachine;
use super::type_config::{Raft, Vote};

/// Capacity of the proposal queue; further callers wait.
const PROPOSALS_WAITING: usize = 1024;
/// How long a snapshot may take to be sent and installed.
const SNAPSHOT_SEND_MS: u64 = 60_000;

struct Disk {
    id: ServerId,
    store: LogStore,
    snapshots: Snapshots,
    begin: Option<SnapshotRecord>,
    crashes: CrashCounter,
    closed: oneshot::Receiver<()>,
}

/// The blocking part of startup. Order matters: each check relies on the previous one.
fn open_disk(options: &RaftOptions, fault: Fault, meter: Arc<Meter>) -> Result<Disk, RaftError> {
    let dir = DataDir::claim(&options.data_dir)?;
    dir.refuse_lost_log()?;
    let mut store = LogStore::open(&dir.log_dir(), fault, meter)?;
    let is_new = store.server_id().is_none();
    let (mut snapshots, begin) = Snapshots::open(&dir.snapshot_dir(), store.purged_index())?;
    if is_new && begin.is_some() {
        return Err(RaftError::StraySnapshots { path: dir.snapshot_dir() });
    }
    let id = dir.settle(&store, options.new_server_id)?;
    let (crashes, blamed) = CrashCounter::open(&dir.path, &store, *snapshots.reach().borrow())?;
    if let Some(advice) = blamed.advice(&options.recover_command) {
        tracing::error!("{advice}");
    }
    store.cut_only_below(snapshots.reach());
    let (guard, closed) = dir.share();
    store.hold(guard.clone());
    snapshots.hold(guard);
    Ok(Disk { id, store, snapshots, begin, crashes, closed })
}

fn core_config(options: &RaftOptions) -> Result<Arc<openraft::Config>, RaftError> {
    let config = openraft::Config {
        cluster_name: "wherry".to_owned(),
        heartbeat_interval: options.timing.heartbeat_ms,
        // openraft uses the maximum as its leader lease. The minimum is unused, because it starts no elections.
        election_timeout_min: options.timing.heartbeat_ms + 1,
        election_timeout_max: options.timing.lease_ms,
        // Elections are started by `pre_vote` instead.
        enable_elect: false,
        install_snapshot_timeout: SNAPSHOT_SEND_MS,
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(options.snapshots.after_entries),
        // `log_compaction` purges instead, because it knows how far back the older snapshot lies.
        max_in_snapshot_log_to_keep: u64::MAX,
        ..openraft::Config::default()
    };
    config.validate().map(Arc::new).map_err(|e| RaftError::Settings { cause: e.to_string() })
}

/// openraft would resume as the leader of its last term. From a snapshot or a clone of its disk, it would then write
/// other entries under ids that its followers already have. Errors are left to `Raft::new`, which reads the same.
async fn require_new_election(store: &mut LogStore, machine: &mut StateMachine, id: ServerId) {
    let has_led = |vote: Vote| vote.committed && vote.leader_id.voted_for() == Some(id.0);
    if store.read_vote().await.is_ok_and(|vote| vote.is_some_and(has_led))
        && let Ok(members) = StorageHelper::new(store, machine).get_membership().await
        && members.effective().voter_ids().any(|voter| voter != id.0)
    {
        store.hide_leadership();
    }
}

/// A lone voter need not wait for a timeout to learn that nobody else leads.
async fn elect_if_alone(raft: &Raft, id: ServerId) -> Result<(), RaftError> {
    if is_alone(raft, id).await? {
        // Does nothing if it leads already.
        raft.trigger().elect().await.map_err(|e| RaftError::Fatal { cause: e.to_string() })?;
    }
    Ok(())
}

impl RaftHandle {
    /// Opens this server's log, creating it in an empty directory. Returns when everything that is known to be committed
    /// is applied. A server that is its cluster's only voter starts to lead at once.
    pub async fn open(options: RaftOptions) -> Result<RaftHandle, RaftError> {
        let config = core_config(&options)?;
        let fault = Fault::none();
        let meter = Arc::new(Meter::new(Duration::from_millis(options.timing.heartbeat_ms / 2)));
        let on_disk = {
            let (options, fault, meter) = (options.clone(), fault.clone(), meter.clone());
            tokio::task::spawn_blocking(move || open_disk(&options, fault, meter))
        };
        let Disk { id, mut store, snapshots, begin, crashes, closed } =
            on_disk.await.map_err(|e| RaftError::Fatal { cause: e.to_string() })??;
        let saved = snapshots.saved();
        let mut machine = StateMachine::new(snapshots.clone(), begin, fault.clone()).counting(crashes);
        require_new_election(&mut store, &mut machine, id).await;
        let (state, checkpoints) = (machine.subscribe(), machine.checkpoints());
        let (answers, pause, reverted) = (Answers::none(), Pause::default(), RevertedLogs::default());
        let transport = options.transport.clone();
        let network = Network { transport, answers: answers.clone(), pause: pause.clone(), reverted: reverted.clone() };
        let raft = Raft::new(id.0, config, network, store.clone(), machine)
            .await
            .map_err(|e| RaftError::Fatal { cause: fault.cause().unwrap_or_else(|| e.to_string()) })?;
        let log_state = store.get_log_state().await.map_err(|e| RaftError::Fatal { cause: e.to_string() })?;
        let last_at_start = log_state.last_log_id.map_or(0, |last| last.index);
        elect_if_alone(&raft, id).await?;

        let (leading, leadership) = watch::channel(Leadership::Following { leader: None });
        let (proposals, inbox) = mpsc::channel(PROPOSALS_WAITING);
        let (passing, to_pass) = mpsc::channel(PROPOSALS_WAITING);
        let proposer = Proposer {
            inbox: Inbox::new(inbox),
            log: Log { raft: raft.clone(), clock: options.clock.clone(), timeout: options.propose_timeout },
            leadership: leadership.clone(),
        };
        let pass = CommandForwarder {
            inbox: Inbox::new(to_pass),
            transport: options.transport.clone(),
            leadership: leadership.clone(),
            meter: meter.clone(),
            timeout: options.propose_timeout,
        };
        let follow = leadership::follow(raft.clone(), state.clone(), options.clock.clone(), leading);
        let pauses = pause.follow(raft.metrics(), options.timing);
        let heard = LastContact::now();
        let receiver = PeerReceiver {
            id,
            raft: raft.clone(),
            log: store.reach(),
            heard: heard.clone(),
            timing: options.timing,
            other_history: tokio_util::sync::CancellationToken::new(),
        };
        let elections = pre_vote::follow(raft.clone(), options.transport.clone(), store.reach(), heard, options.timing);
        let open = OpenResources {
            pre_vote: tokio::spawn(elections),
            proposer: tokio::spawn(proposer.run()),
            passing: tokio::spawn(pass.run()),
            leadership: tokio::spawn(async {
                tokio::join!(follow, pauses);
            }),
            log_compaction: tokio::spawn(log_compaction::follow(
                raft.clone(),
                snapshots,
                meter.clone(),
                options.snapshots,
            )),
            store,
            closed,
        };
        Ok(RaftHandle(Arc::new(Inner {
            id,
            raft,
            state,
            saved,
            checkpoints,
            leadership,
            proposals,
            passing,
            clock: options.clock,
            timeout: options.propose_timeout,
            meter,
            fault,
            transport: options.transport,
            timing: options.timing,
            holding: AtomicBool::new(false),
            answers,
            reverted,
            last_at_start,
            receiver,
            open: Mutex::new(Some(open)),
        })))
    }
}
