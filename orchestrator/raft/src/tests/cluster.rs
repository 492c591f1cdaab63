//! Three servers in one process: replication, the loss of a leader, a snapshot for one that fell behind.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::raft::SnapshotResponse;
use proto::id::ServerId;
use proto::v1;
use tempfile::TempDir;

use super::{leading, sample, until, with_timeout};
use crate::memory::MemoryNetwork;
use crate::options::{HEARTBEAT_MS, PATIENCE_MAX_MS};
use crate::type_config::{SnapshotMeta, Vote};
use crate::wire::{Described, pack, unpack};
use crate::{ProposeError, RaftHandle, RaftOptions, ReadError, SnapshotRule};

struct Cluster {
    network: MemoryNetwork,
    servers: Vec<RaftHandle>,
    dirs: Vec<TempDir>,
}

impl Cluster {
    async fn of_three(rule: SnapshotRule) -> Cluster {
        Cluster::grown_after(Duration::ZERO, rule).await
    }

    /// The first server is alone for so long.
    async fn grown_after(alone: Duration, rule: SnapshotRule) -> Cluster {
        let network = MemoryNetwork::default();
        let (mut servers, mut dirs) = (Vec::new(), Vec::new());
        for id in 1..=3 {
            let dir = tempfile::tempdir().unwrap();
            let mut options = RaftOptions::new(dir.path());
            options.new_server_id = Some(ServerId(id));
            options.transport = network.transport(ServerId(id));
            options.snapshots = rule;
            options.propose_timeout = Duration::from_secs(2);
            let server = RaftHandle::open(options).await.unwrap();
            network.connect(server.id(), server.receiver());
            servers.push(server);
            dirs.push(dir);
        }
        let cluster = Cluster { network, servers, dirs };
        cluster.servers[0].bootstrap("one").await.unwrap();
        leading(&cluster.servers[0]).await;
        tokio::time::sleep(alone).await;
        for (server, address) in cluster.servers[1..].iter().zip(["two", "three"]) {
            with_timeout("learning", cluster.servers[0].add_learner(server.id(), address)).await.unwrap();
        }
        let all: BTreeSet<ServerId> = cluster.servers.iter().map(RaftHandle::id).collect();
        with_timeout("voting", cluster.servers[0].set_voters(all)).await.unwrap();
        cluster
    }

    async fn same_state(&self) {
        until("all have the same State", || {
            let first = self.servers[0].state().borrow().clone();
            self.servers[1..].iter().all(|server| *server.state().borrow() == first)
        })
        .await;
    }

    /// The one of these that comes to lead.
    async fn next_leader(&self, candidates: &[usize]) -> usize {
        let mut found = None;
        until("another leads", || {
            found = candidates.iter().copied().find(|i| self.servers[*i].leadership().borrow().leading().is_some());
            found.is_some()
        })
        .await;
        found.expect("was found")
    }

