//! Manifest diagnostics with source positions: errors (`Problem`) and warnings (`Notice`).
//!
//! Produced throughout `manifest`, printed by the commands.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::notice_kind::NoticeKind;

/// Maximum errors reported per manifest; the rest are only counted.
pub const PROBLEMS_KEPT: usize = 100;

/// The error limit of `ctl check`. Beyond it, only errors are listed, without per-key verdicts.
pub const PROBLEMS_KEPT_BY_CHECK: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The file as the user named it.
    pub file: Arc<str>,
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub col: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.col)
    }
}

/// Why a manifest is refused. Shown as `file:line:col: message` and, on a second line, `  hint: ...`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub struct Problem {
    /// The file as the user named it.
    pub path: String,
    /// Line, from 1; 0 when the trouble is the file as a whole, and then neither line nor column is shown.
    pub line: u32,
    /// Column in characters, from 1.
    pub col: u32,
    pub message: String,
    pub hint: Option<String>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 if self.path.is_empty() => f.write_str(&self.message)?,
            0 => write!(f, "{}: {}", self.path, self.message)?,
            line => write!(f, "{}:{}:{}: {}", self.path, line, self.col, self.message)?,
        }
        match &self.hint {
            Some(hint) => write!(f, "\n  hint: {hint}"),
            None => Ok(()),
        }
    }
}

/// A warning or note that does not block the manifest. Shown as `file:line:col: text`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notice {
    /// The file as the user named it.
    pub file: Arc<str>,
    /// Line, from 1; 0 when it is about the file as a whole.
    pub line: u32,
    /// Column in characters, from 1.
    pub col: u32,
    pub text: String,
    pub kind: NoticeKind,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file, self.text),
            line => write!(f, "{}:{line}:{}: {}", self.file, self.col, self.text),
        }
    }
}

/// Maximum service names listed in one grouped notice.
const SERVICES_SHOWN: usize = 8;

/// Collects notices while a manifest is loaded.
#[derive(Debug, Default)]
pub struct Notices {
    all: Vec<RankedNotice>,
    /// The service that is being read.
    service: Option<Arc<str>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankedNotice {
    /// The file's index, for sorting.
    rank: u16,
    notice: Notice,
    service: Option<Arc<str>>,
}

/// The same notice for several services.
struct Group {
    first: Notice,
    /// The text without the `services.NAME.` prefix.
    shared: String,
    has_others: bool,
    services: Vec<Arc<str>>,
}

// === impl Notices ===

impl Notices {
    /// Sets the service to which subsequent notices belong.
    pub fn about(&mut self, service: Option<&str>) {
        self.service = service.map(Arc::from);
    }

    pub fn add(&mut self, rank: u16, notice: Notice) {
        self.all.push(RankedNotice { rank, notice, service: self.service.clone() });
    }

    /// All notices, sorted by position.
    pub fn each(mut self) -> Vec<Notice> {
        self.all.sort();
        self.all.dedup_by(|a, b| a.notice == b.notice);
        self.all.into_iter().map(|noted| noted.notice).collect()
    }

    /// The notices sorted by position. One that repeats across services appears once, at its first position.
    pub fn summary(mut self) -> Vec<Notice> {
        self.all.sort();
        let mut groups: Vec<Group> = Vec::new();
        let mut places: BTreeMap<(String, Option<Arc<str>>), usize> = BTreeMap::new();
        for RankedNotice { notice, service, .. } in self.all {
            let shared = match &service {
                Some(name) => {
                    notice.text.replace(&format!("services.{name}."), "").replace(&format!("`jobs.{name}."), "`")
                }
                None => notice.text.clone(),
            };
            // Notices that belong to no service are not grouped.
            let place = (shared.clone(), service.is_none().then(|| notice.to_string().into()));
            let index = *places.entry(place).or_insert(groups.len());
            match groups.get_mut(index) {
                None => groups.push(Group {
                    first: notice,
                    shared,
                    has_others: false,
                    services: service.into_iter().collect(),
                }),
                Some(group) => {
                    group.has_others |= group.first != notice;
                    group.services.extend(service.filter(|name| !group.services.contains(name)));
                }
            }
        }
        groups.into_iter().map(Group::notice).collect()
    }
}

// === impl Group ===

impl Group {
    fn notice(self) -> Notice {
        if !self.has_others || self.services.len() < 2 {
            return self.first;
        }
        let mut names = self.services[..self.services.len().min(SERVICES_SHOWN)].join(", ");
        if let Some(more) = self.services.len().checked_sub(SERVICES_SHOWN).filter(|more| *more > 0) {
            names.push_str(&format!(" and {more} more"));
        }
        Notice { text: format!("{} ({names})", self.shared), ..self.first }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_of_several_services_stands_once() {
        let mut notices = Notices::default();
        let mut add = |service: Option<&str>, line: u32, text: &str| {
            notices.about(service);
            notices.add(0, Notice { file: "f".into(), line, col: 1, text: text.into(), kind: NoticeKind::NoEffect });
        };
        add(Some("web"), 9, "`services.web.attach` has no effect");
        add(Some("db"), 4, "`services.db.attach` has no effect");
        add(Some("db"), 5, "only here: `services.db.x`");
        add(Some("web"), 2, "the same value");
        add(Some("db"), 2, "the same value");
        add(None, 1, "of the file");
        add(None, 3, "of the file");
        let said: Vec<String> = notices.summary().iter().map(ToString::to_string).collect();
        let want = [
            "f:1:1: of the file",
            "f:2:1: the same value",
            "f:3:1: of the file",
            "f:4:1: `attach` has no effect (db, web)",
            "f:5:1: only here: `services.db.x`",
        ];
        assert_eq!(said, want);
    }
}
