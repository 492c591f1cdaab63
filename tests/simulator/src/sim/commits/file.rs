//! A Compose file as the simulator edits it, and the ordinary commits that it draws.

use proto::route::{Route, RouteScheme};
use proto::spec::{
    AutoUpdate, Dependency, DependencyCondition, Mount, MountSource, ProjectSpec, ServiceSpec, VolumeSpec,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::sim::data::docker::{DATABASE_IMAGE, DATABASE_PATH};
use crate::sim::features::cluster::BAD_IMAGE;
use crate::sim::features::project::plain;
use crate::sim::rng::Rng;

pub const PROJECT: &str = "shop";
/// Its service has `auto_update`, with this `min_age`.
pub const UPDATED_IMAGE: &str = "stats:1";
pub const MIN_AGE_MS: u64 = 30 * 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edit {
    Update,
    Add,
    Remove,
    Rename,
    RenameWithVolume,
    /// The new name has the anonymous volume, as the source's message advises.
    RenameAndAdopt,
    RenameAndMistype,
    /// It also gives another service an image that crashes.
    RenameAndBreak,
    /// It also adds a host to the route.
    RenameAndAddHost,
    /// `RenameAndAdopt` and `RenameAndBreak` at once.
    RenameAdoptAndBreak,
    /// It adds a service that names the anonymous volume of one that stays.
    AdoptBeside,
    /// It adds a database with the name that a service of the first commit had.
    ReuseName,
    Split,
    NameVolume,
    AdoptVolume,
    MistypeTarget,
    MoveMount,
    MoveHost,
    CopyHost,
}

pub const EDITS: [Edit; 19] = {
    use Edit::*;
    [
        Update,
        Add,
        Remove,
        Rename,
        RenameWithVolume,
        RenameAndAdopt,
        RenameAndMistype,
        RenameAndBreak,
        RenameAndAddHost,
        RenameAdoptAndBreak,
        AdoptBeside,
        ReuseName,
        Split,
        NameVolume,
        AdoptVolume,
        MistypeTarget,
        MoveMount,
        MoveHost,
        CopyHost,
    ]
};

impl Edit {
    pub fn breaks(self) -> bool {
        matches!(self, Edit::RenameAndBreak | Edit::RenameAdoptAndBreak)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// Stays the same through a rename.
    pub identity: u64,
    pub image: String,
    /// The one that the API has found for the image, if any.
    pub digest: String,
    pub hosts: Vec<String>,
    /// The volume's name in Docker, and the target.
    pub mount: Option<(String, String)>,
    /// It depends on the service with this identity.
    pub needs: Option<u64>,
    pub is_from_labels: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct File {
    pub services: BTreeMap<String, Service>,
}

impl Service {
    pub fn has_anonymous_volume(&self) -> bool {
        self.image.starts_with(DATABASE_IMAGE) && self.mount.as_ref().is_none_or(|(_, target)| target != DATABASE_PATH)
    }

    pub fn has_data(&self) -> bool {
        self.mount.is_some() || self.has_anonymous_volume()
    }

    /// `number` makes its names unique.
    fn draw(rng: &mut Rng, number: u64) -> Service {
        let is_database = rng.chance(350);
        let volume = (format!("v{number}"), DATABASE_PATH.to_owned());
        Service {
            identity: number,
            image: format!("{}:{number}", if is_database { DATABASE_IMAGE } else { "app" }),
            hosts: (0..if is_database { 0 } else { rng.range(0, 2) })
                .map(|at| format!("h{number}-{at}.test"))
                .collect(),
            mount: rng.chance(if is_database { 600 } else { 200 }).then_some(volume),
            is_from_labels: rng.chance(250),
            ..Service::default()
        }
    }
}

impl File {
    pub fn draw(rng: &mut Rng) -> File {
        let mut file = File::default();
        for number in 1..=rng.range(2, 4) {
            let needs = (number > 1 && rng.chance(400)).then_some(number - 1);
            file.services.insert(format!("s{number}"), Service { needs, ..Service::draw(rng, number) });
        }
        file
    }

    /// The file after the edit; `None` if it does not apply to the services that were drawn. `anonymous` gives the name
    /// of a service's anonymous volume.
    pub fn edited(
        &self,
        edit: Edit,
        rng: &mut Rng,
        number: u64,
        anonymous: &dyn Fn(&str) -> Option<String>,
    ) -> Option<File> {
        let (mut file, names) = (self.clone(), Vec::from_iter(self.services.keys().cloned()));
        let (old_name, other) = (rng.pick(&names)?.clone(), rng.pick(&names)?.clone());
        let mut service = file.services.remove(&old_name)?;
        // New names sort before and after the old ones, since a tie between routes goes by the name.
        let (new_name, volume) = (format!("{}{number}", if rng.chance(500) { "a" } else { "z" }), format!("v{number}"));
        let host = format!("h{number}.test");
        let is_rename = format!("{edit:?}").starts_with("Rename");
        match edit {
            Edit::Update => service.image += ".1",
            Edit::Add => _ = file.services.insert(new_name.clone(), Service::draw(rng, number)),
            Edit::Remove => return Some(file).filter(|file| !file.services.is_empty()),
            Edit::Rename | Edit::RenameAndBreak => {}
            Edit::AdoptBeside => {
                let mount = Some((anonymous(&old_name).filter(|_| service.mount.is_none())?, DATABASE_PATH.to_owned()));
                let added = Service { identity: number, image: format!("app:{number}"), mount, ..Service::default() };
                file.services.insert(new_name.clone(), added);
            }
            Edit::ReuseName => {
                let name = Some(format!("s{}", service.identity)).filter(|name| !self.services.contains_key(name))?;
                (service.identity < 10 && anonymous(&name).is_none()).then_some(())?;
                let image = format!("{DATABASE_IMAGE}:{number}");
                file.services.insert(name, Service { identity: number, image, ..Service::default() });
            }
            Edit::RenameWithVolume => service.mount.as_mut()?.0 = volume,
            Edit::RenameAndAdopt | Edit::RenameAdoptAndBreak | Edit::AdoptVolume => {
                service.mount.is_none().then_some(())?;
                service.mount = Some((anonymous(&old_name)?, DATABASE_PATH.to_owned()));
            }
            Edit::RenameAndMistype | Edit::MistypeTarget => service.mount.as_mut()?.1 += "x",
            Edit::RenameAndAddHost => service.hosts.push((!service.hosts.is_empty()).then_some(host)?),
            Edit::Split => {
                let (hosts, image) = (Vec::from_iter(service.hosts.pop()), format!("app:{number}"));
                let part =
                    Service { identity: number, image, hosts, mount: service.mount.clone(), ..Service::default() };
                file.services.insert(new_name.clone(), part);
            }
            Edit::NameVolume => {
                (service.mount.is_none() && service.has_anonymous_volume()).then_some(())?;
                service.mount = Some((volume, DATABASE_PATH.to_owned()));
            }
            Edit::MoveMount => {
                file.services.get_mut(&other).filter(|it| !it.has_data())?.mount = Some(service.mount.take()?)
            }
            Edit::MoveHost => file.services.get_mut(&other)?.hosts.push(service.hosts.pop()?),
            Edit::CopyHost => {
                let other = file.services.get_mut(&other).filter(|it| !it.is_from_labels && !service.is_from_labels)?;
                other.hosts.extend([service.hosts.first()?.clone(), host]);
            }
        }
        if edit.breaks() {
            BAD_IMAGE.clone_into(&mut file.services.get_mut(&other).filter(|it| !it.has_data())?.image);
        }
        file.services.insert(if is_rename { new_name } else { old_name }, service);
        Some(file)
    }

    pub fn spec(&self) -> ProjectSpec {
        let mut spec = plain(PROJECT, [0]);
        let model = spec.services.pop_first().expect("one service").1;
        for (name, service) in &self.services {
            spec.services.insert(name.parse().expect("a name"), self.service_spec(service, model.clone()));
            let volumes = service.mount.iter().map(|(name, _)| name);
            spec.volumes.extend(
                volumes
                    .map(|name| (name.clone(), VolumeSpec { docker_name: Some(name.clone()), ..Default::default() })),
            );
        }
        spec
    }

    fn service_spec(&self, service: &Service, mut spec: ServiceSpec) -> ServiceSpec {
        let container = Arc::make_mut(&mut spec.container);
        container.image.clone_from(&service.image);
        container.image_digest.clone_from(&service.digest);
        spec.auto_update =
            (service.image == UPDATED_IMAGE).then(|| AutoUpdate { min_age_ms: MIN_AGE_MS, ..AutoUpdate::default() });
        container.mounts.extend(service.mount.clone().map(|(name, target)| {
            let source = MountSource::Volume { name, nocopy: false, subpath: None };
            Mount { source, target, read_only: false, selinux: None }
        }));
        let hosts = Vec::from_iter(BTreeSet::from_iter(&service.hosts).into_iter().map(|host| format!("`{host}`")));
        spec.routes.extend((!hosts.is_empty()).then(|| Route {
            name: "http-1".to_owned(),
            rule: format!("Host({})", hosts.join(", ")),
            priority: 3,
            scheme: RouteScheme::Http,
            port: 80,
            from_labels: service.is_from_labels,
            ..Route::default()
        }));
        for (name, _) in self.services.iter().filter(|(_, other)| Some(other.identity) == service.needs) {
            let how = Dependency { condition: DependencyCondition::Started, required: true, restart: false };
            spec.depends_on.insert(name.parse().expect("a name"), how);
        }
        spec
    }
}
