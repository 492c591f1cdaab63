//! Resolves a spec's image tags to digests or ids. Queries the nodes; `engine::shipping::images` chooses among the answers.

use futures_util::future::join_all;
use proto::artifact::ArtifactOrigin;
use proto::convert::required;
use proto::id::{NodeId, ProjectName, ServiceKey, ServiceName};
use proto::login::is_refusal;
use proto::spec::{ContainerSpec, ProjectSpec, PullPolicy};
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

use super::Api;
use super::changes::invalid;
use crate::access::CallContext;
use crate::engine::State;
use crate::engine::model::ArtifactKey;
use crate::engine::shipping::images::{ImageCandidates, NodeImage, PinnedImage};
use crate::engine::state::IMAGES;

/// Nodes asked about one service at most.
const NODES_ASKED: usize = 8;

/// The nodes to query about one service's image, and the image it is pinned to now.
struct ServiceQuestions<'a> {
    service: &'a ServiceName,
    container: &'a ContainerSpec,
    present: Option<PinnedImage>,
    nodes: Vec<NodeId>,
}

// === impl Api ===

impl Api {
    pub(super) async fn resolve_images(
        &self,
        call: &CallContext,
        mut request: v1::ResolveImagesRequest,
    ) -> Result<v1::ResolveImagesResponse, Status> {
        request.project.iter_mut().for_each(|project| drop(super::spec::fill_defaults(project)));
        let spec: ProjectSpec = required("project", request.project).map_err(invalid)?;
        let state = self.present();
        let mut response = v1::ResolveImagesResponse::default();
        if state.version() < IMAGES {
            return Ok(response);
        }
        let has_several_nodes = state.nodes().filter(|node| node.is_up()).count() > 1;
        let asked: Vec<ServiceQuestions<'_>> = asked(&state, &spec);
        let mut questions: BTreeMap<NodeId, Vec<(usize, v1::ImageQuestion)>> = BTreeMap::new();
        for (index, about) in asked.iter().enumerate() {
            for (first, node) in about.nodes.iter().enumerate() {
                let mut all = about.questions(spec.name.as_str());
                // Only the first node queries the registry: all nodes would get the same answer.
                if first == 0 && about.asks_registry(has_several_nodes || !self.place.dev) {
                    let (logins, host) = (self.logins(call, &spec.name), state.node_name(*node));
                    let access = Some(logins.for_node(&about.container.image, &host).await?);
                    all.push(v1::ImageQuestion { in_registry: true, access, ..all[0].clone() });
                }
                questions.entry(*node).or_default().extend(all.into_iter().map(|question| (index, question)));
            }
        }
        let mut found = Vec::from_iter(asked.iter().map(|about| about.known(&state, &spec.name, has_several_nodes)));
        let mut refusals = BTreeMap::new();
        let board = &self.switchboard;
        let answered = join_all(questions.into_iter().map(|(node, questions)| async move {
            let only = questions.iter().map(|(_, question)| question.clone()).collect();
            (questions, board.ask_images(node, only).await)
        }));
        for (questions, answers) in answered.await {
            for ((index, question), answer) in questions.into_iter().zip(answers.unwrap_or_default()) {
                if is_refusal(&answer.problem) {
                    refusals.insert(asked[index].service, answer.problem.clone());
                }
                enter(&mut found[index], &question, answer);
            }
        }
        for (about, found) in asked.iter().zip(found) {
            let is_known = found.present.is_some() || !found.named.is_empty();
            if about.container.pull == PullPolicy::Always && found.in_registry.is_none() && is_known {
                response.unanswered.push(about.service.to_string());
            }
            let is_needed = !is_known || about.container.pull == PullPolicy::Always;
            if let Some(refusal) = refusals.remove(about.service).filter(|_| is_needed) {
                response.refused.insert(about.service.to_string(), refusal);
            }
            if let Some(fixed) = found.resolve(about.container.pull) {
                let resolved = v1::ResolvedImage { image_id: fixed.id, image_digest: fixed.digest };
                response.services.insert(about.service.to_string(), resolved);
            }
        }
        Ok(response)
    }
}

