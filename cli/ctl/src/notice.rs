//! The kinds of the notes and warnings of `ctl apply`, `plan` and `check`, and which of them stop a Git source.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    Compose(compose::NoticeKind),
    Build(builder::NoticeKind),
    /// It would refuse an apply that waits, but this is a plan or has `--no-wait`.
    Obstacle,
    OldCluster,
    FlagIgnored,
    TakeOver,
    StoredVariablesUnread,
    ChangedForPreview,
    /// The commit has submodules, whether or not they are used.
    EmptySubmodules,
    /// A build context or a relative path lies in one.
    SubmoduleUsed,
    LfsPointers,
    /// A volume's `device` is in the project's directory, which no node has.
    LocalDevice,
    HostPathMissing,
    VolumeUnmounted,
    VolumeReused,
    UploadMayHoldSecrets,
    LinkNotUploaded,
    ChangesNotUploaded,
    BuildsOnNode,
    BuildUnlimited,
    BasesNotPulled,
    LoginUnreadable,
    RegistrySilent,
    LocalImageUnused,
    ImageNotRebuilt,
    /// A plan says what an apply would build or upload.
    ImagePlanned,
    JobImageMissing,
    /// Servers send their notices as text.
    Server,
    AwaitsExit,
    Canary,
    NetworkProblem,
    RouteProblem,
    RequestsFail,
    TaskKilled,
    DataInAnonymousVolume,
    NoFailover,
}

impl NoticeKind {
    /// A person sees such a notice and presses Ctrl-C. Nobody reads the log of an attempt that succeeds.
    ///
    /// The match has no wildcard, so that each new kind needs a decision.
    #[rustfmt::skip]
    pub fn stops_source(self) -> bool {
        use NoticeKind::*;
        use builder::NoticeKind::*;
        use compose::NoticeKind::*;
        match self {
            Compose(UnsetVariable) | SubmoduleUsed | LocalDevice => true,
            Compose(
                NoEffect | IgnoredSetting | MisplacedSetting | Reinterpreted | LikelyMistake | NotPortable
                | LogsDiscarded | SocketWithoutLogins | StartFirstIgnored | LabelsWithoutRoute
                | RouteRejectsRequests | JobFromLabels | LabelsWithoutJob | Typography
                | VariableWithoutValue | ValueReadAsComment | UnquotedValue | DuplicateEntry
                | StoredVariableOverridden | EnvFileIgnored | OnlyInIgnoredEnvFile | IgnoredEnvFileMounted
                | NothingToReset | UnknownProfile | InactiveProfile | DependencyIgnored
                | DefaultRestartPolicy | SurprisingContent | BuildPrerequisite | GatewayPrerequisite
                | ComposeProjectLabel | LabelsNotRead | JobNeverStarts | ErrorsNotWatched
                | AnonymousVolume | HomePathOnNode,
            ) => false,
            Build(OptionIgnored | Retried | CopiesGit) => false,
            Obstacle | OldCluster | FlagIgnored | TakeOver | StoredVariablesUnread | ChangedForPreview
            | EmptySubmodules | LfsPointers | HostPathMissing | VolumeUnmounted | VolumeReused
            | UploadMayHoldSecrets | LinkNotUploaded | ChangesNotUploaded | BuildsOnNode | BuildUnlimited
            | BasesNotPulled | LoginUnreadable | RegistrySilent | LocalImageUnused | ImageNotRebuilt
            | ImagePlanned | JobImageMissing => false,
            // These come when the release has been made, so they cannot stop it.
            Server | AwaitsExit | Canary | NetworkProblem | RouteProblem | RequestsFail | TaskKilled
            | DataInAnonymousVolume | NoFailover => false,
        }
    }
}
