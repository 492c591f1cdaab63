//! What can happen in the simulation of data. Each kind is counted only when it had an effect.

use crate::sim::seen::Kind;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    // Edits of the file that the cluster has accepted.
    KeyRenamed,
    NameChanged,
    MadeExternal,
    MountAdded,
    MountDropped,
    MountShared,
    PathMounted,
    ServiceRenamed,
    ImageChanged,
    Constrained,
    // Commands that the cluster has accepted.
    Scaled,
    Stopped,
    Undone,
    Drained,
    Deleted,
    DeletedWithData,
    CopyChosen,
    EmptyChosen,
    CopyAbandoned,
    CopyRemoved,
    RemovalForced,
    Recovered,
    PurgeAsked,
    VolumeShared,
    WriterAllowed,
    // What happens on hosts.
    NodeLost,
    NodeReturned,
    Pruned,
    DataLost,
    ForeignWriter,
    ForeignTwin,
    // What the cluster does about it.
    ApplyRefused,
    CommandRefused,
    FoundDataUsed,
    PruneSpared,
    BlockedByLoss,
    BlockedByWriter,
    VolumeDeleted,
    Purged,
    DeletionRefused,
    RanAtTheEnd,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        let edits = [KeyRenamed, NameChanged, MadeExternal, MountAdded, MountDropped, MountShared, PathMounted];
        let services = [ServiceRenamed, ImageChanged, Constrained, Scaled, Stopped, Undone, Drained, Deleted];
        let volumes = [DeletedWithData, CopyChosen, EmptyChosen, CopyAbandoned, CopyRemoved, RemovalForced];
        let hosts = [VolumeShared, WriterAllowed, NodeLost, NodeReturned, Pruned, DataLost, ForeignWriter, ForeignTwin];
        let refusals = [ApplyRefused, CommandRefused, FoundDataUsed, PruneSpared, BlockedByLoss, BlockedByWriter];
        let results = [Recovered, PurgeAsked, VolumeDeleted, Purged, DeletionRefused, RanAtTheEnd];
        edits.into_iter().chain(services).chain(volumes).chain(hosts).chain(refusals).chain(results)
    }
}
