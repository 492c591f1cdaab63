//! One follower, whose leaders and candidates the test plays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::{
    BasicNode, CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Snapshot, SnapshotMeta, StoredMembership,
    Vote,
};
use orchestrator::engine::State;
use orchestrator::raft::{PreVote, RaftHandle, RaftOptions, Timing, codec};
use proto::id::ServerId;
use serde_json::json;
use tests::site::until;

async fn open(dir: &tempfile::TempDir) -> RaftHandle {
    RaftHandle::open(RaftOptions { new_server_id: Some(ServerId(3)), ..RaftOptions::new(dir.path()) })
        .await
        .expect("it opens")
}

/// Server N leads in term N.
fn at(term: u64, index: u64) -> LogId<u64> {
    LogId::new(CommittedLeaderId::new(term, term), index)
}

fn voters(ids: [u64; 3]) -> Membership<u64, BasicNode> {
    Membership::new(vec![BTreeSet::from(ids)], BTreeMap::from(ids.map(|id| (id, BasicNode::new("")))))
}

async fn append(server: &RaftHandle, memberships: &[[u64; 3]]) {
    let entry = |(index, ids): (u64, &[u64; 3])| Entry {
        log_id: at(1, index),
        payload: EntryPayload::Membership(voters(*ids)),
    };
    let (vote, entries) = (Vote::new_committed(1, 1), (0..).zip(memberships).map(entry).collect());
    let message = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
    assert!(server.receiver().append_entries(message).await.expect("it answers").is_success());
}

#[tokio::test]
async fn no_pre_vote_is_granted_between_two_heartbeats() {
    let dir = tempfile::tempdir().unwrap();
    let server = open(&dir).await;
    append(&server, &[[1, 2, 3]]).await;
    let question: PreVote = serde_json::from_value(json!({"last": at(1, 0)})).unwrap();
    let heard = Instant::now();
    append(&server, &[]).await;
    while !server.receiver().would_vote(question).await.unwrap() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // The next heartbeat, behind a link of 150 ms. A slow machine can only make this longer.
    assert!(heard.elapsed() > Duration::from_millis(Timing::DEFAULT.tick_ms() + 150));
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_vote_holds_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for (candidate, is_granted) in [(2, true), (1, false)] {
        let server = open(&dir).await;
        let answer = server.receiver().vote(VoteRequest::new(Vote::new(5, candidate), None)).await.unwrap();
        assert_eq!(answer.vote_granted, is_granted, "server {candidate}");
        server.shutdown().await.unwrap();
    }
}

/// The sync marker is not synced itself, so after a power cut it may name the first vote.
#[tokio::test]
async fn a_log_opens_after_two_votes_in_one_term() {
    let dir = tempfile::tempdir().unwrap();
    let (server, path, mut marker) = (open(&dir).await, dir.path().join("raft/mark"), None);
    for candidate in [1, 2] {
        assert!(server.receiver().vote(VoteRequest::new(Vote::new(5, candidate), None)).await.unwrap().vote_granted);
        marker.get_or_insert(std::fs::read(&path).unwrap());
    }
    server.shutdown().await.unwrap();
    std::fs::write(path, marker.unwrap()).unwrap();
    open(&dir).await.shutdown().await.unwrap();
}

/// openraft 0.9.24 kept it, and so could form a second quorum.
#[tokio::test]
async fn a_snapshot_undoes_a_membership_that_was_never_committed() {
    let dir = tempfile::tempdir().unwrap();
    let server = open(&dir).await;
    append(&server, &[[1, 2, 3], [3, 4, 5]]).await;
    let last_membership = StoredMembership::new(Some(at(1, 0)), voters([1, 2, 3]));
    let meta = SnapshotMeta { last_log_id: Some(at(2, 9)), last_membership, snapshot_id: "2-9".to_owned() };
    let file = server.receiver().begin_snapshot().await.unwrap();
    // The fields of a snapshot file, in their order. A log id is term, leader and index.
    let membership = ([[1, 2, 3]], BTreeMap::from([1, 2, 3].map(|id| (id, ""))));
    file.append(&codec::seal(1, &("2-9", [2, 2, 9], [1, 1, 0], membership, State::empty())).unwrap()).unwrap();
    server
        .receiver()
        .install_snapshot(Vote::new_committed(2, 2), Snapshot { meta, snapshot: Box::new(file) })
        .await
        .unwrap();
    until("it is installed", async || server.metrics().applied.filter(|index| *index == 9)).await;
    assert_eq!(server.metrics().voters, [1, 2, 3].map(ServerId).into());
    server.shutdown().await.unwrap();
}
