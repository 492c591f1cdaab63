//! Applies a plan from `reconcile`. Each change is accepted or rejected on its own preconditions.

use proto_model::assignment::{Desired, Verdict};
use proto_model::compat::versions::GIVING_WAY;
use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName, Slot, TaskId};
use proto_model::limits::{DRAIN_DEFAULT_MS, STOP_GRACE_DEFAULT_MS};
use proto_model::states::ServiceChange;
use proto_model::task_state::TaskStatus;
use std::net::IpAddr;
use std::sync::Arc;

use super::{Refused, failover, rollout, volume};
use crate::model::{Brake, EventKind, EventSubject, Node, Reachability, Service, Task, VolumeKey};
use crate::outcome::Outcome;
use crate::placement;
use crate::placement::slot_set::slot_of;
use crate::plan::{Change, Plan, Planned, Requires};
use crate::reason::Reason;
use crate::state::FAILOVER;
use crate::state::State;
use crate::state::addresses::free_addresses;

/// The longest grace period of a preview's task that is stopped to make room.
const GIVE_WAY_WITHIN_MS: u64 = 2_000;

pub(super) fn apply_plan(state: &mut State, plan: &Plan) -> Outcome {
    let mut accepted = 0;
    let mut rejected = Vec::new();
    // Check preconditions against the State before the plan, so that its changes do not invalidate each other.
    let before = state.clone();
    for (index, planned) in plan.changes.iter().enumerate() {
        let held = planned.requires.iter().all(|r| holds(&before, r));
        let made = if held { make(state, planned) } else { Err("its preconditions have changed") };
        match made {
            Ok(()) => accepted += 1,
            Err(why) => rejected.push((u32::try_from(index).unwrap_or(u32::MAX), why.to_owned())),
        }
    }
    Outcome::Plan { revision: state.revision, accepted, rejected }
}

fn holds(state: &State, requires: &Requires) -> bool {
    match requires {
        Requires::Service(key, revision) => state.service(key).is_some_and(|s| s.modified == *revision),
        Requires::Task(id, revision) => state.task(*id).is_some_and(|t| t.modified == *revision),
        Requires::Node(id, revision) => state.node(*id).is_some_and(|n| n.modified == *revision),
        Requires::Project(name, revision) => state.project(name).is_some_and(|p| p.modified == *revision),
    }
}

fn make(state: &mut State, planned: &Planned) -> Result<(), Refused> {
    let reason = &planned.reason;
    match &planned.change {
        Change::CreateTask { service, slot, node } => create_task(state, service, *slot, *node, None, reason),
        Change::PrepareTask { service, slot, node, succeeds } => {
            create_task(state, service, *slot, *node, Some(*succeeds), reason)
        }
        Change::RunTask { task } => run_task(state, *task, reason),
        Change::StopTask { task, drain_ms } => stop_task(state, *task, *drain_ms, reason),
        Change::FailSlot { service, slot, task, cause } => rollout::fail_slot(state, service, *slot, *task, cause),
        Change::HoldSlot { service, slot } => rollout::hold_slot(state, service, *slot, reason),
        Change::RollBack { service } => rollout::roll_back(state, service, reason),
        Change::PauseRollout { service } => rollout::pause(state, service, reason),
        Change::FailRollout { service } => rollout::fail(state, service, reason),
        Change::FinishRollout { service } => rollout::finish(state, service, reason),
        Change::LatchGate { service, dependency } => latch_gate(state, service, dependency, reason),
        Change::MarkDown { node } => mark(state, *node, false, reason),
        Change::MarkUp { node } => mark(state, *node, true, reason),
        Change::SetBrake { node, on } => failover::set_brake(state, *node, *on, reason),
        Change::FenceTask { task } => failover::fence(state, *task, reason),
        Change::Refill { node, tasks } => failover::refill(state, *node, tasks),
        Change::CancelMove { task } => failover::cancel_move(state, *task, reason),
        Change::UnlockVolume { volume } => volume::end_lock(state, volume, reason),
        Change::ForgetService { service } => forget_service(state, service, reason),
        Change::ForgetProject { project } => forget_project(state, project, reason),
        Change::RemoveVolume { volume } => remove_volume(state, volume),
        Change::ForgetVolume { volume } => forget_volume(state, volume, reason),
        Change::PurgeVolume { node, kept_as } => volume::deleted::expire(state, *node, kept_as, reason),
        Change::ForgetBlob { digest } => state.blobs.remove(digest).map(drop).ok_or("it no longer exists"),
        Change::DecideOrphan { node, container, verdict } => decide_orphan(state, *node, container, *verdict, reason),
    }
}

