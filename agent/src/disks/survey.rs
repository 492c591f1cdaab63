//! Measures what takes the space on the node's disks. It walks the directories itself, and asks Docker for the rest.

use proto::artifact::is_shipped_name;
use proto::disk::{self, BUILD_CACHE, CONTAINERS, COPIES, HOST_PATHS, IMAGES, LOGS, OTHER, VOLUMES, WHERRY};
use proto::inventory::is_path;
use proto::v1::{self, DataSize};
use serde_json::Value;
use shipping::engine::Engine;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

use super::docker_usage::{self, DockerUsage};
use super::file_systems::{Directories, FileSystem, device};
use super::walk;
use crate::artifacts::store;
use crate::images::garbage_collection::OwnImages;

/// For all directories together.
const WALK_WITHIN: Duration = Duration::from_secs(60);
/// The servers choose from these.
const SPARE_IMAGES_MAX: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Nobody,
    Project(String),
    /// A volume's name in Docker, or a host path.
    Data(String),
    Container(String),
}

#[derive(Debug)]
pub(super) struct Item {
    pub kind: &'static str,
    pub owner: Owner,
    pub device: Option<u64>,
    pub size: Option<DataSize>,
}

#[derive(Debug)]
pub(super) struct Survey {
    pub ended: Instant,
    pub took: Duration,
    /// The volumes, host paths and containers that were of interest when it began.
    pub asked: BTreeSet<String>,
    /// As they were at the end.
    pub file_systems: Vec<FileSystem>,
    pub items: Vec<Item>,
    pub idle_cache_bytes: u64,
    pub spare_images: Vec<v1::SpareImage>,
    pub problems: Vec<String>,
}

impl Survey {
    pub(super) fn used_bytes(&self, device: u64) -> Option<u64> {
        Some(self.file_systems.iter().find(|disk| disk.device == device)?.used_bytes)
    }

    /// What is on one file system. The rest is known only if all else is.
    pub(super) fn parts(&self, device: u64) -> Vec<v1::DiskPart> {
        let mut parts = Vec::new();
        for item in self.items.iter().filter(|item| item.device == Some(device)) {
            disk::add(&mut parts, item.kind, item.size);
        }
        let whole = |part: &v1::DiskPart| part.size.filter(|size| !size.partial).map(|size| size.bytes);
        let known = parts.iter().map(whole).sum::<Option<u64>>().zip(self.used_bytes(device));
        disk::add(&mut parts, OTHER, known.map(|(known, used)| exactly(used.saturating_sub(known))));
        parts
    }

    /// `data` and `containers` have the project of each. What has not been measured makes a lower bound.
    pub(super) fn projects(
        &self,
        data: &BTreeMap<String, String>,
        containers: &BTreeMap<String, String>,
    ) -> Vec<v1::ProjectUsage> {
        let sizes = BTreeMap::from_iter(self.items.iter().map(|item| ((item.kind, item.owner.clone()), item.size)));
        let of_data = data.iter().map(|(name, project)| {
            (project, if is_path(name) { HOST_PATHS } else { VOLUMES }, Owner::Data(name.clone()))
        });
        let of_containers = containers
            .iter()
            .flat_map(|(id, project)| [LOGS, CONTAINERS].map(|kind| (project, kind, Owner::Container(id.clone()))));
        let own = self.items.iter().filter_map(|item| match &item.owner {
            Owner::Project(project) => Some((project, item.kind, item.owner.clone())),
            _ => None,
        });
        let mut projects = BTreeMap::<&String, Vec<v1::DiskPart>>::new();
        for (project, kind, owner) in of_data.chain(of_containers).chain(own) {
            disk::add(projects.entry(project).or_default(), kind, sizes.get(&(kind, owner)).copied().flatten());
        }
        let usage =
            |(project, parts): (&String, _)| v1::ProjectUsage { project: project.clone(), parts, ..Default::default() };
        projects.into_iter().map(usage).collect()
    }
}

