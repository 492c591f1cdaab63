//! The plan under construction, shared by the reconcile passes. The parent module says who reads each of its sets.

use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName, Slot, TaskId};
use proto_model::limits::DRAIN_DEFAULT_MS;
use proto_model::revision::Time;
use std::collections::{BTreeMap, BTreeSet};

use super::worklist::Worklist;
use crate::model::{Service, Task};
use crate::placement::layout::{Chosen, Layout, SearchBudget};
use crate::placement::preemption::{Claim, Evict};
use crate::placement::slot_set::SlotSet;
use crate::placement::{self, Placer, preemption};
use crate::plan::{Change, Plan, Planned, Requires, Unplaceable, Unplaced};
use crate::reason::Reason;
use crate::state::State;

/// Changes in one plan at most: keeps its log entry well below the limit. The rest follows in the next.
pub const PLAN_MAX_CHANGES: usize = 2_000;

pub(super) struct Draft<'a> {
    pub(super) state: &'a State,
    pub(super) work: &'a Worklist,
    pub(super) now: Time,
    pub(super) placer: Placer<'a>,
    /// The (service, dependency) conditions that this plan records as met.
    pub(super) dependencies_met: BTreeSet<(ServiceKey, ServiceName)>,
    /// Nodes that this plan marks up or down. Their tasks are handled by the next plan.
    pub(super) liveness_changed: BTreeSet<NodeId>,
    /// Projects that this plan rolls back. Their services are handled by the next plan.
    pub(super) rolling_back: BTreeSet<ProjectName>,
    /// Services of which this plan stops a task for its lease, volume or priority. The next plan handles the others.
    pub(super) evicting: BTreeSet<ServiceKey>,
    /// Slots whose update may begin before their turn.
    pub(super) overlapping: Vec<(ServiceKey, Slot)>,
    pub(super) chosen: Chosen,
    searched: BTreeMap<ProjectName, SearchBudget>,
    preempted: BTreeSet<TaskId>,
    stopped: BTreeSet<TaskId>,
    /// The last service for which no node could be freed.
    without_victims: Option<(ServiceKey, Evict)>,
    pub(super) plan: Plan,
}

// === impl Draft ===

impl<'a> Draft<'a> {
    pub(super) fn new(work: &'a Worklist, now: Time) -> Draft<'a> {
        let state = &work.state;
        Draft {
            work,
            state,
            now,
            placer: Placer::new(state, now),
            evicting: BTreeSet::new(),
            overlapping: Vec::new(),
            chosen: Chosen::new(),
            preempted: BTreeSet::new(),
            stopped: BTreeSet::new(),
            searched: BTreeMap::new(),
            without_victims: None,
            dependencies_met: BTreeSet::new(),
            liveness_changed: BTreeSet::new(),
            rolling_back: BTreeSet::new(),
            plan: Plan { base: state.revision(), ..Plan::default() },
        }
    }

    pub(super) fn change(&mut self, change: Change, requires: Vec<Requires>, reason: Reason) {
        if let Change::CreateTask { service, slot, node } | Change::PrepareTask { service, slot, node, .. } = &change {
            self.chosen.insert((service.clone(), *slot), *node);
        }
        // Several rules can have a reason to stop one task. The first counts.
        let is_repeated = matches!(&change, Change::StopTask { task, .. } if !self.stopped.insert(*task));
        if !self.is_full() && !is_repeated {
            self.plan.changes.push(Planned { change, requires, reason });
        }
    }

    pub(super) fn requires_node(&self, service: &Service, node: NodeId) -> Vec<Requires> {
        let mut requires = vec![Requires::Service(service.key.clone(), service.modified)];
        requires.extend(self.state.node(node).map(|host| Requires::Node(node, host.modified)));
        requires
    }

    pub(super) fn create_task(&mut self, service: &Service, slot: Slot, node: NodeId, reason: Reason) {
        self.placer.take(node, service);
        let requires = self.requires_node(service, node);
        self.change(Change::CreateTask { service: service.key.clone(), slot, node }, requires, reason);
    }

    /// Whether the plan has reached its size limit; further changes wait for the next one.
    pub(super) fn is_full(&self) -> bool {
        self.plan.changes.len() >= PLAN_MAX_CHANGES
    }

    /// The service's desired slots, without those on nodes that this plan marks up or down.
    pub(super) fn slot_set(&self, service: &Service) -> SlotSet {
        SlotSet::of(self.state, service).without(&self.liveness_changed)
    }

    /// Returns the node that a slot must use, because the service is global or the slot's volumes are there. Returns
    /// `None` if any node will do.
    pub(super) fn required_node(&self, service: &Service, set: &SlotSet, slot: Slot) -> Option<NodeId> {
        set.node_of(slot).or_else(|| self.state.volume_node(service, slot))
    }

    /// Chooses a node for one more task of a slot, or says why there is none. `avoid`: a node not to be chosen.
    pub(super) fn choose(
        &mut self,
        service: &Service,
        set: &SlotSet,
        slot: Slot,
        avoid: Option<NodeId>,
    ) -> Result<NodeId, Unplaceable> {
        match self.required_node(service, set, slot) {
            Some(node) => placement::place_on(self.state, self.placer.free_capacity(), service, node),
            None => self.choose_freely(service, slot, avoid),
        }
    }

    /// The same for a slot that is tied to no node. The best node is passed over if it leaves another replica without one.
    pub(super) fn choose_freely(
        &mut self,
        service: &Service,
        slot: Slot,
        avoid: Option<NodeId>,
    ) -> Result<NodeId, Unplaceable> {
        let best = match self.state.tasks_in(&service.key, slot).find(|task| task.is_wanted() && avoid.is_none()) {
            Some(old) => self.placer.choose_successor(service, old.node)?,
            None => self.placer.choose(service, avoid)?,
        };
        let good = self.layout(service).and_then(|layout| {
            let ranked = placement::ranked(self.state, self.placer.free_capacity(), service);
            let others = ranked.into_iter().filter(|node| Some(*node) != avoid);
            layout.first_good(slot, &Vec::from_iter([best].into_iter().chain(others)), self.effort(service))
        });
        Ok(good.unwrap_or(best))
    }

    /// The layout of the service and those that are tied to it, with this plan's choices so far.
    pub(super) fn layout<'s>(&mut self, service: &'s Service) -> Option<Layout<'s>>
    where
        'a: 's,
    {
        let effort = self.searched.entry(service.key.project.clone()).or_default();
        Layout::of(self.state, self.placer.free_capacity(), &self.chosen, service, effort)
            .filter(|_| self.state.has_inventories())
    }

