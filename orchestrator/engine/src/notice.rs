//! The notices that servers give for an apply, and what each kind does when a Git source deploys.

use proto_model::source::Unattended;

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
    /// Where a service finds its data, or how it is updated.
    Information,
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
            Information | Adapted | Advice => Unattended::Continue,
        }
    }
}

/// In the order in which they are shown.
#[derive(Debug, Default)]
pub struct Notices(Vec<(NoticeKind, String)>);

impl Notices {
    pub fn add(&mut self, kind: NoticeKind, texts: impl IntoIterator<Item = String>) {
        self.0.extend(texts.into_iter().map(|text| (kind, text)));
    }

    pub fn that(&self, choice: Unattended) -> impl Iterator<Item = &(NoticeKind, String)> {
        self.0.iter().filter(move |(kind, _)| kind.unattended() == choice)
    }

    pub fn texts(&self) -> Vec<String> {
        self.0.iter().map(|(_, text)| text.clone()).collect()
    }
}
