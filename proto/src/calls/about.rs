//! Which projects a request targets, so that a server can check the caller's role in each.

use crate::streams::Action;
use crate::v1;
use About::{Filter, Nothing, One, Several};

/// The projects that a request targets.
#[derive(Debug)]
pub enum About<'a> {
    Nothing,
    One(&'a str),
    Several(Vec<&'a str>),
    /// One project, or all if empty. An empty filter is narrowed to a restricted caller's own project; a caller
    /// with several must name one.
    Filter(&'a mut String),
    /// Like `Filter`, but it stays empty for a caller with several projects. The answer must be limited to
    /// `CallContext::projects`.
    List(&'a mut String),
    /// The previews of a project. A role for the project or for their group will do.
    PreviewsOf(&'a str),
}

/// An operator API request that can name the projects it targets.
pub trait ScopedRequest {
    fn about(&mut self) -> About<'_>;
}

/// The project that the action itself names, if it does, and that of any service beside it.
impl ScopedRequest for v1::StreamOpen {
    fn about(&mut self) -> About<'_> {
        let with_service =
            |project| Several(self.service.iter().map(|key| key.project.as_str()).chain([project]).collect());
        match &self.action {
            Some(Action::PutArtifact(put)) => with_service(put.project.as_str()),
            Some(Action::Build(build)) => with_service(build.project.as_str()),
            _ => service(self.service.as_ref()),
        }
    }
}

pub(super) fn blob(request: &mut v1::PutBlobRequest) -> About<'_> {
    if request.digest_only { Nothing } else { Filter(&mut request.project) }
}

/// Of `PROJECT` or `PROJECT/SERVICE`.
pub(super) fn subject(subject: &str) -> About<'_> {
    One(subject.split('/').next().unwrap_or_default())
}

pub(super) fn service(key: Option<&v1::ServiceKey>) -> About<'_> {
    One(key.map_or("", |key| key.project.as_str()))
}

pub(super) fn project(spec: Option<&v1::ProjectSpec>) -> About<'_> {
    One(spec.map_or("", |spec| spec.name.as_str()))
}

pub(super) fn log_targets(request: &v1::LogsRequest) -> About<'_> {
    match request.targets.as_slice() {
        [] => service(request.service.as_ref()),
        targets => projects(targets),
    }
}

pub(super) fn projects(targets: &[v1::LogTarget]) -> About<'_> {
    Several(targets.iter().map(|target| target.project.as_str()).collect())
}

/// Every field that names something counts, whichever the answer is about. A node is in no project, and so is denied to
/// restricted callers: it runs tasks of all projects.
pub(super) fn question(request: &v1::WhyRequest) -> About<'_> {
    let services = [&request.service, &request.reaches].into_iter().flatten().map(|key| key.project.as_str());
    let mut named = Vec::from_iter(services.chain(Some(request.project.as_str()).filter(|name| !name.is_empty())));
    if named.is_empty() || !request.node.is_empty() {
        named.push("");
    }
    Several(named)
}