    async fn shutdown(self) {
        for server in &self.servers {
            server.shutdown().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_reach_all_and_survive_the_loss_of_the_leader() {
    let cluster = Cluster::of_three(SnapshotRule::default()).await;
    for n in 0..20 {
        cluster.servers[0].propose(None, sample::command(n)).await.unwrap();
    }
    cluster.same_state().await;
    let refused = cluster.servers[1].propose(None, sample::command(99)).await.unwrap_err();
    let ProposeError::NotLeader { leader: Some(leader) } = refused else { panic!("{refused}") };
    assert_eq!((leader.id, leader.address.as_str()), (ServerId(1), "one"));

    cluster.network.isolate(ServerId(1));
    let unanswered = cluster.servers[0].propose(None, sample::command(50)).await;
    assert!(matches!(unanswered, Err(ProposeError::Unknown { .. })), "{unanswered:?}");
    assert!(matches!(cluster.servers[0].read_barrier().await, Err(ReadError::NoQuorum { .. })));
    let time_before = cluster.servers[1].state().borrow().clock();
    let next = cluster.next_leader(&[1, 2]).await;
    let server = &cluster.servers[next];
    assert!((0..20).all(|n| sample::holds(&server.state().borrow(), n)), "leads with all that was acknowledged");
    assert!(server.now().expect("leads") >= time_before, "cluster time does not go back");
    server.propose(None, sample::command(100)).await.unwrap();
    server.read_barrier().await.unwrap();

    cluster.network.heal(ServerId(1));
    cluster.same_state().await;
    let state = cluster.servers[0].state().borrow().clone();
    assert!(sample::holds(&state, 100) && !sample::holds(&state, 50), "what nobody else had is gone");
    until("the old leader knows", || cluster.servers[0].leadership().borrow().leading().is_none()).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_restarts_does_not_resume_its_term() {
    let Cluster { servers, dirs, network } = Cluster::of_three(SnapshotRule::default()).await;
    for server in &servers {
        server.shutdown().await.unwrap();
    }
    drop((servers, network));
    let restarted = RaftHandle::open(RaftOptions::new(dirs[0].path())).await.unwrap();
    assert!(!restarted.is_alone().await.unwrap());
    assert_eq!(restarted.metrics().leader, None);
    restarted.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_rested_alone_sends_heartbeats_to_new_members() {
    let two_timeouts = Duration::from_millis(2 * PATIENCE_MAX_MS);
    let cluster = Cluster::grown_after(two_timeouts, SnapshotRule::default()).await;
    let term = cluster.servers[0].metrics().term;
    tokio::time::sleep(two_timeouts).await;
    assert!(cluster.servers.iter().all(|server| server.metrics().term == term), "nobody has missed the leader");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_answers_all_come_too_late_is_replaced() {
    let cluster = Cluster::of_three(SnapshotRule::default()).await;
    cluster.network.delay_answers(ServerId(1), Duration::from_millis(HEARTBEAT_MS + 50));
    let next = cluster.next_leader(&[1, 2]).await;
    cluster.servers[next].propose(None, sample::command(1)).await.unwrap();
    cluster.same_state().await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_gets_a_timely_answer_only_now_and_then_is_replaced() {
    let cluster = Cluster::of_three(SnapshotRule::default()).await;
    let jitter = async {
        for (delay_ms, for_ms) in [(HEARTBEAT_MS + 50, 2_000), (0, 2 * HEARTBEAT_MS)].into_iter().cycle() {
            cluster.network.delay_answers(ServerId(1), Duration::from_millis(delay_ms));
            tokio::time::sleep(Duration::from_millis(for_ms)).await;
        }
    };
    let next = tokio::select! {
        next = cluster.next_leader(&[1, 2]) => next,
        () = jitter => unreachable!("the jitter has no end"),
    };
    cluster.servers[next].propose(None, sample::command(1)).await.unwrap();
    cluster.same_state().await;
    cluster.shutdown().await;
}

/// The third one lacks entries that the leader does not have any more; up to where it got.
async fn one_far_behind() -> (Cluster, u64) {
    let cluster = Cluster::of_three(SnapshotRule { after_entries: 10, after_bytes: u64::MAX, keep_entries: 2 }).await;
    let last_logs = || cluster.servers.iter().map(|s| s.metrics().last_log).collect::<BTreeSet<_>>();
    until("all have the same log", || last_logs().len() == 1).await;
    cluster.network.isolate(ServerId(3));
    let behind = cluster.servers[2].metrics().last_log.unwrap();
    for n in 0..60 {
        cluster.servers[0].propose(None, sample::command(n)).await.unwrap();
    }
    until("the leader cut what is missing there", || cluster.servers[0].metrics().purged > Some(behind)).await;
    (cluster, behind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_fell_behind_the_log_is_sent_a_snapshot() {
    let (cluster, behind) = one_far_behind().await;
    cluster.network.heal(ServerId(3));
    cluster.same_state().await;
    assert!(sample::holds(&cluster.servers[2].state().borrow(), 59));
    until("its own log was replaced", || cluster.servers[2].metrics().purged > Some(behind)).await;
    assert!(cluster.servers.iter().all(|server| server.take_reverted().is_empty()), "it has lost nothing");
    cluster.shutdown().await;
}

/// One that was removed, and is still known to a server that lags behind that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_lead_begins_no_election_and_sends_no_snapshot() {
    let cluster = Cluster::of_three(SnapshotRule::default()).await;
    let (server, receiver) = (&cluster.servers[1], cluster.servers[1].receiver());
    // What a server tells of itself follows what it does.
    until("it knows who leads", || server.metrics().leader.is_some()).await;
    let term = server.metrics().term;
    let refused = receiver.take_lead(ServerId(3)).await.unwrap_err();
    assert!(refused.to_string().contains("as the current leader"), "{refused}");
    let vote = Vote::new_committed(0, 3);
    let described = pack(server.id(), &Described { vote, meta: SnapshotMeta::default() }).unwrap();
    let part = v1::SnapshotPart { description: Some(described), content: Vec::new() };
    let answer = receiver.take_snapshot(tokio_stream::iter([Ok::<_, String>(part)])).await.unwrap();
    let answer: SnapshotResponse<u64> = unpack(server.id(), &answer).unwrap();
    assert_eq!((answer.vote, server.metrics().term), (Vote::new_committed(term, 1), term), "who leads still does");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_rotted_is_written_anew_before_it_is_sent() {
    let (cluster, behind) = one_far_behind().await;
    let dir = cluster.dirs[0].path().join("snapshots");
    let rotten = crate::disk::names(&dir).unwrap().into_iter().filter(|name| name.ends_with(".snap"));
    let rotten: Vec<_> = rotten.map(|name| dir.join(name)).collect();
    for path in &rotten {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes).unwrap();
    }
    cluster.network.heal(ServerId(3));
    cluster.same_state().await;
    until("it was sent a snapshot", || cluster.servers[2].metrics().purged > Some(behind)).await;
    let newest = crate::disk::names(&dir).unwrap().into_iter().rfind(|name| name.ends_with(".snap")).unwrap();
    let newest = std::fs::read(dir.join(newest)).unwrap();
    assert!(crate::record::open_snapshot(&newest).is_ok(), "the leader's own is sound again");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_arrives_damaged_is_refused_and_the_log_goes_on() {
    let cluster = Cluster::of_three(SnapshotRule::default()).await;
    let (leader, follower) = (&cluster.servers[0], &cluster.servers[2]);
    leader.take_snapshot().await.unwrap();
    until("a snapshot is there", || leader.metrics().snapshot.is_some()).await;
    let mut snapshot = leader.core().get_snapshot().await.unwrap().expect("is there");
    let whole = snapshot.snapshot.read_piece(0, usize::MAX).unwrap();
    let vote = leader.core().metrics().borrow().vote;
    let moved = [&whole[1..], &[7]].concat();
    let damaged: [&[u8]; 3] = [&whole[..whole.len() - 1], &[], &moved];
    for bytes in damaged {
        let file = follower.receiver().begin_snapshot().await.unwrap();
        file.append(bytes).unwrap();
        *snapshot.snapshot = file;
        let refused = follower.receiver().install_snapshot(vote, snapshot.clone()).await.expect_err("is damaged");
        assert!(refused.to_string().contains("is incomplete or damaged"), "{refused}");
    }
    leader.propose(None, sample::command(1)).await.unwrap();
    cluster.same_state().await;
    cluster.shutdown().await;
}
