//! Queues and histories that drop their oldest items when they are full, or when these are old.

use orchestrator::engine::apply::{EXPIRED_TOKEN_KEPT_MS, QUEUE_MAX};
use orchestrator::engine::command::Enrolling;
use orchestrator::engine::copies::origin::{self, EPOCHS_KEPT};
use orchestrator::engine::model::sealing::RETIRED_KEPT;
use orchestrator::engine::model::{AlertChange, AlertStep, AuditNote, Authority, Content, Grant, RecoveryStep};
use orchestrator::engine::reconcile::BLOB_KEPT_MS;
use orchestrator::engine::state::AuditLoss;
use orchestrator::engine::{ALERTS, CONTENTS, Command, FIRST_RELEASE, Outcome, Rejection, STATE_VERSION, Steer};
use proto::id::{NodeId, RequestId, ServerId};
use proto::limits::{
    AUDIT_CHANGES_KEPT, AUDIT_READS_KEPT, AUDIT_REFUSALS_KEPT, CLIENT_SESSIONS_KEPT, EVENTS_KEPT,
    EVICTED_SESSIONS_KEPT, OUTCOMES_PER_SESSION_KEPT, RELEASES_KEPT, REMOVED_NODES_KEPT, REMOVED_SERVERS_KEPT,
};
use std::sync::Arc;
use tests::sim::commands::{alert, channel};

use super::{Cluster, key, put_web, service, token, with_image};

/// The newest State chooses by share what to drop, and that of the last release by age alone.
fn both_versions() -> [Cluster; 2] {
    [ALERTS, STATE_VERSION].map(Cluster::of_version)
}

#[test]
fn the_queue_of_an_alert_channel() {
    // Without the report of what was dropped.
    let queued = |cluster: &Cluster| {
        let alerts =
            cluster.state.alerts().channels["ops"].queue.iter().filter(|queued| queued.key.starts_with("host"));
        Vec::from_iter(alerts.map(|queued| queued.number))
    };
    let delivered = |through| Command::ChangeAlerts {
        change: AlertChange::Delivered { name: "ops".to_owned(), through, error: String::new() },
    };
    for mut cluster in both_versions() {
        let channel = Box::new(channel(cluster.blob(), None));
        cluster.accept(Command::ChangeAlerts {
            change: AlertChange::PutChannel { name: "ops".to_owned(), channel, replace: false },
        });
        for restarts in [false, true, false] {
            let first = cluster.state.alerts().notified;
            for subject in (0..QUEUE_MAX + 50).map(|n| format!("host{first}-{n}")) {
                let step = AlertStep::Fire(Arc::new(alert(&subject, None)));
                cluster.accept(Command::ChangeAlerts { change: AlertChange::Track(vec![(subject, step)]) });
            }
            let full = queued(&cluster);
            assert_eq!(full, Vec::from_iter(first + 51..=first + 50 + QUEUE_MAX as u64));
            if restarts {
                cluster.restart();
            }
            for done in [20, QUEUE_MAX] {
                cluster.accept(delivered(full[done - 1]));
                assert_eq!(queued(&cluster), full[done..]);
            }
        }
    }
}

#[test]
fn events() {
    for mut cluster in both_versions() {
        cluster.add_nodes(1..=1);
        for _ in 0..2 {
            for n in 0..EVENTS_KEPT + 2 {
                cluster.accept(Command::DrainNode { node: NodeId(1), draining: n % 2 == 0 });
            }
            cluster.restart();
            let made = cluster.state.events_made();
            assert!(cluster.state.events_after(0).map(|(number, _)| number).eq(made + 1 - EVENTS_KEPT as u64..=made));
        }
    }
}

