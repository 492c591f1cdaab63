//! PostgreSQL's commit and replication, and what the agent does around them.

use agent_postgres::{Link, Lsn, Reading, Slot, Watch, commits_wait, follower_name, sql};
use orchestrator::engine::model::copies::Mirror;
use proto::assignment::{Assignment, Desired};
use proto::id::TaskId;
use proto::replication::{SyncDuty, SyncReport, SyncRole, SyncStage};
use std::collections::BTreeMap;

use super::SyncWorld;
use crate::sim::data::host::Host;
use crate::sim::rng::Rng;

/// Each commit is a number that no other has.
pub(super) type Log = Vec<u64>;

/// So a follower may join while it is 16 commits behind.
const COMMIT_BYTES: u64 = 1 << 20;
const CONNECTIONS: usize = 3;
const MARK_EVERY_MS: u64 = 5_000;

/// One host's part.
#[derive(Debug, Default)]
pub(super) struct Postgres {
    /// Of the volume, as is the mark.
    pub log: Log,
    pub mark: u64,
    /// By name, each with its generation.
    pub mirrors: BTreeMap<String, (u64, Log)>,
    /// The mirror that has last become the volume.
    pub installed: Option<Mirror>,
    /// Its follower has taken over.
    pub is_superseded: bool,
    /// The round in which an operator has released commits.
    pub released: Option<u64>,
    pub reports: BTreeMap<TaskId, SyncReport>,
    /// The follower that commits wait for, according to the agent's file.
    setting: String,
    server: Option<Server>,
}

/// A running primary.
#[derive(Debug, Default)]
struct Server {
    task: Option<TaskId>,
    /// The setting that it has read.
    waits_for: String,
    slot: Option<String>,
    /// How many commits its follower has; `None` if that is not connected.
    follower_has: Option<usize>,
    /// How many commits no client waits for.
    answered: usize,
    watch: Watch,
}

fn position(commits: usize) -> Lsn {
    Lsn(commits as u64 * COMMIT_BYTES)
}

fn running(host: &Host) -> impl Iterator<Item = &Assignment> {
    let containers = host.docker.containers.values().filter(|container| container.is_running());
    containers.filter_map(|container| host.set.as_ref()?.tasks.get(&container.shown.task))
}

fn follower_duty(task: &Assignment) -> Option<&SyncDuty> {
    task.sync.as_ref().filter(|duty| duty.role.is_follower())
}

impl Postgres {
    pub(super) fn crash(&mut self) {
        (self.server, self.reports) = Default::default();
    }

    /// The agent writes the setting and observes the server, which reads a changed file a little later.
    pub(super) fn keep(&mut self, host: &Host, now: u64, rng: &mut Rng) {
        let primary = running(host).find(|task| !task.volumes.is_empty());
        self.reports.clear();
        for (task, duty) in running(host).filter_map(|task| Some((task.task, follower_duty(task)?))) {
            let stage = if self.mirrors.contains_key(&duty.mirror) { SyncStage::Following } else { SyncStage::Pending };
            self.reports.insert(task, SyncReport { round: duty.round, stage, ..SyncReport::default() });
        }
        self.server.take_if(|server| server.task != primary.map(|task| task.task));
        let Some(task) = primary else { return };
        let duty = task.sync.clone().unwrap_or_default();
        let is_released = self.released == Some(duty.round);
        if task.desired == Desired::Run {
            self.setting = if commits_wait(&duty, is_released) { follower_name(&duty) } else { String::new() };
        }
        let server = self.server.get_or_insert_with(|| Server {
            task: Some(task.task),
            waits_for: self.setting.clone(),
            answered: self.log.len(),
            ..Server::default()
        });
        if rng.chance(600) {
            server.waits_for.clone_from(&self.setting);
        }
        let slot = (duty.role != SyncRole::Alone).then(|| follower_name(&duty));
        server.follower_has.take_if(|_| server.slot != slot);
        server.slot = slot;
        self.mark += u64::from(server.slot.is_some() && now.is_multiple_of(MARK_EVERY_MS));
        let report = server.observe(&duty, is_released, self.log.len(), now);
        self.reports.extend(task.sync.as_ref().map(|_| (task.task, report)));
    }
}

impl Server {
    fn observe(&mut self, duty: &SyncDuty, is_released: bool, commits: usize, now: u64) -> SyncReport {
        let is_synchronous = self.slot.as_ref() == Some(&self.waits_for);
        let link = |has| Link { is_streaming: true, is_synchronous, flushed: position(has), replayed: position(has) };
        let reading = Reading {
            port: 5432,
            waits_for: self.waits_for.clone(),
            flushed: position(commits),
            follower: self.follower_has.map(link),
            slots: self.slot.iter().map(|name| Slot { name: name.clone(), ..Slot::default() }).collect(),
            salt: duty.password.as_ref().map(sql::salt_of),
            ..Reading::default()
        };
        let report = self.watch.observe(duty, is_released, Some(&reading), now);
        self.watch.pass_barrier(reading.flushed);
        report
    }
}

impl SyncWorld {
    /// The client reaches every server that runs, also one that is cut off.
    pub(super) fn run_databases(&mut self) -> Result<(), String> {
        for at in 0..self.agents.len() {
            if self.agents[at].postgres.server.is_none() {
                continue;
            }
            let follower_has = self.replicate(at);
            let Postgres { log, server: Some(server), .. } = &mut self.agents[at].postgres else { continue };
            server.follower_has = follower_has;
            if log.len() < server.answered + CONNECTIONS {
                log.push(self.now * 10 + at as u64);
            }
            let awaited = follower_has.filter(|_| server.slot.as_ref() == Some(&server.waits_for));
            let durable = if server.waits_for.is_empty() { log.len() } else { awaited.unwrap_or(0) };
            if durable > server.answered {
                server.answered = durable;
                self.check_commit(at, durable)?;
            }
        }
        Ok(())
    }

    /// A follower connects by the primary's address and its slot, and takes only a log that continues its own.
    fn replicate(&mut self, at: usize) -> Option<usize> {
        let primary = Some(&self.agents[at]).filter(|primary| !primary.is_isolated)?;
        let (server, set) = (primary.postgres.server.as_ref()?, primary.host.set.as_ref()?);
        let address = set.address_of(set.tasks.get(&server.task?)?);
        let (other, mirror) =
            self.agents.iter().enumerate().filter(|(_, it)| !it.is_isolated).find_map(|(other, it)| {
                let mut duties = running(&it.host).filter_map(follower_duty);
                let duty = duties.find(|duty| duty.primary == address && server.slot == Some(follower_name(duty)))?;
                Some((other, duty.mirror.clone()))
            })?;
        let log = primary.postgres.log.clone();
        let (_, own) = self.agents[other].postgres.mirrors.get_mut(&mirror).filter(|(_, own)| log.starts_with(own))?;
        let taken = log[own.len()..].iter().take(self.rng.range(0, 6) as usize);
        own.extend(taken);
        Some(own.len())
    }
}
