//! The container of ofelia's `job-run`. Its labels name volumes and networks as Docker does, not by the file's keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::spec::{Connectivity, ContainerSpec, Mount, MountSource, NetworkAttachment, ServiceSpec, VolumeSpec};
use proto_model::syntax::is_image;
use proto_model::template::is_host_name;

use super::labels::{Label, Options, Refusal, USE_JOBS};
use crate::lower::model::{Declared, Service};
use crate::lower::volumes::{comparable, is_target};

/// What the labels can refer to.
pub struct Project<'a> {
    pub services: &'a [Service],
    pub declared: &'a Declared<'a>,
    pub volumes: &'a BTreeMap<String, VolumeSpec>,
}

pub fn spec(
    options: &mut Options<'_>,
    command: Option<Vec<String>>,
    owner: &Service,
    project: &Project<'_>,
) -> Result<ServiceSpec, Refusal> {
    if let Some(label) = options.take("container") {
        return Err(
            label.refusal(&format!("names an existing container, but Wherry runs each job in a new one. {USE_JOBS}"))
        );
    }
    let container = ContainerSpec {
        image: options.require("image")?.text_of_form(is_image)?,
        command,
        hostname: options.take("hostname").map(|label| label.text_of_form(is_host_name)).transpose()?,
        mounts: options.take("volume").map(|label| mounts(label, owner, project)).transpose()?.unwrap_or_default(),
        stop_grace_ms: proto_model::limits::STOP_GRACE_DEFAULT_MS,
        ..ContainerSpec::default()
    };
    let key = options.take("network").map_or(Ok("default"), |label| network(label, project.declared))?;
    let settings = project.declared.network_settings.get(key).filter(|on| **on != NetworkAttachment::default());
    let networks = settings.map(|on| (key.to_owned(), on.clone())).into_iter().collect();
    Ok(ServiceSpec {
        container: Arc::new(container),
        networks: [key.to_owned()].into(),
        connectivity: Some(Connectivity { networks, endpoint_mode: Default::default() }),
        ..ServiceSpec::default()
    })
}

fn network<'a>(label: &Label, declared: &Declared<'a>) -> Result<&'a str, Refusal> {
    let is_meant = |key: &&str| {
        let settings = declared.network_settings.get(*key).cloned().unwrap_or_default();
        declared.project.is_some_and(|project| settings.name_in_cluster(project, key) == label.value)
    };
    let key = declared.networks.iter().copied().chain(["default"]).find(is_meant);
    key.filter(|_| !matches!(label.value.as_str(), "host" | "none")).ok_or_else(|| {
        label.refusal(
            "must name a network of this project. Use the network's full name, such as `shop_default` \
         in a project named `shop`",
        )
    })
}

fn mounts(label: &Label, owner: &Service, project: &Project<'_>) -> Result<Vec<Mount>, Refusal> {
    let mut mounts = BTreeMap::new();
    for text in label.values()? {
        let mount = mount(&text, owner, project).map_err(|why| label.refusal(why))?;
        if mounts.insert(comparable(&mount.target), mount).is_some() {
            return Err(label.refusal("mounts a path twice"));
        }
    }
    Ok(mounts.into_values().collect())
}

fn mount(text: &str, owner: &Service, project: &Project<'_>) -> Result<Mount, &'static str> {
    let (source, target, read_only) = match Vec::from_iter(text.split(':'))[..] {
        [source, target] | [source, target, "rw"] if is_target(target) => (source, target, false),
        [source, target, "ro"] if is_target(target) => (source, target, true),
        _ => return Err("is not of the form SOURCE:/TARGET[:ro]"),
    };
    let source = if source.starts_with('/') {
        // Any other path could need a permission that the file has not needed before.
        let is_same = |mount: &&Mount| mount.host_path() == Some(source) && (read_only || !mount.read_only);
        let same = owner.spec.container.mounts.iter().find(is_same);
        same.ok_or(
            "mounts a host path, which is allowed only if this service has the same mount. Add the mount to \
             the service's `volumes`",
        )?
        .source
        .clone()
    } else {
        let named = |name| project.volumes.iter().find(|(key, volume)| volume.name_in_docker(name, key) == source);
        let (key, _) = project.declared.project.and_then(named).ok_or(
            "must name a volume of this project. Use the Docker volume's name, such as `shop_data` in a \
             project named `shop`",
        )?;
        MountSource::Volume { name: key.clone(), nocopy: false, subpath: None }
    };
    Ok(Mount { source, target: target.to_owned(), read_only, selinux: None })
}
