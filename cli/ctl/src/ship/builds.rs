//! Builds images, once for all services that share a build and once for each architecture of the nodes.
//!
//! This machine's engine builds for its own architecture. For others, or if there is no Docker Engine, a node does;
//! failing that, this machine's engine tries by emulation.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::{Arc, OnceLock};

use builder::{BuildEngine, BuildError, BuildLine, build_image, familiar};
use proto::artifact::{ArtifactOrigin, BuildInputs, ImageManifest, Manifest, build_name, local_name};
use proto::build::BuildSpec;
use proto::command;
use proto::id::ServiceName;
use proto::image_name::architecture;
use proto::needs::Permission;
use proto::node::FEATURE_SOURCES;
use proto::spec::{ProjectSpec, ServiceSpec};
use proto::v1;
use shipping::engine::{Engine, EngineFacts, LocalImage};
use shipping::platform::{ENDPOINT_KIND, SCHEME};
use shipping::saved::{SavedImage, left_out};

use super::build_order::{SharedBuild, needed_architectures};
use super::build_slot::BuildSlot;
use super::cluster::DeploymentNode;
use super::logins::{BuildLogins, docker_config};
use super::node_engine::NodeEngine;
use super::policy::NodeBuilds;
use super::preview_engine::PreviewEngine;
use super::reuse::Inputs;
use super::{Shipment, upload};
use crate::exit::{Exit, Failure};
use crate::notice::NoticeKind;
use crate::output::Terminal;
use crate::output::style::{DIM, paint};
use crate::output::table::{cut, one_line};
use crate::session::Session;

/// A shorter line of a secret would be hidden wherever it happens to occur.
const SECRET_MIN_BYTES: usize = 4;

/// This machine's engine.
#[derive(Debug, Clone)]
pub struct LocalEngine {
    pub engine: Engine,
    pub facts: EngineFacts,
    endpoint: String,
}

impl LocalEngine {
    /// The engine of a dev cluster, or else the one that `docker` would use; or why there is none.
    pub async fn find(session: &Session, shipment: Shipment<'_>) -> Result<LocalEngine, String> {
        let endpoint = dev_endpoint(shipment).unwrap_or_else(|| docker_config(session).endpoint());
        if endpoint.contains("://") && !endpoint.starts_with(SCHEME) {
            return Err(format!("ctl can reach Docker only through {ENDPOINT_KIND}, not at {endpoint}"));
        }
        let engine = Engine::at(&endpoint);
        Ok(LocalEngine { facts: engine.facts().await.map_err(|error| error.to_string())?, engine, endpoint })
    }

    pub async fn image(&self, name: &str) -> Result<Option<LocalImage>, Failure> {
        match self.engine.image(name).await {
            // The server refuses it, with its place in the file.
            Err(error) if error.to_string().contains("invalid reference format") => Ok(None),
            found => found.map_err(|error| Failure::refused(format!("image `{name}`: {error}"))),
        }
    }

    async fn built(&self, name: &str) -> Result<LocalImage, Failure> {
        self.image(name).await?.ok_or_else(|| {
            Failure::refused(format!(
                "Docker built `{name}`, but the image has disappeared since; run the command again"
            ))
        })
    }

    pub async fn save(&self, session: &Session, name: &str, id: &str) -> Result<SavedImage, Failure> {
        if self.facts.has_containerd_store
            && let Ok(stored) = builder::content::stored_image(&self.engine, id, &self.facts.arch).await
        {
            return Ok(stored);
        }
        let saved = SavedImage::of(&self.engine, id, &upload::scratch_dir(session)).await;
        saved.map_err(|error| Failure::refused(format!("image `{name}`: {error}")).hint("nothing was applied"))
    }
}

#[cfg(target_os = "linux")]
fn dev_endpoint(shipment: Shipment<'_>) -> Option<String> {
    let dir = shipment.client.socket()?.parent().filter(|_| shipment.cluster.is_dev)?;
    Some(crate::dev::home::Home::new(dir.to_owned()).docker().unwrap_or_else(|| "/var/run/docker.sock".to_owned()))
}

