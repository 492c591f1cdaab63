//! Versions of State: what each one brought. A command that needs a later one than is in force is refused.

/// The newest version of State that this program understands.
pub const STATE_VERSION: u32 = 10;
/// The version of an empty State. Every log begins with `Bootstrap` and a raise to `FIRST_RELEASE` or later.
pub(crate) const FIRST_VERSION: u32 = 1;
/// The oldest version that was released. Versions below it have no rules of their own.
pub const FIRST_RELEASE: u32 = 9;
/// The version that knows the volumes without a name of each slot.
pub const SLOT_VOLUMES: u32 = 10;
/// The version that knows of data on a host that two containers would write.
pub(crate) const HOST_PATHS: u32 = 10;
/// The version whose nodes can be removed.
pub const NODE_REMOVAL: u32 = 10;
/// The version that goes by the leader's clock of the moment, and not by the latest time that one ever showed.
pub const PRESENT_WALL: u32 = 10;
/// The version in which a task that was never ready has the whole time for its start, whatever its check says meanwhile.
pub(crate) const SLOW_STARTS: u32 = 10;
/// The version that tells who had to be killed.
pub(crate) const KILLS: u32 = 10;
/// The version that knows why a node's containers find no names.
pub const NETWORK_CONDITIONS: u32 = 10;
/// The version in which another reservation makes another task.
pub(crate) const RESERVATIONS: u32 = 10;
/// The version whose releases keep the images that they began with.
pub const IMAGES: u32 = 10;
/// The version that gives a node a suffix if its name is taken.
pub(crate) const UNIQUE_NODE_NAMES: u32 = 10;
