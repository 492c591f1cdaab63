//! What `ctl apply` says about the volumes of new and changed services: which are anonymous, and what will not fail over.
//!
//! It comes after the wait, because the volumes that an image declares are known only once a container exists.

use proto::id::ServiceName;
use proto::image_name::is_same_repository;
use proto::spec::{ProjectSpec, ServiceMode, ServiceSpec};
use proto::states::{ServiceChange, VolumeState};
use proto::v1;

use super::Terminal;
use super::style::{DIM, paint};
use super::table::one_line;
use super::volumes::hostname;
use crate::notice::NoticeKind;

const STANDBY: &str = "x-wherry: {standby: {every: 1m}}";
const SYNC_STANDBY: &str = "x-wherry: {standby: {sync: postgres}}";
const PROMOTION: &str = "After a loss, `ctl volume promote` switches to the copy";

pub fn say(terminal: &mut Terminal, spec: &ProjectSpec, answer: &v1::ApplyProjectResponse, snapshot: &v1::Snapshot) {
    for (name, service) in &spec.services {
        let change = answer.services.iter().find(|one| one.service == name.as_str()).and_then(|one| one.change());
        let applied = Applied { spec, snapshot, name, service };
        if matches!(change, Some(ServiceChange::Created | ServiceChange::Replaced)) {
            applied.say_anonymous(terminal, change == Some(ServiceChange::Replaced));
        }
        if change == Some(ServiceChange::Created) {
            applied.say_named(terminal);
        }
    }
}

struct Applied<'a> {
    spec: &'a ProjectSpec,
    snapshot: &'a v1::Snapshot,
    name: &'a ServiceName,
    service: &'a ServiceSpec,
}

impl Applied<'_> {
    fn volumes(&self) -> impl Iterator<Item = &v1::Volume> {
        let own = self.snapshot.volumes.iter().filter(|volume| volume.project == self.spec.name.as_str());
        own.filter(|volume| volume.state() == Some(VolumeState::InUse))
    }

    /// `None` if there is no other host, or if the file has already said what is to happen.
    fn waits_for(&self, volume: &v1::Volume, what: &str) -> Option<String> {
        let is_undecided = self.service.failover.on_lost.is_none() && self.service.mode != ServiceMode::Global;
        (is_undecided && volume.mounted && self.snapshot.nodes.len() > 1).then(|| {
            let host = hostname(self.snapshot, &volume.node);
            let who = if volume.slot > 0 && self.service.replicas > 1 { "its replica there" } else { "it" };
            format!(
                "{} will not fail over: if {host} is lost, {who} waits for that host, which holds {what}",
                self.name
            )
        })
    }

    fn say_anonymous(&self, terminal: &mut Terminal, is_update: bool) {
        let service = self.name;
        let own = self.snapshot.services.iter().find(|one| {
            one.key
                .as_ref()
                .is_some_and(|key| key.project == self.spec.name.as_str() && key.service == service.as_str())
        });
        // A volume from before this update has had its notes.
        let update =
            own.and_then(|own| own.rollout.as_ref()).filter(|_| is_update && terminal.brevity.hides_unchanged());
        let since_ms = update.map_or(0, |update| update.began_at_unix_ms);
        let is_told = |v: &&v1::Volume| {
            let is_named = |other: &v1::Volume| other.service.is_none() && other.docker_name == v.docker_name;
            let is_own = v.service.as_ref().is_some_and(|key| key.service == service.as_str());
            is_own && v.slot == 1 && v.created_at_unix_ms >= since_ms && !self.snapshot.volumes.iter().any(is_named)
        };
        for volume in self.volumes().filter(is_told) {
            let (path, name) = (&volume.path, &volume.docker_name);
            let text = format!(
                "{service} keeps {path} in an anonymous volume (Docker volume `{name}`). The data is kept across \
                 updates. An update stops the old container first, so that only one container writes to the volume"
            );
            terminal.notice(NoticeKind::DataInAnonymousVolume, text);
            let key = format!("{service}{}", path.replace(|c: char| !c.is_ascii_alphanumeric(), "-"));
            let naming = |more: &str| {
                format!(
                    "add `volumes: [{key}:{path}]` in {service}, and `volumes: {{{key}: {{name: {name}{more}}}}}` at \
                     the top level of the Compose file"
                )
            };
            let Some(waits) = self.waits_for(volume, path) else {
                hint(terminal, &format!("optional: to make it a named volume, {}", naming("")));
                continue;
            };
            terminal.notice(NoticeKind::NoFailover, waits);
            // Replicas would share a named volume.
            let how = match self.service.replicas_max() > 1 {
                true => format!("make each replica a service with a named volume, and give that `{STANDBY}`"),
                false => naming(&format!(", {STANDBY}")),
            };
            hint(terminal, &format!("to keep a standby copy on another host, {how}. {PROMOTION}"));
            hint(terminal, &self.for_cache(path));
        }
    }

    /// `on_lost: replace` would also discard the service's other data.
    fn for_cache(&self, path: &str) -> String {
        let (name, mut mounts) = (self.name, self.service.container.mounts.iter());
        match mounts.any(|mount| mount.volume().is_some() || mount.data_path().is_some()) {
            true => format!(
                "if {path} is only a cache, mount it with `tmpfs: [{path}]`, which discards its data at each restart"
            ),
            false => format!(
                "if {name} is only a cache, add `x-wherry: {{on_lost: replace}}` to it, which discards the data and starts it empty on another host"
            ),
        }
    }

    fn can_have_follower(&self) -> bool {
        let container = &self.service.container;
        let data = container.mounts.iter().filter(|mount| mount.volume().is_some() || mount.data_path().is_some());
        is_same_repository(&container.image, "postgres") && data.count() == 1
    }

    fn say_named(&self, terminal: &mut Terminal) {
        let spec = self.spec;
        let can_be_copied = |key: &&str| {
            spec.volumes.get(*key).is_some_and(|v| !v.external && v.driver.is_none() && v.driver_opts.is_empty())
                && self.volumes().filter(|volume| volume.name == *key).count() == 1
        };
        let has_standby = |key: &str| spec.copies.get(key).is_some_and(|policy| policy.standby.is_some());
        let keys = self.service.container.mounts.iter().filter_map(|mount| mount.volume()).filter(can_be_copied);
        for key in keys.filter(|key| !has_standby(key) && !self.service.is_shared_storage(key)) {
            let volume = self.volumes().find(|volume| volume.name == key);
            if let Some(waits) = volume.and_then(|volume| self.waits_for(volume, &format!("volume `{key}`"))) {
                terminal.notice(NoticeKind::NoFailover, waits);
                let how = match self.can_have_follower() {
                    true => format!("to fail over with every commit, add `{SYNC_STANDBY}` to `volumes.{key}`"),
                    false => format!(
                        "to keep a standby copy on another host, add `{STANDBY}` to `volumes.{key}`. {PROMOTION}"
                    ),
                };
                hint(terminal, &how);
            }
        }
    }
}

fn hint(terminal: &mut Terminal, text: &str) {
    terminal.say(&paint(DIM, &format!("  {}", one_line(text))));
}
