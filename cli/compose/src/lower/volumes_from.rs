//! `volumes_from`: copies another service's mounts (Compose Specification, section 05).
//!
//! Both services then share volumes and are scheduled on the node that has them. Called by `service` and `lower`.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::spec::{Dependency, DependencyCondition, Mount, MountSource};

use super::super::tree::{Mark, shorten};
use super::Declared;
use super::model::{Service, VolumesFrom};
use super::volumes::comparable;
use crate::context::{Context, Fields};

/// `SERVICE`, `SERVICE:ro` or `SERVICE:rw`.
pub fn volumes_from(cx: &mut Context<'_>, keys: &mut Fields<'_>, declared: &Declared<'_>) -> Vec<VolumesFrom> {
    let mut all = Vec::new();
    let Some(field) = keys.take("volumes_from") else { return all };
    for (text, at) in cx.text_list(&field).unwrap_or_default() {
        let (name, access) = text.split_once(':').unwrap_or((&text, "rw"));
        if name == "container" {
            let message = format!("`{}`: `{}` is not a service of this project", field.path, shorten(&text));
            cx.problem(
                at,
                message,
                "mount the volume in this service's `volumes`, and declare it with `external: true` under \
                 the top-level `volumes:`",
            );
        } else if !declared.services.contains(name) {
            let known = declared.services.iter().copied();
            cx.undefined(at, "service", name, "declare the service under `services:`", known);
        } else if !["ro", "rw"].contains(&access) {
            cx.problem(at, format!("`{}`: `{}` is neither `ro` nor `rw`", field.path, shorten(access)), "");
        } else if let Ok(service) = name.parse() {
            all.push(VolumesFrom { service, read_only: access == "ro", at });
        }
    }
    all
}

/// Copies the mounts, resolving chains of `volumes_from` in dependency order. Reports cycles.
pub fn apply(cx: &mut Context<'_>, services: &mut [Service]) {
    while let Some(at) = services.iter().position(|s| !s.volumes_from.is_empty()) {
        let ready = (0..services.len()).find(|n| {
            let froms = services.get(*n).map(|s| s.volumes_from.as_slice()).unwrap_or_default();
            !froms.is_empty() && froms.iter().all(|f| is_complete(services, &f.service))
        });
        let Some(ready) = ready else {
            let Some(stuck) = services.get_mut(at) else { return };
            for from in std::mem::take(&mut stuck.volumes_from) {
                let message = format!("`volumes_from` has a cycle through `{}`", from.service);
                cx.problem(from.at, message, "list the volumes under `volumes` in each service");
            }
            continue;
        };
        let froms = services.get_mut(ready).map(|s| std::mem::take(&mut s.volumes_from)).unwrap_or_default();
        for from in froms {
            take_over(cx, services, ready, &from);
            wait(services, ready, &from.service, from.at);
        }
    }
}

fn is_complete(services: &[Service], name: &ServiceName) -> bool {
    services.iter().find(|s| s.name == *name).is_none_or(|s| s.volumes_from.is_empty())
}

fn take_over(cx: &mut Context<'_>, services: &mut [Service], to: usize, from: &VolumesFrom) {
    let Some(source) = services.iter().find(|s| s.name == from.service) else { return };
    let all = source.spec.container.mounts.clone();
    let is_shared = |mount: &Mount| matches!(mount.source, MountSource::Volume { .. } | MountSource::Bind { .. });
    let nameless = all.iter().find(|mount| mount.source == MountSource::Anonymous);
    if nameless.is_some() || !all.iter().any(is_shared) {
        let what = match nameless {
            Some(mount) => format!(
                "the volume of `{}` at `{}` is anonymous, so it cannot be shared",
                from.service,
                shorten(&mount.target)
            ),
            None => format!(
                "`{}` mounts no volumes in this file, and volumes declared by its image cannot be shared",
                from.service
            ),
        };
        cx.problem(from.at, format!("`volumes_from`: {what}"), "use a named volume, and mount it in both services");
        return;
    }
    let Some(service) = services.get_mut(to) else { return };
    let container = Arc::make_mut(&mut service.spec.container);
    let own = container.mounts.iter().map(|m| &m.target).chain(container.files.iter().map(|f| &f.target));
    let taken: BTreeSet<String> = own.chain(container.tmpfs.keys()).map(|target| comparable(target)).collect();
    for mount in all.into_iter().filter(is_shared).filter(|m| !taken.contains(&comparable(&m.target))) {
        container.mounts.push(Mount { read_only: mount.read_only || from.read_only, ..mount });
    }
}

/// `links` order the starts as `volumes_from` does.
pub fn wait_for_links(services: &mut [Service]) {
    for from in 0..services.len() {
        for (target, at) in std::mem::take(&mut services[from].linked) {
            wait(services, from, &target, at);
        }
    }
}

/// Adds an implicit `depends_on` on `target`, unless that would create a cycle.
fn wait(services: &mut [Service], from: usize, target: &ServiceName, at: Mark) {
    let Some(name) = services.get(from).map(|s| s.name.clone()) else { return };
    if waits_for(services, target, &name) {
        return;
    }
    let started = Dependency { condition: DependencyCondition::Started, required: true, restart: false };
    if let Some(service) = services.get_mut(from).filter(|s| !s.spec.depends_on.contains_key(target)) {
        service.spec.depends_on.insert(target.clone(), started);
        service.dependencies.insert(target.clone(), at);
    }
}

/// Whether `who` is `whom` or transitively depends on it.
fn waits_for(services: &[Service], who: &ServiceName, whom: &ServiceName) -> bool {
    let (mut next, mut seen) = (vec![who], BTreeSet::new());
    while let Some(name) = next.pop() {
        if name == whom {
            return true;
        }
        if seen.insert(name) {
            next.extend(services.iter().filter(|s| s.name == *name).flat_map(|s| s.spec.depends_on.keys()));
        }
    }
    false
}
