//! Hosts that are cloned, rebooted and given other hardware, under leaders that change.
//!
//! The verdicts, their record, placement and the alerts are production's, and so is when an agent starts (`admission`).
//! A host is never away for as long as `HARDWARE_WAIT_MS`, because nothing can tell its clone from new hardware then.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent::admission::{Admission, Answer, Next, SERVER_AWAITED_MS};
use orchestrator::engine::claim::{Claim, HARDWARE_WAIT_MS, Holder, decide, note};
use orchestrator::engine::model::ClaimVerdict;
use orchestrator::engine::{Command, Leases, STATE_VERSION, Stamped, State, apply, reconcile};
use orchestrator::explain::alerts::{Moment, conditions};
use proto::id::{ClusterId, NodeId, TaskId};
use proto::machine::{Machine, MachineClaim};
use proto::machine_file::MachineFile;
use proto::node::NodeInfo;
use proto::revision::{Time, Wall};
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use proto::states::AlertKind;
use proto::task_state::{Phase, TaskStatus};

use super::commands::capable_node;
use super::many::Simulated;
use super::rng::Rng;
use super::seen::{Kind, Seen};
use super::trace::Trace;

const NODES: usize = 3;
const HOSTS_MAX: usize = 7;
const TICK_MS: u64 = 2_000;
const AWAY_MAX_MS: u64 = HARDWARE_WAIT_MS - 20_000;
const NAMED_WITHIN_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Cloned,
    /// A clone asks while its original is away.
    CloneWaits,
    RefusedCloneAsksAlone,
    /// A clone that was never refused reaches no server, and starts.
    CloneStartsInDoubt,
    RefusedCloneIsCutOff,
    Rebooted,
    LeaderChange,
    HardwareChanged,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        [Cloned, CloneWaits, RefusedCloneAsksAlone, CloneStartsInDoubt, RefusedCloneIsCutOff].into_iter().chain([
            Rebooted,
            LeaderChange,
            HardwareChanged,
        ])
    }
}

#[derive(Debug, Clone, Copy, Default)]
enum Agent {
    #[default]
    Off,
    Asks(Admission),
    Runs,
}

#[derive(Debug, Clone)]
struct Host {
    node: NodeId,
    address: IpAddr,
    machine: Machine,
    file: MachineFile,
    saved: BTreeSet<TaskId>,
    running: BTreeSet<TaskId>,
    boots_at: u64,
    /// Until when it reaches no server.
    cut_until: u64,
    agent: Agent,
    /// Since when it has had a session.
    session: Option<u64>,
}

/// The first `NODES` hosts are the originals.
#[derive(Debug)]
pub struct CloneWorld {
    rng: Rng,
    now: u64,
    state: State,
    leases: Leases,
    hosts: Vec<Host>,
    /// Since when each clone has run beside its original without an alert.
    unnamed_since: BTreeMap<usize, u64>,
    /// The tasks of hosts that were down, and their replacements. One of each pair is stopped later.
    in_failover: BTreeSet<TaskId>,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Simulated for CloneWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with cloned hosts";
    const OPTION: &'static str = "--clones ";
    const BIG: usize = 30;

