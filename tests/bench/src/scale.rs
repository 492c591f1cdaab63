//! What a change, a lost node and an idle minute cost the leader at 500 and 5 000 nodes of 100 tasks each.
//!
//! The leader's round, `apply` and the projections are the product's. Time, the log and the agents are simulated.

use orchestrator::engine::{AssignmentProjection, Command, EndpointProjection};
use orchestrator::leader::term::{LeaderTerm, LeaseEvent};
use prost::Message;
use proto::assignment::Desired;
use proto::id::{NodeId, SessionId};
use proto::limits::{HEARTBEAT_MS, LEASE_MS};
use proto::task_state::{Phase, TaskStatus};
use proto::v1;
use std::time::Instant;

use crate::report::{Report, Values};
use crate::used::used;
use crate::world::World;

const TASKS_PER_NODE: u32 = 100;
const REPLICAS: u32 = 100;
const ROUNDS: usize = 5;

/// A row's name, its unit and its values.
pub(super) type Figure = (String, &'static str, Values);

pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("scale: 5 000 nodes with 500 000 tasks, simulated");
    for (small, (what, unit, large)) in measure(500)?.into_iter().zip(measure(5_000)?) {
        report.against(&what, &large, "500 nodes", &small.2, unit);
    }
    Ok(())
}

fn measure(nodes: u32) -> anyhow::Result<Vec<Figure>> {
    let begun = Instant::now();
    let mut cluster = SimulatedCluster::running(nodes);
    let table = v1::EndpointTable::from(cluster.endpoints.table()).encoded_len();
    let mut figures = vec![
        ("placing and starting all tasks".to_owned(), "ms", Values::ms(&[begun.elapsed()])),
        ("resident memory".to_owned(), "MiB", Values::of([used(std::process::id())?.rss_kib / 1024.0])),
        ("the whole endpoint table".to_owned(), "kB", Values::of([table as f64 / 1e3])),
    ];
    let mut cost = |what: &str, act: fn(&mut SimulatedCluster)| {
        let rounds = [(); ROUNDS].map(|()| {
            let (begun, sent) = (Instant::now(), cluster.sent_bytes);
            act(&mut cluster);
            (begun.elapsed(), (cluster.sent_bytes - sent) as f64 / 1e3)
        });
        figures.push((what.to_owned(), "ms", Values::ms(&rounds.map(|round| round.0))));
        figures.push((format!("{what}: sent to all nodes"), "kB", Values::of(rounds.map(|round| round.1))));
    };
    cost("an idle minute", |cluster| cluster.pass(60_000));
    cost("one more replica", SimulatedCluster::add_replica);
    cost("a lost node", SimulatedCluster::lose_node);
    Ok(figures)
}

struct SimulatedCluster {
    world: World,
    term: LeaderTerm,
    sets: AssignmentProjection,
    endpoints: EndpointProjection,
    alive: Vec<NodeId>,
    /// Assignment sets and endpoint changes, as encoded.
    sent_bytes: usize,
}

impl SimulatedCluster {
    fn running(nodes: u32) -> SimulatedCluster {
        let world = World::new(nodes, nodes * TASKS_PER_NODE, REPLICAS);
        let mut cluster = SimulatedCluster {
            term: LeaderTerm::begin(&world.state, world.now),
            sets: AssignmentProjection::new(&world.state),
            endpoints: EndpointProjection::new(&world.state),
            alive: world.state.nodes().map(|node| node.info.id).collect(),
            sent_bytes: 0,
            world,
        };
        cluster.pass(HEARTBEAT_MS);
        assert_eq!(cluster.world.state.task_count(), (nodes * TASKS_PER_NODE) as usize, "all are placed");
        cluster
    }

    fn add_replica(&mut self) {
        let (service, before) =
            (self.world.state.services().next().expect("there are some"), self.world.state.task_count());
        self.world.obey(Command::ScaleService { service: service.key.clone(), replicas: service.spec.replicas + 1 });
        self.settle();
        assert_eq!(self.world.state.task_count(), before + 1);
    }

    fn lose_node(&mut self) {
        let lost = self.alive.pop().expect("there are some");
        let expected = self.world.state.task_count() + self.world.state.tasks_on(lost).count();
        self.pass(LEASE_MS);
        assert_eq!(self.world.state.task_count(), expected, "each of its tasks has a replacement");
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / HEARTBEAT_MS {
            self.world.now = self.world.now.after_ms(HEARTBEAT_MS);
            self.alive.iter().for_each(|node| self.term.take(LeaseEvent::Heard(*node), self.world.now));
            self.settle();
        }
    }

    fn settle(&mut self) {
        loop {
            let plan = self.term.round(&self.world.state, self.world.now).plan;
            if !plan.is_empty() {
                self.world.obey(Command::ApplyPlan { plan });
            } else if self.sets.state().revision() != self.world.state.revision() {
                self.dispatch();
            } else {
                return;
            }
        }
    }

    /// Sends what has changed. The agents answer that their new tasks run.
    fn dispatch(&mut self) {
        let before = self.endpoints.table().clone();
        if self.endpoints.advance(&self.world.state) {
            let changes = v1::EndpointChanges::from(&self.endpoints.table().changes_since(&before));
            self.sent_bytes += changes.encoded_len() * self.alive.len();
        }
        let affected = self.sets.advance(&self.world.state);
        let running = TaskStatus { incarnation: 1, phase: Phase::Running, sequence: 1, ..TaskStatus::default() };
        for set in self.alive.iter().filter(|n| affected.has(**n)).filter_map(|n| self.sets.of(*n, SessionId(1))) {
            let new = self.world.state.tasks_on(set.node).filter(|t| t.desired == Desired::Run && !t.status.is_ready());
            let reports: Vec<_> = new.map(|task| (task.id, running.clone())).collect();
            if !reports.is_empty() {
                self.sent_bytes += v1::AssignmentSet::from(&set).encoded_len();
                self.world.obey(Command::ReportStatuses { node: set.node, reports });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orchestrator::engine::reconcile::Worklist;

    #[test]
    fn a_change_costs_what_changed_and_rest_costs_nothing() {
        let mut cluster = SimulatedCluster::running(4);
        assert_eq!(Worklist::new(&cluster.world.state).services().count(), 0);
        let before = cluster.endpoints.table().clone();
        cluster.add_replica();
        let changed = cluster.endpoints.table().changes_since(&before).changed;
        assert_eq!(changed.services.values().map(|service| service.endpoints.len()).collect::<Vec<_>>(), [1]);
        cluster.lose_node();
        assert_eq!(cluster.endpoints.table().changes_since(&before).changed.nodes.len(), 1);
    }
}