#[test]
fn the_audit() {
    let note = |refused| {
        let [call, project, object, detail] = Default::default();
        Command::NoteAccess { note: AuditNote { call, project, object, detail, refused } }
    };
    let change = Command::ConfigureCluster { lost_after_ms: None, auto_rebalance: None };
    let kinds = [(AUDIT_CHANGES_KEPT, change), (AUDIT_READS_KEPT, note(false)), (AUDIT_REFUSALS_KEPT, note(true))];
    for mut cluster in both_versions() {
        for (round, lost) in [(0, 3), (1, 503)] {
            for (kept, command) in &kinds {
                (0..if round == 0 { kept + 3 } else { 500 }).for_each(|_| drop(cluster.accept(command.clone())));
            }
            cluster.restart();
            let audit = cluster.state.audit();
            assert_eq!(audit.lost(), AuditLoss { changes: lost, reads: lost, refusals: lost });
            assert_eq!(audit.after(0).count(), AUDIT_CHANGES_KEPT + AUDIT_READS_KEPT + AUDIT_REFUSALS_KEPT);
            assert!(audit.after(0).map(|record| record.number).is_sorted());
        }
    }
}

fn enrol(who: Enrolling) -> Command {
    Command::Enrol { token: 1, hash: String::new(), who, key: vec![7; 32] }
}

#[test]
fn removed_nodes() {
    let mut cluster = Cluster::new();
    cluster.accept(Command::PutToken { token: token(1, Grant::Agent, 60_000) });
    let remembered = |cluster: &Cluster| Vec::from_iter(cluster.state.removed_nodes().map(|id| id.0 as usize));
    for restarts in [false, true] {
        let ids = 1..=REMOVED_NODES_KEPT + 70;
        for id in ids.clone() {
            cluster.add_nodes(id..=id);
            cluster.accept(Command::RemoveNode { node: NodeId(id as u64) });
        }
        if restarts {
            cluster.restart();
        }
        let mut expected = Vec::from_iter(ids.skip(70));
        // A node that enrols again is forgotten, wherever it is in the queue.
        while !expected.is_empty() {
            assert_eq!(remembered(&cluster), expected);
            cluster.accept(enrol(Enrolling::Agent(NodeId(expected.remove(expected.len() / 3) as u64))));
        }
        assert_eq!(remembered(&cluster), expected);
    }
}

#[test]
fn removed_servers() {
    let mut cluster = Cluster::new();
    cluster.accept(Command::PutToken { token: token(1, Grant::Server, 60_000) });
    let many = REMOVED_SERVERS_KEPT as u64 + 5;
    for ids in [1..=many, many + 1..=2 * many] {
        for id in ids.clone().map(ServerId) {
            cluster.accept(enrol(Enrolling::Server(id)));
            cluster.accept(Command::RemoveServer { id });
        }
        cluster.restart();
        assert!((1..=*ids.end()).filter(|id| cluster.state.was_removed(ServerId(*id))).eq(ids.skip(5)));
    }
}

#[test]
fn retired_sealing_keys() {
    let mut cluster = Cluster::new();
    for server in [1, 2].map(ServerId) {
        let key = Content::Sealed { key_id: "first".to_owned(), nonce: Vec::new(), bytes: Vec::new() };
        cluster.accept(Command::FoundAuthority { authority: Authority { certificate: Vec::new(), key } });
        // Each new target retires the one before.
        for n in 0..=RETIRED_KEPT + 1 {
            cluster.accept(Command::BeginKeyRotation { to: format!("k{n}") });
        }
        cluster.restart();
        assert_eq!(cluster.state.sealing().retired, Vec::from_iter((1..=RETIRED_KEPT).map(|n| format!("k{n}"))));
        cluster.accept(Command::Recover { step: RecoveryStep::Restore { server, new_key: true } });
        assert!(cluster.state.sealing().retired.is_empty());
    }
}

#[test]
fn the_epochs_whose_snapshots_are_inherited() {
    for (version, kept) in [(STATE_VERSION, EPOCHS_KEPT), (CONTENTS - 1, 0)] {
        let (mut cluster, mut epochs) = (Cluster::of_version(version), Vec::new());
        for server in 1..=EPOCHS_KEPT as u64 + 5 {
            epochs.push(cluster.state.epoch());
            cluster
                .accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(server), new_key: false } });
            cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: true } });
        }
        cluster.restart();
        // The first epoch and the last one before the restore are always known.
        assert_eq!(origin::ancestors(&cluster.state), [&epochs[..1], &epochs[epochs.len() - kept - 1..]].concat());
    }
}

