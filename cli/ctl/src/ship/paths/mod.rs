//! Makes the relative paths of a Compose file travel: as uploads, as volumes, or as the paths of a node.
//!
//! `found` looks at them on this machine and `deployed` in the cluster. `decide` has the rule, and `mapping` applies it to
//! all and asks the user. This file uploads what must be uploaded, `mounts` rewrites the spec, and `left_data` checks the
//! result. The guide is docs/guides/deploy.md.

mod decide;
mod deployed;
pub mod found;
mod left_data;
pub mod mapping;
mod mounts;
mod owner;
mod times;

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto::artifact::Manifest;
use proto::command;
use proto::limits::BLOB_MAX_BYTES;
use proto::spec::{Directory, DirectoryMode, ProjectSpec, Upload};
use proto::v1;
use serde::Serialize;
use shipping::chunks::blocking;
use shipping::tree::{Keep, Tree};

use super::{Purpose, Shipment, upload};
use crate::exit::{Failure, FailureKind};
use crate::name::plural;
use crate::notice::NoticeKind;
use crate::output::size::with_unit;
use crate::session::Session;
use decide::Decision;
use found::Kind;
use mapping::Mapping;

/// What happens to one path, for `ctl plan`. Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Clone, Serialize)]
pub struct PathReport {
    pub path: String,
    pub action: PathAction,
    pub detail: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum PathAction {
    Send,
    Fill,
    Empty,
    Volume,
    Host,
    Inside,
    Undecided,
    Missing,
}

/// The mappings of a project's paths, and what is known of each so far.
#[derive(Debug)]
pub struct Paths {
    mappings: Vec<Mapping>,
    /// What the next release remembers, by key.
    directories: BTreeMap<String, Directory>,
    /// What is to be uploaded, by key.
    trees: BTreeMap<String, Tree>,
    pub reports: Vec<PathReport>,
    /// Of the paths that cannot be deployed. If it is set, only `on_host` may be used.
    pub refusal: Option<Failure>,
}

impl Paths {
    /// Decides and checks everything, and sends nothing.
    ///
    /// `loaded` is the selected part of the `whole` file. What a path becomes depends on all services that mount it.
    pub fn decide(
        session: &mut Session,
        shipment: Shipment<'_>,
        whole: &compose::Loaded,
        loaded: &compose::Loaded,
    ) -> Result<Paths, Failure> {
        let mappings = mapping::all(session, shipment, whole, &loaded.relative_paths)?;
        let mut failures =
            Vec::from_iter(mapping::unanswered(&mappings).filter(|_| shipment.purpose == Purpose::Apply));
        let directories =
            shipment.cluster.release.as_ref().map(|release| release.directories.clone()).unwrap_or_default();
        let mut paths = Paths { mappings, directories, trees: BTreeMap::new(), reports: Vec::new(), refusal: None };
        for mapping in paths.mappings.clone() {
            let key = &mapping.path.key;
            let was_volume = paths.directories.get(key).is_some_and(|known| known.mode.is_volume());
            let (action, detail) = match paths.prepare(session, shipment, whole, &mapping) {
                Ok(report) => report,
                Err(failure) => {
                    failures.push(failure);
                    continue;
                }
            };
            let volume =
                paths.directories.get(key).filter(|known| known.mode.is_volume()).map(|known| known.volume(key));
            if let Some(volume) = volume.filter(|volume| loaded.spec.volumes.contains_key(volume)) {
                let why = format!(
                    "{key} would become the volume `{volume}`, but the Compose file already has a \
                     volume with that name"
                );
                let mut failure = Failure::refused(why);
                if was_volume && volume.starts_with("dir-") {
                    failure = failure.hint(format!(
                        "if `{volume}` is meant to be the volume that already stores {key}, replace {key} with \
                         `{volume}` in the services' `volumes`; its data is kept"
                    ));
                }
                failures.push(failure.hint("if the volume is meant for other data, rename it in the Compose file"));
            }
            paths.reports.push(PathReport { path: key.clone(), action, detail });
        }
        paths.refusal = refuse_all(failures).err();
        if paths.refusal.is_some() {
            return Ok(paths);
        }
        let (mut rewritten, is_partial) = (paths.rewritten(&loaded.spec), !shipment.args.services.is_empty());
        for (name, kept) in shipment.cluster.release.iter().filter(|_| is_partial).flat_map(|release| &release.services)
        {
            rewritten.services.entry(name.clone()).or_insert_with(|| kept.clone());
        }
        left_data::refuse(shipment, &paths.mappings, loaded, &rewritten)?;
        // The nodes need not keep the first content of a volume that is no longer mounted.
        for (key, known) in paths.directories.iter_mut().filter(|_| !is_partial) {
            known.seed = known.seed.take().filter(|_| rewritten.volumes.contains_key(&known.volume(key)));
        }
        for (name, volume) in loaded.spec.volumes.iter().filter(|_| shipment.cluster.here().is_none()) {
            let is_local = |device: &&String| Path::new(device).starts_with(&loaded.dir) || device.starts_with('.');
            let note = |device| {
                format!(
                    "volume `{name}` has `device: {device}`, which is not uploaded; that path must exist on the node"
                )
            };
            session
                .terminal
                .notices(NoticeKind::LocalDevice, volume.driver_opts.get("device").filter(is_local).map(note));
        }
        Ok(paths)
    }

