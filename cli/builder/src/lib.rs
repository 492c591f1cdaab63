//! Builds images with the BuildKit of a Docker Engine, on this machine or on a node.
//!
//! Never pushes and never stores credentials. Called by ctl.
//!
//! # Flow
//! One connection requests the build (`solve`). On a second, BuildKit calls back for files, secrets, logins and SSH agents
//! (`session`). Only context files that the Dockerfile copies and that BuildKit has not cached are sent. `content` reads
//! the result from an engine with the containerd image store.

mod bases;
pub mod content;
mod files;
mod heredocs;
pub mod ignore;
pub mod inputs;
mod progress;
mod session;
mod solve;
mod sources;

use proto_model::build::{BuildContext, BuildSpec, Dockerfile};
use proto_model::login::Login;
use shipping::engine::{BuildSession, Engine, EngineError};
use shipping::platform::LocalStream;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use bases::familiar;

/// How a named context that is an image begins.
const IMAGE_SCHEME: &str = "docker-image://";
/// How often a build is tried that fails through no fault of its own.
const ATTEMPTS_MAX: u32 = 3;

/// An engine that builds.
#[tonic::async_trait]
pub trait BuildEngine: Send + Sync {
    /// Such as `28.5.2`.
    async fn version(&self) -> Result<String, EngineError>;
    /// See `Engine::buildkit`.
    async fn connect(&self, session: Option<&BuildSession>) -> Result<LocalStream, EngineError>;
    /// The images that it has under another name than builds use, by `familiar` name.
    fn renamed(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}

#[tonic::async_trait]
impl BuildEngine for Engine {
    async fn version(&self) -> Result<String, EngineError> {
        Ok(self.facts().await?.version)
    }

    async fn connect(&self, session: Option<&BuildSession>) -> Result<LocalStream, EngineError> {
        self.buildkit(session).await
    }
}

/// Where a build gets the logins for its base images.
#[tonic::async_trait]
pub trait Logins: Send + Sync + std::fmt::Debug {
    async fn login(&self, registry: &str) -> Option<Login>;
}

/// A line of build progress for the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildLine {
    /// A step begins.
    Step {
        /// The step counter, such as `2/5`, preceded by the stage's name if it has one.
        place: String,
        instruction: String,
        is_cached: bool,
    },
    /// A line that a step wrote.
    Output(String),
    Notice(NoticeKind, String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    /// The Docker Engine is too old for it.
    OptionIgnored,
    Retried,
    CopiesGit,
}

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("build context {path} is not a directory")]
    NoContext { path: PathBuf },
    #[error("there is no Dockerfile at {path}; create it, or set its path with `build.dockerfile`")]
    NoDockerfile { path: PathBuf },
    #[error("{path} cannot be read: {cause}")]
    Read { path: PathBuf, cause: std::io::Error },
    #[error("the build was interrupted: {0}")]
    Broken(String),
    /// The engine's BuildKit is too old for a part of the request.
    #[error("{what} needs Docker Engine 23 or later, but the installed version is {version}; {remedy}")]
    TooOld { what: String, version: String, remedy: &'static str },
    /// A step failed, or the Dockerfile is invalid.
    #[error("image `{tag}` cannot be built: {cause}{}", shown(step, tail))]
    Failed {
        tag: String,
        /// BuildKit's error message.
        cause: String,
        /// The failed step; empty if the build failed before the first one.
        step: String,
        /// The last lines that the step wrote.
        tail: Vec<String>,
    },
    #[error(transparent)]
    Engine(#[from] EngineError),
}

fn shown(step: &str, tail: &[String]) -> String {
    let step = if step.is_empty() { String::new() } else { format!("\n  at {step}") };
    tail.iter().fold(step, |text, line| format!("{text}\n  | {line}"))
}

/// A Dockerfile's text, and its name for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Recipe {
    name: String,
    text: String,
    /// The content of this Dockerfile's own `NAME.dockerignore`.
    ignore: Option<Vec<u8>>,
}