#[test]
fn releases() {
    let (mut cluster, last) = (Cluster::new(), RELEASES_KEPT as u64 + 2);
    let undo = |to| Command::SteerRollout { service: key("web"), how: Steer::Undo { to: Some(to) } };
    for _ in 0..2 {
        for n in 1..=last {
            cluster.accept(put_web(with_image(&format!("app:{n}"), service(0))));
        }
        cluster.restart();
        assert!(
            cluster.state.projects().flat_map(|project| &project.releases).map(|release| release.number).eq(3..=last)
        );
        cluster.refuse(undo(2), "not in the history");
        cluster.accept(undo(3));
        cluster.accept(Command::DeleteProject { project: key("web").project, volumes: false, expected_release: None });
        cluster.settle();
    }
}

/// Sends a request that is not audited, and says what became of it.
fn request(cluster: &mut Cluster, client: usize, sequence: usize) -> &'static str {
    let (id, before) = (
        RequestId { client: RequestId::client(1_000, client as u32), sequence: sequence as u64 },
        cluster.state.revision(),
    );
    match cluster.ask(Some(id), Command::RaiseVersion { to: 1 }) {
        Outcome::Rejected(Rejection::Forgotten) => "forgotten",
        Outcome::Done { .. } if cluster.state.revision() == before => "remembered",
        Outcome::Done { .. } => "applied",
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_outcomes_of_a_client() {
    for mut cluster in [FIRST_RELEASE, STATE_VERSION].map(Cluster::of_version) {
        for first in [1, OUTCOMES_PER_SESSION_KEPT + 2] {
            for sequence in first..=first + OUTCOMES_PER_SESSION_KEPT {
                assert_eq!(request(&mut cluster, 1, sequence), "applied");
            }
            cluster.restart();
            assert_eq!(
                [first, first + 1].map(|sequence| request(&mut cluster, 1, sequence)),
                ["forgotten", "remembered"]
            );
        }
    }
}

#[test]
fn the_sessions_of_clients() {
    let mut cluster = Cluster::new();
    let many = CLIENT_SESSIONS_KEPT + EVICTED_SESSIONS_KEPT + 1;
    for clients in [0..many, many..many + 500] {
        for client in clients.clone() {
            assert_eq!(request(&mut cluster, client, 1), "applied");
        }
        cluster.restart();
        let oldest_kept = clients.end - CLIENT_SESSIONS_KEPT;
        let oldest_known = oldest_kept - EVICTED_SESSIONS_KEPT;
        let answers = [oldest_kept, oldest_kept - 1, oldest_known].map(|client| request(&mut cluster, client, 1));
        assert_eq!(answers, ["remembered", "forgotten", "forgotten"]);
    }
    assert_eq!(request(&mut cluster, 500, 1), "applied");
}

#[test]
fn expired_tokens() {
    let mut cluster = Cluster::new();
    cluster.accept(Command::PutToken { token: token(1, Grant::Agent, 1_000) });
    for (ms, is_listed) in [(1_000 + EXPIRED_TOKEN_KEPT_MS - 1, true), (1, false)] {
        cluster.pass(ms);
        cluster.restart();
        cluster.accept(Command::PutToken { token: token(2, Grant::Agent, 1_000) });
        assert_eq!(cluster.state.token(1).is_some(), is_listed);
    }
}

#[test]
fn blobs_that_nothing_names() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        let digest = cluster.blob();
        for (ms, is_kept) in [(BLOB_KEPT_MS - 1, true), (1, false)] {
            cluster.pass(ms);
            cluster.restart();
            cluster.settle();
            assert_eq!(cluster.state.blob(&digest).is_some(), is_kept);
        }
    }
}
