//! The containers of restore tests, and those that replay a database's log.

use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{CreateContainerOptions, RemoveContainerOptions};
use proto::label;
use proto::needs::DEFAULT_CAPABILITIES;
use proto::revision::Wall;
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::path::PathBuf;

use super::super::access::{IsolatedContainer, ScratchContainer};
use super::super::{Identity, RuntimeError};
use super::containers::{CREATE, INSPECT, REMOVE};
use super::failure::Object;
use super::{DockerRuntime, gone_is_fine, plain};

/// What limits a container or shapes its process. Nothing here gives access to the host or to other containers.
const INHERITED: [&str; 24] = [
    "BlkioDeviceReadBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceWriteIOps",
    "BlkioWeight",
    "BlkioWeightDevice",
    "CapDrop",
    "CgroupParent",
    "CpuPeriod",
    "CpuQuota",
    "CpuShares",
    "CpusetCpus",
    "GroupAdd",
    "Memory",
    "MemorySwap",
    "NanoCpus",
    "PidsLimit",
    "ReadonlyRootfs",
    "Runtime",
    "SecurityOpt",
    "ShmSize",
    "StorageOpt",
    "Tmpfs",
    "Ulimits",
];
/// If memory runs out, the kernel should kill the check rather than a service.
const OOM_SCORE_ADJ: i64 = 900;
/// The service may not exist yet, so an isolated container cannot inherit its limits.
const ISOLATED_MEMORY_BYTES: u64 = 1 << 30;
const ISOLATED_PIDS: u64 = 64;
const ISOLATED_CPU_SHARES: u64 = 256;
/// What Docker and Podman report for a container that has asked for none.
const ORDINARY_RUNTIMES: [&str; 3] = ["", "runc", "oci"];

impl DockerRuntime {
    pub(super) async fn scratch_created(
        &self,
        identity: &Identity,
        wanted: &ScratchContainer<'_>,
    ) -> Result<String, RuntimeError> {
        let (path, thing) =
            (format!("/containers/{}/json", plain::encode(&wanted.model)), Object::Container(&wanted.model));
        let model: Value =
            self.call(CREATE, thing, self.deadlines().look, |_| plain::get(self.socket_path(), &path)).await?;
        let body =
            create_body(identity, wanted, &model).map_err(|cause| RuntimeError::Nonsense { call: CREATE, cause })?;
        let name = Some(format!("wherry-restore-test-{:.12}-{}", wanted.model, proto::peer::now_ms()));
        let options = CreateContainerOptions { name, ..CreateContainerOptions::default() };
        let create = |docker: bollard::Docker| async move { docker.create_container(Some(options), body).await };
        Ok(self.call(CREATE, thing, self.deadlines().make, create).await?.id)
    }

    pub(super) async fn special_runtime_of(&self, id: &str) -> Result<Option<String>, RuntimeError> {
        let (path, thing) = (format!("/containers/{}/json", plain::encode(id)), Object::Container(id));
        let found: Value =
            self.call(INSPECT, thing, self.deadlines().look, |_| plain::get(self.socket_path(), &path)).await?;
        Ok(found["HostConfig"]["Runtime"].as_str().filter(|name| !ORDINARY_RUNTIMES.contains(name)).map(str::to_owned))
    }

    pub(super) async fn isolated_created(
        &self,
        identity: &Identity,
        wanted: &IsolatedContainer,
    ) -> Result<String, RuntimeError> {
        let (path, thing) = (format!("/images/{}/json", plain::encode(&wanted.image)), Object::Image(&wanted.image));
        let image: Value =
            self.call(CREATE, thing, self.deadlines().look, |_| plain::get(self.socket_path(), &path)).await?;
        let body =
            isolated_body(identity, wanted, &image).map_err(|cause| RuntimeError::Nonsense { call: CREATE, cause })?;
        let name = Some(format!("wherry-replay-{:016x}", getrandom::u64().unwrap_or(proto::peer::now_ms())));
        let options = CreateContainerOptions { name, ..CreateContainerOptions::default() };
        let create = |docker: bollard::Docker| async move { docker.create_container(Some(options), body).await };
        Ok(self.call(CREATE, thing, self.deadlines().make, create).await?.id)
    }