    /// The absolute paths of those that stay host paths.
    pub fn on_host(&self) -> Vec<&str> {
        let kept = self.directories.values().filter(|directory| directory.mode == DirectoryMode::Host);
        kept.map(|directory| directory.path.as_str()).collect()
    }

    fn prepare(
        &mut self,
        session: &mut Session,
        shipment: Shipment<'_>,
        loaded: &compose::Loaded,
        mapping: &Mapping,
    ) -> Result<(PathAction, String), Failure> {
        let (key, is_file) = (&mapping.path.key, matches!(mapping.path.kind, Kind::File | Kind::DataFile));
        let volume = Directory::volume_key(key, is_file);
        let (directory, report) = match &mapping.decision {
            Decision::Inside => {
                return Ok((
                    PathAction::Inside,
                    format!("is a part of {}", mapping.inside.as_ref().map_or("", |(key, _)| key)),
                ));
            }
            Decision::ReadOnly => return self.prepare_send(session, shipment, mapping),
            Decision::Keep(Directory { mode: DirectoryMode::Send, .. }) | Decision::Becomes(DirectoryMode::Send) => {
                if shipment.cluster.volumes.contains(&volume) && matches!(mapping.decision, Decision::Becomes(_)) {
                    let text = format!("volume {volume} is no longer mounted, but its data is kept");
                    session.terminal.notice(NoticeKind::VolumeUnmounted, text);
                }
                (Directory::of(DirectoryMode::Send), self.prepare_send(session, shipment, mapping)?)
            }
            Decision::Keep(known) if known.mode == DirectoryMode::Host => {
                refuse_ignored_content(shipment, loaded, mapping, known)?;
                let (action, mut detail) = stays_on_host(known);
                if mapping.path.kind == Kind::File {
                    detail
                        .push_str("; `ctl apply` does not deploy edits, so edit the file there and run `ctl restart`");
                }
                (known.clone(), (action, detail))
            }
            Decision::Keep(known) => {
                let (name, cluster) = (known.volume(key), shipment.cluster);
                if cluster.volumes.contains(&name) && !cluster.is_mounted(&name) {
                    let text = format!(
                        "{key} uses the volume {name} with the data from an earlier release; nothing is uploaded \
                         from this machine"
                    );
                    session.terminal.notice(NoticeKind::VolumeReused, text);
                }
                self.warn_if_changed(session, mapping, known);
                (
                    known.clone(),
                    (PathAction::Volume, format!("is stored in the volume {name}, which `ctl apply` never overwrites")),
                )
            }
            Decision::Becomes(DirectoryMode::Host) => {
                let away = || {
                    Failure::usage(format!(
                        "{key} cannot be mounted as a host path, because ctl is not running on a cluster node"
                    ))
                };
                let node = shipment
                    .cluster
                    .here()
                    .ok_or_else(|| away().hint("in the Compose file, use the absolute path on the node"))?;
                if shipment.take_over && mapping.path.kind == Kind::File && mapping.path.is_written {
                    let text = format!(
                        "{key} stays a writable file on {}, so `ctl apply` will not upload changes to it",
                        node.name
                    );
                    session.terminal.notice(NoticeKind::TakeOver, text);
                }
                let path = mapping.path.absolute.to_string_lossy().into_owned();
                let directory = Directory { path, node: node.name.clone(), ..Directory::of(DirectoryMode::Host) };
                (directory.clone(), stays_on_host(&directory))
            }
            Decision::Becomes(DirectoryMode::Fill) if is_file && !shipment.cluster.can_mount_subpaths() => {
                let why = format!("{key} is a file, so `fill` needs Docker 26 or later, which no node has");
                return Err(Failure::refused(why).hint("upgrade Docker, or mount the file's directory instead"));
            }
            Decision::Becomes(DirectoryMode::Fill) => {
                let tree = self.list(session, mapping)?;
                let fingerprint = tree.fingerprint().map_err(|error| unreadable(key, &error))?;
                let detail = format!("is copied once into the new volume {volume}: {}", contents(&tree));
                self.trees.insert(key.clone(), if is_file { tree.within_directory() } else { tree });
                let name = mapping.path.absolute.file_name().filter(|_| is_file).unwrap_or_default();
                let path = name.to_string_lossy().into_owned();
                (Directory { fingerprint, path, ..Directory::of(DirectoryMode::Fill) }, (PathAction::Fill, detail))
            }
            Decision::Becomes(DirectoryMode::Empty) | Decision::StartsEmpty | Decision::Ask => {
                self.prepare_empty(loaded, mapping)?
            }
        };
        self.directories.insert(key.clone(), directory);
        Ok(report)
    }

