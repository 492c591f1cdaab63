//! Finds a node for each replica so that all rules hold: it narrows the choices, tries one, and backtracks.

use proto_model::spec::Reservations;
use std::ops::Range;

/// For all searches of one project in one plan. Each takes microseconds, and most problems need a few dozen.
const TRIES: u32 = 5_000;

/// How many tries have been used.
pub type SearchBudget = u32;

/// One bit for each node.
pub type NodeSet = u128;

/// The rules among the replicas of one service.
#[derive(Debug)]
pub struct Shape {
    /// Its indices among the choices.
    pub replicas: Range<usize>,
    pub most_per_node: usize,
    pub most_nodes: usize,
    /// Each of these nodes must get a replica.
    pub covers: NodeSet,
    pub reservations: Reservations,
}

/// Services are indices into `shapes`.
#[derive(Debug, Default)]
pub struct Problem {
    pub shapes: Vec<Shape>,
    /// The first runs only where the second does.
    pub within: Vec<(usize, usize)>,
    /// The first runs only where the second does not.
    pub apart: Vec<(usize, usize)>,
    /// What the services may reserve on each node.
    pub room: Vec<Reservations>,
}

impl Problem {
    /// Narrows each replica's choices to one node. `None` if that is impossible, or the search has given up.
    pub fn solve(&self, mut choices: Vec<NodeSet>, tries: &mut SearchBudget) -> Option<Vec<NodeSet>> {
        *tries += 1;
        let mut before = Vec::new();
        while before != choices {
            before.clone_from(&choices);
            if *tries > TRIES || !self.narrow(&mut choices) || choices.contains(&0) {
                return None;
            }
        }
        let open = (0..choices.len()).filter(|at| !choices[*at].is_power_of_two());
        let Some(at) = open.min_by_key(|at| choices[*at].count_ones()) else { return Some(choices) };
        each(choices[at]).find_map(|node| {
            choices[at] = 1 << node;
            self.solve(choices.clone(), tries)
        })
    }

    /// Returns false if a rule is broken already.
    fn narrow(&self, choices: &mut [NodeSet]) -> bool {
        let of = |service: usize| self.shapes[service].replicas.clone();
        for &(one, other) in &self.apart {
            let taken = decided(&choices[of(other)]);
            choices[of(one)].iter_mut().for_each(|own| *own &= !taken);
        }
        for &(one, other) in &self.within {
            let possible: NodeSet = choices[of(other)].iter().fold(0, |all, own| all | own);
            choices[of(one)].iter_mut().for_each(|own| *own &= possible);
            if !cover(decided(&choices[of(one)]), &mut choices[of(other)]) {
                return false;
            }
        }
        let mut room = self.room.clone();
        self.shapes.iter().all(|shape| shape.narrow(&mut choices[shape.replicas.clone()], &mut room))
    }
}

impl Shape {
    fn narrow(&self, own: &mut [NodeSet], room: &mut [Reservations]) -> bool {
        let (taken, wanted) = (decided(own), self.reservations);
        let mut allowed = if (taken.count_ones() as usize) < self.most_nodes { NodeSet::MAX } else { taken };
        for node in each(taken) {
            let (count, left) = (own.iter().filter(|set| **set == 1 << node).count(), &mut room[node]);
            let take = |left: &mut u64, each: u64| {
                left.checked_sub(each.saturating_mul(count as u64)).map(|rest| *left = rest)
            };
            let fits =
                take(&mut left.cpu_millis, wanted.cpu_millis).and(take(&mut left.memory_bytes, wanted.memory_bytes));
            if count > self.most_per_node || fits.is_none() {
                return false;
            } else if count == self.most_per_node {
                allowed &= !(1 << node);
            }
        }
        limit_open(own, allowed);
        taken.count_ones() as usize <= self.most_nodes && cover(self.covers, own)
    }
}

/// Whether enough replicas are undecided to give each of the nodes one.
fn cover(nodes: NodeSet, own: &mut [NodeSet]) -> bool {
    let (missing, open) = (nodes & !decided(own), own.iter().filter(|set| !set.is_power_of_two()).count());
    if missing.count_ones() as usize == open {
        limit_open(own, missing);
    }
    missing.count_ones() as usize <= open
}

fn limit_open(own: &mut [NodeSet], allowed: NodeSet) {
    own.iter_mut().filter(|set| !set.is_power_of_two()).for_each(|set| *set &= allowed);
}

fn decided(choices: &[NodeSet]) -> NodeSet {
    choices.iter().filter(|set| set.is_power_of_two()).fold(0, |all, own| all | own)
}

pub fn each(mut set: NodeSet) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = set.trailing_zeros() as usize;
        set &= set.checked_sub(1)?;
        Some(lowest)
    })
}