    pub(super) async fn scratch_gone(&self, id: &str) -> Result<(), RuntimeError> {
        let options = RemoveContainerOptions { v: true, force: true, link: false };
        let remove = |docker: bollard::Docker| async move { docker.remove_container(id, Some(options)).await };
        gone_is_fine(self.call(REMOVE, Object::Container(id), self.deadlines().remove, remove).await)
    }

    /// Removes those that an earlier agent has left.
    pub(super) async fn clear_scratch(&self, identity: &Identity, before: Wall) -> Result<(), RuntimeError> {
        let ours = format!("{}={}", label::RESTORE_TEST, identity.node);
        for left in self.listed(HashMap::from([("label".to_owned(), vec![ours])])).await? {
            if u64::try_from(left.created).is_ok_and(|seconds| seconds <= before.0 / 1_000) {
                self.scratch_gone(&left.id).await?;
            }
        }
        Ok(())
    }
}

/// `model` is Docker's description of the model container.
fn create_body(
    identity: &Identity,
    wanted: &ScratchContainer<'_>,
    model: &Value,
) -> Result<ContainerCreateBody, String> {
    let mut host = Map::from_iter(INHERITED.map(|key| (key.to_owned(), model["HostConfig"][key].clone())));
    // After `cap_drop: [ALL]`, a service adds back the ordinary capabilities that it needs.
    let added = model["HostConfig"]["CapAdd"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let ordinary = added.filter(|name| DEFAULT_CAPABILITIES.contains(&name.trim_start_matches("CAP_")));
    host.insert("CapAdd".to_owned(), ordinary.collect());
    let (mut binds, mut in_memory) = (Vec::new(), Vec::new());
    for mount in model["HostConfig"]["Mounts"].as_array().into_iter().flatten() {
        let dir =
            mount["Source"].as_str().filter(|_| mount["Type"] == "volume").and_then(|name| wanted.volumes.get(name));
        in_memory.extend((mount["Type"] == "tmpfs").then(|| mount.clone()));
        let Some((dir, target)) = dir.zip(mount["Target"].as_str()) else { continue };
        // Docker follows the links in a bind mount's source, and the snapshot may have any.
        let subpath = mount["VolumeOptions"]["Subpath"].as_str().unwrap_or_default();
        let source = dir.canonicalize().and_then(|root| Ok((root.join(subpath).canonicalize()?, root)));
        let (source, _) = source
            .ok()
            .filter(|(source, root)| source.starts_with(root))
            .ok_or_else(|| format!("the snapshot has no path `{subpath}` to mount at {target}"))?;
        // `z` lets the container use the directory under SELinux.
        binds.push(format!("{}:{target}:z", source.display()));
    }
    // A volume that is relabelled for SELinux is mounted in this form.
    binds.extend(model["HostConfig"]["Binds"].as_array().into_iter().flatten().filter_map(|bind| {
        let mut parts = bind.as_str()?.split(':');
        Some(format!("{}:{}:z", wanted.volumes.get(parts.next()?)?.display(), parts.next()?))
    }));
    if binds.is_empty() {
        return Err("the service's container does not mount the volume".to_owned());
    }
    let own = json!({
        "Binds": binds, "Mounts": in_memory, "NetworkMode": "none", "LogConfig": {"Type": "none"}, "OomScoreAdj": OOM_SCORE_ADJ,
    });
    host.extend(own.as_object().cloned().unwrap_or_default());
    let config = &model["Config"];
    let body = json!({
        "Image": model["Image"],
        "Env": config["Env"],
        "WorkingDir": config["WorkingDir"],
        "User": wanted.user.as_deref().or(config["User"].as_str()),
        "Entrypoint": wanted.command,
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": labels(identity, config),
        "HostConfig": host,
    });
    serde_json::from_value(body).map_err(|error| error.to_string())
}

/// `image` is Docker's description of the image.
fn isolated_body(
    identity: &Identity,
    wanted: &IsolatedContainer,
    image: &Value,
) -> Result<ContainerCreateBody, String> {
    let bind = |(source, target): &(PathBuf, &str)| match source.to_str().filter(|source| !source.contains(':')) {
        Some(source) => Ok(format!("{source}:{target}:z")),
        None => Err(format!("Docker cannot mount the path {source:?}")),
    };
    let body = json!({
        "Image": wanted.image,
        "User": wanted.user,
        "WorkingDir": "/",
        "Entrypoint": wanted.command,
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": labels(identity, &image["Config"]),
        "HostConfig": {
            "Binds": wanted.mounts.iter().map(bind).collect::<Result<Vec<_>, _>>()?,
            "NetworkMode": "none", "LogConfig": {"Type": "none"}, "OomScoreAdj": OOM_SCORE_ADJ,
            "Runtime": wanted.runtime, "CapDrop": ["ALL"], "SecurityOpt": ["no-new-privileges"], "ReadonlyRootfs": true,
            "Memory": ISOLATED_MEMORY_BYTES, "PidsLimit": ISOLATED_PIDS, "CpuShares": ISOLATED_CPU_SHARES,
        },
    });
    serde_json::from_value(body).map_err(|error| error.to_string())
}

fn labels<'a>(identity: &Identity, config: &'a Value) -> HashMap<&'a str, String> {
    // Docker adds the image's labels, and an image from `docker commit` has those of a task.
    let inherited =
        config["Labels"].as_object().into_iter().flat_map(Map::keys).filter(|key| key.starts_with("wherry."));
    let mut labels: HashMap<&str, String> = inherited.map(|key| (key.as_str(), String::new())).collect();
    labels.extend([(label::CLUSTER, identity.cluster.to_string()), (label::RESTORE_TEST, identity.node.to_string())]);
    labels
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::id::{ClusterId, NodeId};
    use proto::revision::Epoch;

    #[test]
    fn only_the_restored_data_is_mounted_and_no_link_leads_out_of_it() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("sub")).unwrap();
        std::os::unix::fs::symlink("/etc", dir.path().join("out")).unwrap();
        let volumes = &[("p_a".to_owned(), dir.path().to_owned())].into();
        let wanted = ScratchContainer { model: String::new(), command: vec!["check".to_owned()], user: None, volumes };
        let host_with = |subpath: &str| {
            let mounts = json!([
                {"Type": "volume", "Source": "p_a", "Target": "/a", "VolumeOptions": {"Subpath": subpath}},
                {"Type": "volume", "Source": "p_live", "Target": "/live"},
                {"Type": "bind", "Source": "/srv", "Target": "/srv"},
            ]);
            let host = json!({
                "Mounts": mounts, "Binds": ["/x:/x"], "Privileged": true, "PidMode": "host", "Memory": 7,
                "CapAdd": ["CAP_SETUID", "CAP_SYS_ADMIN"],
            });
            let identity = Identity { cluster: ClusterId(1), epoch: Epoch(1), node: NodeId(2) };
            create_body(&identity, &wanted, &json!({"HostConfig": host})).map(|body| body.host_config.unwrap())
        };
        let host = host_with("sub").unwrap();
        assert_eq!(host.binds, Some(vec![format!("{}/sub:/a:z", dir.path().canonicalize().unwrap().display())]));
        assert_eq!((host.mounts, host.privileged, host.pid_mode, host.memory), (Some(Vec::new()), None, None, Some(7)));
        assert_eq!(host.cap_add, Some(vec!["CAP_SETUID".to_owned()]));
        assert!(host_with("out").is_err() && host_with("..").is_err() && host_with("").is_ok());
    }
}