    fn prepare_empty(
        &mut self,
        loaded: &compose::Loaded,
        mapping: &Mapping,
    ) -> Result<(Directory, (PathAction, String)), Failure> {
        let key = &mapping.path.key;
        if matches!(mapping.path.kind, Kind::File | Kind::DataFile) && mapping.decision != Decision::Ask {
            return Err(Failure::usage(format!("{key} is a file, so it cannot become an empty volume"))
                .of_kind(FailureKind::DirectoryMode)
                .hint(format!("use {}", command!("--directory {}=fill", key))));
        }
        let ownership = owner::of_volume(loaded, &mapping.path);
        let owned = ownership
            .map(|top| format!(", with the owner {}:{} and the mode {:o}", top.uid, top.gid, top.mode))
            .unwrap_or_default();
        self.trees.insert(key.clone(), Tree::empty().owned(ownership).with_directories(&self.below(mapping, |_| true)));
        // Whoever has said `empty` knows that this machine's copy is another.
        let fingerprint = if mapping.decision == Decision::StartsEmpty { NO_CONTENT.to_owned() } else { String::new() };
        let report = match mapping.decision {
            Decision::Ask => (
                PathAction::Undecided,
                format!(
                    "has content and is writable; choose a mode when `ctl apply` prompts you, or pass \
                     {} with one of: {}",
                    command!("--directory {}=MODE", key),
                    mapping::modes(&mapping.path).join(", ")
                ),
            ),
            _ => (
                PathAction::Empty,
                format!("becomes the volume {}, which starts empty{owned}", Directory::volume_key(key, false)),
            ),
        };
        Ok((Directory { fingerprint, ..Directory::of(DirectoryMode::Empty) }, report))
    }

