//! What an apply carries besides its spec, above all the warnings of a Git source, whose notices nobody reads.

use proto::compat::versions::UNATTENDED;
use proto::convert::{ConvertError, parsed};
use proto::id::ProjectName;
use proto::limits::SERVICES_PER_PROJECT_MAX;
use proto::revision::Revision;
use proto::source::Unattended;
use proto::v1;
use tonic::Status;

use crate::access::Caller;
use crate::engine::State;
use crate::engine::apply::limit_warnings;
use crate::engine::command::ApplyContext;
use crate::engine::notice::{NOTICES_KEPT, NoticeKind, Notices};

pub(super) fn context(
    request: &v1::ApplyProjectRequest,
    state: &State,
    caller: &Caller,
) -> Result<ApplyContext, ConvertError> {
    if state.version() < UNATTENDED {
        return Ok(ApplyContext::default());
    }
    let leftovers = request.leftovers.iter().take(SERVICES_PER_PROJECT_MAX).map(|name| parsed("leftovers", name));
    let project = request.project.as_ref().and_then(|spec| spec.name.parse::<ProjectName>().ok());
    let settings = project.as_ref().and_then(|project| state.settings_of(Some(project)));
    let has_changes = settings.is_some_and(|settings| !settings.variable_changes.is_empty());
    Ok(ApplyContext {
        variables_revision: request.variables_revision.filter(|_| has_changes).map(Revision),
        leftovers: leftovers.collect::<Result<_, _>>()?,
        source_warnings: matches!(caller, Caller::Source { .. }).then(|| request.source_warnings.clone()),
        known_notices: request.known_notices.iter().take(NOTICES_KEPT).copied().collect(),
        stops_in_doubt: request.stop_in_doubt,
    })
}

/// If a source applies, adds the warnings among the API's notices to those of its ctl, or stops it.
pub(super) fn add_notices(
    context: &mut ApplyContext,
    project: &ProjectName,
    state: &State,
    notices: &mut Notices,
    is_old_client: bool,
) -> Result<(), Status> {
    if let Some((_, text)) = notices.that(Unattended::Stop).find(|_| context.stops_in_doubt) {
        return Err(Status::failed_precondition(text));
    }
    let Some((warnings, source)) = context.source_warnings.as_mut().zip(state.source(project)) else { return Ok(()) };
    if let Some(attempt) = source.running().filter(|_| is_old_client) {
        let reads_env = state.settings_of(Some(project)).is_some_and(|settings| settings.reads_committed_env);
        let needs_new = source.settings.is_strict || reads_env || !source.settings.hosts.is_empty();
        let kind = if needs_new { NoticeKind::AgentTooOld } else { NoticeKind::AgentOld };
        let text = format!(
            "the agent on {} is too old to fetch submodules and Git LFS files, or to report warnings; upgrade it with \
             `ctl cluster upgrade`",
            state.node_name(attempt.node)
        );
        notices.add(kind, [text]);
    }
    if let Some((_, text)) = notices.that(Unattended::Stop).next() {
        return Err(Status::failed_precondition(text));
    }
    *warnings = limit_warnings(project, warnings.iter().chain(notices.that(Unattended::Warn).map(|(_, text)| text)));
    Ok(())
}
