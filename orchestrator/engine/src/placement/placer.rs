//! Placing many tasks in one plan: the choices of `place`, without looking at every node for each.
//!
//! Knows what the plan has added so far. Used by `reconcile`.

use proto_model::id::{NodeId, ServiceKey};
use proto_model::revision::Time;

use super::candidates::{Candidates, Order, load};
use super::companions::Companions;
use super::{FreeCapacity, Unplaceable, place};
use crate::model::Service;
use crate::state::State;

/// Places the tasks of one plan.
#[derive(Debug)]
pub struct Placer<'a> {
    state: &'a State,
    free_capacity: FreeCapacity,
    /// Made when the first task is placed: most plans place none.
    order: Option<Order>,
    /// The node ranking for the most recently placed service.
    candidates: Option<Candidates>,
    /// Caches why that service is unschedulable, once it is.
    refused: Option<(ServiceKey, Unplaceable)>,
}

// === impl Placer ===

impl<'a> Placer<'a> {
    /// `now` is the plan's cluster time.
    pub fn new(state: &'a State, now: Time) -> Placer<'a> {
        Placer { state, free_capacity: FreeCapacity::at(state, now), order: None, candidates: None, refused: None }
    }

    /// The capacity left after this plan's placements.
    pub fn free_capacity(&self) -> &FreeCapacity {
        &self.free_capacity
    }

    /// Chooses a node other than `avoid` for one more task. Reserves nothing; call `take` for that.
    pub fn choose(&mut self, service: &Service, avoid: Option<NodeId>) -> Result<NodeId, Unplaceable> {
        // A plan only consumes capacity, so a service that did not fit before still does not.
        if let Some((_, why)) = self.refused.as_ref().filter(|(key, _)| *key == service.key && avoid.is_none()) {
            return Err(why.clone());
        }
        let chosen = self.search(service, avoid);
        self.refused = chosen.clone().err().filter(|_| avoid.is_none()).map(|why| (service.key.clone(), why));
        chosen
    }

    fn search(&mut self, service: &Service, avoid: Option<NodeId>) -> Result<NodeId, Unplaceable> {
        let order = self.order.get_or_insert_with(|| Order::of(self.state, &self.free_capacity));
        if self.candidates.as_ref().is_none_or(|c| !c.is_of(service)) {
            // Their objections change with each placement, so no ranking can be kept.
            if !Companions::of(self.state, service).is_empty() {
                self.candidates = None;
                return place(self.state, &self.free_capacity, service, avoid);
            }
            self.candidates = Some(Candidates::of(self.state, &self.free_capacity, order, service));
        }
        let best = self.candidates.as_mut().and_then(|c| c.best(self.state, &self.free_capacity, order, avoid));
        if let Some(node) = best {
            return Ok(node);
        }
        let why = place(self.state, &self.free_capacity, service, avoid);
        debug_assert!(why.is_err(), "{}: the search of all nodes finds {why:?}", service.key);
        why
    }

    /// Like `choose`, for a task that starts beside its slot's old task, which is on `own`.
    pub fn choose_successor(&mut self, service: &Service, own: NodeId) -> Result<NodeId, Unplaceable> {
        let (state, best) = (self.state, self.choose(service, None)?);
        let ranking = self.candidates.as_ref().zip(state.node(own).zip(state.node(best)));
        let stays = ranking.is_some_and(|(all, (own, best))| all.prefers_own(state, &self.free_capacity, own, best));
        Ok(if stays { own } else { best })
    }

    /// The plan marks this node as lost: nothing is placed there.
    pub fn lose(&mut self, node: NodeId) {
        self.free_capacity.lose(node);
    }

    /// Reserves capacity on `node` for one task of the service.
    pub fn take(&mut self, node: NodeId, service: &Service) {
        let Some(host) = self.state.node(node) else { return };
        self.refused.take_if(|(key, _)| *key != service.key);
        let before = load(&self.free_capacity, host);
        self.free_capacity.place(node, service);
        let after = load(&self.free_capacity, host);
        if let Some(order) = &mut self.order {
            order.moved(before, after);
        }
        match &mut self.candidates {
            Some(candidates) if candidates.is_of(service) => candidates.placed(host, before, after),
            other => *other = None,
        }
    }
}
