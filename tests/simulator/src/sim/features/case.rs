//! What a seed stands for: hosts, a project, and what happens to them. Any part can be left out to reduce a failure.

use orchestrator::api::feature_problems;
use orchestrator::engine::{Command, STATE_VERSION, Stamped, State, admission, apply};
use proto::id::ClusterId;
use proto::revision::{Time, Wall};
use proto::spec::ProjectSpec;
use std::fmt;

use super::machine::Machine;
use super::oracle::{self, Fixed};
use super::project::{self, Edit, FEATURES, Feature, NAMES};
use crate::sim::rng::Rng;

pub const BEGIN_WALL_MS: u64 = 1_767_225_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Act {
    /// Ends all faults, waits until everything is ready, and then updates one service or all.
    QuietUpdate,
    Update,
    /// A release whose containers exit, and then the earlier file again.
    BadUpdate,
    StopAndStart,
    /// Clients come, or go.
    Load,
    PowerOff,
    CutOff,
    Drain,
    Rebalance,
    NewLeader,
}

pub const ACTS: [Act; 10] = {
    use Act::*;
    [QuietUpdate, Update, BadUpdate, StopAndStart, Load, PowerOff, CutOff, Drain, Rebalance, NewLeader]
};

#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub act: Act,
    /// `None` means all.
    pub service: Option<usize>,
    pub host: usize,
    /// Until the next step.
    pub seconds: u64,
}

#[derive(Debug, Clone)]
pub struct Case {
    pub machines: Vec<Machine>,
    services: Vec<usize>,
    pub edits: Vec<Edit>,
    /// Whether the steps begin before the project is ready.
    pub is_hasty: bool,
    pub steps: Vec<Step>,
}

impl Case {
    pub fn of(seed: u64) -> Case {
        let rng = &mut Rng::new(seed);
        let (hosts, last) = (rng.range(2, 4), rng.range(1, NAMES.len() as u64 - 1));
        let machine = |number| Machine { number, is_small: rng.chance(150), is_limited: rng.chance(300) };
        let machines = (1..=hosts).map(machine).collect();
        let mut acts = Vec::from_iter((0..rng.range(1, 4)).filter_map(|_| rng.pick(&ACTS).copied()));
        acts.insert(if rng.chance(500) { 0 } else { acts.len() }, Act::QuietUpdate);
        let step = |act| Step {
            act,
            service: rng.chance(600).then(|| rng.range(0, last) as usize),
            host: rng.range(0, hosts - 1) as usize,
            seconds: if rng.chance(400) { rng.range(0, 5) } else { rng.range(10, 35) },
        };
        let (steps, services) = (acts.into_iter().map(step).collect(), (0..=last as usize).collect());
        let mut case = Case { machines, services, edits: Vec::new(), is_hasty: rng.chance(200), steps };
        case.draw_edits(rng);
        case
    }

    /// Most projects are kept placeable. The others are for `ctl why`.
    fn draw_edits(&mut self, rng: &mut Rng) {
        let weighted = Vec::from_iter(FEATURES.iter().flat_map(|(feature, weight)| vec![*feature; *weight]));
        let mut features = Vec::from_iter((0..rng.range(5, 16)).filter_map(|_| rng.pick(&weighted).copied()));
        features.sort();
        let (state, may_not_fit, last) = (self.empty_cluster(), rng.chance(200), self.services.len() as u64 - 1);
        let mut spec = project::plain("shop", self.services.clone());
        for feature in features {
            let accepted = (0..4).find_map(|_| {
                let [service, other] = [(); 2].map(|()| rng.range(0, last) as usize);
                let edit = Edit { feature, service, other, variant: rng.range(0, 1 << 32) };
                let next = edit.applied_to(&spec).filter(|next| is_admitted(&state, next))?;
                let fits = may_not_fit || oracle::placement(&next, &self.machines, &Fixed::default()).is_some();
                fits.then_some((edit, next))
            });
            if let Some((edit, next)) = accepted {
                self.edits.push(edit);
                spec = next;
            }
        }
    }

    pub fn empty_cluster(&self) -> State {
        let mut state = State::empty();
        let bootstrap = Command::Bootstrap { cluster: ClusterId(7), ranges: Default::default() };
        let nodes = self.machines.iter().map(|machine| Command::RegisterNode { info: machine.info() });
        for command in [bootstrap, Command::RaiseVersion { to: STATE_VERSION }].into_iter().chain(nodes) {
            apply(&mut state, &Stamped { at: Time(0), wall: Wall(BEGIN_WALL_MS), request: None, by: None, command });
        }
        state
    }

    /// `None` only for a reduced case that has lost something which an edit needs.
    pub fn project(&self) -> Option<ProjectSpec> {
        self.edits.iter().try_fold(project::plain("shop", self.services.clone()), |spec, edit| edit.applied_to(&spec))
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.edits.iter().any(|edit| edit.feature == feature)
    }

    /// Leaves out each part without which the case still fails.
    pub fn reduced(mut self, fails: impl Fn(&Case) -> bool) -> Case {
        let attempt = |case: &mut Case, change: &dyn Fn(&mut Case)| {
            let mut less = case.clone();
            change(&mut less);
            if less.project().is_some_and(|spec| is_admitted(&less.empty_cluster(), &spec)) && fails(&less) {
                *case = less;
            }
        };
        for _ in 0..2 {
            (0..self.steps.len()).rev().for_each(|at| attempt(&mut self, &|case| _ = case.steps.remove(at)));
            (0..self.edits.len()).rev().for_each(|at| attempt(&mut self, &|case| _ = case.edits.remove(at)));
            (0..self.services.len()).rev().for_each(|at| attempt(&mut self, &|case| _ = case.services.remove(at)));
        }
        self
    }

    /// The same for most cases that show one fault.
    pub fn title(&self) -> String {
        let mut words = Vec::from_iter(self.edits.iter().map(|edit| format!("{:?}", edit.feature)));
        words.dedup();
        words.extend(self.steps.iter().map(|step| format!("then {:?}", step.act)));
        words.join(" ")
    }
}

fn is_admitted(state: &State, spec: &ProjectSpec) -> bool {
    admission::admit(state, spec).is_empty() && feature_problems(spec, state, true).is_empty()
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |is_so, word| if is_so { word } else { "" };
        for m in &self.machines {
            write!(f, "  {} ({}{}{})", m.name(), m.zone(), word(m.is_small, " small"), word(m.is_limited, " limited"))?;
        }
        write!(f, "\n  {:?}{}", self.edits, word(self.is_hasty, ", steps begin at once"))?;
        for (name, service) in self.project().iter().flat_map(|spec| &spec.services) {
            write!(f, "\n  {name}: {}", project::describe(service))?;
        }
        self.steps.iter().try_for_each(|Step { act, service, host, seconds }| {
            write!(f, "\n  {act:?} ({}, host{}), {seconds} s", service.map_or("all", |at| NAMES[at]), host + 1)
        })
    }
}