#[cfg(not(target_os = "linux"))]
fn dev_endpoint(_: Shipment<'_>) -> Option<String> {
    None
}

/// Where the images for one architecture are built.
enum Builder<'a> {
    Here(&'a LocalEngine),
    Node(NodeEngine<'a>),
}

fn refuse_sealed_secrets(builds: &[SharedBuild]) -> Result<(), Failure> {
    let secrets = builds.iter().flat_map(|build| build.spec.secrets.values());
    let texts = secrets.filter_map(|secret| std::str::from_utf8(&secret.0).ok());
    let Some(name) = texts.flat_map(proto::variable::references).next() else { return Ok(()) };
    Err(Failure::refused(format!("a build's secret needs the variable `{name}`, which is sealed"))
        .hint("only a Git source can read it for a build, so also set it in your shell, or store it with --plain"))
}

/// Runs the builds in their order, and returns the ids by which the cluster has the images. An image that only other
/// builds use has none.
pub async fn build(
    session: &mut Session,
    shipment: Shipment<'_>,
    local: &Result<LocalEngine, String>,
    builds: &[SharedBuild],
    project: &ProjectSpec,
) -> Result<Vec<Option<String>>, Failure> {
    refuse_sealed_secrets(builds)?;
    if shipment.cluster.is_dev {
        let mut ids = Vec::new();
        for build in builds {
            ids.push(Some(for_dev_cluster(session, shipment, local.as_ref().map_err(Failure::refused)?, build).await?));
        }
        return Ok(ids);
    }
    let mut preview =
        local.as_ref().ok().filter(|_| shipment.policy.renames_local_images).map(|it| PreviewEngine::of(&it.engine));
    let ids = Box::pin(build_and_send(session, shipment, local, preview.as_mut(), builds, project)).await;
    if let Some(preview) = preview {
        preview.clean_up().await;
    }
    ids
}

async fn build_and_send(
    session: &mut Session,
    shipment: Shipment<'_>,
    local: &Result<LocalEngine, String>,
    mut preview: Option<&mut PreviewEngine<'_>>,
    builds: &[SharedBuild],
    project: &ProjectSpec,
) -> Result<Vec<Option<String>>, Failure> {
    let mut ids = vec![None; builds.len()];
    let native = local.as_ref().map(|local| local.facts.arch.as_str()).ok();
    let mut shipped = Vec::from_iter(builds.iter().map(|build| architectures(shipment, build, project, native)));
    let mut inputs = shipment.policy.reuses_builds.then(|| Inputs::of(builds, &shipped));
    for (index, build) in builds.iter().enumerate() {
        if let Some(inputs) = &mut inputs
            && let Some(id) = Box::pin(inputs.find(shipment, index)).await
        {
            session.terminal.say(&format!("keeping {}, because none of its inputs has changed", build.spec.tag()));
            (ids[index], shipped[index]) = (Some(id), BTreeSet::new());
        }
    }
    let needed = needed_architectures(builds, &shipped);
    let mut all = Vec::from_iter(BTreeSet::from_iter(shipped.iter().flatten()));
    // This machine's own comes last, so that the names mean those images here.
    all.sort_by_key(|arch| Some(arch.as_str()) == native);
    let (mut images, mut used_paths) = (vec![(Vec::new(), Vec::new()); builds.len()], vec![Vec::new(); builds.len()]);
    // One architecture at a time, so that a build finds the right base image under its name.
    for arch in all {
        let due = Vec::from_iter((0..builds.len()).filter(|index| needed[*index].contains(arch)));
        let mut builder = choose(session, shipment, local, arch, &builds[due[0]])?;
        for index in due {
            let (build, shipped, (stored, saved)) = (&builds[index], &shipped[index], &mut images[index]);
            let (name, is_shipped) = (build.spec.tag(), shipped.contains(arch));
            match &mut builder {
                Builder::Node(node) => {
                    let (image, paths) = on_node(session, node, build).await?;
                    stored.extend(is_shipped.then_some(image));
                    used_paths[index].push(paths);
                }
                Builder::Here(local) => {
                    let id = on_this_machine(session, shipment, local, preview.as_deref_mut(), build, arch).await?;
                    if is_shipped && shipped.len() == 1 {
                        ids[index] = kept(shipment, &id).await;
                    }
                    if is_shipped && ids[index].is_none() {
                        saved.push(local.save(session, name, &id).await?);
                    }
                }
            }
            if is_shipped && stored.len() + saved.len() == shipped.len() {
                let paths =
                    if used_paths[index].iter().any(Vec::is_empty) { Vec::new() } else { used_paths[index].concat() };
                let inputs = inputs.as_mut().and_then(|inputs| inputs.note_built(index, paths));
                ids[index] = Some(
                    send(session, shipment, name, ArtifactOrigin::Built, take(stored), take(saved), inputs).await?,
                );
            }
        }
    }
    Ok(ids)
}

/// `first` is the build that a refusal names.
fn choose<'a>(
    session: &mut Session,
    shipment: Shipment<'a>,
    local: &'a Result<LocalEngine, String>,
    arch: &str,
    first: &SharedBuild,
) -> Result<Builder<'a>, Failure> {
    if !shipment.cluster.can_ship {
        let why = format!(
            "service {} has `build`, but the cluster's version is too old to take images from ctl",
            first.services[0]
        );
        return Err(Failure::refused(why).hint(
            "upgrade the cluster; or push the image to a registry, set `image` to its name, and add --no-build",
        ));
    }
    let local = match local {
        Ok(local) if local.facts.is_podman => Err("this machine runs Podman, which has no BuildKit"),
        other => other.as_ref().map_err(String::as_str),
    };
    match (local, builder_for(shipment, arch)) {
        (Ok(local), Ok(_)) if local.facts.arch == arch => Ok(Builder::Here(local)),
        (Ok(local), Err(_)) => Ok(Builder::Here(local)),
        (_, Ok(node)) => {
            let note = |why| format!("building on a cluster node, because your Docker Engine is unavailable ({why})");
            session
                .terminal
                .notices(NoticeKind::BuildsOnNode, local.err().filter(|_| !shipment.policy.is_unattended).map(note));
            Ok(Builder::Node(NodeEngine { shipment, node, renamed: BTreeMap::new() }))
        }
        // Such a node may only be away for a while.
        (Err(_), Err(_)) if shipment.policy.is_unattended => {
            Err(Failure::new(Exit::Unreachable, format!("no {arch} node that may build is up"))
                .hint("give such a node --allow build, or limit the service's architectures with `platform`"))
        }
        (Err(why), Err(remedy)) => {
            Err(Failure::refused(format!("no Docker Engine is available to build {} for {arch}", first.spec.tag()))
                .lines([why.to_owned()])
                .hint(format!("start Docker on this machine. If you cannot build here, {remedy}")))
        }
    }
}

