//! Pins each service's image: to a build, to an image of this machine that is in no registry, or to what the cluster finds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use compose::Loaded;
use proto::artifact::ArtifactOrigin;
use proto::command;
use proto::id::ServiceName;
use proto::image_name::{is_same_repository, registry, repository};
use proto::login::is_refusal;
use proto::spec::{ContainerSpec, ProjectSpec, PullPolicy};
use proto::v1;
use shipping::engine::{EngineError, LocalImage};

use super::build_order::{self, SharedBuild};
use super::builds::{self, LocalEngine};
use super::logins::{self, docker_config};
use super::{Purpose, Shipment, mounted_builds};
use crate::exit::Failure;
use crate::name::plural;
use crate::notice::NoticeKind;
use crate::session::Session;

/// What this machine's engine has under an image's name.
#[derive(Debug, Clone)]
enum Local {
    /// No image, or one that the nodes get by themselves.
    Nothing,
    /// An image that is in no registry.
    Own(LocalImage),
    /// The registry did not say whether it has this image, or the present release takes the name from the registry.
    Unsure(LocalImage),
}

struct Pinning<'a> {
    shipment: Shipment<'a>,
    engine: Result<LocalEngine, String>,
    /// The ids by which the cluster has what was built or uploaded, by the image's name.
    shipped: BTreeMap<String, String>,
    /// The names among them that stand for a build.
    built: BTreeSet<String>,
}

/// Pins the images in `spec`. `may_wait`: a task may be left waiting for an image that its registry refuses.
pub async fn pin(
    session: &mut Session,
    shipment: Shipment<'_>,
    loaded: &Loaded,
    spec: &mut ProjectSpec,
    may_wait: bool,
) -> Result<(), Failure> {
    let needs_engine = shipment.cluster.can_ship || !loaded.builds.is_empty();
    let engine = if needs_engine { LocalEngine::find(session, shipment).await } else { Err(String::new()) };
    let mut pinning = Pinning { shipment, engine, shipped: BTreeMap::new(), built: BTreeSet::new() };
    // No service of its own decides whether such an image is built.
    let mut only_mounted = mounted_builds::resolve(loaded, spec);
    let is_built =
        |name: &ServiceName| !shipment.args.no_build || shipment.cluster.was_built(loaded.builds[name].tag());
    only_mounted.retain(|name| !spec.services.contains_key(name) && is_built(name));
    let mut to_build = BTreeSet::new();
    for (name, service) in spec.services.iter().filter(|(name, _)| loaded.builds.contains_key(*name)) {
        to_build.extend(pinning.must_build(name, &service.container).await?.then(|| service.container.image.clone()));
    }
    let is_built =
        |image: &String| loaded.builds.values().any(|b| to_build.contains(b.tag()) && b.tags.contains(image));
    let mut others = spec.clone();
    others.services.retain(|_, service| !is_built(&service.container.image));
    let local = pinning.on_this_machine(session, loaded, &others).await?;
    others.services.retain(|_, service| !matches!(local.get(&service.container.image), Some(Local::Own(_))));
    let has_other_source = |name: &ServiceName| -> bool {
        let is_here = matches!(local.get(&spec.services[name].container.image), Some(Local::Unsure(_)));
        is_here
            || loaded.builds.get(name).is_some_and(|b| !shipment.args.no_build || shipment.cluster.was_built(b.tag()))
    };
    let resolved = pinning.resolve(session, &others, &has_other_source, may_wait).await?;

    for (name, service) in &spec.services {
        let (image, found) = (&service.container.image, resolved.services.get(name.as_str()));
        match local.get(image) {
            Some(Local::Own(own)) => pinning.upload(session, image, own).await?,
            Some(Local::Unsure(own)) if found.is_none_or(|found| found.image_digest.is_empty()) => {
                pinning.upload(session, image, own).await?;
            }
            _ if loaded.builds.contains_key(name)
                && (found.is_none() || shipment.args.no_build && shipment.cluster.was_built(image)) =>
            {
                to_build.insert(image.clone());
            }
            Some(Local::Unsure(own))
                if found.is_some_and(|found| own.digests.iter().any(|own| own.ends_with(&found.image_digest))) => {}
            Some(Local::Unsure(_)) => session.terminal.notice(
                NoticeKind::LocalImageUnused,
                format!(
                    "{name} uses `{image}` from its registry, not the local image with the same name. If you want the \
                 local image, tag it with another name and use that name in `image:`"
                ),
            ),
            _ => {}
        }
        if loaded.builds.contains_key(name) && !to_build.contains(image) && !shipment.args.no_build {
            let text = format!(
                "{name} uses the existing image `{image}`, as Docker Compose would; add --build to \
                     rebuild the image"
            );
            session.terminal.notice(NoticeKind::ImageNotRebuilt, text);
        }
    }
    let is_active = |name: &ServiceName| spec.services.contains_key(name);
    let is_due = |name: &ServiceName| {
        only_mounted.contains(name) || is_active(name) && to_build.contains(loaded.builds[name].tag())
    };
    // A base whose service keeps its existing image is not built for others either.
    let all = build_order::ordered(loaded, &is_due, &|base| pinning.builds() && !is_active(base));
    build_order::refuse_one_name_for_two(&all)?;
    pinning.build(session, &all, spec).await?;
    mounted_builds::pin(&mut session.terminal, shipment.cluster, &pinning.shipped, spec);
    for (name, service) in &mut spec.services {
        let shipped = pinning.shipped_id(name, &service.container.image).await.map(|id| (id, String::new()));
        let found =
            || resolved.services.get(name.as_str()).map(|found| (found.image_id.clone(), found.image_digest.clone()));
        if let Some(pin) = shipped.or_else(found) {
            let container = Arc::make_mut(&mut service.container);
            (container.image_id, container.image_digest) = pin;
        } else if service.job.is_some() && !loaded.builds.contains_key(name) {
            // Unlike a service, it does not start now, so nothing else would tell.
            let image = &service.container.image;
            let text = format!(
                "image `{image}` of the job {name} was not found; the job will fail unless its node can pull the \
                 image"
            );
            session.terminal.notice(NoticeKind::JobImageMissing, text);
        }
    }
    Ok(())
}

