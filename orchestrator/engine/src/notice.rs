//! The notices that servers give for an apply, and what each kind does when a Git source deploys.

use proto_model::digest::hash_u64;
use proto_model::source::Unattended;
use std::collections::BTreeSet;

/// The hashes of notices that a project keeps. Any further notice is shown at each apply.
pub const NOTICES_KEPT: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    /// A service gets other data or none where it has had some.
    OtherData,
    /// A service has left the file, and its data has no successor.
    DataOfLeftover,
    /// A service that has left the file would still get requests that the file sends elsewhere.
    RouteOfLeftover,
    /// The node's agent is from before sources had warnings, and this source depends on what it lacks.
    AgentTooOld,
    /// The same for a source from that time.
    AgentOld,
    /// A volume starts empty, although its data may be on a node that has not been seen since a restore.
    DataAway,
    /// Data that no service used has been deleted behind the cluster's back.
    DataDeleted,
    CopiesEnded,
    NetworkChanged,
    /// An agent or the cluster is too old for a setting, or a job has no node.
    SettingIgnored,
    Leftover,
    DuplicateRoute,
    RouteProblem,
    CopyProblem,
    MigrationOutdated,
    /// Where a service finds its data, or what protects them.
    AboutData,
    /// What happens in this release.
    Information,
    /// What follows from a setting, and is so in each release. If the API gives it, it must depend on the spec alone,
    /// since its hash is part of the command, which a retry must repeat.
    Reminder,
    /// A default was filled in, or the spec was adapted to a preview.
    Adapted,
    Advice,
}

impl NoticeKind {
    /// The match has no wildcard, so that each new kind needs a decision.
    pub fn unattended(self) -> Unattended {
        use NoticeKind::*;
        match self {
            OtherData | DataAway | DataOfLeftover | RouteOfLeftover | AgentTooOld => Unattended::Stop,
            AgentOld | DataDeleted | CopiesEnded | NetworkChanged | SettingIgnored => Unattended::Warn,
            // `ctl why` finds these in State, and so shows them for exactly as long as they hold.
            Leftover | DuplicateRoute | RouteProblem | CopyProblem | MigrationOutdated => Unattended::Continue,
            AboutData | Information | Reminder | Adapted | Advice => Unattended::Continue,
        }
    }

    /// These come first, and are shown at each apply to which they apply.
    fn is_about_data(self) -> bool {
        use NoticeKind::*;
        matches!(
            self,
            OtherData
                | DataOfLeftover
                | DataAway
                | DataDeleted
                | CopiesEnded
                | CopyProblem
                | MigrationOutdated
                | AboutData
        )
    }
}

/// In the order in which they are shown.
#[derive(Debug, Default)]
pub struct Notices {
    all: Vec<(NoticeKind, String)>,
    /// Hashes of what ctl and the API have said already.
    said: BTreeSet<u64>,
}

impl Notices {
    pub fn after(said: BTreeSet<u64>) -> Notices {
        Notices { all: Vec::new(), said }
    }

    pub fn is_said(&self, text: &str) -> bool {
        self.said.contains(&hash_u64(&text))
    }

    /// Hashes of the notices that the next apply need not repeat.
    pub fn known(&self) -> impl Iterator<Item = u64> {
        let own = self.all.iter().filter(|(kind, _)| matches!(kind, NoticeKind::Reminder | NoticeKind::Leftover));
        own.map(|(_, text)| hash_u64(text)).chain(self.said.iter().copied())
    }

    /// Puts the notices about data first, and keeps each text once.
    pub fn tidy(&mut self) {
        self.all.sort_by_key(|(kind, _)| !kind.is_about_data());
        let mut seen = BTreeSet::new();
        self.all.retain(|(_, text)| seen.insert(text.clone()));
    }

    /// The API's notices around those of the engine, which has its own about data first.
    pub fn around(&self, of_engine: Vec<String>) -> Vec<String> {
        let own = |is_first: bool| self.all.iter().filter(move |(kind, _)| kind.is_about_data() == is_first);
        let texts = |is_first| own(is_first).map(|(_, text)| text.clone());
        let mut seen = BTreeSet::new();
        texts(true).chain(of_engine).chain(texts(false)).filter(|text| seen.insert(text.clone())).collect()
    }

    pub fn add(&mut self, kind: NoticeKind, texts: impl IntoIterator<Item = String>) {
        self.all.extend(texts.into_iter().map(|text| (kind, text)));
    }

    pub fn that(&self, choice: Unattended) -> impl Iterator<Item = &(NoticeKind, String)> {
        self.all.iter().filter(move |(kind, _)| kind.unattended() == choice)
    }

    pub fn texts(&self) -> Vec<String> {
        self.all.iter().map(|(_, text)| text.clone()).collect()
    }
}