/// The artifact of an earlier build with the same result, which the cluster then keeps.
async fn kept(Shipment { client, cluster, .. }: Shipment<'_>, image_id: &str) -> Option<String> {
    let known = cluster.artifact_with(image_id).filter(|known| known.origin == ArtifactOrigin::Built)?;
    client.keep_artifact(cluster.project.as_str(), &known.id).await.is_ok().then(|| known.id.clone())
}

/// Stores the artifact of the `stored` images, whose layers the cluster has, and the `saved` ones. Returns its id.
pub async fn send(
    session: &mut Session,
    shipment: Shipment<'_>,
    name: &str,
    origin: ArtifactOrigin,
    stored: Vec<ImageManifest>,
    saved: Vec<SavedImage>,
    inputs: Option<BuildInputs>,
) -> Result<String, Failure> {
    let images = stored.into_iter().chain(saved.iter().map(|image| image.manifest.clone())).collect();
    let manifest = Manifest { inputs, ..Manifest::of_images(name, origin, images) };
    let sizes: BTreeMap<String, u64> = saved.iter().flat_map(SavedImage::sizes).collect();
    let write = Arc::new(move |digest: &str, out: &mut dyn std::io::Write| {
        saved.iter().find(|image| image.has(digest)).ok_or_else(|| left_out(digest))?.write_layer(digest, out)
    });
    upload::artifact(&mut session.terminal, shipment, &manifest, sizes, write).await?;
    Ok(manifest.id)
}

