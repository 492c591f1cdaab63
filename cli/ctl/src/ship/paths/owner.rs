//! Chooses the owner and mode of the empty volume that stands for a directory.
//!
//! They are the directory's own, unless that could lock a service out: most directories have the owner and mode that
//! `git clone` gave them, and ctl does not know the user of an image.

use std::path::Path;

use compose::Loaded;
use proto::spec::ContainerSpec;
use shipping::tree::Ownership;

use super::found::{self, Kind, RelativePath};

const OPEN: Ownership = Ownership { uid: 0, gid: 0, mode: 0o777 };

/// A service that sees the directory.
#[derive(Debug, Clone, Copy)]
struct User {
    /// From a numeric `user`. Root counts as unknown, because it may switch to any other user.
    uid: Option<u32>,
    gid: Option<u32>,
    writes: bool,
    /// As root, it could not treat another user's directory as its own.
    is_confined: bool,
}

impl User {
    fn of(container: &ContainerSpec, writes: bool) -> User {
        let mut ids = container.user.iter().flat_map(|user| user.split(':')).map(|id| id.parse::<u32>().ok());
        let (uid, gid) = (ids.next().flatten().filter(|uid| *uid != 0), ids.next().flatten());
        let mut dropped = container.isolation.cap_drop.iter().map(|name| name.trim_start_matches("CAP_"));
        let is_confined = dropped.any(|name| matches!(name, "ALL" | "CHOWN" | "DAC_OVERRIDE" | "FOWNER"));
        User { uid, gid, writes, is_confined }
    }

    fn can_use(self, directory: Ownership) -> bool {
        let needed = if self.writes { 0o7 } else { 0o5 };
        let shift = match (self.uid == Some(directory.uid), self.gid == Some(directory.gid)) {
            (true, _) => 6,
            (false, true) => 3,
            (false, false) => 0,
        };
        (directory.mode >> shift) & needed == needed
    }
}

/// `None` if the volume belongs to root, and anyone may write to it.
pub fn of_volume(loaded: &Loaded, path: &RelativePath) -> Option<Ownership> {
    if !matches!(path.kind, Kind::EmptyDirectory | Kind::Directory) {
        return None;
    }
    let shows_it =
        |source: &str| path.absolute.starts_with(Path::new(source)) && loaded.relative_paths.contains(source);
    let users = Vec::from_iter(loaded.spec.services.values().flat_map(|service| {
        let mounts = service.container.mounts.iter().filter(|mount| mount.host_path().is_some_and(shows_it));
        mounts.map(|mount| User::of(&service.container, !mount.read_only))
    }));
    let checkout = found::ownership(&loaded.dir).map_or(0, |project| project.uid);
    Some(choose(found::ownership(&path.absolute), checkout, &users)).filter(|chosen| *chosen != OPEN)
}

/// `checkout` is the owner of the project's directory.
fn choose(directory: Option<Ownership>, checkout: u32, users: &[User]) -> Ownership {
    // Somebody has given it away and closed it, which only makes sense for the image's user.
    let is_reserved = |directory: Ownership| ![0, checkout].contains(&directory.uid) && directory.mode & 0o7 == 0;
    let suits = |directory: &Ownership| {
        let is_meant = |user: &User| user.uid.is_none() && !user.is_confined && is_reserved(*directory);
        users.iter().all(|user| user.can_use(*directory) || is_meant(user))
    };
    let writers = || users.iter().filter(|user| user.writes);
    if writers().any(|user| user.uid.is_none() && user.is_confined) && !directory.is_some_and(is_reserved) {
        return OPEN;
    }
    directory.filter(suits).unwrap_or_else(|| {
        let open = Ownership { mode: OPEN.mode, ..directory.unwrap_or(OPEN) };
        // Only the owner can change the mode, as databases do.
        let named = writers().find_map(|user| Some(Ownership { uid: user.uid?, gid: user.gid.unwrap_or(0), ..open }));
        named.filter(|named| writers().all(|user| user.uid == Some(named.uid))).unwrap_or(open)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_and_mode_are_kept_unless_they_could_lock_a_service_out() {
        let user = |name: &str| User::of(&ContainerSpec { user: Some(name.to_owned()), ..Default::default() }, true);
        let (reader, confined) = (User { writes: false, ..user("33") }, User { is_confined: true, ..user("0") });
        let owned = |(uid, gid, mode)| Ownership { uid, gid, mode };
        for (directory, users, expected) in [
            (Some((70, 71, 0o750)), &[user("70")][..], (70, 71, 0o750)),
            (Some((0, 71, 0o770)), &[user("70:71")], (0, 71, 0o770)),
            (Some((70, 71, 0o755)), &[user("70"), reader], (70, 71, 0o755)),
            (Some((70, 71, 0o700)), &[user("70:71"), reader], (70, 71, 0o777)),
            (Some((70, 71, 0o755)), &[user("33"), user("70")], (70, 71, 0o777)),
            (Some((70, 71, 0o700)), &[user("postgres")], (70, 71, 0o700)),
            (Some((1000, 1000, 0o700)), &[user("postgres")], (1000, 1000, 0o777)),
            (Some((1000, 1000, 0o755)), &[user("70:71")], (70, 71, 0o777)),
            (Some((1000, 1000, 0o755)), &[confined], (0, 0, 0o777)),
            (Some((0, 0, 0o755)), &[user("0")], (0, 0, 0o777)),
            // macOS and Windows.
            (None, &[user("postgres")], (0, 0, 0o777)),
            (None, &[user("70:71")], (70, 71, 0o777)),
        ] {
            assert_eq!(choose(directory.map(owned), 1000, users), owned(expected), "{directory:?} {users:?}");
        }
    }
}
