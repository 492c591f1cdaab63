//! Answers a server's image queries: resolves an image by local name, by a task's container, or in a registry.
//!
//! Never pulls and never chooses a service's image. Called by `session` and the worker.

pub mod garbage_collection;

use futures_util::{StreamExt, stream};
use proto::artifact::belongs_to_others;
use proto::id::{ProjectName, TaskId};
use proto::image_name::{is_same_repository, repository};
use proto::login::RegistryAccess;
use proto::spec::{ContainerSpec, Protocol};
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::runtime::translate::image::is_for;
use crate::runtime::translate::image_references;
use crate::runtime::{ContainerRuntime, ImageInfo, RuntimeError};

/// Concurrent lookups. A registry may take a second for each, and the server waits for all of them.
const ASKED_AT_ONCE: usize = 16;

/// Answers the queries in order. `containers` has each task's container id and display name.
pub async fn answer(
    runtime: Arc<dyn ContainerRuntime>,
    asked: v1::AskImages,
    containers: BTreeMap<TaskId, (String, String)>,
) -> v1::ImageAnswers {
    let answers = asked.images.into_iter().map(|question| one(&*runtime, question, &containers));
    let images = stream::iter(answers).buffered(ASKED_AT_ONCE).map(Option::unwrap_or_default).collect().await;
    v1::ImageAnswers { question: asked.question, images }
}

/// `None` if the image does not exist or the lookup failed.
async fn one(
    runtime: &dyn ContainerRuntime,
    question: v1::ImageQuestion,
    containers: &BTreeMap<TaskId, (String, String)>,
) -> Option<v1::ImageAnswer> {
    if question.in_registry {
        let said = ask_registry(runtime, question).await;
        let (digest, problem) = said.map_or_else(|problem| (String::new(), problem), |digest| (digest, String::new()));
        return Some(v1::ImageAnswer { digest, problem, ..v1::ImageAnswer::default() });
    }
    let info = match question.task {
        Some(task) => runtime.image_of(&containers.get(&TaskId(task))?.0).await.ok()??,
        None => runtime.image(&question.image).await.ok()??,
    };
    if question.project.parse().is_ok_and(|project| belongs_to_others(&info.names, &project)) {
        return None;
    }
    let mut digest = digest(&info, &question.image).unwrap_or_default();
    let is_by_name = !question.image.contains('@');
    if is_by_name
        && digest == info.id
        && !runtime.is_in_registry(&format!("{}@{digest}", repository(&question.image))).await
    {
        digest = "";
    }
    is_for(&info.platform, question.platform.as_deref()).then(|| v1::ImageAnswer {
        digest: digest.to_owned(),
        problem: String::new(),
        created_unix_ms: info.created.map_or(0, |at| at.0),
        lowest_port: Some(
            info.exposed.iter().filter(|e| e.protocol == Protocol::Tcp).map(|e| u32::from(e.port)).min().unwrap_or(0),
        ),
        id: info.id.clone(),
        content: info.content.clone(),
    })
}

/// The image's digest in its registry. Without an image, only the login is tried.
async fn ask_registry(runtime: &dyn ContainerRuntime, question: v1::ImageQuestion) -> Result<String, String> {
    let access = RegistryAccess::from(question.access.unwrap_or_default());
    if let (true, Some(login), Some(engine)) = (question.image.is_empty(), &access.login, runtime.engine()) {
        return engine.try_login(login).await.map(|()| String::new()).map_err(|error| error.to_string());
    }
    runtime.registry_digest(&question.image, &access).await.map_err(|error| match error {
        RuntimeError::Refused { cause, .. } => cause,
        RuntimeError::Deadline { .. } => "the registry does not answer".to_owned(),
        other => other.to_string(),
    })
}

/// The image that a task of this project runs, if the engine has it. One that was shipped for others does not count.
pub async fn find(
    runtime: &dyn ContainerRuntime,
    project: &ProjectName,
    spec: &ContainerSpec,
) -> Result<Option<ImageInfo>, RuntimeError> {
    let fits = |image: &ImageInfo| {
        is_for(&image.platform, spec.platform.as_deref()) && !belongs_to_others(&image.names, project)
    };
    for reference in image_references(project, spec) {
        if let Some(image) = runtime.image(&reference).await?.filter(fits) {
            return Ok(Some(image));
        }
    }
    Ok(None)
}

/// The image's registry digest in the repository of `name`.
fn digest<'a>(info: &'a ImageInfo, name: &str) -> Option<&'a str> {
    let known = info.digests.iter().filter_map(|digest| digest.split_once('@'));
    known.filter(|(repository, _)| is_same_repository(repository, name)).map(|(_, digest)| digest).next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::fake::{CallKind, FakeRuntime, Fault};
    use std::time::Duration;

    fn asked(images: &[&str]) -> v1::AskImages {
        let question = |image: &&str| v1::ImageQuestion { image: (*image).to_owned(), ..v1::ImageQuestion::default() };
        v1::AskImages { question: 7, images: images.iter().map(question).collect() }
    }

    #[tokio::test]
    async fn answers_stand_in_the_order_of_the_questions() {
        let runtime = FakeRuntime::new();
        runtime.add_image("db", ImageInfo { id: "sha256:db".to_owned(), ..ImageInfo::default() });
        let answers = answer(Arc::new(runtime), asked(&["web", "db"]), BTreeMap::new()).await;
        let ids: Vec<&str> = answers.images.iter().map(|image| image.id.as_str()).collect();
        assert_eq!((answers.question, ids), (7, vec!["", "sha256:db"]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_answer_holds_up_no_question() {
        let runtime = Arc::new(FakeRuntime::new());
        runtime.fault(CallKind::Image, Fault::Hangs);
        let answers = answer(runtime.clone(), asked(&["web", "db", "cache"]), BTreeMap::new());
        assert!(tokio::time::timeout(Duration::from_secs(60), answers).await.is_err(), "one has no answer");
        assert_eq!(runtime.count(CallKind::Image), 3);
    }

    #[test]
    fn a_digest_counts_in_its_own_repository() {
        let digests = ["other/db@sha256:1", "postgres@sha256:2"].map(str::to_owned).to_vec();
        let info = ImageInfo { digests, ..ImageInfo::default() };
        assert_eq!(digest(&info, "docker.io/library/postgres:15"), Some("sha256:2"));
        assert_eq!(digest(&info, "mine/postgres:15"), None);
    }
}
