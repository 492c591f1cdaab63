//! The versions of restic that Wherry can use, for the set-up of a host, the agent and the servers' advice.

/// The major and the minor number.
pub type Version = (u32, u32);

pub const VERSION_MIN: Version = (0, 14);
/// Earlier versions restore a sparse file at its full size.
pub const SPARSE_SINCE: Version = (0, 15);
/// Earlier versions replace the bytes of a link's target that are not UTF-8.
pub const RAW_LINKS_SINCE: Version = (0, 16);
/// For a host whose distribution has no suitable package.
pub const HOW_TO_UPGRADE: &str =
    "download a current version from https://restic.net, and install it as /usr/local/bin/restic";

/// Reads the output of `restic version`.
pub fn version_in(said: &str) -> Option<Version> {
    let mut numbers = said.strip_prefix("restic ")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let said = ["restic 0.9.6 compiled", "restic 0.14.0 compiled", "restic 1.0.0-dev", "usage"];
        assert_eq!(said.map(|said| version_in(said) >= Some(VERSION_MIN)), [false, true, true, false]);
    }
}
