//! Maps DNS names to the services of one project, and parses numeric labels.
//!
//! Pure. `zone` has one map per project; `service` has one for its Compose `links`.

use std::collections::HashMap;

/// Maps a name or alias to the service's index in the zone.
#[derive(Debug, Clone, Default)]
pub(super) struct Names {
    /// Names of one label.
    short: HashMap<Box<[u8]>, usize>,
    /// Names of several labels (`mail.example.com`).
    long: HashMap<Box<[u8]>, usize>,
}

impl Names {
    /// Adds a name for a service. If the name is taken, the first entry wins.
    pub(super) fn insert(&mut self, name: &str, service: usize) {
        let names = if name.contains('.') { &mut self.long } else { &mut self.short };
        names.entry(name.as_bytes().into()).or_insert(service);
    }

    /// Matches a suffix of `labels` to a service. Returns its index and the number of labels before the suffix.
    pub(super) fn find(&self, labels: &[&[u8]]) -> Option<(usize, usize)> {
        if !self.long.is_empty() {
            let long = |before: usize| Some((*self.long.get(labels[before..].join(&b'.').as_slice())?, before));
            // Up to two labels may precede the service: a slot (`1.mail.example`) or `_port._proto`.
            if let Some(found) = (0..labels.len().min(3)).find_map(long) {
                return Some(found);
            }
        }
        let (service, rest) = labels.split_last()?;
        Some((*self.short.get(*service)?, rest.len()))
    }

    /// Like `find`, for the name that Swarm gives to a service of a stack: `PROJECT_SERVICE`.
    pub(super) fn find_of_stack(&self, project: &[u8], labels: &[&[u8]]) -> Option<(usize, usize)> {
        let (name, rest) = labels.split_last()?;
        Some((*self.short.get(name.strip_prefix(project)?.strip_prefix(b"_")?)?, rest.len()))
    }

    /// Resolves a container name (`PROJECT-SERVICE-SLOT`) or hostname (`SERVICE-SLOT`) to service and slot. Clustered
    /// applications advertise their hostname to their peers.
    pub(super) fn find_container(&self, project: &[u8], labels: &[&[u8]]) -> Option<(usize, u32)> {
        let of = |names: &HashMap<Box<[u8]>, usize>, name: &[u8]| {
            let dash = name.iter().rposition(|byte| *byte == b'-')?;
            let (service, slot) = (&name[..dash], slot_number(&name[dash + 1..])?);
            let without_project = service.strip_prefix(project).and_then(|rest| rest.strip_prefix(b"-"));
            let found = without_project.and_then(|service| names.get(service)).or_else(|| names.get(service));
            Some((*found?, slot))
        };
        match labels {
            [name] => of(&self.short, name),
            _ if self.long.is_empty() => None,
            _ => of(&self.long, &labels.join(&b'.')),
        }
    }
}

/// A slot is counted from 1 and written without leading zeros.
pub(super) fn slot_number(label: &[u8]) -> Option<u32> {
    if label.first() == Some(&b'0') {
        return None;
    }
    decimal(label)
}

pub(super) fn decimal(label: &[u8]) -> Option<u32> {
    if label.is_empty() || !label.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(label).ok()?.parse().ok()
}
