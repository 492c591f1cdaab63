//! Makes a `type: image` mount follow the build that it names, by the image's name or by its service's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use builder::familiar;
use compose::Loaded;
use proto::compat::versions::BUILD_INPUTS;
use proto::id::ServiceName;
use proto::spec::{MountSource, ProjectSpec};

use super::cluster::Deployment;
use crate::notice::NoticeKind;
use crate::output::Terminal;

/// The reference and the pinned id of each image mount.
fn mounts(spec: &mut ProjectSpec) -> impl Iterator<Item = (&mut String, &mut String)> {
    let services = spec.services.values_mut().filter(|service| service.container.mounted_images().next().is_some());
    services.flat_map(|service| &mut Arc::make_mut(&mut service.container).mounts).filter_map(|mount| match &mut mount
        .source
    {
        MountSource::Image { reference, image_id, .. } => Some((reference, image_id)),
        _ => None,
    })
}

/// Gives each such mount the first name of its build, and returns the services of those builds.
pub fn resolve(loaded: &Loaded, spec: &mut ProjectSpec) -> BTreeSet<ServiceName> {
    let mut services = BTreeSet::new();
    for (reference, _) in mounts(spec) {
        let by_image =
            loaded.builds.iter().find(|(_, build)| build.tags.iter().any(|tag| familiar(tag) == familiar(reference)));
        if let Some((service, build)) =
            by_image.or_else(|| loaded.builds.iter().find(|(name, _)| name.as_str() == reference.as_str()))
        {
            build.tag().clone_into(reference);
            services.insert(service.clone());
        }
    }
    services
}

/// `shipped` has the id of each image that was built or uploaded, by its name.
pub fn pin(terminal: &mut Terminal, cluster: &Deployment, shipped: &BTreeMap<String, String>, spec: &mut ProjectSpec) {
    for (reference, image_id) in mounts(spec) {
        match shipped.get(reference.as_str()).filter(|id| !id.is_empty()) {
            // Its engine is the one that has built the image.
            Some(id) if cluster.is_dev => reference.clone_from(id),
            Some(id) if cluster.state_version >= BUILD_INPUTS => image_id.clone_from(id),
            Some(_) => {
                let text =
                    format!("this cluster is too old to mount the build of `{reference}`, so nodes look for that name");
                terminal.notice(NoticeKind::OldCluster, text);
            }
            None => {}
        }
    }
}