/// Creates a task. With `succeeds`, it is only prepared until that task has stopped.
pub(super) fn create_task(
    state: &mut State,
    key: &ServiceKey,
    slot: Slot,
    node: NodeId,
    succeeds: Option<TaskId>,
    reason: &Reason,
) -> Result<(), Refused> {
    let service = state.services.get(key).cloned().ok_or("its service is gone")?;
    let host = state.nodes.get(&node).cloned().ok_or("its node is gone")?;
    if service.removing {
        return Err("its service is being removed");
    }
    if !service.is_active() {
        return Err("the service is stopped, or its one-off task was already created");
    }
    if service.is_global() && slot_of(&host) != slot {
        return Err("the replica belongs to another node");
    }
    if state.volume_node(&service, slot).is_some_and(|required_node| required_node != node) {
        return Err("its data is on another node");
    }
    let filled = state.tasks_in(key, slot).any(|t| t.node == node && t.is_wanted() && t.spec_hash == service.spec_hash);
    if filled {
        return Err("the replica already has a task");
    }
    let before = succeeds.and_then(|id| state.tasks.get(&id));
    if succeeds.is_some() && before.is_none() {
        return Err("the task it replaces no longer exists");
    }
    if placement::fits_now(state, &service, &host, before.map(|t| &**t)).is_err() {
        return Err("the node can no longer run the task");
    }
    let (address, last_host) = free_address(state, &host).ok_or("the node's subnet has no free address")?;
    state.address_cooldowns.remove(&address);
    let subject = EventSubject::slot(key, slot);
    let text = format!("on {}: {}", host.info.hostname, reason.in_words(state));
    drop(host);
    if let Some(host) = state.nodes.get_mut(&node) {
        // `make_mut` clones the node only once per plan, however many tasks it gets.
        Arc::make_mut(host).last_host = last_host;
    }
    volume::follow_task(state, &service, slot, node);
    let id = TaskId(state.next_task);
    state.next_task += 1;
    let task = new_task(state, id, &service, slot, node, address);
    let desired = if succeeds.is_some() { Desired::Prepare } else { Desired::Run };
    state.insert_task(Task { desired, succeeds, ..task });
    state.record(subject, EventKind::TaskCreated, text);
    rollout::slot_placed(state, key, slot);
    super::one_off::mark_placed(state, &service);
    Ok(())
}

pub(super) fn new_task(
    state: &State,
    id: TaskId,
    service: &Service,
    slot: Slot,
    node: NodeId,
    address: IpAddr,
) -> Task {
    Task {
        id,
        uid: state.uid(),
        service: service.key.clone(),
        slot,
        node,
        generation: service.generation,
        spec_hash: service.spec_hash.clone(),
        container: service.spec.container.clone(),
        volumes: service.volumes.clone(),
        host_ports: service.host_ports(),
        reservations: service.spec.reservations,
        addresses: vec![address],
        desired: Desired::Run,
        status: TaskStatus::default(),
        created_at: state.wall,
        created: state.clock,
        was_ready: false,
        modified: state.revision,
        ready_since: None,
        phase_since: state.clock,
        setback: None,
        drain_ms: 0,
        succeeds: None,
        move_to: None,
        lease_ms: service.spec.failover.lease_ms(),
        fenced_off: false,
        ran_on: None,
        health: service.spec.health.clone(),
    }
}

/// Allocates round-robin, so that addresses are reused as late as possible.
fn free_address(state: &State, node: &Node) -> Option<(IpAddr, u32)> {
    free_addresses(state, node, state.clock).next()
}

fn run_task(state: &mut State, id: TaskId, reason: &Reason) -> Result<(), Refused> {
    let task = state.tasks.get(&id).ok_or("it no longer exists")?;
    if !task.is_prepared_only() {
        return Err("it is not being prepared");
    }
    let mut task = (**task).clone();
    task.desired = Desired::Run;
    task.succeeds = None;
    task.modified = state.revision;
    state.record(EventSubject::slot(&task.service, task.slot), EventKind::TaskStarting, reason.to_string());
    state.tasks.insert(id, Arc::new(task));
    Ok(())
}

fn stop_task(state: &mut State, id: TaskId, drain_ms: u64, reason: &Reason) -> Result<(), Refused> {
    let task = state.tasks.get(&id).ok_or("it no longer exists")?;
    if !task.is_wanted() {
        return Err("it is stopping already");
    }
    let mut task = (**task).clone();
    task.desired = Desired::Stop;
    task.drain_ms = drain_ms;
    if state.version >= GIVING_WAY && state.policy(&task.service.project).always_gives_way {
        shorten_stop(state, &mut task, reason);
    }
    task.modified = state.revision;
    state.record(EventSubject::slot(&task.service, task.slot), EventKind::TaskStopping, reason.in_words(state));
    // Its requests go to its successors from the same revision on.
    super::stand_ins::end(state, &task.service);
    state.tasks.insert(id, Arc::new(task));
    Ok(())
}