/// Those of the nodes that the services may run on. Of their constraints, only those on the architecture are looked at.
fn architectures(
    shipment: Shipment<'_>,
    build: &SharedBuild,
    project: &ProjectSpec,
    native: Option<&str>,
) -> BTreeSet<String> {
    let mounts_it =
        |service: &ServiceSpec| service.container.mounted_images().any(|image| build.spec.tags.contains(image));
    let users = project.services.iter().filter(|(name, service)| build.services.contains(name) || mounts_it(service));
    let users = Vec::from_iter(users.map(|(_, service)| service));
    if users.is_empty() {
        return BTreeSet::new();
    }
    if let Some(arch) = build.spec.platform.as_deref().and_then(|platform| platform.split('/').nth(1)) {
        return [architecture(arch).to_owned()].into();
    }
    let is_wanted = |arch: &&String| {
        users.iter().any(|service| {
            let mut on_arch = service.placement.constraints.iter().filter(|c| c.attribute == "node.platform.arch");
            on_arch.all(|constraint| architecture(&constraint.value).eq_ignore_ascii_case(arch) == constraint.equal)
        })
    };
    let all: BTreeSet<String> =
        shipment.cluster.nodes.iter().map(|node| &node.arch).filter(is_wanted).cloned().collect();
    if all.is_empty() { [native.unwrap_or("amd64").to_owned()].into() } else { all }
}

/// Always the same node, for its cache; or what would give the project one.
fn builder_for<'a>(shipment: Shipment<'a>, arch: &str) -> Result<&'a DeploymentNode, String> {
    let (cluster, granted) = (shipment.cluster, [Permission::Build].into());
    let rule = shipment.policy.node_builds;
    if rule == NodeBuilds::Refused {
        return Err("deploy the preview from a Git source, whose builds on a node are confined".to_owned());
    } else if rule == NodeBuilds::WithPermission && !cluster.is_admin && !cluster.granted.contains(&Permission::Build) {
        return Err(format!(
            "ask an admin to run `{}`, so that a node can build the image",
            command!("ctl permission grant build -p {}", cluster.project)
        ));
    }
    let able = cluster.nodes.iter().filter(|node| node.is_up && node.arch == arch);
    let able = able.filter(|node| node.policy().allows(Permission::Build, &granted));
    let node = able.min_by_key(|node| {
        (
            rule != NodeBuilds::Confined(&node.name),
            shipment.args.limit_builds && !node.features.contains(FEATURE_SOURCES),
        )
    });
    node.ok_or_else(|| {
        format!("add --allow build to the agent's flags on an {arch} node, so that the node can build the image")
    })
}

/// Returns the engine's id of the image.
async fn on_this_machine(
    session: &mut Session,
    shipment: Shipment<'_>,
    local: &LocalEngine,
    preview: Option<&mut PreviewEngine<'_>>,
    build: &SharedBuild,
    arch: &str,
) -> Result<String, Failure> {
    let is_native = local.facts.arch == arch;
    let platform = build.spec.platform.clone().or_else(|| (!is_native).then(|| format!("linux/{arch}")));
    let place = if is_native { String::new() } else { format!(" by emulating {arch}") };
    // A node gets no proxies: it is on another network, and must not learn their passwords.
    let mut args = docker_config(session).proxy_arguments(&local.endpoint);
    // BuildKit reads these names in any case, and gives a step both spellings.
    args.retain(|name, _| {
        shipment.policy.passes_proxies && !build.spec.args.keys().any(|own| own.eq_ignore_ascii_case(name))
    });
    args.extend(build.spec.args.clone());
    let spec = BuildSpec { platform, args, ..build.spec.clone() };
    let Some(preview) = preview else {
        run(session, shipment, &local.engine, build, spec, &place).await?;
        return Ok(local.built(build.spec.tag()).await?.id);
    };
    let name = preview.new_name(&shipment.cluster.project);
    run(session, shipment, &*preview, build, BuildSpec { tags: vec![name.clone()], ..spec }, &place).await?;
    preview.note_built(&build.spec, &name);
    Ok(local.built(&name).await?.id)
}

