//! Projects that combine the features which affect placement or a task's life, on the production engines.
//!
//! # Flow
//! A seed gives a `case`: hosts, a `project`, faults and updates. `play` runs it on a `cluster`, and checks three
//! `promises`: the project becomes ready if the `oracle` finds a placement, an update keeps replicas spread, and
//! `ctl why` names what a service waits for. At the end, it tries a `restore` of an earlier State. A case that fails is
//! reduced before it is reported.
//!
//! `docs/internals/features.md` lists what is not promised.

mod case;
pub(super) mod cluster;
mod machine;
mod oracle;
mod play;
pub(super) mod project;
mod promises;
mod restore;

use super::many::Simulated;
use super::seen::{Kind, Seen};
use super::trace::Trace;
pub use case::Case;
use case::{ACTS, Act};
use play::{End, Play};
use project::{FEATURES, Feature};
use restore::{LATE_CHANGES, LateChange};

/// Kinds of events which show that a feature was not only declared, but at work.
const EVENTS: [&str; 7] = [
    "job-succeeded",
    "service-sleeping",
    "service-woken",
    "service-scaled",
    "canary-passed",
    "rolled-back",
    "node-down",
];

/// Features and their pairs count only in a project that is ready at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occurrence {
    Used(Feature),
    Pair(Feature, Feature),
    Did(Act),
    Event(&'static str),
    StandbyPromoted,
    NoPlacement,
    SpreadCompared,
    AnswerChecked,
    Restored(LateChange),
}

fn uses(features: &[Feature]) -> Vec<Occurrence> {
    let pairs = features.iter().flat_map(|a| features.iter().filter(move |b| a < *b).map(|b| Occurrence::Pair(*a, *b)));
    features.iter().copied().map(Occurrence::Used).chain(pairs).collect()
}

impl Kind for Occurrence {
    fn all() -> impl Iterator<Item = Self> {
        use Occurrence::*;
        let uses = uses(&Vec::from_iter(FEATURES.iter().map(|(feature, _)| *feature))).into_iter();
        uses.chain(ACTS.map(Did)).chain(EVENTS.map(Event)).chain(LATE_CHANGES.map(Restored)).chain([
            StandbyPromoted,
            NoPlacement,
            SpreadCompared,
            AnswerChecked,
        ])
    }

    fn is_listed(self) -> bool {
        !matches!(self, Occurrence::Pair(..))
    }
}

#[derive(Debug)]
pub struct FeatureWorld {
    case: Case,
    now: u64,
    entries: u64,
    seen: Seen<Occurrence>,
    trace: Trace,
}

impl Simulated for FeatureWorld {
    type Trouble = Occurrence;
    const SEEDS: &'static str = "projects of mixed features";
    const OPTION: &'static str = "--features ";
    const BIG: usize = 400;

    fn told(seed: u64) -> String {
        format!("seed {seed}:\n{}", Case::of(seed))
    }

    fn of(seed: u64, trace: Trace) -> FeatureWorld {
        FeatureWorld { case: Case::of(seed), now: 0, entries: 0, seen: Seen::default(), trace }
    }

    fn live(&mut self) -> Result<u64, String> {
        let mut play = Play::new(&self.case, &mut self.trace);
        let end = play.run();
        (self.now, self.entries) = (play.cluster.now.0, play.cluster.state.revision().0);
        let mut seen = match end {
            Ok(()) => uses(&Vec::from_iter(self.case.edits.iter().map(|edit| edit.feature))),
            Err(End::NoPlacement) => vec![Occurrence::NoPlacement],
            Err(End::Broken(promise, _)) => return Err(self.reduce(promise)),
        };
        let events = EVENTS.into_iter().filter(|kind| play.cluster.events.iter().any(|own| own.to_string() == *kind));
        seen.extend(events.map(Occurrence::Event).chain(play.acts.iter().copied().map(Occurrence::Did)));
        seen.extend((0..play.cluster.promotions).map(|_| Occurrence::StandbyPromoted));
        seen.extend((0..play.spreads).map(|_| Occurrence::SpreadCompared));
        seen.extend((0..play.answers).map(|_| Occurrence::AnswerChecked));
        seen.extend(play.restored.map(Occurrence::Restored));
        seen.into_iter().for_each(|occurrence| self.seen.count(occurrence));
        Ok(play.slowest_ms)
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Occurrence>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl FeatureWorld {
    /// Describes a smaller case that breaks the same promise. Its run is added to the trace.
    fn reduce(&mut self, promise: &str) -> String {
        let failure = |case: &Case, trace: &mut Trace| match Play::new(case, trace).run() {
            Err(End::Broken(broken, how)) if broken == promise => Some(how),
            _ => None,
        };
        let case = self.case.clone().reduced(|case| failure(case, &mut Trace::new(false)).is_some());
        self.trace.say(self.now, format_args!("=== the reduced case"));
        format!("{promise}: {}\n{case}\n  {}", case.title(), failure(&case, &mut self.trace).unwrap_or_default())
    }
}
