//! What a notice about a Compose file is about. Code and tests go by the kind, and only people read the text.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeKind {
    /// A key has no meaning here, and nothing is lost without it.
    NoEffect,
    /// A setting is not honoured, so the service may not behave as its author meant.
    IgnoredSetting,
    /// One of Wherry's own keys is misspelt, or stands where it is not read.
    MisplacedSetting,
    /// A setting works, but not quite as in the tool that it was written for.
    Reinterpreted,
    /// A setting is taken as written, which is probably not what was meant.
    LikelyMistake,
    /// Docker Compose would refuse it.
    NotPortable,
    LogsDiscarded,
    SocketWithoutLogins,
    StartFirstIgnored,
    LabelsWithoutRoute,
    RouteRejectsRequests,
    JobFromLabels,
    LabelsWithoutJob,
    /// Curly quotes, a Markdown fence or the like were read as they were meant.
    Typography,
    /// An empty string was interpolated.
    UnsetVariable,
    /// A name without a value is not passed to a container, a hook or a build.
    VariableWithoutValue,
    ValueReadAsComment,
    UnquotedValue,
    DuplicateEntry,
    StoredVariableOverridden,
    EnvFileIgnored,
    OnlyInIgnoredEnvFile,
    IgnoredEnvFileMounted,
    NothingToReset,
    UnknownProfile,
    InactiveProfile,
    DependencyIgnored,
    DefaultRestartPolicy,
    /// Of a config or a secret.
    SurprisingContent,
    /// The build needs something that the machine may lack.
    BuildPrerequisite,
    /// A route needs a middleware or an entrypoint that the cluster may lack.
    GatewayPrerequisite,
    ComposeProjectLabel,
    /// Another proxy's or scheduler's labels are deliberately left alone.
    LabelsNotRead,
    JobNeverStarts,
    ErrorsNotWatched,
    AnonymousVolume,
    HomePathOnNode,
    /// An option of the project's Git source has added a route, or has left a file out.
    FromSource,
    SourceHostOverridden,
    /// Nothing would answer under a host name of the Git source.
    SourceHostUnusable,
    /// The service of a Dockerfile has neither a route nor a port.
    NotReachable,
}

impl NoticeKind {
    /// Whether the key works differently than in Compose, or not at all.
    pub fn translates(self) -> bool {
        use NoticeKind::*;
        matches!(
            self,
            NoEffect
                | IgnoredSetting
                | MisplacedSetting
                | Reinterpreted
                | LikelyMistake
                | NotPortable
                | LogsDiscarded
                | SocketWithoutLogins
                | StartFirstIgnored
                | LabelsWithoutRoute
                | RouteRejectsRequests
                | JobFromLabels
                | LabelsWithoutJob
        )
    }
}