/// Builds an image, and gives it the names in `spec.tags`. `progress` is called for every line.
///
/// Returns the paths of the context that the build has used; none if it has used all.
///
/// # Errors
/// `BuildError`; a failed step comes with the last lines of its output.
pub async fn build_image(
    engine: &dyn BuildEngine,
    spec: &BuildSpec,
    logins: Option<Arc<dyn Logins>>,
    progress: &mut (dyn FnMut(BuildLine) + Send),
) -> Result<Vec<String>, BuildError> {
    let version = engine.version().await?;
    let mut recipe = recipe(spec)?;
    let mut heredocs = Vec::new();
    let is_early = is_before_23(&version)
        && recipe.as_ref().is_some_and(|recipe| spec.is_confined || frontend(&recipe.text).is_none());
    let spec = &with_renamed_images(spec, recipe.as_mut(), engine.renamed(), is_early);
    if let Some(recipe) = recipe.as_mut().filter(|_| is_early) {
        let too_old = |what, remedy| BuildError::TooOld { what, version: version.clone(), remedy };
        if !spec.contexts.is_empty() {
            return Err(too_old(
                "`build.additional_contexts`".to_owned(),
                "copy the required files into the build context",
            ));
        }
        if spec.shm_bytes.is_some() || !spec.ulimits.is_empty() {
            let text =
                format!("`build.shm_size` and `build.ulimits` need Docker Engine 23; version {version} ignores them");
            progress(BuildLine::Notice(NoticeKind::OptionIgnored, text));
        }
        let written = heredocs::without(&recipe.text).map_err(|e| {
            too_old(
                e.to_string(),
                "to build without upgrading, add `# syntax=docker/dockerfile:1` as the Dockerfile's first line \
                 (requires registry access)",
            )
        })?;
        (recipe.text, heredocs) = (written.text, written.files);
    }
    let mut attempts = 1;
    loop {
        match solve::solve(engine, spec, (recipe.clone(), heredocs.clone()), logins.clone(), progress).await {
            Err(BuildError::Failed { cause, .. }) if attempts < ATTEMPTS_MAX && has_lost_layer(&cause) => {
                let text = "Docker deleted a layer that it still needed to unpack the image; building again";
                progress(BuildLine::Notice(NoticeKind::Retried, text.to_owned()));
                attempts += 1;
            }
            outcome => return outcome,
        }
    }
}

/// The `familiar` names of the images that a build starts from or copies from. A remote Dockerfile is not read.
pub fn base_images(spec: &BuildSpec) -> BTreeSet<String> {
    // The build itself reports a Dockerfile that cannot be read.
    let text = recipe(spec).ok().flatten().map(|recipe| recipe.text).unwrap_or_default();
    let mut images = bases::read(&text, &spec.args, &BTreeMap::new()).images;
    images.retain(|image| spec.contexts.keys().all(|name| familiar(name) != image));
    images.extend(spec.contexts.values().filter_map(image_of).map(str::to_owned));
    images
}

/// The image that the Dockerfile names in `# syntax=`. A remote Dockerfile is not read.
pub fn frontend_image(spec: &BuildSpec) -> Option<String> {
    frontend(&recipe(spec).ok()??.text).map(str::to_owned)
}

fn image_of(context: &BuildContext) -> Option<&str> {
    match context {
        BuildContext::Remote(url) => url.strip_prefix(IMAGE_SCHEME).map(familiar),
        BuildContext::Directory(_) => None,
    }
}

/// Makes a build use the `renamed` images. The Dockerfile is edited where there is one, because a named context would
/// also replace a stage of that name. `is_early`: the frontend knows no named contexts, so those that are images are
/// written into the Dockerfile too.
fn with_renamed_images(
    spec: &BuildSpec,
    recipe: Option<&mut Recipe>,
    mut renamed: BTreeMap<String, String>,
    is_early: bool,
) -> BuildSpec {
    let as_context = |image: &str| BuildContext::Remote(format!("{IMAGE_SCHEME}{image}"));
    let mut spec = spec.clone();
    for context in spec.contexts.values_mut() {
        if let Some(other) = image_of(context).and_then(|image| renamed.get(image)) {
            *context = as_context(other);
        }
    }
    renamed.retain(|image, _| spec.contexts.keys().all(|name| familiar(name) != image));
    let Some(recipe) = recipe else {
        spec.contexts.extend(renamed.into_iter().map(|(name, other)| (name, as_context(&other))));
        return spec;
    };
    if is_early {
        let stages = bases::read(&recipe.text, &spec.args, &BTreeMap::new()).stages;
        spec.contexts.retain(|name, context| {
            let image = image_of(context).filter(|_| !stages.contains(name));
            renamed.extend(image.map(|image| (familiar(name).to_owned(), image.to_owned())));
            image.is_none()
        });
    }
    recipe.text = bases::read(&recipe.text, &spec.args, &renamed).text;
    spec
}

/// With the containerd image store, garbage collection can delete a layer while BuildKit unpacks the next one
/// (<https://github.com/moby/buildkit/issues/6521>). Another attempt unpacks both again.
fn has_lost_layer(cause: &str) -> bool {
    cause.contains("failed to prepare extraction snapshot") && cause.ends_with("does not exist: not found")
}

/// With Docker 23 came a BuildKit whose own frontend knows heredocs and named contexts.
fn is_before_23(version: &str) -> bool {
    version.split('.').next().and_then(|major| major.parse::<u32>().ok()).is_some_and(|major| major < 23)
}