    fn prepare_send(
        &mut self,
        session: &mut Session,
        shipment: Shipment<'_>,
        mapping: &Mapping,
    ) -> Result<(PathAction, String), Failure> {
        let (key, kind) = (&mapping.path.key, mapping.path.kind);
        let containers = shipment.cluster.release.iter().flat_map(|release| release.services.values());
        let was_sent = containers.flat_map(|service| service.container.uploads()).any(|upload| upload.name == *key);
        if matches!(kind, Kind::MissingFile | Kind::Special) || kind == Kind::Missing && was_sent {
            let what = if kind == Kind::Special { "is a socket or device" } else { "does not exist on this machine" };
            if shipment.purpose == Purpose::Plan {
                self.trees.insert(key.clone(), Tree::empty());
                return Ok((PathAction::Missing, format!("{what}, so `ctl apply` will reject it")));
            }
            if shipment.policy.is_unattended && kind != Kind::Special {
                let hint =
                    "commit it; if it is secret, mount a secret or a config that has stored variables in its place";
                return Err(Failure::refused(format!("{key} is not in the commit"))
                    .of_kind(FailureKind::PathMissing)
                    .hint(hint));
            }
            let hint = "create the file or directory on this machine; if it is on the nodes, use its absolute path \
                 instead";
            return Err(Failure::refused(format!("{key} {what}")).of_kind(FailureKind::PathMissing).hint(hint));
        }
        let tree = self.list(session, mapping)?;
        for private in [".env", ".git"].into_iter().filter(|name| tree.contains(name)) {
            let text = format!("the upload of {key} includes {private}, which may contain secrets");
            session.terminal.notice(NoticeKind::UploadMayHoldSecrets, text);
        }
        let detail = match (kind, mapping.decision == Decision::ReadOnly && mapping.path.is_written) {
            (Kind::Missing, _) => "does not exist on this machine, and is mounted as an empty directory".to_owned(),
            (_, true) if shipment.take_over => {
                let text = format!(
                    "{key} is writable under Docker Compose, but becomes read-only. If a container writes to it, \
                     add {} to this or a later `ctl apply`, in the project's directory on Compose's host",
                    command!("--directory {}=host --allow host-paths", key)
                );
                session.terminal.notice(NoticeKind::TakeOver, text);
                format!("is uploaded ({}) and mounted read-only", contents(&tree))
            }
            (_, true) if !shipment.cluster.can_mount_subpaths() => format!(
                "is uploaded ({}) and mounted read-only; {} gives each task a temporary copy to write to. With \
                 Docker 26 or later, `fill` keeps what is written",
                contents(&tree),
                command!("--directory {}=send", key)
            ),
            (_, true) => format!(
                "is uploaded ({}) and mounted read-only; {} makes it writable and keeps what is written, and `send` \
                 gives each task a temporary copy to write to",
                contents(&tree),
                command!("--directory {}=fill", key)
            ),
            (_, false) => format!("is uploaded with the release: {}", contents(&tree)),
        };
        self.trees.insert(key.clone(), tree);
        Ok((PathAction::Send, detail))
    }

    /// The directories below a path that are mounted, too, relative to it.
    fn below(&self, mapping: &Mapping, wanted: impl Fn(&Mapping) -> bool) -> Vec<PathBuf> {
        let is_directory =
            |other: &&Mapping| matches!(other.path.kind, Kind::Missing | Kind::EmptyDirectory | Kind::Directory);
        let others = self
            .mappings
            .iter()
            .filter(is_directory)
            .filter(|other| other.path.key != mapping.path.key && wanted(other));
        others
            .filter_map(|other| other.path.absolute.strip_prefix(&mapping.path.absolute).ok().map(Path::to_owned))
            .collect()
    }

    /// Without what lies in volumes of its own.
    fn list(&self, session: &mut Session, mapping: &Mapping) -> Result<Tree, Failure> {
        let key = &mapping.path.key;
        if let Some(outside) = &mapping.path.leads_to {
            let why = format!(
                "{key} follows a symbolic link that points outside the project's directory, to {}",
                outside.display()
            );
            return Err(Failure::refused(why)
                .hint("to upload the link's target, use the target's relative path in the Compose file"));
        }
        let tree = match mapping.path.kind {
            Kind::Missing => Tree::empty(),
            _ => Tree::list(&mapping.path.absolute, &self.volumes_below(mapping))
                .map_err(|error| unreadable(key, &error))?,
        };
        if let Some(link) = tree.outward_links.first() {
            let link = Path::new(key).join(link);
            let text = format!(
                "{} is a symbolic link that points outside {key}; the link's target is not uploaded",
                link.display()
            );
            session.terminal.notice(NoticeKind::LinkNotUploaded, text);
        }
        Ok(tree.with_directories(&self.below(mapping, |_| true)))
    }