    fn of(seed: u64, trace: Trace) -> CloneWorld {
        let (now, leases, hosts, unnamed_since, in_failover, entries, seen) = Default::default();
        let (rng, state) = (Rng::new(seed), State::empty());
        CloneWorld { rng, now, state, leases, hosts, unnamed_since, in_failover, entries, seen, trace }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.set_up();
        for _ in 0..20 {
            (0..self.rng.skewed(1, 60)).try_for_each(|_| self.tick())?;
            self.trouble();
        }
        let rest_ms = AWAY_MAX_MS + 2 * HARDWARE_WAIT_MS;
        (0..rest_ms / TICK_MS).try_for_each(|_| self.tick())?;
        match self.hosts[..NODES].iter().position(|host| host.session.is_none()) {
            Some(at) => Err(format!("locked_out: host {at} has no session")),
            None => Ok(rest_ms),
        }
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl CloneWorld {
    fn set_up(&mut self) {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Default::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        for node in (1..=NODES as u64).map(NodeId) {
            let (info, machine) = (capable_node(node), self.new_machine());
            let (address, file) = (info.addresses[0], MachineFile { machine: machine.clone(), refusal: None });
            let (saved, running, boots_at, cut_until, agent, session) = Default::default();
            self.hosts.push(Host { node, address, machine, file, saved, running, boots_at, cut_until, agent, session });
            self.commit(Command::RegisterNode { info });
        }
        let container = Arc::new(ContainerSpec { image: "web:1".to_owned(), ..Default::default() });
        let web = ServiceSpec { container, replicas: 6, ..Default::default() };
        let (volumes, networks, directories, copies) = Default::default();
        let (name, services) = ("shop".parse().expect("a name"), [("web".parse().expect("a name"), web)].into());
        let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
        self.commit(Command::PutProject { spec, expected_release: None, prune: false });
    }

    fn draw_id(&mut self) -> u64 {
        self.rng.range(1, 1 << 60)
    }

    /// Some share their board with all others, as system containers do.
    fn new_machine(&mut self) -> Machine {
        let board = if self.rng.chance(500) { 1 } else { self.draw_id() };
        Machine { boot: self.draw_id(), board, interfaces: vec![self.draw_id()] }
    }

    fn trouble(&mut self) {
        let at = self.rng.range(0, self.hosts.len() as u64 - 1) as usize;
        let (host, kind) = (self.hosts[at].clone(), self.rng.range(0, 9));
        let is_settled = host.session.is_some() || at >= NODES;
        let is_known = |other: &Host| other.node != host.node || other.file.refusal.is_some();
        let trouble = match kind {
            0..3 if at < NODES && is_settled && self.hosts.len() < HOSTS_MAX => {
                let (address, machine) = (IpAddr::from([198, 51, 100, self.hosts.len() as u8]), self.new_machine());
                self.hosts.push(Host { address, machine, ..host });
                self.reboot(self.hosts.len() - 1);
                if self.rng.chance(500) {
                    self.reboot(at);
                }
                Trouble::Cloned
            }
            3..6 if is_settled => {
                self.reboot(at);
                Trouble::Rebooted
            }
            6 if at < NODES && is_settled && self.hosts[NODES..].iter().all(is_known) => {
                self.hosts[at].machine = self.new_machine();
                self.reboot(at);
                Trouble::HardwareChanged
            }
            _ => {
                self.hosts.iter_mut().for_each(|host| host.session = None);
                self.leases = Leases::new_term(&self.state, Time(self.now));
                Trouble::LeaderChange
            }
        };
        self.trace.say(self.now, format_args!("{trouble:?}: host {at}"));
        self.seen.count(trouble);
    }

    fn reboot(&mut self, at: usize) {
        let (boot, away_ms) = (self.draw_id(), self.rng.range(TICK_MS, AWAY_MAX_MS));
        let cut_ms = if at >= NODES && self.rng.chance(400) { self.rng.range(0, 3 * SERVER_AWAITED_MS) } else { 0 };
        let host = &mut self.hosts[at];
        (host.machine.boot, host.boots_at, host.session) = (boot, self.now + away_ms, None);
        (host.cut_until, host.agent) = (host.boots_at + cut_ms, Agent::Off);
        host.running.clear();
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        let (first, count) = (self.rng.range(0, HOSTS_MAX as u64) as usize, self.hosts.len());
        for at in (0..count).map(|step| (first + step) % count) {
            if self.hosts[at].boots_at <= self.now {
                self.run_agent(at)?;
            }
        }
        let plan = reconcile(&self.state, &self.leases, Time(self.now));
        self.commit(Command::ApplyPlan { plan });
        let slots = Vec::from_iter(self.state.tasks().filter(|t| !self.state.is_node_up(t.node)).map(|t| t.slot));
        self.in_failover.extend(self.state.tasks().filter(|task| slots.contains(&task.slot)).map(|task| task.id));
        self.check_clones()
    }

    fn run_agent(&mut self, at: usize) -> Result<(), String> {
        if matches!(self.hosts[at].agent, Agent::Off) {
            self.begin(at, false);
        }
        if let Agent::Asks(admission) = self.hosts[at].agent {
            self.await_admission(at, admission)?;
        }
        let host = &mut self.hosts[at];
        if matches!(host.agent, Agent::Runs) && host.session.is_none() {
            host.running.clone_from(&host.saved);
            self.connect(at)?;
        }
        let (node, Some(since)) = (self.hosts[at].node, self.hosts[at].session) else { return Ok(()) };
        self.leases.renew(node, Time(self.now));
        let wanted = BTreeSet::from_iter(self.state.tasks_on(node).filter(|task| task.is_wanted()).map(|task| task.id));
        if self.now > since && !self.state.is_node_up(node) {
            return Err(format!("original_disturbed: the node of host {at} is down while it is connected"));
        }
        if let Some(task) = self.hosts[at].running.difference(&wanted).find(|task| !self.in_failover.contains(task)) {
            return Err(format!("removed: host {at} has lost the container of {task:?}"));
        }
        let report = |task: TaskId| {
            let phase = if wanted.contains(&task) { Phase::Running } else { Phase::Stopped };
            let status = TaskStatus { incarnation: 1, sequence: self.now, phase, ..Default::default() };
            self.state.task(task).is_some_and(|task| task.status.phase != phase).then_some((task, status))
        };
        let reports = Vec::from_iter(self.state.tasks_on(node).filter_map(|task| report(task.id)));
        if !reports.is_empty() {
            self.commit(Command::ReportStatuses { node, reports });
        }
        (self.hosts[at].saved, self.hosts[at].running) = (wanted.clone(), wanted);
        Ok(())
    }

    fn begin(&mut self, at: usize, was_refused: bool) {
        let host = &mut self.hosts[at];
        let admission = Admission::begin(Some(&host.file), &host.machine, was_refused, Time(self.now));
        host.agent = admission.map_or(Agent::Runs, Agent::Asks);
    }

    fn await_admission(&mut self, at: usize, mut admission: Admission) -> Result<(), String> {
        if admission.was_refused() {
            self.hosts[at].running.clear();
        }
        let answer = self.ask(at, admission.was_refused())?;
        if admission.was_refused() && matches!(answer, Answer::Unreachable(_)) {
            self.seen.count(Trouble::RefusedCloneIsCutOff);
        }
        let (next, host) = (admission.next(answer, Time(self.now)), &mut self.hosts[at]);
        host.agent =
            if matches!(next, Next::Start | Next::StartInDoubt) { Agent::Runs } else { Agent::Asks(admission) };
        match next {
            Next::Start => host.file = MachineFile { machine: host.machine.clone(), refusal: None },
            Next::Refused(why) => host.file = MachineFile { machine: host.machine.clone(), refusal: Some(why) },
            Next::StartInDoubt => self.seen.count(Trouble::CloneStartsInDoubt),
            Next::Wait(_) => {}
        }
        Ok(())
    }

    fn connect(&mut self, at: usize) -> Result<(), String> {
        match self.ask(at, false)? {
            Answer::Admitted => {
                let Host { node, address, .. } = self.hosts[at];
                self.commit(Command::RegisterNode {
                    info: NodeInfo { addresses: vec![address], ..capable_node(node) },
                });
                self.hosts[at].session = Some(self.now);
            }
            Answer::Clone(_) => self.begin(at, true),
            _ => {}
        }
        Ok(())
    }

    fn ask(&mut self, at: usize, was_refused: bool) -> Result<Answer, String> {
        let Host { node, address, machine, file, cut_until, .. } = self.hosts[at].clone();
        if self.now < cut_until {
            return Ok(Answer::Unreachable(String::new()));
        }
        let said = Some(MachineClaim { machine: machine.clone(), was_refused });
        let claim = Claim { node, said, address: Some(address) };
        let is_held = self.hosts.iter().any(|other| other.node == node && other.session.is_some());
        let holder = if is_held { Holder::Answers } else { Holder::Silent };
        let verdict = decide(&self.state, &claim, holder, Time(self.now));
        if let Some(command) = note(&self.state, &claim, verdict, Wall(self.now)) {
            self.trace.say(self.now, format_args!("host {at}: {verdict:?}"));
            self.commit(command);
        }
        match verdict {
            ClaimVerdict::Admit if at >= NODES => return Err(format!("clone_admitted: host {at} acts as {node}")),
            ClaimVerdict::Admit => {}
            ClaimVerdict::Wait if at >= NODES => self.seen.count(Trouble::CloneWaits),
            ClaimVerdict::Wait if !file.admits(&machine) => {}
            ClaimVerdict::Refuse if at >= NODES => {
                if !is_held {
                    self.seen.count(Trouble::RefusedCloneAsksAlone);
                }
            }
            _ => return Err(format!("original_disturbed: host {at} got the verdict {verdict:?}")),
        }
        Ok(match verdict {
            ClaimVerdict::Admit => Answer::Admitted,
            ClaimVerdict::Wait => Answer::Wait(String::new()),
            ClaimVerdict::Refuse => Answer::Clone("it is a clone".to_owned()),
        })
    }

    fn check_clones(&mut self) -> Result<(), String> {
        let moment = Moment { now: Time(self.now), wall: Wall(self.now), ..Default::default() };
        let alerts = conditions(&self.state, &moment);
        let causes = alerts.values().filter(|found| found.alert.kind == AlertKind::NodeCloned);
        let causes = Vec::from_iter(causes.map(|found| &found.alert.cause));
        for (at, clone) in self.hosts.iter().enumerate().skip(NODES) {
            // Only a clone that has waited in vain for a server may run, until the first refusal.
            let was_alone = clone.cut_until.min(self.now) >= clone.boots_at + SERVER_AWAITED_MS;
            let may_run = was_alone && clone.file.refusal.is_none();
            if !clone.running.is_empty() && !may_run {
                return Err(format!("doubled: clone {at} runs {:?}", clone.running));
            }
            let original = &self.hosts[clone.node.0 as usize - 1];
            let names = |cause: &&String| [clone, original].iter().all(|h| cause.contains(&h.address.to_string()));
            if clone.cut_until > self.now || original.session.is_none() || causes.iter().any(names) {
                self.unnamed_since.remove(&at);
            } else if self.now - *self.unnamed_since.entry(at).or_insert(self.now) > NAMED_WITHIN_MS {
                return Err(format!("unnamed: no alert names clone {at}: {causes:?}"));
            }
        }
        Ok(())
    }

    fn commit(&mut self, command: Command) {
        self.entries += 1;
        apply(&mut self.state, &Stamped { at: Time(self.now), wall: Wall(self.now), request: None, by: None, command });
    }
}
