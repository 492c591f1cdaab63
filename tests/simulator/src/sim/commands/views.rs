//! Asks State everything that nodes, operators and the leader's loops ask it. Only a panic counts, not the answers.

use orchestrator::engine::git::{previews, sources};
use orchestrator::engine::load::Observer;
use orchestrator::engine::model::copies::CopyKind;
use orchestrator::engine::networking::{certificates, routes};
use orchestrator::engine::placement::{rebalance, shutdown};
use orchestrator::engine::projection::{exports, gateway};
use orchestrator::engine::reconcile::{Worklist, next_deadline_listed};
use orchestrator::engine::shipping::{artifacts, images};
use orchestrator::engine::{
    AssignmentProjection, Command, EndpointProjection, Leases, Plan, State, copies, image_updates, jobs, pools,
};
use orchestrator::explain::alerts::{self, Moment};
use orchestrator::explain::route::{AllRoutes, route_verdict};
use orchestrator::explain::{self, dry_run};
use proto::id::{SessionId, Slot};
use proto::pool::Pool;
use proto::revision::{Time, Wall};

/// The projections that follow State by its differences.
#[derive(Debug)]
pub(super) struct Views {
    assignments: AssignmentProjection,
    endpoints: EndpointProjection,
    work: Worklist,
}

impl Views {
    pub(super) fn of(state: &State) -> Views {
        Views {
            assignments: AssignmentProjection::new(state),
            endpoints: EndpointProjection::new(state),
            work: Worklist::new(state),
        }
    }

    /// What the leader does in each round.
    pub(super) fn follow(&mut self, state: &State, leases: &Leases, plan: &Plan, now: Time) {
        self.assignments.advance(state);
        self.endpoints.advance(state);
        self.work.advance(state);
        next_deadline_listed(&self.work, leases, now);
        for planned in &plan.changes {
            dry_run::in_words(state, &planned.change);
        }
    }

    pub(super) fn look(&self, state: &State, observer: &Observer, now: Time, wall: Wall) {
        for node in state.nodes().map(|node| node.info.id) {
            self.assignments.of(node, SessionId(1));
            explain::node::why(state, node, wall);
            explain::drain::forecast(state, node);
            explain::lost_data::removal_warnings(state, node);
            explain::lost_data::restorable_after_removal(state, node);
            explain::zone::removal_warnings(state, node);
            explain::zone::drain_warning(state, node);
            shutdown::tasks_to_hand_over(state, node);
        }
        services(state, observer, now, wall);
        projects(state, now, wall);
        data(state, now, wall);
        cluster(state, now, wall);
    }
}

fn services(state: &State, observer: &Observer, now: Time, wall: Wall) {
    for (service, other) in state.services().zip(state.services().skip(1).chain(state.services())) {
        for slot in [None, Some(Slot(1)), Some(Slot(u32::MAX))] {
            explain::why(state, &service.key, slot, wall);
        }
        explain::reach::why(state, &service.key, &other.key);
        explain::rollout::slots(state, service);
        if let Some(rollout) = &service.rollout {
            explain::rollout::failures(service, rollout);
        }
        for run in state.job(&service.key).iter().flat_map(|record| &record.runs) {
            explain::job::reason(state, service, run);
        }
        observer.describe(state, &service.key, now);
        artifacts::at_risk(state, service);
    }
    for task in state.tasks() {
        explain::task(state, task);
    }
}

fn projects(state: &State, now: Time, wall: Wall) {
    for project in state.projects() {
        explain::project::why(state, &project.name, wall);
        for used in image_updates::used_by(state, project) {
            explain::images::status(state, &used, now, wall);
            explain::images::risk(state, &used);
        }
        explain::gateway_ports::notice(state, project.spec());
        copies::notices::of(state, project.spec(), &mut Default::default());
    }
    // A dry run applies many plans, so it is made for one project, and not every time.
    if let Some(project) = state.projects().nth(now.0 as usize % 12) {
        let undo = Command::UndoProject { project: project.name.clone(), to: None };
        let _ = dry_run::simulate(state, None, Vec::new(), undo, &project.name, now, wall);
    }
}

fn data(state: &State, now: Time, wall: Wall) {
    for volume in state.volumes() {
        for kind in CopyKind::ALL {
            explain::copies::status(state, volume, kind, wall);
        }
        let _ = copies::promotion::of(state, volume);
    }
    for (name, target) in state.backup_targets() {
        explain::copies::of_state(name, target, wall);
    }
    copies::due(state, now, wall);
    copies::mirrors_kept(state);
    artifacts::pending_maintenance(state);
    images::unsettled(state);
}

fn cluster(state: &State, now: Time, wall: Wall) {
    let all = AllRoutes::of(state);
    for (key, route) in routes::routes(state) {
        route_verdict(state, &all, key, route, wall);
    }
    explain::zone::of_entries(state);
    explain::zone::of_delegation(state);
    explain::dns::verdict(state, "web.shop.example.com", &[1, 2].map(|last| [192, 0, 2, last].into()).into());
    for name in certificates::wanted(state) {
        certificates::next_step(state.gateway(), &name, true, wall);
    }
    for (name, export) in state.exports() {
        explain::export::health(state, name, export);
        exports::next_events(state, &export.settings, &mut export.events.clone(), wall);
    }
    for (project, source) in state.sources() {
        explain::project::why(state, project, wall);
        sources::poll_in_ms(source, wall);
        sources::unreported(source);
    }
    for (parent, policy) in state.preview_policies() {
        explain::preview::notices(state, parent, policy);
    }
    for (project, preview) in state.previews() {
        explain::project::why(state, project, wall);
        previews::link(state, project);
        previews::poll_of_preview(state, project);
        previews::seed_nodes(state, project, &previews::seed_volumes(state, &preview.parent, &preview.parent));
    }
    let silent_servers = state.servers().map(|server| server.info.id).collect();
    alerts::conditions(state, &Moment { now, wall, silent_servers });
    for pool in Pool::ALL {
        pools::used_by_all(state, pool);
    }
    gateway::unknown_ports(state);
    for deleted in state.deleted_volumes() {
        explain::set_aside::of(state, deleted.project(), deleted.node(), &deleted.kept_as);
    }
    for volume in state.volumes() {
        explain::set_aside::of(state, &volume.key.project, volume.key.node, &volume.docker_name);
    }
    jobs::next_look_ms(state, wall);
    image_updates::due(state, now, wall);
    alerts::image_summary(state, now, wall);
    rebalance::plan(state, None);
    dry_run::adoption(state);
    state.hash();
}
