//! Converts Docker's list and inspect responses to our container types.
//!
//! Reads only the needed fields and maps unknown states to `Transitional`, so that a newer Docker cannot make running
//! containers look gone.

use super::super::sealed::SealedValues;
use super::super::{Container, ContainerState, Exit};
use super::timestamp;
use bollard::models::{ContainerInspectResponse, ContainerSummary};
use proto::id::{ServiceKey, Slot, TaskId};
use proto::inventory::is_generated_name;
use proto::label;
use serde::Deserialize;
use std::collections::{BTreeMap, HashMap};

/// The fields we use of an inspect response. Deserialized directly when bollard cannot decode the response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Inspected {
    pub id: String,
    /// Has a leading slash.
    pub name: String,
    pub state: State,
    pub config: Config,
    /// The image id.
    pub image: String,
    pub mounts: Vec<MountPoint>,
    pub host_config: HostConfig,
    pub network_settings: NetworkSettings,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkSettings {
    pub networks: Option<HashMap<String, Endpoint>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    #[serde(rename = "IPAMConfig")]
    pub ipam_config: Option<FixedAddress>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct FixedAddress {
    #[serde(rename = "IPv4Address")]
    pub ipv4_address: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MountPoint {
    /// `volume`, `bind`, `tmpfs`.
    #[serde(rename = "Type")]
    pub kind: String,
    /// The volume's name, if this is a volume.
    pub name: String,
    /// The path in the container.
    pub destination: String,
    /// The path on the host.
    pub source: String,
    #[serde(rename = "RW")]
    pub writable: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostConfig {
    /// Mount options by container path.
    pub tmpfs: Option<HashMap<String, String>>,
    pub log_config: LogConfig,
}

/// The effective log settings, including Docker's defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogConfig {
    #[serde(rename = "Type")]
    pub driver: String,
    pub config: Option<HashMap<String, String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct State {
    /// `created`, `running`, `exited`, ...
    pub status: String,
    /// Process id on the host.
    pub pid: i64,
    /// Exit code of the last run.
    pub exit_code: i64,
    #[serde(rename = "OOMKilled")]
    pub oom_killed: bool,
    /// Why it could not start.
    pub error: String,
    /// RFC 3339.
    pub started_at: String,
    /// RFC 3339.
    pub finished_at: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Config {
    pub labels: Option<HashMap<String, String>>,
    pub stop_signal: Option<String>,
    pub env: Option<Vec<String>>,
}

/// The fields we use of an entry in Docker's container list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Listed {
    pub id: String,
    /// Each has a leading slash.
    pub names: Option<Vec<String>>,
    pub labels: Option<HashMap<String, String>>,
    /// `created`, `running`, `exited`, ...
    pub state: String,
    /// Unix time in seconds.
    pub created: i64,
    pub mounts: Option<Vec<MountPoint>>,
    pub host_config: Option<ListedHostConfig>,
    pub network_settings: Option<NetworkSettings>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ListedHostConfig {
    pub network_mode: Option<String>,
}

impl Inspected {
    /// The value of the label `TASK`, or else empty.
    pub fn task_label(&self) -> &str {
        self.config.labels.as_ref().and_then(|labels| labels.get(label::TASK)).map_or("", String::as_str)
    }

    pub fn sealed_values(&self) -> SealedValues {
        let names = self.config.labels.as_ref().and_then(|labels| labels.get(label::SEALED));
        names
            .zip(self.config.env.as_ref())
            .map(|(names, env)| SealedValues::of_container(names, env))
            .unwrap_or_default()
    }
}

impl NetworkSettings {
    fn of(networks: Option<HashMap<String, bollard::models::EndpointSettings>>) -> NetworkSettings {
        let endpoint = |(name, full): (String, bollard::models::EndpointSettings)| {
            let ipam_config = full.ipam_config.map(|fixed| FixedAddress { ipv4_address: fixed.ipv4_address });
            (name, Endpoint { ipam_config })
        };
        NetworkSettings { networks: networks.map(|all| all.into_iter().map(endpoint).collect()) }
    }
}

impl From<ContainerInspectResponse> for Inspected {
    fn from(full: ContainerInspectResponse) -> Inspected {
        let state = full.state.unwrap_or_default();
        let config = full.config.unwrap_or_default();
        Inspected {
            id: full.id.unwrap_or_default(),
            name: full.name.unwrap_or_default(),
            state: State {
                status: state.status.map(|s| s.to_string()).unwrap_or_default(),
                pid: state.pid.unwrap_or_default(),
                exit_code: state.exit_code.unwrap_or_default(),
                oom_killed: state.oom_killed.unwrap_or_default(),
                error: state.error.unwrap_or_default(),
                started_at: state.started_at.unwrap_or_default(),
                finished_at: state.finished_at.unwrap_or_default(),
            },
            config: Config { labels: config.labels, stop_signal: config.stop_signal, env: config.env },
            image: full.image.unwrap_or_default(),
            mounts: full.mounts.unwrap_or_default().into_iter().map(MountPoint::from).collect(),
            host_config: full.host_config.map(HostConfig::from).unwrap_or_default(),
            network_settings: NetworkSettings::of(full.network_settings.and_then(|settings| settings.networks)),
        }
    }
}

impl From<bollard::models::HostConfig> for HostConfig {
    fn from(full: bollard::models::HostConfig) -> HostConfig {
        let log = full.log_config.unwrap_or_default();
        let log_config = LogConfig { driver: log.typ.unwrap_or_default(), config: log.config };
        HostConfig { tmpfs: full.tmpfs, log_config }
    }
}

impl From<bollard::models::MountPoint> for MountPoint {
    fn from(full: bollard::models::MountPoint) -> MountPoint {
        MountPoint {
            kind: full.typ.unwrap_or_default(),
            name: full.name.unwrap_or_default(),
            destination: full.destination.unwrap_or_default(),
            source: full.source.unwrap_or_default(),
            writable: full.rw.unwrap_or(true),
        }
    }
}

impl From<ContainerSummary> for Listed {
    fn from(full: ContainerSummary) -> Listed {
        Listed {
            id: full.id.unwrap_or_default(),
            names: full.names,
            labels: full.labels,
            state: full.state.map(|state| state.to_string()).unwrap_or_default(),
            created: full.created.unwrap_or_default(),
            mounts: full.mounts.map(|mounts| mounts.into_iter().map(MountPoint::from).collect()),
            host_config: full.host_config.map(|host| ListedHostConfig { network_mode: host.network_mode }),
            network_settings: full.network_settings.map(|settings| NetworkSettings::of(settings.networks)),
        }
    }
}

impl Listed {
    /// Its own name. Links give a container further names, which have a slash inside.
    pub fn name(&self) -> &str {
        let mut names = self.names.iter().flatten().map(|name| name.trim_start_matches('/'));
        names.find(|name| !name.contains('/')).unwrap_or_default()
    }

    /// Empty if it has no such label.
    pub fn label(&self, key: &str) -> &str {
        self.labels.as_ref().and_then(|labels| labels.get(key)).map_or("", String::as_str)
    }

    /// Unknown states count as running.
    pub fn is_running(&self) -> bool {
        !matches!(self.state.as_str(), "created" | "exited" | "dead" | "removing")
    }
}

/// Why the labels of a container that matched our filter cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The container is not ours and must be left alone.
    #[error("label `{label}` has the invalid value `{value}`")]
    Foreign {
        label: &'static str,
        /// Empty if the label is missing.
        value: String,
    },
    /// The container is ours, but uses a label format that this agent does not know.
    #[error(
        "another version of Wherry created it (label format version `{version}`, not {}); upgrade the agent",
        label::VERSION
    )]
    OtherVersion { version: String },
}

/// Builds a `Container` from a container's labels. Fails if they do not identify a task.
pub fn identify(
    id: &str,
    name: &str,
    labels: &HashMap<String, String>,
    state: ContainerState,
) -> Result<Container, LabelError> {
    parse_labels(id, name, labels, state).map_err(|foreign| match labels.get(label::LABELS) {
        Some(version) if version != label::VERSION => LabelError::OtherVersion { version: version.clone() },
        _ => foreign,
    })
}

fn parse_labels(
    id: &str,
    name: &str,
    labels: &HashMap<String, String>,
    state: ContainerState,
) -> Result<Container, LabelError> {
    fn read<T: std::str::FromStr>(labels: &HashMap<String, String>, label: &'static str) -> Result<T, LabelError> {
        let value = labels.get(label).cloned().unwrap_or_default();
        value.parse().map_err(|_| LabelError::Foreign { label, value })
    }
    Ok(Container {
        id: id.to_owned(),
        name: name.trim_start_matches('/').to_owned(),
        task: read::<TaskId>(labels, label::TASK)?,
        service: ServiceKey { project: read(labels, label::PROJECT)?, service: read(labels, label::SERVICE)? },
        slot: Slot(read(labels, label::SLOT)?),
        generation: read(labels, label::GENERATION)?,
        spec_hash: labels.get(label::SPEC_HASH).cloned().unwrap_or_default(),
        volumes: BTreeMap::new(),
        drift: None,
        has_lost_settings: false,
        state,
    })
}

pub fn state(state: &State) -> ContainerState {
    match state.status.as_str() {
        "created" => ContainerState::Created,
        "running" => match timestamp::parse(&state.started_at) {
            Some(started_at) => ContainerState::Running { started_at, pid: state.pid },
            None => ContainerState::Transitional(format!("invalid container start time `{}`", state.started_at)),
        },
        "exited" => ContainerState::Exited(Exit {
            started_at: timestamp::parse(&state.started_at),
            finished_at: timestamp::parse(&state.finished_at),
            code: Some(i32::try_from(state.exit_code).unwrap_or(i32::MAX)),
            oom_killed: state.oom_killed,
            error: state.error.clone(),
            by_itself: false,
            on_request: false,
        }),
        "dead" => ContainerState::Dead,
        word => ContainerState::Transitional(word.to_owned()),
    }
}

/// Builds a `Container` from an inspect response. Fails if the labels do not identify a task.
pub fn container(inspected: &Inspected) -> Result<Container, LabelError> {
    let none = HashMap::new();
    let labels = inspected.config.labels.as_ref().unwrap_or(&none);
    let seen = identify(&inspected.id, &inspected.name, labels, state(&inspected.state))?;
    Ok(Container { volumes: volumes(inspected), ..seen })
}

/// How a container differs from what its labels say the agent created. Updaters copy the labels to a new container.
pub fn drift(inspected: &Inspected) -> Option<&'static str> {
    let label = |key| inspected.config.labels.as_ref()?.get(key);
    let endpoints = inspected.network_settings.networks.iter().flat_map(HashMap::values);
    let mut addresses = endpoints.filter_map(|endpoint| endpoint.ipam_config.as_ref()?.ipv4_address.as_ref());
    if label(label::IMAGE).is_some_and(|image| *image != inspected.image) {
        return Some("ran a different image");
    }
    label(label::ADDRESS)
        .filter(|wanted| addresses.all(|own| own != *wanted))
        .map(|_| "did not have the task's IP address")
}

