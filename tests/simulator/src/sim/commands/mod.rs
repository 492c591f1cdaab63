//! One State under every kind of command: mostly plausible ones, and some that are late, repeated or absurd.
//!
//! # Flow
//! Each step is a round of the leader, the reports of the agents, a command that `draw` makes up, or a mishap.
//!
//! # Guarantees
//! Nothing panics: not `apply`, and nothing that reads State (`views`). State's invariants hold after each command. A
//! replica that has only the log's bytes, and is restarted from snapshots, has the same State and the same outcomes.
//! Each variant of a command takes effect in some seed (`variants`). A project that is deleted and created again gets
//! nothing of its predecessor (`predecessors`).
//!
//! # Caveats
//! Values that the API checks before it proposes stay within its bounds. Those that agents report have none.

mod agents;
mod calls;
mod data;
mod deleted;
mod draw;
mod followers;
mod images;
mod leader;
mod members;
mod predecessors;
mod previews;
mod projects;
mod settings;
mod sources;
pub mod variants;
mod views;

use orchestrator::engine::load::Observer;
use orchestrator::engine::model::{AlertChange, Asker, Ranges, RecoveryStep};
use orchestrator::engine::state::invariant::violations;
use orchestrator::engine::{
    Command, FIRST_RELEASE, Leases, Outcome, STATE_VERSION, Stamped, State, apply, jobs, reconcile,
};
use orchestrator::explain::alerts::{self, Moment};
use proto::id::{ClusterId, NodeId, RequestId, ServerId};
use proto::revision::{Time, Wall};
use std::collections::BTreeSet;

use super::log::Log;
use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
use draw::Draw;
use predecessors::Predecessors;
use variants::Variant;
use views::Views;

pub use agents::what_runs;
pub use members::capable_node;
pub use previews::{due_for_previews, preview_settings};
pub use settings::{alert, channel};
pub use sources::source_settings;

const STEPS: u32 = 500;
const FIRST_WALL: Wall = Wall(1_700_000_000_000);