/// Returns the image, and the paths of the context that its build has used.
async fn on_node(
    session: &mut Session,
    engine: &mut NodeEngine<'_>,
    build: &SharedBuild,
) -> Result<(ImageManifest, Vec<String>), Failure> {
    let (shipment, node) = (engine.shipment, engine.node);
    // The image gets none of its own names there: they could be those of other projects' images.
    let project = &shipment.cluster.project;
    let built_as = build_name(project, getrandom::u64().unwrap_or_default());
    let mut slot = match shipment.args.limit_builds {
        true => Box::pin(BuildSlot::take(&mut session.terminal, engine)).await?,
        false => BuildSlot::default(),
    };
    let spec = BuildSpec { tags: vec![built_as.clone()], cgroup_parent: slot.cgroup_parent(), ..build.spec.clone() };
    let paths =
        slot.while_held(Box::pin(run(session, shipment, &*engine, build, spec, &format!(" on {}", node.name)))).await?;
    session.terminal.notices(NoticeKind::NetworkProblem, slot.blocked_in_words());
    drop(slot);
    let (project, node, name) = (project.to_string(), node.name.clone(), build.spec.tag().to_owned());
    let artifact = shipment.client.call(v1::ImportBuildRequest { project, node, built_as, name }).await?;
    let image = artifact.manifest.and_then(|mut manifest| manifest.images.pop()?.try_into().ok());
    let image: ImageManifest = image.ok_or_else(|| {
        Failure::refused(
            "the build finished, but the server sent an invalid image description; \
             check for a version mismatch with `ctl version`",
        )
    })?;
    let there = local_name(&shipment.cluster.project, &image.config);
    engine.renamed.extend(build.spec.tags.iter().map(|tag| (familiar(tag).to_owned(), there.clone())));
    Ok((image, paths))
}

#[cfg(target_os = "linux")]
async fn for_dev_cluster(
    session: &mut Session,
    shipment: Shipment<'_>,
    local: &LocalEngine,
    build: &SharedBuild,
) -> Result<String, Failure> {
    let before = crate::dev::embedded().images(&dev_endpoint(shipment).unwrap_or_default()).await;
    let id = on_this_machine(session, shipment, local, None, build, &local.facts.arch).await?;
    if let Some(dir) = shipment.client.socket().and_then(std::path::Path::parent) {
        crate::dev::embedded().record_built_image(&dir.join("agent"), &id, before);
    }
    Ok(id)
}

#[cfg(not(target_os = "linux"))]
async fn for_dev_cluster(
    _: &mut Session,
    _: Shipment<'_>,
    _: &LocalEngine,
    _: &SharedBuild,
) -> Result<String, Failure> {
    Err(Failure::needs_linux())
}

