//! Tags a command line argument with the kind of name it takes. Set in `args`, used by `complete`.

/// What an argument is the name of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameKind {
    Services,
    /// A service, as `SERVICE=`.
    Scaled,
    /// A service or one of its slots.
    Slots,
    /// A service, a slot, a project or a node.
    Anything,
    Projects,
    Nodes,
    /// Depends on the preceding kind argument, as in `ctl describe node`.
    OfKind,
    Servers,
    Volumes,
    Jobs,
    /// A job or one of its runs.
    Runs,
    /// A project or a volume.
    Backups,
    /// A dev cluster of this user.
    DevClusters,
}

impl clap::builder::ArgExt for NameKind {}

impl NameKind {
    /// Resolves `OfKind` from the words already on the command line.
    pub fn on(self, line: &[String]) -> NameKind {
        if self != NameKind::OfKind {
            return self;
        }
        let kinds = line.iter().filter_map(|word| match word.as_str() {
            "project" | "projects" | "proj" => Some(NameKind::Projects),
            "service" | "services" | "svc" => Some(NameKind::Services),
            "task" | "tasks" | "all" => Some(NameKind::Slots),
            "job" | "jobs" => Some(NameKind::Jobs),
            "run" | "runs" => Some(NameKind::Runs),
            "node" | "nodes" | "no" => Some(NameKind::Nodes),
            "server" | "servers" => Some(NameKind::Servers),
            "volume" | "volumes" | "vol" => Some(NameKind::Volumes),
            "event" | "events" | "ev" => Some(NameKind::Anything),
            _ => None,
        });
        kinds.take(1).next().unwrap_or(NameKind::Services)
    }
}
