//! Resolves a spec's image tags to digests or ids. Queries the nodes; `engine::images` chooses among the answers.

use futures_util::future::join_all;
use proto::convert::required;
use proto::id::{NodeId, ServiceKey, ServiceName};
use proto::spec::{ContainerSpec, ProjectSpec, PullPolicy};
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

use super::Api;
use super::changes::invalid;
use crate::engine::State;
use crate::engine::images::{ImageCandidates, NodeImage, PinnedImage};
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
                let mut all = about.questions(has_several_nodes);
                // Only the first node queries the registry: all nodes would get the same answer.
                all.retain(|question| first == 0 || !question.in_registry);
                questions.entry(*node).or_default().extend(all.into_iter().map(|question| (index, question)));
            }
        }
        let mut found: Vec<ImageCandidates> = asked
            .iter()
            .map(|about| ImageCandidates {
                present: about.present.clone(),
                has_several_nodes,
                ..ImageCandidates::default()
            })
            .collect();
        let board = &self.switchboard;
        let answered = join_all(questions.into_iter().map(|(node, questions)| async move {
            let only = questions.iter().map(|(_, question)| question.clone()).collect();
            (questions, board.ask_images(node, only).await)
        }));
        for (questions, answers) in answered.await {
            for ((index, question), answer) in questions.into_iter().zip(answers.unwrap_or_default()) {
                enter(&mut found[index], &question, answer);
            }
        }
        for (about, found) in asked.iter().zip(found) {
            let is_known = found.present.is_some() || !found.named.is_empty();
            if about.container.pull == PullPolicy::Always && found.in_registry.is_none() && is_known {
                response.unanswered.push(about.service.to_string());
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
    fn questions(&self, has_several_nodes: bool) -> Vec<v1::ImageQuestion> {
        let question = |image: String, in_registry| v1::ImageQuestion {
            image,
            platform: self.container.platform.clone(),
            task: None,
            in_registry,
        };
        let name = &self.container.image;
        let mut all = vec![question(name.clone(), false)];
        all.extend(self.present.iter().map(|fixed| {
            let by_digest = || format!("{}@{}", proto::image_name::repository(name), fixed.digest);
            question(if fixed.id.is_empty() { by_digest() } else { fixed.id.clone() }, false)
        }));
        let is_first = self.present.is_none() && has_several_nodes && self.container.pull == PullPolicy::Missing;
        if is_first || self.container.pull == PullPolicy::Always {
            all.push(question(name.clone(), true));
        }
        all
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
