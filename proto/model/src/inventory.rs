//! A node's inventory: the volumes and host paths that it really has, and the foreign containers that use them.
//!
//! Data is identified by its *name* on a node: a volume's name in Docker, or an absolute host path. The two cannot
//! collide, because only a path begins with a slash. A container is *foreign* unless it is a task of this node.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use crate::command;
use crate::hint::CommandLine;
use crate::revision::Wall;
use crate::spec::is_default;

/// In `DataCheck::allowed_writers`: every container.
pub const ANY_WRITER: &str = "*";

/// Whether the name of some data is a host path.
pub fn is_path(name: &str) -> bool {
    name.starts_with('/')
}

/// What is at a host path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    Absent,
    Empty,
    /// It has files, or that cannot be ruled out.
    Data,
}

/// The name of some data for a sentence: ``volume `shop_data` `` or ``host path `/srv/db` ``.
pub fn describe(name: &str) -> String {
    format!("{} `{name}`", if is_path(name) { "host path" } else { "volume" })
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Inventory {
    /// The names that the servers asked for. The node looked for each after the question, so one that is not in
    /// `found` does not exist there.
    pub asked: BTreeSet<String>,
    /// What exists of `asked`, and as many other named volumes as `INVENTORY_EXTRA_MAX_BYTES` allows.
    pub found: BTreeMap<String, Found>,
    /// The number of named volumes that did not fit.
    pub unlisted: u32,
    pub compose: Vec<ComposeContainer>,
}

impl Inventory {
    /// Whether the node has looked for this name and does not have it.
    pub fn lacks(&self, name: &str) -> bool {
        self.asked.contains(name) && !self.found.contains_key(name)
    }

    /// The containers that Docker Compose has for a project.
    pub fn compose_of<'a>(&'a self, project: &'a str) -> impl Iterator<Item = &'a ComposeContainer> {
        self.compose.iter().filter(move |container| container.project == project)
    }
}

/// A volume or host path that exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Found {
    /// The project of this cluster that created the volume, according to its labels; empty if none did.
    pub project: String,
    /// The Docker Compose project that created the volume; empty if none did.
    pub compose_project: String,
    /// The volume has labels. One that Docker creates on the fly for `docker run -v` has none.
    pub labelled: bool,
    pub created_at: Option<Wall>,
    /// It is known to have no files.
    pub is_empty: bool,
    /// Of a host path: tells this directory from another at the same path, and survives a reboot. Otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directory_id: u64,
    /// Its driver keeps the data outside the node, as NFS does.
    pub is_remote: bool,
    /// Foreign containers that mount it, those that write first, at most `INVENTORY_USERS_MAX`.
    pub users: Vec<ForeignUser>,
}

impl Found {
    /// The `directory_id` to remember; 0 if there are no files to lose.
    pub fn id_with_files(&self) -> u64 {
        if self.is_empty { 0 } else { self.directory_id }
    }

    /// Whether this is another directory than the one that had files, and is empty: the mount point of a disk that is
    /// not mounted, or one that was created again. A directory that its own service has emptied keeps its id.
    pub fn is_empty_in_place_of(&self, directory_id: u64) -> bool {
        self.is_empty && directory_id != 0 && ![0, directory_id].contains(&self.directory_id)
    }

    /// Whether a running foreign container can write to it, even one that an admin has allowed.
    pub fn has_running_writer(&self) -> bool {
        self.users.iter().any(|user| user.running && user.writes)
    }

    /// The name of a running foreign container that can write to it and is not among `allowed`.
    pub fn foreign_writer(&self, allowed: &BTreeSet<String>) -> Option<&str> {
        let is_allowed = |user: &ForeignUser| allowed.contains(&user.name) || allowed.contains(ANY_WRITER);
        self.users.iter().find(|user| user.running && user.writes && !is_allowed(user)).map(|user| user.name.as_str())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForeignUser {
    /// The container's name.
    pub name: String,
    pub running: bool,
    pub writes: bool,
}

/// A container of a Docker Compose service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ComposeContainer {
    pub name: String,
    pub project: String,
    pub service: String,
    /// Compose's number of the replica, from 1.
    pub number: u32,
    pub running: bool,
    /// A take-over has renamed it and switched its restart policy off.
    pub retired: bool,
    /// Its volumes and host paths, from the path in the container to the name of the data.
    pub mounts: BTreeMap<String, String>,
}

/// The end of a retired container's name, if it did not run when it was retired.
pub const WAS_STOPPED: &str = ".stopped";

impl ComposeContainer {
    pub fn was_stopped(&self) -> bool {
        if self.retired { self.name.ends_with(WAS_STOPPED) } else { !self.running }
    }
}

/// What must be true of some data before a task's container is created or started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct DataCheck {
    pub name: String,
    /// What operators call it in commands: `PROJECT/NAME`.
    pub title: String,
    /// The node has had it, so it must not be created again.
    pub must_exist: bool,
    /// The volume had labels, so one without labels is another volume of the same name.
    pub labelled: bool,
    /// The host path had files, in the directory of this id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directory_id: u64,
    /// The task writes to it, so no foreign container may.
    pub exclusive: bool,
    /// Names of foreign containers that an admin has accepted as writers.
    pub allowed_writers: BTreeSet<String>,
    /// It is an anonymous volume, which the container mounts only if its image or manifest still asks for one.
    pub anonymous: bool,
    /// It has a standby copy, so the servers refuse to go on without its data.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_standby: bool,
    /// It is older than its copies, so no container may run on it until an operator has chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_reverted: bool,
}

/// Between the name of a volume and a time, in the name of the volume that keeps its content after a replacement.
pub const PREVIOUS: &str = ".previous-";

/// Between the name of a volume and a revision, in the name of the volume that keeps its content after a deletion.
pub const DELETED: &str = ".deleted-";

/// For the name of a volume that keeps another's content: the name of that one, and `PREVIOUS` or `DELETED`.
pub fn set_aside_from(name: &str) -> Option<(&str, &'static str)> {
    let cuts = [PREVIOUS, DELETED].into_iter().filter_map(|mark| Some((name.rsplit_once(mark)?, mark)));
    let ((original, stamp), mark) = cuts.max_by_key(|((original, _), _)| original.len())?;
    let digits = stamp.trim_start_matches("standby-");
    let is_stamp = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    (is_stamp && !is_path(name)).then_some((original, mark))
}

/// Whether Docker chose a volume's name.
pub fn is_generated_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit())
}

/// How to return a project to Docker Compose without containers from a take-over. Compose would start empty on a host
/// that lacks the data, and does not find anonymous volumes.
pub fn leaving_by_hand(ctl: &CommandLine, project: &str) -> String {
    format!(
        "to go back to Compose, first list the project's data with `{}`. Move all of it to one node, and name any \
         anonymous volumes in the file. Then run `{}`. Finally, run `docker compose up -d --force-recreate` on that \
         node",
        command!("{} volume list -p {}", ctl, project),
        command!("{} delete project {}", ctl, project)
    )
}
