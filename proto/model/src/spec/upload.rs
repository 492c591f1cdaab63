//! What has become of the relative paths of a Compose file, which mean files on the machine that ran ctl.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::digest::short_hash;
use crate::id::BlobDigest;
use crate::states::states;

/// A file or directory as a compressed tar archive, whose one top-level entry is `content`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    /// The path in the Compose file, such as `./html`.
    pub name: String,
    /// The digest of a secret in State; or, beginning with `sha256:`, the id of an artifact if it is too large for that.
    pub digest: String,
    /// The modification times of its files, as `shipping::times` writes them. If it is empty, a file has the time that
    /// is in the archive, or else the time at which it is unpacked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub times: String,
}

impl Upload {
    pub fn new(name: String, digest: String) -> Upload {
        Upload { name, digest, times: String::new() }
    }

    pub fn blob(&self) -> Option<BlobDigest> {
        self.artifact().is_none().then(|| BlobDigest(self.digest.clone()))
    }

    pub fn artifact(&self) -> Option<&str> {
        self.digest.starts_with("sha256:").then_some(&self.digest)
    }
}

/// What was decided for one relative path. Only ctl reads it, so that the next apply decides the same on any machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Directory {
    pub mode: DirectoryMode,
    /// A hash of the content that ctl saw when it became a volume; empty if later changes do not matter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fingerprint: String,
    /// What its volume is created with.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seed: Option<Upload>,
    /// With `Host`: the absolute path. With `Fill`, of a file: its name within the volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub path: String,
    /// With `Host`: the name of the node that has it; empty if the records of its data decide that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: String,
}

states! {
    DirectoryMode {
        /// It is uploaded with every release.
        Send = "send",
        /// It is a volume that begins with the directory's content.
        Fill = "fill",
        /// It is a volume that begins empty.
        Empty = "empty",
        /// It is a path of a node.
        Host = "host",
    }
}

impl Directory {
    pub fn of(mode: DirectoryMode) -> Directory {
        Directory { mode, fingerprint: String::new(), seed: None, path: String::new(), node: String::new() }
    }

    /// The key of the volume that the relative path `key` becomes.
    pub fn volume(&self, key: &str) -> String {
        Directory::volume_key(key, self.mode.is_volume() && !self.path.is_empty())
    }

    /// The name says whether the volume holds a single file, because a volume outlasts its project's releases.
    pub fn volume_key(key: &str, is_file: bool) -> String {
        let (name, kind) = (key.strip_prefix("./").unwrap_or(key), if is_file { "file" } else { "dir" });
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
        let plain: String = name.chars().map(|c| if is_plain(c) { c } else { '-' }).take(64).collect();
        match plain == name {
            true => format!("{kind}-{plain}"),
            false => format!("{kind}-{}.{:.6}", plain.trim_matches('-'), short_hash(&key)),
        }
    }
}

impl std::str::FromStr for DirectoryMode {
    type Err = String;
    fn from_str(text: &str) -> Result<DirectoryMode, String> {
        DirectoryMode::parse(text).ok_or_else(|| "use `send`, `fill`, `empty` or `host`".to_owned())
    }
}

impl DirectoryMode {
    pub fn is_volume(self) -> bool {
        matches!(self, DirectoryMode::Fill | DirectoryMode::Empty)
    }
}

#[cfg(test)]
mod tests {
    use super::Directory;

    #[test]
    fn two_paths_never_share_a_volume() {
        assert_eq!([false, true].map(|is_file| Directory::volume_key("./data", is_file)), ["dir-data", "file-data"]);
        let keys = ["./a/b", "./a-b", "./a.b", "../a/b", ".", ".."].map(|key| Directory::volume_key(key, false));
        assert_eq!(std::collections::BTreeSet::from_iter(&keys).len(), keys.len(), "{keys:?}");
    }
}