/// Reads the Dockerfile, which may be outside the context. `None` if it is part of a remote context.
fn recipe(spec: &BuildSpec) -> Result<Option<Recipe>, BuildError> {
    let directory = match &spec.context {
        BuildContext::Directory(path) if !path.is_dir() => return Err(BuildError::NoContext { path: path.clone() }),
        BuildContext::Directory(path) => Some(path),
        BuildContext::Remote(_) => None,
    };
    let path = match (&spec.dockerfile, directory) {
        (Dockerfile::Inline(text), _) => {
            return Ok(Some(Recipe { name: "Dockerfile".to_owned(), text: text.clone(), ignore: None }));
        }
        (Dockerfile::Path(path), Some(directory)) => directory.join(path),
        (Dockerfile::Path(path), None) if path.is_absolute() => path.clone(),
        (Dockerfile::Path(_), None) => return Ok(None),
    };
    let in_lower_case = path.with_file_name("dockerfile");
    let path =
        if path.ends_with("Dockerfile") && !path.exists() && in_lower_case.is_file() { in_lower_case } else { path };
    if !path.is_file() {
        return Err(BuildError::NoDockerfile { path });
    }
    let read = |path: &Path| std::fs::read(path).map_err(|cause| BuildError::Read { path: path.to_owned(), cause });
    let text = String::from_utf8_lossy(&read(&path)?).into_owned();
    let mut beside = path.clone().into_os_string();
    beside.push(".dockerignore");
    let ignore = Some(PathBuf::from(beside)).filter(|path| path.is_file()).map(|path| read(&path)).transpose()?;
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    Ok(Some(Recipe { name, text, ignore }))
}

/// The frontend image from a `# syntax=` directive, which is valid only in the Dockerfile's leading comments.
fn frontend(text: &str) -> Option<&str> {
    let remarks = text.trim_start_matches('\u{feff}').lines().map_while(|line| line.trim().strip_prefix('#'));
    remarks.filter_map(|remark| remark.split_once('=')).find_map(|(name, value)| {
        (name.trim().eq_ignore_ascii_case("syntax") && !value.trim().is_empty()).then(|| value.trim())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frontend_is_named_before_all_else() {
        for (text, name) in [
            ("# syntax=docker/dockerfile:1\nFROM a", Some("docker/dockerfile:1")),
            ("# escape=`\n#Syntax = my/frontend \nFROM a", Some("my/frontend")),
            ("FROM a\n# syntax=docker/dockerfile:1\n", None),
            ("\n# syntax=docker/dockerfile:1\nFROM a", None),
            ("# a remark\nFROM a", None),
        ] {
            assert_eq!(frontend(text), name, "{text}");
        }
    }

    #[test]
    fn engines_are_told_apart_by_their_version() {
        for (version, is_early) in [("20.10.24+dfsg1", true), ("23.0.0", false), ("28.5.2", false), ("", false)] {
            assert_eq!(is_before_23(version), is_early, "{version}");
        }
    }

    #[test]
    fn only_a_layer_that_docker_lost_is_a_reason_to_build_again() {
        let lost = "failed to prepare extraction snapshot \"extract-1-a sha256:b\": parent snapshot sha256:c does not \
                    exist: not found";
        assert!(has_lost_layer(lost));
        assert!(!has_lost_layer("failed to prepare extraction snapshot \"extract-1-a\": no space left on device"));
        assert!(!has_lost_layer(&format!("process \"/bin/sh -c echo {lost}\" did not complete successfully")));
    }

    #[test]
    fn errors_name_what_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        let spec = |context: PathBuf, dockerfile: &str| BuildSpec {
            context: BuildContext::Directory(context),
            dockerfile: Dockerfile::Path(dockerfile.into()),
            ..BuildSpec::default()
        };
        let text = recipe(&spec(dir.path().to_owned(), "Dockerfile")).unwrap_err().to_string();
        assert!(text.contains(&format!("{}/Dockerfile;", dir.path().display())), "{text}");
        let none = recipe(&spec(dir.path().join("none"), "Dockerfile")).unwrap_err();
        assert!(matches!(none, BuildError::NoContext { .. }), "{none}");
    }

    #[test]
    fn a_recipe_comes_with_its_own_ignore_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("My.Dockerfile"), "FROM scratch").unwrap();
        std::fs::write(dir.path().join("My.Dockerfile.dockerignore"), "a").unwrap();
        let context = tempfile::tempdir().unwrap();
        let spec = BuildSpec {
            context: BuildContext::Directory(context.path().to_owned()),
            dockerfile: Dockerfile::Path(dir.path().join("My.Dockerfile")),
            ..BuildSpec::default()
        };
        let recipe = recipe(&spec).unwrap().unwrap();
        assert_eq!((recipe.name.as_str(), recipe.text.as_str()), ("My.Dockerfile", "FROM scratch"));
        assert_eq!(recipe.ignore.as_deref(), Some(b"a".as_slice()));
    }

    #[test]
    fn a_failure_shows_the_last_lines() {
        let error = BuildError::Failed {
            tag: "app".to_owned(),
            cause: "exit code: 2".to_owned(),
            step: "1/1 RUN make".to_owned(),
            tail: vec!["one".to_owned(), "two".to_owned()],
        };
        assert_eq!(error.to_string(), "image `app` cannot be built: exit code: 2\n  at 1/1 RUN make\n  | one\n  | two");
    }
}
