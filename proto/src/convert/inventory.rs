//! Protobuf conversions for a node's inventory, and for the checks on a task's data.

use super::{ConvertError, list_from, list_to};
use crate::inventory::{ComposeContainer, DataCheck, ForeignUser, Found, Inventory};
use crate::revision::Wall;
use crate::v1;

mirror!(ForeignUser { name: same, running: same, writes: same });
mirror!(ComposeContainer {
    name: same,
    project: same,
    service: same,
    number: same,
    running: same,
    retired: same,
    mounts: same,
});
mirror!(DataCheck {
    name: same,
    title: same,
    must_exist: same,
    labelled: same,
    directory_id: same,
    exclusive: same,
    allowed_writers: set,
    anonymous: same,
    has_standby: same,
    is_reverted: same,
});

impl From<&Inventory> for v1::DataInventory {
    fn from(inventory: &Inventory) -> Self {
        v1::DataInventory {
            asked: inventory.asked.iter().cloned().collect(),
            found: super::map_to(&inventory.found),
            unlisted: inventory.unlisted,
            compose: list_to(&inventory.compose),
        }
    }
}

impl TryFrom<v1::DataInventory> for Inventory {
    type Error = ConvertError;
    fn try_from(wire: v1::DataInventory) -> Result<Self, ConvertError> {
        Ok(Inventory {
            asked: wire.asked.into_iter().collect(),
            found: super::map_from("found", wire.found)?,
            unlisted: wire.unlisted,
            compose: list_from("compose", wire.compose)?,
        })
    }
}

impl From<&Found> for v1::FoundData {
    fn from(found: &Found) -> Self {
        v1::FoundData {
            project: found.project.clone(),
            compose_project: found.compose_project.clone(),
            labelled: found.labelled,
            created_at_unix_ms: found.created_at.map(|at| at.0),
            is_empty: found.is_empty,
            directory_id: found.directory_id,
            is_remote: found.is_remote,
            users: list_to(&found.users),
        }
    }
}

impl TryFrom<v1::FoundData> for Found {
    type Error = ConvertError;
    fn try_from(wire: v1::FoundData) -> Result<Self, ConvertError> {
        Ok(Found {
            project: wire.project,
            compose_project: wire.compose_project,
            labelled: wire.labelled,
            created_at: wire.created_at_unix_ms.map(Wall),
            is_empty: wire.is_empty,
            directory_id: wire.directory_id,
            is_remote: wire.is_remote,
            users: list_from("users", wire.users)?,
        })
    }
}