/// Makes up a command about one topic.
type Topic = fn(&Draw<'_>) -> Command;

const FOLLOWER_STEPS: usize = 24;
const IMAGE_STEPS: usize = 40;
const DELETION_STEPS: usize = 30;

const TOPICS: [Topic; 26] = [
    projects::put,
    projects::put,
    projects::put,
    projects::operate,
    projects::steer,
    projects::blob,
    data::volume,
    data::copies,
    data::artifact,
    members::identity,
    members::server,
    members::sealing,
    members::node,
    members::console,
    settings::of_project,
    settings::gateway,
    settings::alerts,
    settings::export,
    sources::change,
    previews::change,
    leader::job,
    leader::load,
    leader::errors,
    calls::stored,
    calls::configure,
    agents::odd_report,
];

#[derive(Debug)]
pub struct CommandWorld {
    rng: Rng,
    trace: Trace,
    seen: Seen<Variant>,
    entries: u64,
    now: Time,
    wall: Wall,
    state: State,
    /// It applies what it reads from `log`.
    replica: State,
    log: Log,
    leases: Leases,
    observer: Observer,
    views: Views,
    predecessors: Predecessors,
    /// Nodes whose agents send nothing.
    silent: BTreeSet<NodeId>,
    /// Commands that have yet to arrive, for the first time or again.
    late: Vec<Stamped>,
    backup: Option<State>,
    /// Half of the commands are about these, so that long sequences on one topic happen.
    favourites: [Topic; 3],
}

impl Simulated for CommandWorld {
    type Trouble = Variant;
    const SEEDS: &'static str = "seeds of commands";
    const OPTION: &'static str = "--commands ";
    const BIG: usize = 2 * TOPICS.len();

    fn told(seed: u64) -> String {
        format!("seed {seed}: {STEPS} steps, from State {}", first_version(seed))
    }

    fn of(seed: u64, trace: Trace) -> CommandWorld {
        let mut rng = Rng::new(seed);
        // Each topic is the favourite of some seeds in any run of consecutive ones.
        let favourites = [seed, rng.range(0, 999), rng.range(0, 999)].map(|n| TOPICS[n as usize % TOPICS.len()]);
        let mut state = State::empty();
        let bootstrap = Command::Bootstrap { cluster: ClusterId(seed), ranges: Ranges::default() };
        let mut seen = Seen::default();
        for command in [bootstrap, Command::RaiseVersion { to: first_version(seed) }] {
            let (before, stamped) =
                (state.clone(), Stamped { at: Time(0), wall: FIRST_WALL, request: None, by: None, command });
            let outcome = apply(&mut state, &stamped);
            variants::effective(&before, &stamped.command, &outcome, &state).into_iter().for_each(|v| seen.count(v));
        }
        CommandWorld {
            rng,
            trace,
            seen,
            entries: 0,
            now: Time(0),
            wall: FIRST_WALL,
            replica: state.clone(),
            log: Log::of(&state),
            leases: Leases::default(),
            observer: Observer::default(),
            views: Views::of(&state),
            predecessors: Predecessors::default(),
            state,
            silent: BTreeSet::new(),
            late: Vec::new(),
            backup: None,
            favourites,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.set_up()?;
        for _ in 0..STEPS {
            self.pass_time();
            match self.rng.range(0, 99) {
                0..22 => self.lead()?,
                22..40 => self.report()?,
                // An attempt needs many commands in a row to reach each of its endings.
                40 => (0..12).try_for_each(|_| self.make_up_about(sources::change))?,
                41..88 => self.make_up()?,
                88..91 => self.deliver_late()?,
                91..95 => self.views.look(&self.state, &self.observer, self.now, self.wall),
                95 if self.rng.chance(400) => self.recreate()?,
                _ => self.mishap()?,
            }
        }
        self.follow_database()?;
        self.update_images()?;
        self.delete_volumes()?;
        self.restart_replica().map(|()| 0)
    }

    fn now(&self) -> u64 {
        self.now.0
    }

    fn ended(self) -> (u64, Seen<Variant>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

/// Every fourth seed begins with an older State, and raises it on the way.
fn first_version(seed: u64) -> u32 {
    match seed % 4 {
        0 => FIRST_RELEASE + (seed / 4 % u64::from(STATE_VERSION - FIRST_RELEASE)) as u32,
        _ => STATE_VERSION,
    }
}

impl CommandWorld {
    fn draw<T>(&mut self, make: impl FnOnce(&Draw<'_>) -> T) -> T {
        make(&Draw::new(self.rng.range(0, u64::MAX - 1), &self.state, self.now, self.wall))
    }

    fn set_up(&mut self) -> Result<(), String> {
        let mut first = self.draw(|draw| vec![members::authority(draw), members::announce(draw, ServerId(1))]);
        first.extend((1..=3).map(|id| self.draw(|draw| members::register(draw, NodeId(id)))));
        self.propose_all(first)?;
        for topic in [projects::blob as Topic, projects::blob, projects::put, projects::put] {
            let command = self.draw(topic);
            self.propose(command)?;
        }
        Ok(())
    }

    /// It comes after the steps, and so meets whatever State the seed has led to.
    fn follow_database(&mut self) -> Result<(), String> {
        self.propose_all(followers::set_up())?;
        for _ in 0..FOLLOWER_STEPS {
            self.lead()?;
            self.report()?;
            let commands = self.draw(followers::next);
            self.propose_all(commands)?;
        }
        Ok(())
    }

    /// An update needs a pinned image and a check first, so these commands come in a row.
    fn update_images(&mut self) -> Result<(), String> {
        for _ in 0..IMAGE_STEPS {
            self.pass_time();
            match self.rng.range(0, 19) {
                0 | 1 => self.lead().and_then(|()| self.report())?,
                2 => self.make_up_about(projects::steer)?,
                3 => self.make_up()?,
                4 => self.deliver_late()?,
                5 => self.mishap()?,
                _ => self.make_up_about(images::change)?,
            }
        }
        self.views.look(&self.state, &self.observer, self.now, self.wall);
        Ok(())
    }

    /// A deletion takes several rounds of the leader and the nodes.
    fn delete_volumes(&mut self) -> Result<(), String> {
        let commands = self.draw(deleted::set_up);
        self.propose_all(commands)?;
        for _ in 0..DELETION_STEPS {
            self.pass_time();
            match self.rng.range(0, 19) {
                0..11 => self.lead().and_then(|()| self.report())?,
                11 => self.mishap()?,
                12 => self.deliver_late()?,
                _ => self.make_up_about(deleted::change)?,
            }
        }
        self.views.look(&self.state, &self.observer, self.now, self.wall);
        Ok(())
    }

    fn pass_time(&mut self) {
        let ms = match self.rng.range(0, 199) {
            0 => self.rng.range(3_600_000, 30 * 3_600_000),
            1..8 => self.rng.range(10_000, 400_000),
            _ => self.rng.range(0, 1_500),
        };
        (self.now, self.wall) = (self.now.after_ms(ms), Wall(self.wall.0 + ms));
    }

    fn connected(&self) -> Vec<NodeId> {
        self.state.nodes().map(|node| node.info.id).filter(|id| !self.silent.contains(id)).collect()
    }

    /// One round of each of the leader's loops that the engine decides for.
    fn lead(&mut self) -> Result<(), String> {
        self.leases.sync_nodes(&self.state, self.now);
        for node in self.connected() {
            self.leases.renew(node, self.now);
        }
        let plan = reconcile(&self.state, &self.leases, self.now);
        self.views.follow(&self.state, &self.leases, &plan, self.now);
        let moment = Moment { now: self.now, wall: self.wall, silent_servers: BTreeSet::new() };
        let is_watched = self.state.alerts().channels.values().next().is_some() && self.rng.chance(400);
        let conditions = if is_watched { alerts::conditions(&self.state, &moment) } else { Default::default() };
        let tracked = alerts::steps(&self.state, &conditions, &moment);
        let (runs, load) = (jobs::steps(&self.state, self.now, self.wall), self.observer.steps(&self.state, self.now));
        let due = [
            (!plan.is_empty()).then_some(Command::ApplyPlan { plan }),
            (!runs.is_empty()).then_some(Command::StepJobs { steps: runs }),
            (!load.is_empty()).then_some(Command::StepLoad { steps: load }),
            (is_watched && !tracked.is_empty())
                .then_some(Command::ChangeAlerts { change: AlertChange::Track(tracked) }),
        ];
        for command in due.into_iter().flatten().chain(due_for_previews(&self.state, self.wall)) {
            self.send(self.stamp(command))?;
        }
        Ok(())
    }

    fn report(&mut self) -> Result<(), String> {
        for node in self.connected() {
            let (commands, load) = self.draw(|draw| (agents::reports(draw, node), agents::load(draw, node)));
            self.observer.report(&self.state, node, load, self.now);
            for command in commands {
                self.send(self.stamp(command))?;
            }
        }
        Ok(())
    }

    fn make_up(&mut self) -> Result<(), String> {
        let topics = if self.rng.chance(500) { &self.favourites[..] } else { &TOPICS[..] };
        let topic = topics[self.rng.range(0, topics.len() as u64 - 1) as usize];
        self.make_up_about(topic)
    }

    fn make_up_about(&mut self, topic: Topic) -> Result<(), String> {
        let (command, by) = self.draw(|draw| {
            let command = topic(draw);
            let by = sources::asker(draw, &command).or_else(|| draw.maybe(700, || draw.asker()));
            (command, by)
        });
        let client = RequestId::client(FIRST_WALL.0, self.rng.range(1, 3) as u32);
        let sequence = if self.rng.chance(950) { self.entries } else { self.rng.range(0, self.entries) };
        let request = self.rng.chance(300).then_some(RequestId { client, sequence });
        self.send(Stamped { by, request, ..self.stamp(command) })
    }

    /// Deletes a project, lets the cluster remove it, and has somebody apply another under its name.
    fn recreate(&mut self) -> Result<(), String> {
        let (project, volumes, by) = self.draw(|draw| (draw.known_project(), draw.flip(), Some(draw.asker())));
        let delete = Command::DeleteProject { project: project.clone(), volumes, expected_release: None };
        self.commit(Stamped { by, ..self.stamp(delete) })?;
        for _ in 0..8 {
            if self.state.project(&project).is_some() {
                self.pass_time();
                self.lead()?;
                self.report()?;
            }
        }
        let spec = self.draw(|draw| projects::with_database(draw, &project)).for_version(self.state.version());
        let put = Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false };
        let newcomer = Asker { who: "operator/new".to_owned(), from: String::new(), project: Some(project) };
        self.commit(Stamped { by: Some(newcomer), ..self.stamp(put.clone()) })?;
        self.propose(put)
    }

    fn deliver_late(&mut self) -> Result<(), String> {
        if self.late.is_empty() {
            return Ok(());
        }
        let late = self.late.remove(self.rng.range(0, self.late.len() as u64 - 1) as usize);
        self.commit(Stamped { at: self.now, wall: self.wall, ..late })
    }

    fn mishap(&mut self) -> Result<(), String> {
        match self.rng.range(0, 19) {
            0..4 => _ = self.silent.insert(NodeId(self.rng.range(1, 4))),
            4 => self.silent = (1..=3).map(NodeId).collect(),
            5..9 => self.silent.clear(),
            9 => self.wall.0 -= self.rng.range(0, 600_000),
            10 => (self.leases, self.observer) = (Leases::new_term(&self.state, self.now), Observer::default()),
            11..13 => return self.restart_replica(),
            13..15 => {
                self.log = Log::of(&self.replica);
                return self.restart_replica();
            }
            15..17 => return self.propose(Command::RaiseVersion { to: self.state.version() + 1 }),
            17..19 => self.backup = Some(self.state.clone()),
            _ if self.state.version() >= proto::compat::versions::LINEAGE && self.rng.chance(400) => {
                return self.go_back();
            }
            _ => return self.restore(),
        }
        Ok(())
    }

    fn restart_replica(&mut self) -> Result<(), String> {
        self.trace.say(self.now.0, format_args!("the replica restarts"));
        if self.replica != self.state {
            return Err("replica: its State differs from the leader's".to_owned());
        }
        self.replica = self.log.replay();
        if self.replica != self.state {
            return Err("replica: its State differs from the leader's after a restart".to_owned());
        }
        Ok(())
    }

    /// Goes back to the backup. The nodes then report what the lost State had told them, among other commands.
    fn restore(&mut self) -> Result<(), String> {
        let Some(backup) = self.backup.take() else { return Ok(()) };
        self.trace.say(self.now.0, format_args!("the backup of revision {} is restored", backup.revision()));
        self.propose_all(settings::late_variable(&self.state))?;
        let lost = std::mem::replace(&mut self.state, backup);
        (self.replica, self.log, self.views) = (self.state.clone(), Log::of(&self.state), Views::of(&self.state));
        (self.leases, self.observer, self.late, self.predecessors) = Default::default();
        let (server, new_key) = (ServerId(1_000 + self.entries), self.rng.chance(300));
        self.propose(Command::Recover { step: RecoveryStep::Restore { server, new_key } })?;
        if self.rng.chance(200) {
            self.propose(Command::Recover { step: RecoveryStep::Rehearse })?;
        }
        for node in lost.nodes().filter(|node| !self.silent.contains(&node.info.id)).cloned().collect::<Vec<_>>() {
            self.propose_all(agents::what_runs(&self.state, &lost, &node))?;
            self.make_up()?;
        }
        self.views.look(&self.state, &self.observer, self.now, self.wall);
        self.propose_all([false, true].map(|force| Command::Recover { step: RecoveryStep::Adopt { force } }).into())?;
        self.propose_all(settings::confirmations(&self.state))
    }

    /// Goes back to the backup as a snapshot would, with nothing but the nodes to tell.
    fn go_back(&mut self) -> Result<(), String> {
        let Some(backup) = self.backup.take_if(|backup| backup.version() == self.state.version()) else {
            return Ok(());
        };
        self.trace.say(self.now.0, format_args!("the servers go back to revision {}", backup.revision()));
        let lost = std::mem::replace(&mut self.state, backup);
        (self.replica, self.log, self.views) = (self.state.clone(), Log::of(&self.state), Views::of(&self.state));
        (self.leases, self.observer, self.late, self.predecessors) = Default::default();
        let begin = RecoveryStep::BeginLeadership { id: self.entries, is_cold: true };
        let steps = [begin, RecoveryStep::EndWait, RecoveryStep::SkipIds];
        self.propose_all(steps.map(|step| Command::Recover { step }).into())?;
        for node in lost.nodes().filter(|node| !self.silent.contains(&node.info.id)).cloned().collect::<Vec<_>>() {
            let step = RecoveryStep::ReportRevision { node: node.info.id, revision: lost.revision() };
            self.propose(Command::Recover { step })?;
            if self.state.recovery().is_some_and(|recovery| recovery.awaits_witness(node.info.id)) {
                self.propose_all(agents::what_runs(&self.state, &lost, &node))?;
            }
            self.make_up()?;
        }
        self.views.look(&self.state, &self.observer, self.now, self.wall);
        self.propose(Command::Recover { step: RecoveryStep::Adopt { force: true } })?;
        self.propose_all(settings::confirmations(&self.state))
    }

    fn stamp(&self, command: Command) -> Stamped {
        Stamped { at: self.now, wall: self.wall, request: None, by: None, command }
    }

    fn propose(&mut self, command: Command) -> Result<(), String> {
        self.commit(self.stamp(command))
    }

    fn propose_all(&mut self, commands: Vec<Command>) -> Result<(), String> {
        commands.into_iter().try_for_each(|command| self.propose(command))
    }

    /// A few commands are held up, and a few are repeated later.
    fn send(&mut self, stamped: Stamped) -> Result<(), String> {
        let fate = self.rng.range(0, 59);
        if fate < 2 {
            self.late.push(stamped.clone());
        }
        if fate == 0 { Ok(()) } else { self.commit(stamped) }
    }

    fn commit(&mut self, stamped: Stamped) -> Result<(), String> {
        self.entries += 1;
        self.trace.say(self.now.0, format_args!("{:?} by {:?}", stamped.command, stamped.by));
        let before = self.state.clone();
        let outcome = apply(&mut self.state, &stamped);
        self.trace.say(self.now.0, format_args!("  {outcome:?}"));
        // In debug builds, `apply` has checked them.
        if !cfg!(debug_assertions)
            && let Some(broken) = violations(&self.state).first()
        {
            return Err(format!("invariant: {broken}"));
        }
        if let Outcome::Rejected(why) = &outcome {
            self.trace.say(self.now.0, format_args!("  {why}"));
        }
        for variant in variants::effective(&before, &stamped.command, &outcome, &self.state) {
            self.seen.count(variant);
        }
        if self.predecessors.follow(&before, &stamped, &self.state)? {
            self.seen.count(variants::RECREATED);
        }
        match self.log.commit(&mut self.replica, &[stamped]).pop() {
            Some((_, _, theirs, _)) if theirs != outcome => Err(format!("replica: it got {theirs:?}, not {outcome:?}")),
            _ => Ok(()),
        }
    }
}