    fn volumes_below(&self, mapping: &Mapping) -> Vec<PathBuf> {
        self.below(mapping, |other| other.mode().is_some_and(|mode| mode != DirectoryMode::Send))
    }

    fn warn_if_changed(&self, session: &mut Session, mapping: &Mapping, known: &Directory) {
        let (key, has_content) =
            (&mapping.path.key, matches!(mapping.path.kind, Kind::Directory | Kind::File | Kind::DataFile));
        let now =
            || Tree::list(&mapping.path.absolute, &self.volumes_below(mapping)).and_then(|tree| tree.fingerprint());
        let is_other = || known.fingerprint == NO_CONTENT || now().ok().is_none_or(|now| now != known.fingerprint);
        if has_content && !known.fingerprint.is_empty() && is_other() {
            let text = format!(
                "{key} has changed on this machine since it became a volume, and the changes are not uploaded. To \
                 copy them into the volume once, use `ctl cp`. If {key} holds only configuration, add {} to use this \
                 machine's copy instead of the volume in every release",
                command!("--directory {}=send", key)
            );
            session.terminal.notice(NoticeKind::ChangesNotUploaded, text);
        }
    }

    /// The spec as far as it is known before anything is uploaded, for the question of permissions.
    pub fn rewritten(&self, spec: &ProjectSpec) -> ProjectSpec {
        mounts::rewrite(spec, &self.mappings, &self.directories, &BTreeMap::new())
    }