/// `None` if the directories could not be walked at all.
pub(super) async fn take(engine: Option<Engine>, dirs: Directories, asked: BTreeSet<String>) -> Option<Survey> {
    let (began, mut problems) = (Instant::now(), Vec::new());
    let (usage, has_containerd_store) = match engine {
        Some(engine) => ask_docker(&engine, &mut problems).await,
        None => Default::default(),
    };
    let measure = move || {
        let mut items = walk_all(&dirs, &asked);
        let file_systems = Vec::from_iter(dirs.file_systems().into_iter().flatten());
        let of_docker = dirs.docker.as_deref().and_then(device);
        let of_store = if has_containerd_store { containerd_device(&dirs) } else { of_docker };
        let of_store = of_store.filter(|device| file_systems.iter().any(|disk| disk.device == *device));
        if has_containerd_store && of_store.is_none() {
            problems.push("the disk of containerd's images is unknown until a container runs".to_owned());
        }
        let mut add = |kind, owner, bytes: Option<u64>| {
            items.push(Item { kind, owner, device: of_store.or(of_docker), size: of_store.and(bytes).map(exactly) });
        };
        add(IMAGES, Owner::Nobody, usage.image_bytes);
        add(BUILD_CACHE, Owner::Nobody, usage.cache_bytes);
        match usage.containers {
            Some(all) => all.into_iter().for_each(|(id, bytes)| add(CONTAINERS, Owner::Container(id), Some(bytes))),
            None => add(CONTAINERS, Owner::Nobody, None),
        }
        // The agent removes its own images when their time has come.
        let own = BTreeSet::from_iter(OwnImages::of(&dirs.agent).all().into_iter().map(|(id, _)| id));
        let (spare_images, idle_cache_bytes) = (largest_of_others(usage.idle_images, &own), usage.idle_cache_bytes);
        let took = began.elapsed();
        Survey { ended: began + took, took, asked, file_systems, items, idle_cache_bytes, spare_images, problems }
    };
    tokio::task::spawn_blocking(measure).await.ok()
}

fn exactly(bytes: u64) -> DataSize {
    DataSize { bytes, partial: false }
}

fn largest_of_others(mut images: Vec<v1::SpareImage>, own: &BTreeSet<String>) -> Vec<v1::SpareImage> {
    images.retain(|image| !own.contains(&image.id) && !image.names.iter().any(|name| is_shipped_name(name)));
    images.sort_by_key(|image| Reverse(image.bytes));
    images.truncate(SPARE_IMAGES_MAX);
    images
}

/// Also returns whether Docker has the containerd store. It asks for each part alone, as on a full disk some fail.
async fn ask_docker(engine: &Engine, problems: &mut Vec<String>) -> (DockerUsage, bool) {
    let facts = match engine.facts().await {
        Ok(facts) => facts,
        Err(error) => {
            problems.push(error.to_string());
            return Default::default();
        }
    };
    let tells_all = facts.version.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(23);
    let mut answers: [Value; 3] = Default::default();
    for (at, part) in ["image", "container", "build-cache"].into_iter().enumerate() {
        answers[at] = if at > 0 && tells_all {
            answers[0].clone()
        } else {
            engine.disk_usage(part).await.unwrap_or_else(|error| {
                problems.push(format!("Docker cannot measure its {part} data: {error}"));
                Value::Null
            })
        };
    }
    (docker_usage::read(&answers, facts.has_containerd_store), facts.has_containerd_store)
}

/// Until a container has run, only a standard installation is recognised.
fn containerd_device(dirs: &Directories) -> Option<u64> {
    let docker = dirs.docker.as_deref()?;
    let beside = (docker == Path::new("/var/lib/docker")).then(|| PathBuf::from("/var/lib/containerd"));
    let mut roots = dirs.containerd.clone().into_iter().chain([docker.join("containerd/daemon")]).chain(beside);
    roots.find_map(|root| device(&root.join("io.containerd.content.v1.content")))
}

