//! The kinds of the notes and warnings of `ctl apply`, `plan` and `check`, when each is printed, and what it does
//! when a Git source deploys.

use proto::source::Unattended;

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
    PreviewWithoutLink,
    /// A preview still has a host name of production, or a second file for previews is not read.
    PreviewLikeProduction,
    /// A submodule or a Git LFS file was not fetched, and nothing uses it.
    NotFetched,
    /// It lies below a build context or an upload.
    NotFetchedButUsed,
    /// A build context or a relative path lies in such a submodule, or another try may fetch the file.
    NotFetchedButNeeded,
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
    /// The servers have kinds of their own, and have acted on them already.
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

/// When `ctl apply` prints a notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weight {
    /// Each time, and before the file's other notices. Data may be lost, or left without protection.
    Data,
    /// Each time. It is about this apply, or about something that is broken.
    Always,
    /// At once, so that there is time to press Ctrl-C, unless the last release had it too.
    Warning,
    /// After the servers' notices, unless the last release had it too.
    Minor,
}

impl NoticeKind {
    /// The match has no wildcard, so that each new kind needs a decision.
    #[rustfmt::skip]
    pub fn weight(self) -> Weight {
        use NoticeKind::*;
        use builder::NoticeKind::*;
        use compose::NoticeKind::*;
        match self {
            // A misspelt key of ours may be a backup that is never made.
            Compose(MisplacedSetting) | LocalDevice | HostPathMissing | VolumeUnmounted | VolumeReused
            | ChangesNotUploaded | DataInAnonymousVolume | NoFailover => Weight::Data,
            Compose(
                UnsetVariable | RouteRejectsRequests | SourceHostUnusable | StoredVariableOverridden | UnknownProfile
                | EnvFileIgnored,
            )
            | Build(Retried) | Obstacle | OldCluster | FlagIgnored | TakeOver | StoredVariablesUnread
            | ChangedForPreview | PreviewWithoutLink | PreviewLikeProduction | NotFetched | NotFetchedButUsed
            | NotFetchedButNeeded | UploadMayHoldSecrets | LinkNotUploaded | LoginUnreadable | RegistrySilent
            | LocalImageUnused | ImageNotRebuilt | ImagePlanned | JobImageMissing | BuildsOnNode | BasesNotPulled
            | Server | AwaitsExit | Canary | NetworkProblem | RouteProblem | RequestsFail | TaskKilled => Weight::Always,
            Compose(
                IgnoredSetting | LikelyMistake | StartFirstIgnored | LabelsWithoutRoute | LabelsWithoutJob
                | VariableWithoutValue | ValueReadAsComment | UnquotedValue | OnlyInIgnoredEnvFile
                | IgnoredEnvFileMounted | DependencyIgnored | SurprisingContent | SourceHostOverridden | NotReachable
                | JobNeverStarts | ErrorsNotWatched | BuildPrerequisite | AnonymousVolume | HomePathOnNode,
            )
            | Build(OptionIgnored | CopiesGit) | BuildUnlimited => Weight::Warning,
            Compose(
                NoEffect | Reinterpreted | NotPortable | LogsDiscarded | SocketWithoutLogins | JobFromLabels
                | Typography | DuplicateEntry | NothingToReset | InactiveProfile | DefaultRestartPolicy
                | GatewayPrerequisite | ComposeProjectLabel | LabelsNotRead | FromSource,
            ) => Weight::Minor,
        }
    }

    /// A person sees a notice and can press Ctrl-C, but nobody reads the log of an attempt that succeeds. A source that
    /// is not `is_strict` is from before some of these stopped one, and keeps deploying.
    ///
    /// The match has no wildcard, so that each new kind needs a decision.
    #[rustfmt::skip]
    pub fn unattended(self, is_strict: bool) -> Unattended {
        use NoticeKind::*;
        use builder::NoticeKind::*;
        use compose::NoticeKind::*;
        match self {
            Compose(UnsetVariable | SourceHostUnusable) | NotFetchedButNeeded | LocalDevice | Obstacle => Unattended::Stop,
            Compose(RouteRejectsRequests) | NotFetchedButUsed if is_strict => Unattended::Stop,
            Compose(
                RouteRejectsRequests | IgnoredSetting | MisplacedSetting | LikelyMistake | StartFirstIgnored
                | LabelsWithoutRoute | LabelsWithoutJob | VariableWithoutValue | ValueReadAsComment | UnquotedValue
                | StoredVariableOverridden | OnlyInIgnoredEnvFile | IgnoredEnvFileMounted | UnknownProfile
                | DependencyIgnored | SurprisingContent | SourceHostOverridden | NotReachable | JobNeverStarts | ErrorsNotWatched,
            )
            | Build(OptionIgnored) | NotFetchedButUsed | OldCluster | FlagIgnored | StoredVariablesUnread
            | HostPathMissing | VolumeUnmounted | UploadMayHoldSecrets | LinkNotUploaded | ChangesNotUploaded
            | LoginUnreadable | RegistrySilent | LocalImageUnused | ImageNotRebuilt | JobImageMissing
            | PreviewLikeProduction => Unattended::Warn,
            // What runs is what the file says, and there is nothing that a commit should correct.
            Compose(
                NoEffect | Reinterpreted | NotPortable | LogsDiscarded | SocketWithoutLogins | JobFromLabels
                | Typography | DuplicateEntry | EnvFileIgnored | NothingToReset | InactiveProfile
                | DefaultRestartPolicy | BuildPrerequisite | GatewayPrerequisite | ComposeProjectLabel
                | LabelsNotRead | FromSource | AnonymousVolume | HomePathOnNode,
            )
            | Build(Retried | CopiesGit) | NotFetched | TakeOver | ChangedForPreview | VolumeReused | BuildsOnNode
            | BuildUnlimited | BasesNotPulled | PreviewWithoutLink | ImagePlanned => Unattended::Continue,
            // These come when the release has been made, and describe the cluster and not the commit.
            Server | AwaitsExit | Canary | NetworkProblem | RouteProblem | RequestsFail | TaskKilled
            | DataInAnonymousVolume | NoFailover => Unattended::Continue,
        }
    }
}