impl Pinning<'_> {
    /// With `image` beside `build`, Compose takes an image that exists. So do we, unless that image is itself a build of
    /// this project: an edit must never be left out of a release.
    async fn must_build(&self, service: &ServiceName, container: &ContainerSpec) -> Result<bool, Failure> {
        let (Shipment { cluster, args, .. }, name) = (self.shipment, &container.image);
        let is_unnamed = *name == format!("{}-{}", cluster.project, service.in_dns());
        if args.no_build || args.build || cluster.is_dev || is_unnamed || container.pull != PullPolicy::Missing {
            let is_pulled = container.pull == PullPolicy::Always && !args.build && !cluster.is_dev && !is_unnamed;
            return Ok(!args.no_build && !is_pulled);
        }
        let present = cluster.present(service, name).and_then(|present| cluster.artifact(&present.image_id));
        Ok(present.is_some_and(|known| known.origin == ArtifactOrigin::Built)
            || cluster.was_built(name)
            || self.local(name).await?.is_some_and(|image| image.is_built_by_compose))
    }

    fn is_from_registry(&self, service: &ServiceName, name: &str) -> bool {
        let cluster = self.shipment.cluster;
        cluster.pulled.contains(name)
            || cluster.present(service, name).is_some_and(|present| !present.image_digest.is_empty())
    }

    async fn local(&self, name: &str) -> Result<Option<LocalImage>, Failure> {
        match &self.engine {
            Ok(engine) => engine.image(name).await,
            Err(_) => Ok(None),
        }
    }

    async fn on_this_machine(
        &self,
        session: &Session,
        loaded: &Loaded,
        spec: &ProjectSpec,
    ) -> Result<BTreeMap<String, Local>, Failure> {
        let mut services = BTreeMap::new();
        for (name, service) in spec.services.iter().filter(|_| self.shipment.cluster.can_ship) {
            let container = &service.container;
            let is_for_registry = container.pull == PullPolicy::Always && !loaded.builds.contains_key(name);
            if !container.has_fixed_image() && !is_for_registry {
                services.entry(&container.image).or_insert((name, container.pull));
            }
        }
        let look = async |(image, (service, pull)): (&String, (&ServiceName, PullPolicy))| {
            let found = if pull == PullPolicy::Always { None } else { self.local(image).await? };
            Ok((
                image.clone(),
                if let Some(found) = found {
                    match self.classify(session, service, image, found).await {
                        // A forgotten build on one laptop must not replace what the team has published.
                        Local::Own(own) if pull == PullPolicy::Missing && self.is_from_registry(service, image) => {
                            Local::Unsure(own)
                        }
                        // The cluster may have the login that this machine lacks.
                        Local::Own(own) if spec.users_of(image).any(|(_, it)| it.auto_update.is_some()) => {
                            Local::Unsure(own)
                        }
                        local => local,
                    }
                } else {
                    Local::Nothing
                },
            ))
        };
        futures_util::future::try_join_all(services.into_iter().map(look)).await.map(BTreeMap::from_iter)
    }

    async fn classify(&self, session: &Session, service: &ServiceName, name: &str, image: LocalImage) -> Local {
        let cluster = self.shipment.cluster;
        let present = cluster.present(service, name);
        let has_digest = image.digests.iter().any(|digest| is_same_repository(digest, name));
        let Some(engine) = self.engine.as_ref().ok().filter(|_| present.is_none_or(|p| p.image_digest != image.id))
        else {
            return Local::Nothing;
        };
        if !has_digest || cluster.artifact_with(&image.id).is_some() {
            return Local::Own(image);
        }
        if engine.facts.is_podman {
            // Every image has a digest there. Whether a registry has the name, the cluster finds out.
            return Local::Unsure(image);
        }
        if !engine.facts.has_containerd_store {
            return Local::Nothing;
        }
        // The containerd store gives every image a digest, so only the registry knows.
        let login = docker_config(session).login(&registry(name)).await.ok().flatten();
        match engine.engine.in_registry(&format!("{}@{}", repository(name), image.id), login.as_ref()).await {
            Ok(_) => Local::Nothing,
            Err(EngineError::Refused { status, message })
                if status == 404 || is_refusal(&message) || is_absence(&message) =>
            {
                Local::Own(image)
            }
            Err(_) => Local::Unsure(image),
        }
    }

    /// Asks the cluster, and again after each registry for which the user has given it a login.
    async fn resolve(
        &self,
        session: &mut Session,
        spec: &ProjectSpec,
        has_other_source: &dyn Fn(&ServiceName) -> bool,
        may_wait: bool,
    ) -> Result<v1::ResolveImagesResponse, Failure> {
        let mut offered = BTreeSet::new();
        while !spec.services.is_empty() {
            let answer = self.shipment.client.resolve_images(spec).await;
            let mut refused = spec.services.iter().filter(|(name, _)| !has_other_source(name));
            let first = refused
                .find_map(|(name, service)| Some((&service.container.image, answer.refused.get(name.as_str())?)));
            if let Some((image, words)) = first {
                let failure = match offered.insert(registry(image)) {
                    false => Failure::refused(format!(
                        "{} denied access to image `{image}` even with your login: {words}. Check the image name, \
                         and that your account may pull the image",
                        registry(image)
                    )),
                    true => match logins::offer(session, self.shipment, image, words).await {
                        Ok(()) => continue,
                        Err(failure) => failure,
                    },
                };
                if !may_wait {
                    return Err(failure.lines(["nothing was applied".to_owned()]));
                }
                session.terminal.notices(NoticeKind::Obstacle, [failure.message].into_iter().chain(failure.hints));
            }
            let old = |name: &String| {
                format!(
                    "could not check the registry for a newer image for service `{name}` (`pull_policy: always`), so the \
                     current image is kept; run `ctl apply` again later"
                )
            };
            session.terminal.notices(NoticeKind::RegistrySilent, answer.unanswered.iter().map(old));
            return Ok(answer);
        }
        Ok(v1::ResolveImagesResponse::default())
    }

    async fn upload(&mut self, session: &mut Session, name: &str, image: &LocalImage) -> Result<(), Failure> {
        let (Shipment { cluster, purpose, .. }, Ok(engine)) = (self.shipment, &self.engine) else {
            return Ok(());
        };
        if self.shipped.contains_key(name) {
            return Ok(());
        }
        let known = cluster.artifact_with(&image.id).map(|known| known.id.clone());
        let id = match known {
            Some(id) if self.is_kept(&id).await => id,
            _ if purpose == Purpose::Plan => {
                let text = format!(
                    "image `{name}` was not found in a registry, so `ctl apply` will upload it \
                         from this machine"
                );
                session.terminal.notice(NoticeKind::ImagePlanned, text);
                image.id.clone()
            }
            _ => {
                let saved = engine.save(session, name, &image.id).await?;
                let arch = saved.manifest.platform.split('/').nth(1).unwrap_or_default();
                if !cluster.nodes.is_empty() && cluster.nodes.iter().all(|node| node.arch != arch) {
                    let why =
                        format!("the local image `{name}` is built for {arch}, but no node has that architecture");
                    return Err(Failure::refused(why).hint(format!(
                        "build the image with `{}`",
                        command!("--platform linux/{}", cluster.nodes[0].arch)
                    )));
                }
                // A release may have it already, under the id that it has in the other image store.
                let same = cluster.artifact_with(&saved.manifest.config).map(|known| known.id.clone());
                match same {
                    Some(id) if self.is_kept(&id).await => id,
                    _ => {
                        builds::send(
                            session,
                            self.shipment,
                            name,
                            ArtifactOrigin::Uploaded,
                            Vec::new(),
                            vec![saved],
                            None,
                        )
                        .await?
                    }
                }
            }
        };
        self.shipped.insert(name.to_owned(), id);
        Ok(())
    }

    /// The id of what was built or uploaded under this name. A service that runs the same image under another id
    /// keeps that id, and so its containers.
    async fn shipped_id(&self, service: &ServiceName, name: &str) -> Option<String> {
        let (cluster, id) = (self.shipment.cluster, self.shipped.get(name)?);
        let present = cluster.present(service, name).and_then(|present| cluster.artifact(&present.image_id));
        // A build is pinned as such, because that makes the next apply build again. `cluster` was read before the
        // builds of this apply, so it may give another origin for their results.
        let uploaded =
            cluster.artifact(id).filter(|new| new.origin != ArtifactOrigin::Built && !self.built.contains(name));
        let same = present.filter(|known| uploaded.is_some_and(|new| new.has_same_images(known)));
        match same {
            Some(same) if same.id != *id && self.is_kept(&same.id).await => Some(same.id.clone()),
            _ => Some(id.clone()),
        }
    }

    /// Whether the nodes still have an artifact, and will keep it. A plan changes nothing, and assumes so.
    async fn is_kept(&self, id: &str) -> bool {
        let Shipment { cluster, client, purpose, .. } = self.shipment;
        purpose == Purpose::Plan || client.keep_artifact(cluster.project.as_str(), id).await.is_ok()
    }

    fn builds(&self) -> bool {
        self.shipment.purpose == Purpose::Apply && !self.shipment.args.no_build
    }

    async fn build(&mut self, session: &mut Session, all: &[SharedBuild], spec: &ProjectSpec) -> Result<(), Failure> {
        let mut ids = Vec::new();
        if self.builds() {
            ids = Box::pin(builds::build(session, self.shipment, &self.engine, all, spec)).await?;
        } else {
            for build in all {
                ids.push(Some(self.last_build(session, build).await?));
            }
        }
        for (build, id) in all.iter().zip(ids) {
            self.shipped.extend(build.spec.tags.iter().filter_map(|tag| Some((tag.clone(), id.clone()?))));
            self.built.extend(build.spec.tags.iter().cloned());
        }
        Ok(())
    }

    /// A plan, and an apply with `--no-build`, take the image that was built last.
    async fn last_build(&self, session: &mut Session, build: &SharedBuild) -> Result<String, Failure> {
        let (Shipment { cluster, purpose, .. }, name) = (self.shipment, build.spec.tag());
        let local = self
            .local(name)
            .await?
            .filter(|_| self.engine.as_ref().is_ok_and(|engine| !engine.facts.is_podman))
            .map(|image| cluster.artifact_with(&image.id).map_or(image.id, |known| known.id.clone()));
        let last = local.or_else(|| {
            cluster.artifacts.iter().find(|known| build.spec.tags.contains(&known.name)).map(|known| known.id.clone())
        });
        let names = Vec::from_iter(build.services.iter().map(ServiceName::as_str));
        let services = format!("service{} {}", plural(names.len()), names.join(", "));
        if purpose == Purpose::Apply {
            let failure = || Failure::refused(format!("{services}: image `{name}` has not been built"));
            return last.ok_or_else(|| failure().hint("omit --no-build, or run `ctl build` first"));
        }
        let how = match &last {
            Some(_) => format!("the plan uses the most recent build of image {name}"),
            None => format!("image {name} has not been built yet"),
        };
        let text = format!("{services}: `ctl plan` does not build images; {how}");
        session.terminal.notice(NoticeKind::ImagePlanned, text);
        Ok(last.unwrap_or_default())
    }
}

fn is_absence(message: &str) -> bool {
    ["not found", "manifest unknown", "name unknown"].iter().any(|words| message.contains(words))
}
