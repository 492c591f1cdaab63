//! Which Docker a private engine is: its version and its image store.
//!
//! `WHERRY_ENGINE=installed|classic|containerd` makes every private engine of a run that kind.

use std::path::PathBuf;

use serde_json::Value;

/// The oldest version that `tests/unpack-docker` may have unpacked.
const RECENT_VERSION: u32 = 28;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EngineKind {
    /// The `dockerd` of this machine, with the classic image store. On Debian 12 that is 20.10.
    Installed,
    /// Docker 28 with the classic image store, which a host keeps when it is upgraded.
    Classic,
    /// Docker 28 with the containerd image store, which is the default of a fresh Docker 29.
    Containerd,
}

/// The engines of a test's hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engines {
    /// Docker 28 and the installed Docker, in turns.
    ClassicStore,
    /// The containerd store first, then both classic ones. An image that was loaded has another id in each store.
    Mixed,
}

impl Engines {
    /// The kind of the host at that index.
    pub fn kind(self, at: usize) -> EngineKind {
        match self {
            Engines::ClassicStore => [EngineKind::Classic, EngineKind::Installed][at % 2],
            Engines::Mixed => [EngineKind::Containerd, EngineKind::Classic, EngineKind::Installed][at % 3],
        }
    }
}

impl EngineKind {
    /// This kind, unless the environment forces another.
    pub(super) fn or_forced(self) -> EngineKind {
        match std::env::var("WHERRY_ENGINE").unwrap_or_default().as_str() {
            "" => self,
            "installed" => EngineKind::Installed,
            "classic" => EngineKind::Classic,
            "containerd" => EngineKind::Containerd,
            other => panic!("WHERRY_ENGINE={other}: use installed, classic or containerd"),
        }
    }

    /// The directory of its programs, if they are not the installed ones.
    pub(super) fn programs(self) -> Option<PathBuf> {
        (self != EngineKind::Installed).then(|| {
            let programs = super::cache().join("wherry-docker");
            assert!(programs.is_dir(), "there is no {}: run tests/unpack-docker", programs.display());
            programs
        })
    }

    /// Checks an engine's answer to `GET /info`: a test of Docker 28 counts only if it met Docker 28.
    #[track_caller]
    pub(super) fn assert_is(self, info: &Value) {
        let version = info["ServerVersion"].as_str().expect("an engine has a version");
        let major: u32 = version.split('.').next().and_then(|major| major.parse().ok()).expect("a version");
        assert!(self == EngineKind::Installed || major >= RECENT_VERSION, "{self:?} is Docker {version}");
        let status = info["DriverStatus"].to_string();
        let has_containerd_store = status.contains("io.containerd.snapshotter");
        assert_eq!(has_containerd_store, self == EngineKind::Containerd, "{self:?} has the image store {status}");
    }
}