async fn run(
    session: &mut Session,
    shipment: Shipment<'_>,
    engine: &dyn BuildEngine,
    build: &SharedBuild,
    mut spec: BuildSpec,
    place: &str,
) -> Result<Vec<String>, Failure> {
    let (client, project) = (shipment.client.clone(), shipment.cluster.project.to_string());
    let logins = Arc::new(BuildLogins { own: docker_config(session), client, project, problem: OnceLock::new() });
    let (terminal, name) = (&mut session.terminal, build.spec.tag());
    let services = Vec::from_iter(build.services.iter().map(ServiceName::as_str)).join(", ");
    terminal.say(&format!("building {name} for {services}{place}"));
    // BuildKit pulls all base images or none, and a registry has at best an older one.
    if !build.bases.is_empty() && take(&mut spec.pull) {
        let text = format!("the base images of {name} are not pulled again, because one of them was just built");
        terminal.notice(NoticeKind::BasesNotPulled, text);
    }
    let is_unattended = shipment.policy.is_unattended;
    let mut progress = |line| show(terminal, &line, &spec, is_unattended);
    let built = Box::pin(build_image(engine, &spec, Some(logins.clone()), &mut progress)).await;
    if terminal.live {
        terminal.say_inline("\r\x1b[2K");
    }
    built.map_err(|error| {
        terminal.notices(NoticeKind::LoginUnreadable, logins.problem.get());
        let words = without_secrets(&error.to_string(), &spec).replace(spec.tag(), name);
        let mut lines = words.lines().map(str::to_owned);
        let first = lines.next().unwrap_or_default();
        let hint = hint_for(shipment, &first, place);
        // A source tries again after a lost connection, and never after a failed build.
        let is_cut = is_unattended && matches!(error, BuildError::Broken(_) | BuildError::Engine(_));
        let exit = if is_cut { Exit::Unreachable } else { Exit::Refused };
        Failure::new(exit, format!("service {}: {first}", build.services[0])).lines(lines).hint(hint)
    })
}

fn hint_for(shipment: Shipment<'_>, cause: &str, place: &str) -> String {
    let (cluster, is_source) = (shipment.cluster, shipment.policy.is_unattended);
    let login = command!("ctl registry login REGISTRY --username NAME --password-stdin -p {}", cluster.settings_owner);
    let node = cluster.nodes.iter().find(|node| place.split_whitespace().last() == Some(&node.name));
    match (proto::login::is_refusal(cause), node) {
        (true, _) if is_source => format!(
            "if the base image is private, run `{login}`. A build gets no login that is stored for all projects, because \
             whoever can push could read it"
        ),
        (true, _) => {
            "if the base image is private, log in to its registry with `docker login` on this machine".to_owned()
        }
        (false, Some(node))
            if is_source && cause.contains("dockerfile parse error") && cause.to_lowercase().contains("unknown ") =>
        {
            format!(
                "a source ignores `# syntax=`, and uses the Dockerfile frontend of Docker {} on {}; do without that feature, or \
             upgrade Docker",
                node.engine_version, node.name
            )
        }
        (false, _) => "nothing was deployed; the running release is untouched".to_owned(),
    }
}

/// BuildKit expands arguments in the names of steps, and programs print the proxy that they cannot reach, or the token
/// that was refused.
fn without_secrets(text: &str, spec: &BuildSpec) -> String {
    let proxies = spec.args.iter().filter(|(name, _)| name.to_lowercase().ends_with("_proxy"));
    let logins = proxies.filter_map(|(_, url)| url.rsplit_once('@')?.0.rsplit("://").next());
    let text = logins.fold(text.to_owned(), |text, login| text.replace(&format!("{login}@"), "***@"));
    let secrets = spec.secrets.values().filter_map(|secret| std::str::from_utf8(&secret.0).ok()).flat_map(str::lines);
    secrets
        .map(str::trim)
        .filter(|line| line.len() >= SECRET_MIN_BYTES)
        .fold(text, |text, line| text.replace(line, "***"))
}

/// Shows build progress: one line updated in place on a terminal, otherwise one line per step, or `in_full`.
fn show(terminal: &mut Terminal, line: &BuildLine, spec: &BuildSpec, in_full: bool) {
    let text = match line {
        BuildLine::Step { place, instruction, is_cached } => {
            format!("  {place} {}{}", one_line(instruction), if *is_cached { " (cached)" } else { "" })
        }
        BuildLine::Output(text) => format!("      {}", one_line(text)),
        BuildLine::Notice(kind, text) => {
            terminal.say_inline(if terminal.live { "\r\x1b[2K" } else { "" });
            return terminal.notice(NoticeKind::Build(*kind), text);
        }
    };
    let text = without_secrets(&text, spec);
    if terminal.live {
        let width = terminal.progress_width().saturating_sub(1);
        terminal.say_inline(&format!("\r\x1b[2K{}", paint(DIM, &cut(&text, width))));
    } else if in_full || matches!(line, BuildLine::Step { .. }) {
        terminal.say(&text);
    }
}