/// Whoever can open a pull request chooses how long a preview takes to stop, and production may be waiting for its room.
fn shorten_stop(state: &State, task: &mut Task, reason: &Reason) {
    let grace_ms = if matches!(reason, Reason::Preempted { .. }) { GIVE_WAY_WITHIN_MS } else { STOP_GRACE_DEFAULT_MS };
    if task.container.stop_grace_ms > grace_ms {
        Arc::make_mut(&mut task.container).stop_grace_ms = grace_ms;
    }
    // A drain that is shorter than the spec's does not wait for clients.
    if state.service(&task.service).is_some_and(|service| service.spec.drain_max_ms() > STOP_GRACE_DEFAULT_MS) {
        task.drain_ms = task.drain_ms.min(DRAIN_DEFAULT_MS / 2);
    }
}

fn latch_gate(state: &mut State, key: &ServiceKey, dependency: &ServiceName, reason: &Reason) -> Result<(), Refused> {
    let service = state.services.get(key).ok_or("its service is gone")?;
    if service.gates.contains_key(dependency) {
        return Err("the dependency is already satisfied");
    }
    let mut service = (**service).clone();
    service.gates.insert(dependency.clone(), state.revision);
    state.record(key, EventKind::DependencyMet, reason.to_string());
    state.services.insert(key.clone(), Arc::new(service));
    Ok(())
}

fn mark(state: &mut State, id: NodeId, up: bool, reason: &Reason) -> Result<(), Refused> {
    let node = state.nodes.get(&id).ok_or("it no longer exists")?;
    if node.is_up() == up {
        return Err("the node is in that state already");
    }
    let mut node = (**node).clone();
    if let Reachability::Down { since, .. } = node.reachability {
        volume::deleted::follow_return(state, id, since);
    }
    node.reachability =
        if up { Reachability::Up } else { Reachability::Down { since: state.clock, since_wall: state.wall } };
    node.modified = state.revision;
    node.returned = (up && state.version >= FAILOVER).then_some(state.clock);
    node.refill_at = node.returned.map(|at| at.after_ms(failover::REFILL_AFTER_MS));
    if up {
        node.brake = Brake::Off;
    } else if state.version >= proto_model::compat::versions::OUTAGES {
        node.last_lost = Some(state.clock);
    }
    let kind = if up { EventKind::NodeUp } else { EventKind::NodeDown };
    state.record(EventSubject::cluster(&node.info.hostname), kind, reason.in_words(state));
    state.nodes.insert(id, Arc::new(node));
    Ok(())
}

fn forget_service(state: &mut State, key: &ServiceKey, reason: &Reason) -> Result<(), Refused> {
    if state.tasks_of(key).next().is_some() {
        return Err("it has tasks");
    }
    if state.services.remove(key).ok_or("it no longer exists")?.is_one_off() {
        super::one_off::remove_volumes(state, key);
    }
    super::alerts::forget_failures(state, key);
    state.record(key, EventKind::Service(ServiceChange::Removed), reason.to_string());
    Ok(())
}

fn forget_project(state: &mut State, name: &ProjectName, reason: &Reason) -> Result<(), Refused> {
    if state.services_of(name).next().is_some() {
        return Err("it has services");
    }
    let project = state.projects.remove(name).ok_or("it no longer exists")?;
    if project.deletion.is_some_and(|deletion| deletion.volumes) {
        volume::forget_paths(state, name);
    }
    state.record(name, EventKind::ProjectRemoved, reason.to_string());
    Ok(())
}

fn remove_volume(state: &mut State, key: &VolumeKey) -> Result<(), Refused> {
    let volume = state.volumes.get(key).ok_or("it no longer exists")?;
    if state.is_volume_used(volume) {
        return Err("a task uses it");
    }
    if state.has_inventories() && !state.goes_with_project(volume) {
        return Err("it must be kept");
    }
    let mut volume = (**volume).clone();
    if !volume.removing {
        volume::deleted::keep(state, &volume);
    }
    volume.removing = true;
    volume.modified = state.revision;
    state.insert_volume(volume);
    Ok(())
}

fn forget_volume(state: &mut State, key: &VolumeKey, reason: &Reason) -> Result<(), Refused> {
    let volume = volume::forget(state, key).ok_or("it no longer exists")?;
    state.record(key, EventKind::VolumeRemoved, reason.to_string());
    volume::deleted::follow_removal(state, &volume);
    Ok(())
}

fn decide_orphan(
    state: &mut State,
    id: NodeId,
    container: &str,
    verdict: Option<Verdict>,
    reason: &Reason,
) -> Result<(), Refused> {
    let node = state.nodes.get(&id).ok_or("its node is gone")?;
    let mut node = (**node).clone();
    match verdict {
        Some(verdict) => node.verdicts.insert(container.to_owned(), verdict),
        None => node.verdicts.remove(container),
    };
    if verdict.is_some() {
        let short = &container[..container.floor_char_boundary(12)];
        state.record(
            EventSubject::cluster(&node.info.hostname),
            EventKind::OrphanDecided,
            format!("container {short}: {reason}"),
        );
    }
    state.nodes.insert(id, Arc::new(node));
    Ok(())
}