/// The services whose image the spec does not pin, each with the nodes to query.
fn asked<'a>(state: &State, spec: &'a ProjectSpec) -> Vec<ServiceQuestions<'a>> {
    let up: BTreeSet<NodeId> = state.nodes().filter(|node| node.is_up()).map(|node| node.info.id).collect();
    let open = spec.services.iter().filter(|(_, service)| !service.container.has_fixed_image());
    open.map(|(name, service)| {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let present = state.service(&key).filter(|s| s.spec.container.image == service.container.image);
        let own: BTreeSet<NodeId> = state.tasks_of(&key).map(|task| task.node).filter(|n| up.contains(n)).collect();
        let nodes = if own.is_empty() || present.is_none() { &up } else { &own };
        ServiceQuestions {
            service: name,
            container: &service.container,
            present: present.and_then(|s| PinnedImage::of(&s.spec.container)),
            nodes: nodes.iter().copied().take(NODES_ASKED).collect(),
        }
    })
    .collect()
}

impl ServiceQuestions<'_> {
    /// What to ask a node's own engine: first the name, then the present image.
    fn questions(&self, project: &str) -> Vec<v1::ImageQuestion> {
        let name = &self.container.image;
        let present = self.present.iter().map(|fixed| match fixed.id.is_empty() {
            true => format!("{}@{}", proto::image_name::repository(name), fixed.digest),
            false => fixed.id.clone(),
        });
        let (platform, project) = (self.container.platform.clone(), project.to_owned());
        let question = v1::ImageQuestion { platform, project, ..Default::default() };
        [name.clone()].into_iter().chain(present).map(|image| v1::ImageQuestion { image, ..question.clone() }).collect()
    }

    fn asks_registry(&self, at_first: bool) -> bool {
        let is_first = self.present.is_none() && at_first && self.container.pull == PullPolicy::Missing;
        is_first || self.container.pull == PullPolicy::Always
    }

    /// The digest of an image that gets updates. A service that is new to the image joins those that have it, or
    /// had it last.
    fn updated(&self, state: &State, project: &ProjectName) -> Option<String> {
        let (project, image) = (state.project(project)?, &self.container.image);
        let last = project.releases.iter().rev().find(|release| release.spec.users_of(image).next().is_some())?;
        let users = || last.spec.users_of(image).map(|(_, service)| service);
        let gets_updates = project.images.get(image).is_some_and(|record| record.installed.is_some())
            || last.number == project.release && users().any(|service| service.auto_update.is_some());
        let own = self.present.iter().map(|pin| &pin.digest);
        let digest = own.chain(users().map(|service| &service.container.image_digest)).next()?;
        (gets_updates && self.container.follows_tag() && !digest.is_empty()).then(|| digest.clone())
    }

    /// What State says about the image, before any node has answered.
    fn known(&self, state: &State, project: &ProjectName, has_several_nodes: bool) -> ImageCandidates {
        let artifact = self.present.as_ref().and_then(|pin| state.artifact(&ArtifactKey::of(project, &pin.id)));
        let manifest = artifact.map(|artifact| &artifact.manifest);
        let running = manifest.iter().flat_map(|manifest| {
            let seen = |created_ms| NodeImage { id: manifest.id.clone(), digest: String::new(), created_ms };
            manifest.images.iter().map(move |image| seen(image.created_ms))
        });
        let is_shipped = manifest.is_some_and(|manifest| manifest.origin != ArtifactOrigin::Imported);
        let pulled = state.settings_of(Some(project)).and_then(|settings| settings.pulled.get(&self.container.image));
        ImageCandidates {
            present: self.present.clone(),
            running: running.collect(),
            tags_may_be_stale: has_several_nodes || is_shipped || pulled.is_some(),
            pulled: pulled.filter(|digest| !digest.is_empty()).cloned(),
            updated: self.updated(state, project),
            ..ImageCandidates::default()
        }
    }
}

/// Adds a node's answer to the candidates.
fn enter(found: &mut ImageCandidates, question: &v1::ImageQuestion, answer: v1::ImageAnswer) {
    if question.in_registry {
        found.in_registry = found.in_registry.take().or(Some(answer.digest).filter(|digest| !digest.is_empty()));
        return;
    }
    if answer.id.is_empty() {
        return;
    }
    let seen = NodeImage { id: answer.id, digest: answer.digest, created_ms: answer.created_unix_ms };
    let is_by_name = !question.image.contains('@') && !question.image.starts_with("sha256:");
    if is_by_name { found.named.push(seen) } else { found.running.push(seen) }
}
