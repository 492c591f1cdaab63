//! The pools of bytes that all projects share. Each has a limit on its sum and a share for each project, both of which
//! an admin can change.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pool {
    /// Configs, secrets and small uploads, which every server keeps in memory.
    Files,
    /// The secrets of tasks, which their nodes keep in memory.
    MountedSecrets,
    /// Shipped images and large uploads, which nodes keep on disk.
    Images,
    /// What clients of the discovery APIs register, which is sent to every node.
    Registrations,
}

impl Pool {
    pub const ALL: [Pool; 4] = [Pool::Files, Pool::MountedSecrets, Pool::Images, Pool::Registrations];

    pub fn as_str(self) -> &'static str {
        match self {
            Pool::Files => "files",
            Pool::MountedSecrets => "mounted-secrets",
            Pool::Images => "images",
            Pool::Registrations => "registrations",
        }
    }

    /// The bytes that one project may use.
    pub const fn default_share(self) -> u64 {
        match self {
            Pool::Files => 16 << 20,
            Pool::MountedSecrets => 128 << 20,
            Pool::Images => 200 << 30,
            Pool::Registrations => 1 << 20,
        }
    }

    /// The bytes that all projects together may use.
    pub const fn default_limit(self) -> u64 {
        8 * self.default_share()
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Pool {
    type Err = String;

    fn from_str(text: &str) -> Result<Pool, String> {
        let unknown = || format!("there is no such pool; the pools are {}", Pool::ALL.map(Pool::as_str).join(", "));
        Pool::ALL.into_iter().find(|pool| pool.as_str() == text).ok_or_else(unknown)
    }
}