    /// Uploads what is to be uploaded, and returns the spec with it.
    pub async fn send(
        &mut self,
        session: &mut Session,
        shipment: Shipment<'_>,
        spec: &ProjectSpec,
    ) -> Result<ProjectSpec, Failure> {
        let mut uploads = BTreeMap::new();
        let rewritten = self.rewritten(spec);
        let mounted = rewritten.services.values().flat_map(|service| service.container.uploads());
        let has_several_files = |upload: &&Upload| self.trees.get(&upload.name).is_some_and(|tree| tree.files > 1);
        let share = times::share(mounted.filter(has_several_files).count());
        for mapping in &self.mappings {
            let key = &mapping.path.key;
            let Some(tree) = self.trees.remove(key).map(Arc::new) else { continue };
            let keep = match mapping.mode() {
                Some(DirectoryMode::Send) if mapping.path.is_written => Keep::Owners,
                Some(DirectoryMode::Fill) => Keep::All,
                _ => Keep::Little,
            };
            let digest = Box::pin(store(session, shipment, key, Arc::clone(&tree), keep)).await?;
            let is_missing = mapping.path.kind == Kind::Missing && mapping.mode().is_none_or(|mode| !mode.is_volume());
            let upload = Upload::new(if is_missing { format!("{key} (missing)") } else { key.clone() }, digest);
            match self.directories.get_mut(key).filter(|directory| directory.mode.is_volume()) {
                Some(directory) => directory.seed = Some(upload),
                None => {
                    let times = Box::pin(times::of(shipment, spec, &upload, tree, share)).await?;
                    let times = times.map_err(|error| unreadable(key, &error))?;
                    uploads.insert(key.clone(), Upload { times, ..upload });
                }
            }
        }
        Ok(mounts::rewrite(spec, &self.mappings, &self.directories, &uploads))
    }
}

/// The fingerprint of a directory that was empty or missing.
const NO_CONTENT: &str = "empty";

/// One error with all of the failures, and the exit code of the first.
fn refuse_all(mut failures: Vec<Failure>) -> Result<(), Failure> {
    if let [Failure { kind: FailureKind::PathMissing, message, .. }] = &mut failures[..] {
        message.push_str("; nothing was applied");
    }
    let [first, _, ..] = &failures[..] else { return failures.pop().map_or(Ok(()), Err) };
    let mut all = Failure::new(first.exit, "several relative paths cannot be deployed; nothing was applied");
    for mut failure in failures {
        all.kind = all.kind.max(failure.kind);
        all.detail.push(failure.message);
        all.detail.extend(failure.detail.iter().map(|line| format!("  {line}")));
        failure.hints.retain(|hint| !all.hints.contains(hint));
        all.hints.append(&mut failure.hints);
    }
    Err(all)
}

/// A source would report a commit as deployed whose files no container gets.
fn refuse_ignored_content(
    shipment: Shipment<'_>,
    loaded: &compose::Loaded,
    Mapping { path, .. }: &Mapping,
    known: &Directory,
) -> Result<(), Failure> {
    let mut named = shipment.args.directories.iter().filter_map(|(named, _)| named.as_ref());
    let is_confirmed = named.any(|named| found::absolute(&loaded.dir, named) == path.absolute);
    let has_content = matches!(path.kind, Kind::Directory | Kind::File | Kind::DataFile);
    if !shipment.policy.is_unattended || !has_content || is_confirmed {
        return Ok(());
    }
    let (key, place) = (&path.key, &known.path);
    let [send, keep] = [
        command!("--directory {} --leave-data {}", format!("{key}=send"), place),
        command!("--directory {}", format!("{key}=host")),
    ];
    Err(Failure::refused(format!(
        "{key} is mounted from {place} on a node, so the commit's files there would not be deployed"
    ))
    .of_kind(FailureKind::LeavesData)
    .hint(format!("to deploy them, apply once with {send}. To keep the node's files, add {keep} to the source")))
}

fn stays_on_host(directory: &Directory) -> (PathAction, String) {
    let place = if directory.node.is_empty() {
        "its node".to_owned()
    } else {
        format!("{}, so the services that mount it run on that node", directory.node)
    };
    (PathAction::Host, format!("is mounted from {} on {place}", directory.path))
}

fn contents(tree: &Tree) -> String {
    format!("{} file{}, {}", tree.files, plural(tree.files as u64), with_unit(tree.bytes))
}

fn unreadable(key: &str, error: &io::Error) -> Failure {
    let failure = Failure::refused(format!("{key} cannot be uploaded: {error}"));
    match error.kind() {
        io::ErrorKind::FileTooLarge => failure.hint(format!(
            "copy the files to a node, and replace {key} in the Compose file with their absolute path on that node"
        )),
        _ => failure.hint("nothing was applied"),
    }
}

/// Stores an archive as a sealed blob, or as an artifact if it is too large for that. Returns its digest.
async fn store(
    session: &mut Session,
    shipment: Shipment<'_>,
    key: &str,
    tree: Arc<Tree>,
    keep: Keep,
) -> Result<String, Failure> {
    let scratch = upload::scratch_dir(session);
    let pack = move || {
        let mut file = tempfile::spooled_tempfile_in(BLOB_MAX_BYTES, scratch);
        let digest = tree.pack(keep, &mut file)?;
        Ok((file.stream_position()?, file, digest))
    };
    let (size, mut file, digest) = blocking(pack).await.map_err(|error| unreadable(key, &error))?;
    if size <= BLOB_MAX_BYTES as u64 {
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).map_err(|error| unreadable(key, &error))?;
        return Ok(match shipment.purpose {
            Purpose::Apply => {
                shipment.client.put_blob(shipment.cluster.project.as_str(), v1::BlobKind::Secret, bytes).await?
            }
            Purpose::Plan => shipment.client.digest(v1::BlobKind::Secret, bytes).await?,
        });
    }
    if shipment.purpose == Purpose::Apply {
        let file = file.into_file().map_err(|error| unreadable(key, &error))?;
        let write = Arc::new(move |_: &str, out: &mut dyn io::Write| {
            (&file).rewind().and_then(|()| io::copy(&mut &file, out)).map(drop)
        });
        let (manifest, sizes) = (Manifest::of_directory(key, &digest), [(digest.clone(), size)].into());
        upload::artifact(&mut session.terminal, shipment, &manifest, sizes, write).await?;
    }
    Ok(digest)
}