/// A directory that lies within another one is counted only by itself.
fn walk_all(dirs: &Directories, asked: &BTreeSet<String>) -> Vec<Item> {
    let (mut roots, mut items) = (Vec::new(), Vec::new());
    let [volumes, containers] = ["volumes", "containers"].map(|name| Some(dirs.docker.as_ref()?.join(name)));
    let mut add_each = |kind: &'static str, parent: Option<PathBuf>, owner: fn(String) -> Owner| {
        let entries = parent.and_then(|dir| std::fs::read_dir(dir).ok());
        let is_readable = entries.is_some();
        for entry in entries.into_iter().flatten().flatten().filter(|entry| entry.path().is_dir()) {
            let dir = if kind == VOLUMES { entry.path().join("_data") } else { entry.path() };
            // A volume with driver options has its files elsewhere.
            if kind != VOLUMES || !entry.path().join("opts.json").exists() {
                roots.push((kind, owner(entry.file_name().to_string_lossy().into_owned()), dir));
            }
        }
        is_readable
    };
    add_each(LOGS, Some(dirs.agent.join("logs")), Owner::Project);
    add_each(WHERRY, Some(store::root(&dirs.agent)), Owner::Project);
    let of_docker = [(LOGS, containers, Owner::Container as fn(String) -> Owner), (VOLUMES, volumes, Owner::Data)];
    for (kind, parent, owner) in of_docker {
        if !add_each(kind, parent, owner) {
            items.push(Item {
                kind,
                owner: Owner::Nobody,
                device: dirs.docker.as_deref().and_then(device),
                size: None,
            });
        }
    }
    roots.extend(dirs.docker.iter().map(|docker| (COPIES, Owner::Nobody, docker.join("wherry-copies"))));
    // A server on this host keeps its data beside the agent's.
    roots.extend([dirs.agent.clone(), dirs.agent.with_file_name("server")].map(|dir| (WHERRY, Owner::Nobody, dir)));
    let ours = dirs.docker.iter().chain(&dirs.containerd).chain([&dirs.agent]);
    let ours = Vec::from_iter(ours.filter_map(|dir| dir.canonicalize().ok()));
    let host_paths = asked.iter().filter(|name| is_path(name));
    roots.extend(host_paths.map(|path| (HOST_PATHS, Owner::Data(path.clone()), PathBuf::from(path))));

    let roots = roots.into_iter().filter_map(|(kind, owner, dir)| Some((kind, owner, dir.canonicalize().ok()?)));
    let roots = Vec::from_iter(roots);
    let apart = BTreeSet::from_iter(roots.iter().map(|(.., dir)| dir).chain(&ours).cloned());
    let end = std::time::Instant::now() + WALK_WITHIN;
    for (kind, owner, dir) in roots {
        // Most are small, so each may take half of the time that is left.
        let now = std::time::Instant::now();
        let size = if kind == HOST_PATHS && ours.iter().any(|own| dir.starts_with(own)) {
            Some(exactly(0))
        } else {
            walk::size(&dir, &apart, now + end.saturating_duration_since(now) / 2)
        };
        items.push(Item { kind, owner, device: device(&dir), size });
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn in_mib(parts: &[v1::DiskPart]) -> String {
        let told = |part: &v1::DiskPart| match part.size {
            Some(size) => format!("{} {}{}", part.kind, if size.partial { ">" } else { "" }, size.bytes / MIB),
            None => format!("{} ?", part.kind),
        };
        Vec::from_iter(parts.iter().map(told)).join(", ")
    }

    #[tokio::test]
    async fn each_file_counts_once_and_what_was_not_measured_is_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("host/docker/volumes/db/_data/table", 7),
            ("host/docker/volumes/of-nobody/_data/file", 1),
            ("host/docker/volumes/nfs/opts.json", 0),
            ("host/docker/containers/c/c-json.log", 2),
            ("host/docker/overlay2/layer", 1),
            ("host/agent/logs/shop/old", 3),
            ("host/agent/artifacts/wiki/layer", 1),
            ("host/agent/ledger", 1),
            ("host/uploads/picture", 4),
        ];
        for (name, mib) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, vec![1; mib << 20]).unwrap();
        }
        let host = dir.path().join("host");
        let dirs = Directories { agent: host.join("agent"), docker: Some(host.join("docker")), containerd: None };
        let path = host.display().to_string();
        let survey = take(None, dirs, [path.clone()].into()).await.unwrap();
        assert_eq!(
            in_mib(&survey.parts(device(&host).unwrap())),
            "volumes 8, logs 5, host-paths 4, wherry 2, images ?, build-cache ?, containers ?, other ?"
        );
        let owned = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            pairs.iter().map(|(name, project)| ((*name).to_owned(), (*project).to_owned())).collect()
        };
        let data = owned(&[("db", "shop"), ("nfs", "shop"), (path.as_str(), "wiki")]);
        let projects = survey.projects(&data, &owned(&[("c", "shop")]));
        let told = Vec::from_iter(projects.iter().map(|one| format!("{}: {}", one.project, in_mib(&one.parts))));
        assert_eq!(told, ["shop: volumes >7, logs 5, containers ?", "wiki: host-paths 4, wherry 1"]);
    }

    #[test]
    fn only_the_largest_images_of_others_are_spare() {
        let image = |bytes: u64| v1::SpareImage { id: bytes.to_string(), bytes, ..Default::default() };
        let mut images = Vec::from_iter((0..=500).map(image));
        images[499].names = vec![proto::artifact::local_name(&"shop".parse().unwrap(), "sha256:a")];
        let spare = largest_of_others(images, &["500".to_owned()].into());
        assert_eq!((spare.len(), spare[0].bytes), (SPARE_IMAGES_MAX, 498));
    }
}
