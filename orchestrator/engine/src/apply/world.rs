//! A State and all that was applied to it, for the tests of what applies commands: each family adds its own words.

use proto_model::id::{ClusterId, NodeId};
use proto_model::node::NodeInfo;
use proto_model::revision::{Time, Wall};
use std::collections::BTreeMap;

use crate::model::{Asker, Ranges, TrackedAlert};
use crate::outcome::{Outcome, Rejection};
use crate::{Command, Stamped, State, apply};

/// The State, what was applied, and for whom.
#[derive(Debug)]
pub struct World(pub State, pub Vec<Stamped>, Option<Asker>);

pub fn stamped(wall: u64, command: Command) -> Stamped {
    Stamped { at: Time(wall), wall: Wall(wall), request: None, by: None, command }
}

pub fn track_alert(state: &mut State, key: &str, alert: TrackedAlert) {
    state.alerts.tracked.insert(key.to_owned(), alert.into());
}

impl World {
    /// A cluster with a State of this version.
    pub fn of_version(version: u32, by: Option<Asker>) -> World {
        let mut world = World(State::empty(), Vec::new(), by);
        world.done(Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() });
        world.done(Command::RaiseVersion { to: version });
        world
    }

    pub fn register(&mut self, id: u64, hostname: &str, features: &[&str]) {
        let info = NodeInfo {
            id: NodeId(id),
            hostname: hostname.to_owned(),
            agent_version: String::new(),
            engine_version: String::new(),
            os: "linux".to_owned(),
            arch: "x86_64".to_owned(),
            cpu_millis: 4_000,
            memory_bytes: 8 << 30,
            addresses: Vec::new(),
            labels: BTreeMap::new(),
            features: features.iter().map(|feature| (*feature).to_owned()).collect(),
            wireguard: None,
            other_addresses: Vec::new(),
            routes: Vec::new(),
        };
        self.done(Command::RegisterNode { info });
    }

    pub fn say(&mut self, command: Command) -> Outcome {
        self.at(0, command)
    }

    pub fn at(&mut self, wall: u64, command: Command) -> Outcome {
        let stamped = Stamped { by: self.2.clone(), ..stamped(wall, command) };
        self.1.push(stamped.clone());
        apply(&mut self.0, &stamped)
    }

    /// It is accepted: did it change something?
    pub fn done(&mut self, command: Command) -> bool {
        match self.say(command) {
            Outcome::Done { changed, .. } => changed,
            other => panic!("{other:?}"),
        }
    }

    pub fn refused(&mut self, command: Command) -> Rejection {
        match self.say(command) {
            Outcome::Rejected(why) => why,
            other => panic!("{other:?}"),
        }
    }

    /// The State of who has nothing but what was applied.
    pub fn replayed(&self) -> State {
        let mut state = State::empty();
        for stamped in &self.1 {
            apply(&mut state, stamped);
        }
        state
    }
}