/// The container's volumes: container path to Docker volume name.
pub fn volumes(inspected: &Inspected) -> BTreeMap<String, String> {
    let volumes = inspected.mounts.iter().filter(|mount| mount.kind == "volume" && !mount.name.is_empty());
    volumes.map(|mount| (mount.destination.clone(), mount.name.clone())).collect()
}

/// Whether the container's log file has no size limit.
pub fn logs_without_end(inspected: &Inspected) -> bool {
    let LogConfig { driver, config } = &inspected.host_config.log_config;
    driver == "json-file" && !config.as_ref().is_some_and(|options| options.contains_key("max-size"))
}

/// Whether the container's Docker-generated volumes (64 hex digits) can be removed with it: only if a tmpfs hides each
/// of them. Others may hold data, because older agents let Docker create all anonymous volumes.
pub fn may_clear_volumes(inspected: &Inspected) -> bool {
    let memory = inspected.host_config.tmpfs.iter().flatten().map(|(path, _)| path.trim_end_matches('/'));
    let memory: Vec<&str> = memory.collect();
    volumes(inspected).iter().all(|(path, name)| !is_generated_name(name) || memory.contains(&path.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::revision::Wall;

    const OURS: &str = r#"{"wherry.labels":"1","wherry.task":"t7","wherry.project":"shop","wherry.service":"web",
        "wherry.slot":"2","wherry.generation":"3","wherry.spec-hash":"abc"}"#;

    fn inspected(state: &str, labels: &str) -> Inspected {
        let text =
            format!(r#"{{"Id":"f00","Name":"/shop-web-2","State":{state},"Config":{{"Labels":{labels}}},"New":1}}"#);
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn volumes_of_the_engines_own_go_only_where_nothing_was_written() {
        let own = "0a".repeat(32);
        let with = |name: &str, tmpfs: &str| {
            let mount = format!(r#"{{"Type":"volume","Name":"{name}","Destination":"/data"}}"#);
            let text = format!(r#"{{"Mounts":[{mount},{{"Type":"bind"}}],"HostConfig":{{"Tmpfs":{tmpfs}}}}}"#);
            serde_json::from_str::<Inspected>(&text).unwrap()
        };
        assert_eq!(volumes(&with("shop_data", "null")), BTreeMap::from([("/data".into(), "shop_data".into())]));
        assert!(may_clear_volumes(&with("shop_db-1_data-00aa11bb", "null")));
        assert!(!may_clear_volumes(&with(&own, "null")));
        assert!(may_clear_volumes(&with(&own, r#"{"/data/":"size=1m"}"#)));
    }

    #[test]
    fn logs_that_nobody_bounds() {
        for (config, expect) in [
            (r#"{"Type":"json-file","Config":{}}"#, true),
            (r#"{"Type":"json-file","Config":null}"#, true),
            (r#"{"Type":"json-file","Config":{"max-size":"1m"}}"#, false),
            (r#"{"Type":"local","Config":{}}"#, false),
        ] {
            let text = format!(r#"{{"HostConfig":{{"LogConfig":{config}}}}}"#);
            assert_eq!(logs_without_end(&serde_json::from_str(&text).unwrap()), expect, "{config}");
        }
    }

    #[test]
    fn states() {
        let at = Some(Wall(1_714_558_272_000));
        for (text, expect) in [
            (r#"{"Status":"created","StartedAt":"0001-01-01T00:00:00Z"}"#, ContainerState::Created),
            (
                r#"{"Status":"running","StartedAt":"2024-05-01T10:11:12Z","Pid":42}"#,
                ContainerState::Running { started_at: Wall(1_714_558_272_000), pid: 42 },
            ),
            (
                r#"{"Status":"exited","StartedAt":"2024-05-01T10:11:12Z","FinishedAt":"2024-05-01T10:11:12Z",
                   "ExitCode":137,"OOMKilled":true,"Error":"x"}"#,
                ContainerState::Exited(Exit {
                    started_at: at,
                    finished_at: at,
                    code: Some(137),
                    oom_killed: true,
                    error: "x".to_owned(),
                    by_itself: false,
                    on_request: false,
                }),
            ),
            (r#"{"Status":"dead"}"#, ContainerState::Dead),
            (r#"{"Status":"paused"}"#, ContainerState::Transitional("paused".to_owned())),
            (r#"{"Status":"napping"}"#, ContainerState::Transitional("napping".to_owned())),
            (r#"{}"#, ContainerState::Transitional(String::new())),
            (r#"{"Status":"running"}"#, ContainerState::Transitional("invalid container start time ``".to_owned())),
        ] {
            assert_eq!(container(&inspected(text, OURS)).unwrap().state, expect, "{text}");
        }
    }

    #[test]
    fn labels_name_the_task() {
        let seen = container(&inspected("{}", OURS)).unwrap();
        assert_eq!((seen.name.as_str(), seen.task, seen.slot), ("shop-web-2", TaskId(7), Slot(2)));
        assert_eq!((seen.service.to_string().as_str(), seen.generation), ("shop/web", 3));
        assert_eq!(seen.spec_hash, "abc");
    }

    #[test]
    fn foreign_containers_and_newer_agents_are_told_apart() {
        let foreign = |labels| container(&inspected("{}", labels)).unwrap_err();
        assert_eq!(foreign("null"), LabelError::Foreign { label: label::TASK, value: String::new() });
        let tampered = OURS.replace("t7", "seven");
        assert_eq!(foreign(&tampered), LabelError::Foreign { label: label::TASK, value: "seven".to_owned() });
        let newer = tampered.replace(r#""wherry.labels":"1""#, r#""wherry.labels":"2""#);
        assert_eq!(foreign(&newer), LabelError::OtherVersion { version: "2".to_owned() });
        let newer_but_same = OURS.replace(r#""wherry.labels":"1""#, r#""wherry.labels":"2""#);
        assert_eq!(container(&inspected("{}", &newer_but_same)).unwrap().task, TaskId(7));
    }
}
