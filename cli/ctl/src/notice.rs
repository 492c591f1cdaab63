//! The kinds of the notes and warnings of `ctl apply`, `plan` and `check`, and what each does when a Git source deploys.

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

impl NoticeKind {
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
