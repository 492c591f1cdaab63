//! What the gaps in State's ids prove, how many are kept, and what a witness can and cannot cause.

use orchestrator::engine::model::RecoveryStep;
use orchestrator::engine::model::lineage::GAPS_KEPT;
use orchestrator::engine::{Command, State, adoption, lineage};
use proto::assignment::Verdict;
use proto::id::{NodeId, TaskId};
use proto::node::{NodeConditions, OrphanedContainer};
use proto::revision::Revision;
use proto::spec::{Failover, OnLost, ServiceSpec};
use tests::sim::commands::{capable_node, what_runs};

use super::{Cluster, key, project, put, put_web, service};

const NODE: NodeId = NodeId(1);

fn fenced() -> ServiceSpec {
    ServiceSpec { failover: Failover { on_lost: Some(OnLost::Fence), lost_after_ms: None }, ..service(1) }
}

impl Cluster {
    fn step(&mut self, step: RecoveryStep) {
        self.accept(Command::Recover { step });
    }

    /// An hour later, a leader begins with this State.
    fn lead_with(&mut self, state: &State) {
        self.pass(3_600_000);
        self.state = state.clone();
        self.step(RecoveryStep::BeginLeadership { id: self.now.0, is_cold: false });
    }

    fn heartbeat(&mut self, node: NodeId, revision: Revision) {
        lineage::report(&self.state, node, &[revision]).into_iter().for_each(|command| _ = self.accept(command));
    }

    fn show_orphan(&mut self, task: TaskId) {
        let (container_id, name) = ("c".to_owned(), String::new());
        let strangers = vec![OrphanedContainer { container_id, name, task, service: key("web"), running: true }];
        self.accept(Command::ReportConditions {
            node: NODE,
            conditions: NodeConditions { strangers, ..Default::default() },
        });
        self.settle();
    }

    fn verdict(&self) -> Option<Verdict> {
        self.state.node(NODE)?.verdicts.get("c").copied()
    }
}

#[test]
fn beyond_the_gaps_that_are_kept_nothing_is_proved_and_no_container_is_removed() {
    let mut cluster = Cluster::with_nodes(1);
    let (own, skipped) = (cluster.state.revision(), Revision(cluster.state.revision().0 + 5));
    for count in 1..=GAPS_KEPT + 1 {
        cluster.lead_with(&cluster.state.clone());
        assert_eq!(lineage::report(&cluster.state, NODE, &[own]), None, "a node that was away raises no alarm");
        assert_eq!(lineage::report(&cluster.state, NODE, &[skipped]).is_some(), count <= GAPS_KEPT);
    }
    cluster.restart();
    assert_eq!(cluster.state.lineage().gaps.len(), GAPS_KEPT);
    cluster.show_orphan(TaskId(5));
    assert_eq!(cluster.verdict(), Some(Verdict::Keep));
}

#[test]
fn a_container_with_a_skipped_id_is_proof_once_and_is_kept() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.lead_with(&cluster.state.clone());
    cluster.show_orphan(TaskId(5));
    assert_eq!(lineage::witnesses(&cluster.state).len(), 1);
    cluster.refuse(put_web(service(1)), "the servers went back");
    cluster.step(RecoveryStep::Adopt { force: false });
    cluster.show_orphan(TaskId(5));
    assert_eq!((cluster.state.is_paused(), cluster.verdict()), (false, Some(Verdict::Keep)));
}

#[test]
fn leases_are_renewed_for_known_tasks_and_for_reported_ones_that_have_no_rival() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(fenced()));
    cluster.start();
    let snapshot = cluster.state.clone();
    cluster.accept(put(project("blog", [("db", fenced())])));
    cluster.start();
    let lost = cluster.state.clone();
    let leased = |state: &State, node| Vec::from_iter(lineage::leases(state, node).into_iter().map(|(task, _)| task));
    assert_eq!(leased(&lost, NODE).len(), 2);

    cluster.lead_with(&snapshot);
    cluster.heartbeat(NODE, lost.revision());
    assert!(cluster.state.has_gone_back() && !lineage::may_instruct(&cluster.state, NODE));
    assert_eq!(leased(&cluster.state, NODE), leased(&snapshot, NODE));
    let report = what_runs(&cluster.state, &lost, lost.node(NODE).unwrap());
    report.iter().for_each(|command| _ = cluster.accept(command.clone()));
    assert_eq!(leased(&cluster.state, NODE), leased(&lost, NODE));

    let Command::Recover { step: RecoveryStep::ReportTask { mut task, .. } } = report[1].clone() else { panic!() };
    std::sync::Arc::make_mut(&mut task).assignment.task = TaskId(77);
    cluster.step(RecoveryStep::ReportTask { node: NodeId(2), task });
    assert_eq!(leased(&cluster.state, NODE), leased(&snapshot, NODE), "another node claims the same slot");
}

#[test]
fn a_witness_that_is_wrong_stops_nothing_and_can_be_removed_or_overruled() {
    for removes in [false, true] {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(put_web(service(2)));
        cluster.start();
        cluster.add_nodes(2..=2);
        let (before, wrong) = (cluster.state.clone(), NodeId(2));
        cluster.heartbeat(wrong, Revision(lineage::COUNTER_MAX + 1));
        assert!(!cluster.state.is_paused(), "such a revision is not believed");
        cluster.heartbeat(wrong, Revision(before.revision().0 + 100));
        cluster.heartbeat(NODE, before.revision());
        cluster.refuse(Command::Recover { step: RecoveryStep::Adopt { force: false } }, "add --force");
        assert_eq!(adoption::missing(&cluster.state), [capable_node(wrong).hostname]);
        if removes {
            cluster.accept(Command::RemoveNode { node: wrong });
        }
        cluster.step(RecoveryStep::Adopt { force: !removes });
        cluster.settle();
        assert!(cluster.state.tasks().eq(before.tasks()) && lineage::may_instruct(&cluster.state, NODE));
        assert_eq!(lineage::witnesses(&cluster.state).is_empty(), removes);
    }
}

#[test]
fn a_removed_node_that_has_joined_again_in_the_lost_history_is_not_told_to_stop() {
    let mut cluster = Cluster::with_nodes(2);
    let assigned_at = cluster.state.revision();
    cluster.accept(Command::RemoveNode { node: NODE });
    let joined_again_at = Revision(cluster.state.revision().0 + 1);
    for _ in 0..2 {
        cluster.lead_with(&cluster.state.clone());
        assert!((assigned_at..joined_again_at).contains(&lineage::removal_revision(&cluster.state, NODE)));
    }
}
