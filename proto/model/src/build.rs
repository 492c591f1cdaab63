//! A service's `build` section (Compose Build Specification).
//!
//! Not stored in State: images are built before the project is applied. Produced by the Compose loader and executed by
//! the crate `builder`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use serde::{Serialize, Serializer};
use zeroize::Zeroizing;

use crate::digest::short_hash;
use crate::id::ProjectName;
use crate::spec::{HostEntry, Ulimit};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct BuildSpec {
    /// The build context: the files available to `COPY`.
    pub context: BuildContext,
    pub dockerfile: Dockerfile,
    /// Names of the image, `name[:tag]`. The first is the one that the service uses.
    pub tags: Vec<String>,
    pub args: BTreeMap<String, String>,
    /// Stage to stop at; `None`: the last.
    pub target: Option<String>,
    pub labels: BTreeMap<String, String>,
    /// `OS/ARCH[/VARIANT]` to build for; `None` uses Docker's native platform.
    pub platform: Option<String>,
    /// Do not use the build cache.
    pub no_cache: bool,
    /// The stages that do not use the build cache. Not serialized if empty, which keeps the digests of other builds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub no_cache_filter: Vec<String>,
    /// Always check the registry for newer base images.
    pub pull: bool,
    /// Further contexts by the name that `FROM` and `--from` use.
    pub contexts: BTreeMap<String, BuildContext>,
    /// External cache sources.
    pub cache_from: Vec<CacheEntry>,
    /// Embed cache metadata in the image, so that later builds can use it in `cache_from`.
    pub inline_cache: bool,
    /// The network mode for `RUN` steps.
    pub network: BuildNetwork,
    /// Extra /etc/hosts entries for `RUN` steps.
    pub hosts: Vec<HostEntry>,
    /// Size of /dev/shm while `RUN` runs.
    pub shm_bytes: Option<u64>,
    /// ulimits for `RUN` steps.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Extra privileges for build steps, such as `security.insecure`. The Docker daemon must allow them too.
    pub entitlements: BTreeSet<String>,
    /// Secrets for `RUN --mount=type=secret`, by id.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// Sockets of SSH agents for `RUN --mount=type=ssh`, by id.
    pub ssh: BTreeMap<String, PathBuf>,
    /// The cgroup in which `RUN` steps run. No Compose file can set it.
    #[serde(skip)]
    pub cgroup_parent: Option<String>,
    /// The Dockerfile is untrusted. It gets BuildKit's own frontend, whatever it asks for, and Docker fetches neither
    /// plain HTTP nor other projects' shipped images for it.
    #[serde(skip)]
    pub is_confined: bool,
}

impl BuildSpec {
    /// Keeps others from reading and poisoning its cache. The first argument separates `RUN --mount=type=cache`. The second
    /// is part of the cache key of every `RUN`, which the content of a secret is not.
    pub fn use_cache_of(&mut self, owner: &ProjectName) {
        self.args.insert("BUILDKIT_CACHE_MOUNT_NS".to_owned(), format!("wherry-{owner}"));
        self.args.insert("BUILDKIT_SANDBOX_HOSTNAME".to_owned(), format!("wherry-{}", short_hash(owner)));
    }

    /// The name that the service uses.
    pub fn tag(&self) -> &str {
        self.tags.first().map_or("", String::as_str)
    }
}

/// Where a build's files come from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BuildContext {
    /// A directory of this machine, absolute.
    Directory(PathBuf),
    /// Fetched by Docker itself: the URL of a Git repository or an archive, or `docker-image://NAME`.
    Remote(String),
}

impl Default for BuildContext {
    fn default() -> BuildContext {
        BuildContext::Directory(PathBuf::new())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Dockerfile {
    /// A path, relative to the context or absolute; it may lie outside of the context.
    Path(PathBuf),
    Inline(String),
}

impl Default for Dockerfile {
    fn default() -> Dockerfile {
        Dockerfile::Path(PathBuf::from("Dockerfile"))
    }
}

/// The network of a build's steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BuildNetwork {
    /// A private network with outbound access.
    #[default]
    Default,
    Host,
    None,
}

/// A place to take cached steps from: `type=registry,ref=NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CacheEntry {
    /// `registry`, `gha`, `s3`, ...
    pub kind: String,
    pub attributes: BTreeMap<String, String>,
}

/// A secret available to a build step but not stored in the image. Zeroed on drop and never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct BuildSecret(pub Zeroizing<Vec<u8>>);

impl fmt::Debug for BuildSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BuildSecret({} bytes)", self.0.len())
    }
}

impl Serialize for BuildSecret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{} bytes", self.0.len()))
    }
}
