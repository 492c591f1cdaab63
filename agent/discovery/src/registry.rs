//! What this node's tasks have registered, and how often they may change it. Pure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto_model::discovery::{
    DiscoveryApi, REGISTRATION_BYTES_PER_TASK_MAX, REGISTRATIONS_PER_TASK_MAX, Registration, Registrations,
    is_within_limits,
};
use proto_model::id::TaskId;
use serde::{Deserialize, Serialize};

use crate::listing::QUALIFIED_SUFFIX;
use crate::message::{Change, Refusal};

/// Each change enters the servers' log. A task may make so many at once, and then one each `CHANGE_EVERY`.
pub const CHANGES_AT_ONCE: u32 = 32;
pub const CHANGE_EVERY: Duration = Duration::from_secs(5);
const NAME_MAX_BYTES: usize = 255;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Registry {
    tasks: BTreeMap<TaskId, Vec<Entry>>,
    /// When each task may make `CHANGES_AT_ONCE` changes again.
    #[serde(skip)]
    rested_at: BTreeMap<TaskId, Instant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    registration: Registration,
    /// Of the process that made it.
    incarnation: u32,
}

impl Registry {
    pub fn of(&self, task: TaskId) -> Vec<Registration> {
        self.tasks.get(&task).into_iter().flatten().map(|entry| entry.registration.clone()).collect()
    }

    pub fn all(&self) -> Registrations {
        self.tasks.keys().map(|task| (*task, self.of(*task))).collect()
    }

    pub fn bytes(&self, counts: impl Fn(TaskId) -> bool) -> usize {
        self.tasks.iter().filter(|(task, _)| counts(**task)).map(|(_, entries)| bytes_of(entries)).sum()
    }

    /// `stays` also gets the incarnation that registered. Returns whether anything was removed.
    pub fn retain(&mut self, stays: impl Fn(TaskId, DiscoveryApi, u32) -> bool) -> bool {
        let mut removed = 0;
        self.tasks.retain(|task, entries| {
            removed += entries.extract_if(.., |entry| !stays(*task, entry.registration.api, entry.incarnation)).count();
            !entries.is_empty()
        });
        removed > 0
    }

    /// Returns whether anything differs now. A repetition, such as a heartbeat, is free. `room` is by how many bytes
    /// the task's registrations may grow.
    pub fn apply(
        &mut self,
        task: TaskId,
        incarnation: u32,
        change: Change,
        room: usize,
        now: Instant,
    ) -> Result<bool, Refusal> {
        let before = self.tasks.get(&task).map_or(&[][..], Vec::as_slice);
        let mut entries = before.to_vec();
        let is_removal = matches!(change, Change::Remove(..));
        if let Change::Register(new) = &change {
            check_name(&new.name)?;
            // A process that crashed has not deregistered, and its successor may choose another id.
            entries.retain(|old| old.registration.api != new.api || old.incarnation >= incarnation);
        }
        match change {
            Change::Remove(api, id) => entries.retain(|old| old.key() != (api, &id)),
            Change::Register(registration) | Change::Update(registration) => {
                let new = Entry { registration, incarnation };
                entries.retain(|old| old.key() != new.key());
                entries.insert(entries.partition_point(|old| old.key() < new.key()), new);
            }
        }
        if entries == before {
            return Ok(false);
        }
        check_size(&entries)?;
        if bytes_of(&entries) > bytes_of(before) + room {
            return Err(Refusal::invalid(
                "this node has reached its size limit for this project's service registrations; use fewer tags \
                 and less metadata",
            ));
        }
        // A task that shuts down must be able to leave, and each removal needs a registration first.
        if !is_removal {
            self.count_change(task, now)?;
        }
        self.tasks.insert(task, entries);
        self.tasks.retain(|_, entries| !entries.is_empty());
        Ok(true)
    }

    fn count_change(&mut self, task: TaskId, now: Instant) -> Result<(), Refusal> {
        self.rested_at.retain(|_, at| *at > now);
        let rested_at = self.rested_at.entry(task).or_insert(now);
        if *rested_at + CHANGE_EVERY > now + CHANGE_EVERY * CHANGES_AT_ONCE {
            let seconds = CHANGE_EVERY.as_secs();
            return Err(Refusal::too_many(format!(
                "this task changes its registrations too often; retry in {seconds} s"
            )));
        }
        *rested_at += CHANGE_EVERY;
        Ok(())
    }
}

impl Entry {
    fn key(&self) -> (DiscoveryApi, &String) {
        (self.registration.api, &self.registration.id)
    }
}

fn bytes_of(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.registration.bytes()).sum()
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() || name.len() > NAME_MAX_BYTES || name.contains(|c: char| c.is_control() || c == '/') {
        return Err(Refusal::invalid(format!(
            "a service name must be 1 to {NAME_MAX_BYTES} bytes long, and must not contain `/` or control \
             characters"
        )));
    }
    if name.to_ascii_lowercase().ends_with(QUALIFIED_SUFFIX) {
        return Err(Refusal::invalid(format!(
            "names that end in `{QUALIFIED_SUFFIX}` are reserved for the services of other projects; choose \
             another name"
        )));
    }
    Ok(())
}

fn check_size(entries: &[Entry]) -> Result<(), Refusal> {
    if is_within_limits(&Vec::from_iter(entries.iter().map(|entry| entry.registration.clone()))) {
        return Ok(());
    }
    Err(Refusal::invalid(format!(
        "a task can have at most {REGISTRATIONS_PER_TASK_MAX} registrations, with at most \
         {REGISTRATION_BYTES_PER_TASK_MAX} bytes in total; deregister a service, or use fewer tags and less \
         metadata"
    )))
}
