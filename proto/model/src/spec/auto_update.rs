//! When newer images of a service's tag are installed.

use serde::{Deserialize, Serialize};

use super::{ContainerSpec, Cron, ProjectSpec, PullPolicy, ServiceSpec};
use crate::id::ServiceName;

pub const AUTO_UPDATE_SCHEDULE_DEFAULT: &str = "0 4 * * *";
/// Most broken and malicious images are withdrawn within days.
pub const MIN_AGE_DEFAULT_MS: u64 = 3 * 86_400_000;
pub const MIN_AGE_MAX_MS: u64 = 90 * 86_400_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AutoUpdate {
    pub schedule: Cron,
    /// Counted from the cluster's first sight of the digest, because a publisher can give an image any date.
    pub min_age_ms: u64,
}

impl Default for AutoUpdate {
    fn default() -> Self {
        let schedule = Cron { expression: AUTO_UPDATE_SCHEDULE_DEFAULT.to_owned(), ..Cron::default() };
        AutoUpdate { schedule, min_age_ms: MIN_AGE_DEFAULT_MS }
    }
}

impl ContainerSpec {
    /// Whether its image comes from a tag in a registry, which may come to point to a newer one.
    pub fn follows_tag(&self) -> bool {
        self.image_id.is_empty() && !self.image.contains('@') && self.pull != PullPolicy::Never
    }
}

impl ProjectSpec {
    /// The services and jobs that have this image name.
    pub fn users_of<'a>(&'a self, image: &'a str) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSpec)> {
        self.services.iter().filter(move |(_, service)| service.container.image == image)
    }
}
