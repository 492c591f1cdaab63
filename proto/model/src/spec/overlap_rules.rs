//! Which services can have `update.overlap`, which lets two versions write to the same data, and what is said of it.
//!
//! `ctl check` and the API both ask here. The engine asks only for the wording of a notice, since the list of databases
//! may grow.

use super::{Collision, MountSource, ProjectSpec, ScalingProblem, ServiceSpec, UpdateOrder};
use crate::image_name::{is_data_image, repository};

/// Where the images of common databases keep their data.
const DATABASE_DIRECTORIES: [&str; 15] = [
    "/var/lib/postgresql",
    "/var/lib/mysql",
    "/data/db",
    "/var/lib/clickhouse",
    "/var/lib/cassandra",
    "/var/lib/influxdb",
    "/var/opt/mssql",
    "/bitnami/postgresql",
    "/bitnami/mariadb",
    "/bitnami/mongodb",
    "/bitnami/redis",
    "/opt/couchdb/data",
    "/opt/oracle/oradata",
    "/var/lib/firebird",
    "/prometheus",
];
/// Words in the names of further images that keep a database.
#[rustfmt::skip]
const DATABASE_WORDS: [&str; 13] = [
    "duckdb", "ferretdb", "firebird", "kvrocks", "libsql", "loki", "oracle", "prometheus", "questdb", "rqlite", "sqlite",
    "victoriametrics", "yugabyte",
];

/// This also matches variants such as `redis-cluster`, since a wrong guess costs only the downtime of an update.
fn is_database_image(image: &str) -> bool {
    let mut words = repository(image).split(['/', '-']);
    is_data_image(image) || words.any(|word| is_data_image(word) || DATABASE_WORDS.contains(&word))
}

pub fn is_database_directory(target: &str) -> bool {
    DATABASE_DIRECTORIES.iter().any(|directory| target.starts_with(directory))
}

pub fn overlap_problems(spec: &ProjectSpec) -> Vec<ScalingProblem> {
    let asking = spec.services.iter().filter(|(_, service)| service.overlap_writers);
    let problems = asking.filter_map(|(name, service)| {
        let (why, hint) = obstacle(service)?;
        let message = format!("the old and the new container cannot run at the same time: {why}");
        Some(ScalingProblem { service: name.clone(), key: "update.overlap", message, hint: hint.to_owned() })
    });
    problems.collect()
}

/// The reason and a hint.
fn obstacle(service: &ServiceSpec) -> Option<(String, &'static str)> {
    const REMOVE: &str = "remove `overlap`; an update then stops the old container first";
    let container = &service.container;
    let anonymous = container.mounts.iter().find(|mount| mount.source == MountSource::Anonymous);
    let (why, hint) = if service.is_database() {
        ("the service looks like a database, whose files two writers would corrupt".to_owned(), REMOVE)
    } else if let Some(port) = service.fixed_host_port() {
        (Collision::HostPort(port).to_string(), "publish the port without `mode: host`, or remove `overlap`")
    } else if service.failover.lease_ms().is_some() {
        ("`on_lost: fence` promises that they never do".to_owned(), "remove `on_lost`, or remove `overlap`")
    } else if container.mac_address.is_some() || container.isolation.borrows_network() {
        ("with `mac_address` or this `network_mode`, both would have the same address".to_owned(), REMOVE)
    } else if service.update.order == Some(UpdateOrder::StopFirst) {
        ("the service has `order: stop-first`".to_owned(), "remove `order`, or remove `overlap`")
    } else if let Some(mount) = anonymous {
        let why = format!("only one container can have the anonymous volume at `{}`", mount.target);
        (why, "mount a named volume or a `tmpfs` there, or remove `overlap`")
    } else if service.placement.max_per_node > 0 && service.local_data().is_some() {
        let why = "both must run on the node with their data, where `max_replicas_per_node` may leave no room";
        (why.to_owned(), "remove `max_replicas_per_node`, or remove `overlap`")
    } else {
        return None;
    };
    Some((why, hint))
}

impl ServiceSpec {
    /// Whether it writes data, and has the image or the data directory of a known database or broker.
    pub fn is_database(&self) -> bool {
        let container = &self.container;
        container.written().is_some() && is_database_image(&container.image)
            || container.mounts.iter().any(|mount| !mount.read_only && is_database_directory(&mount.target))
    }

    /// The end of a notice about stopping first. Empty unless the key would be accepted, and would help.
    pub fn overlap_hint(&self) -> &'static str {
        match self.collision() {
            Some(Collision::Volume(_) | Collision::HostPath(_)) if obstacle(self).is_none() => {
                ". If that is safe, as it is for uploads but not for a database file, \
                 `x-wherry: {update: {overlap: true}}` avoids the downtime"
            }
            _ => "",
        }
    }

    /// The notice for an `order: start-first` that cannot be honoured.
    pub fn start_first_ignored(&self) -> Option<String> {
        let collision = self.collision().filter(|collision| !matches!(collision, Collision::HostPath(_)))?;
        (self.update.order == Some(UpdateOrder::StartFirst)).then(|| {
            format!(
                "`order: start-first` is ignored: an update stops the old container before it starts the new one, \
                 because {collision}{}",
                self.overlap_hint()
            )
        })
    }
}
