//! Commands about hosts that come and go and about the gateway, known since version 10, under the names of their fixtures.

use orchestrator_engine::command::VolumeAction;
use orchestrator_engine::model::gateway::{AcmeOrder, GatewayChange, KeyAndChain, ManagedCertificate, OrderFailure};
use orchestrator_engine::model::{RecoveryStep, VolumeKey};
use orchestrator_engine::plan::{Change, Planned};
use orchestrator_engine::{Command, Plan, Reason};
use proto::id::{BlobDigest, NodeId, ServerId, TaskId};
use proto::revision::Wall;

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (node, task) = (NodeId(1), TaskId(1));
    let volume = VolumeKey { project: "shop".parse().expect("a name"), name: "data".to_owned(), node };
    let changes = [
        (Change::SetBrake { node, on: true }, Reason::ManySilent { silent: 2, nodes: 3 }),
        (Change::FenceTask { task }, Reason::FenceExpired { ms: 10_000 }),
        (Change::Refill { node, tasks: vec![task] }, Reason::Rebalancing),
        (Change::CancelMove { task }, Reason::MoveFailed),
        (Change::UnlockVolume { volume: volume.clone() }, Reason::LockExpired),
    ];
    let changes = changes.map(|(change, reason)| Planned { change, requires: Vec::new(), reason }).to_vec();
    vec![
        ("drain-node-10", Command::DrainNode { node, draining: true }),
        ("rebalance-10", Command::Rebalance { moves: vec![(task, node)] }),
        ("confirm-lost-10", Command::ConfirmLost { node }),
        ("configure-cluster-10", Command::ConfigureCluster { lost_after_ms: Some(9_000), auto_rebalance: Some(true) }),
        (
            "configure-gateway-10",
            Command::ChangeGateway { change: GatewayChange::Configure([("labels".into(), "off".into())].into()) },
        ),
        ("set-certificate-10", Command::ChangeGateway { change: certificate() }),
        ("renew-leases-10", Command::RenewLeases { node }),
        ("note-clocks-13", Command::NoteClocks { jumped_ms: Some(600_000), differences: [(node, -600_000)].into() }),
        ("note-leader-10", Command::NoteLeader { id: ServerId(2) }),
        ("note-mismatch-10", Command::NoteMismatch { id: ServerId(2), index: 9 }),
        ("note-server-clone-13", Command::NoteServerClone { id: ServerId(2), address: "10.0.0.9:7421".to_owned() }),
        ("note-server-revert-13", Command::NoteServerRevert { id: ServerId(2) }),
        ("note-node-revert-13", Command::NoteNodeRevert { node }),
        ("note-node-mark-13", Command::NoteNodeMark { node, mark: 70 }),
        ("adopt-10", Command::Recover { step: RecoveryStep::Adopt { force: true } }),
        ("change-volume-10", Command::ChangeVolume { volume, action: VolumeAction::MoveTo(NodeId(2)) }),
        ("plan-failover-10", Command::ApplyPlan { plan: Plan { changes, ..Plan::default() } }),
    ]
}

fn certificate() -> GatewayChange {
    let (name, blob) = ("shop.test".to_owned(), BlobDigest("a".repeat(64)));
    let challenge =
        proto::route::AcmeChallenge { host: name.clone(), token: "t".into(), key_authorization: "t.k".into() };
    let certificate = ManagedCertificate {
        content: KeyAndChain { key: blob.clone(), chain: blob.clone() },
        directory: Some("https://acme.test/dir".into()),
        expires_at: Wall(9_000),
        renew_at: Wall(6_000),
        order: Some(AcmeOrder {
            url: "https://acme.test/1".into(),
            key: blob,
            challenge: Some(challenge),
            record: None,
        }),
        failure: Some(OrderFailure { message: "refused".into(), in_a_row: 1, retry_at: Wall(7_000) }),
    };
    GatewayChange::SetCertificate { name, certificate: Some(Box::new(certificate)) }
}