    /// What this plan has spent on searches for the service's project.
    pub(super) fn effort(&mut self, service: &Service) -> &mut SearchBudget {
        self.searched.entry(service.key.project.clone()).or_default()
    }

    /// Frees a better node than `fitting`, if that one leaves another replica without a node. Returns whether it does.
    pub(super) fn preempt_instead(&mut self, service: &Service, slot: Slot, fitting: NodeId) -> bool {
        let state = self.state;
        if service.spec.reservations == Default::default() || state.volume_node(service, slot).is_some() {
            return false;
        }
        let Some(layout) = self.layout(service) else { return false };
        let is_good =
            |draft: &mut Self, node: NodeId| layout.first_good(slot, &[node], draft.effort(service)).is_some();
        !is_good(self, fitting)
            && state
                .nodes()
                .map(|node| node.info.id)
                .any(|node| is_good(self, node) && self.preempt_on(service, Some(node)))
    }

    /// Whether a node could take one more task of the slot.
    pub(super) fn can_place(&self, service: &Service, set: &SlotSet, slot: Slot) -> bool {
        placement::place_slot(self.state, self.placer.free_capacity(), service, self.required_node(service, set, slot))
            .is_ok()
    }

    /// Frees a node for a slot that fits nowhere, if tasks of a lower priority can yield. Until they have stopped, each
    /// plan reserves that node anew, so their own replacements cannot take it back.
    pub(super) fn preempt(&mut self, service: &Service, set: &SlotSet, slot: Slot) {
        self.preempt_on(service, self.required_node(service, set, slot));
    }

    /// Returns whether a node is being freed.
    pub(super) fn preempt_on(&mut self, service: &Service, required_node: Option<NodeId>) -> bool {
        self.make_room(service, required_node, Evict::LowerPriority, None)
    }

    /// The same in general. The room of `succeeds`, a task that stops first, counts as free.
    pub(super) fn make_room(
        &mut self,
        service: &Service,
        required_node: Option<NodeId>,
        evict: Evict,
        succeeds: Option<&Task>,
    ) -> bool {
        let (state, asked) = (self.state, Some((service.key.clone(), evict)));
        if self.without_victims == asked && succeeds.is_none() {
            return false;
        }
        let with_old = succeeds.map(|old| BTreeSet::from_iter(self.preempted.iter().copied().chain([old.id])));
        let claim = Claim { service, evict, leaving: with_old.as_ref().unwrap_or(&self.preempted) };
        let Some(found) = preemption::find(state, self.placer.free_capacity(), claim, required_node) else {
            self.without_victims = asked.filter(|_| required_node.is_none());
            return false;
        };
        self.placer.take(found.node, service);
        for task in found.victims {
            self.preempted.insert(task.id);
            if !self.evicting.insert(task.service.clone()) && self.stops(task.id) {
                continue;
            }
            let drains = task.status.is_ready() && !state.policy(&task.service.project).always_gives_way;
            let serving = state.service(&task.service).filter(|_| drains);
            let change = Change::StopTask {
                task: task.id,
                drain_ms: serving.map_or(0, |own| own.spec.drain_ms.min(DRAIN_DEFAULT_MS)),
            };
            self.change(change, self.requires_node(service, found.node), Reason::Preempted { by: service.key.clone() });
        }
        true
    }

    /// Whether this plan stops the task already.
    fn stops(&self, id: TaskId) -> bool {
        self.plan.changes.iter().any(|one| matches!(one.change, Change::StopTask { task, .. } if task == id))
    }

    pub(super) fn cannot_place(&mut self, service: &Service, slot: Slot, why: Unplaceable) {
        self.plan.unplaced.push(Unplaced { service: service.key.clone(), slot, why });
    }

    pub(super) fn finish(self) -> Plan {
        self.plan
    }
}
