//! Checks the caller's role in each project that a request names.
//!
//! Every operator API call goes through `admit`, so a request type with no scope in `proto::calls` does not compile.

use proto::calls::{About, ScopedRequest};
use proto::id::ProjectName;
use proto::preview::group_of;
use std::sync::Arc;
use tonic::{Request, Status};

use super::CallContext;
use crate::engine::State;

/// Like `admit`, but also returns the call's context, which a change needs for the audit log.
pub fn admit_change<T: ScopedRequest>(request: Request<T>) -> Result<(Arc<CallContext>, T), Status> {
    let call = CallContext::of(request.extensions())?;
    let mut message = request.into_inner();
    let within = confine(&call, message.about())?.map(|project| Arc::new(call.within(project)));
    Ok((within.unwrap_or(call), message))
}

/// Unwraps a request, denying it if a restricted caller targets another project.
pub fn admit<T: ScopedRequest>(request: Request<T>) -> Result<T, Status> {
    admit_change(request).map(|(_, message)| message)
}

/// Authorizes one change from a stream as if it were a new call of `path`.
pub fn admit_part<T: ScopedRequest>(
    whole: &CallContext,
    path: &str,
    mut message: T,
) -> Result<(CallContext, T), Status> {
    let call = whole.part(path);
    call.still().map_err(|why| call.refused("", String::new(), why))?;
    let within = confine(&call, message.about())?.map(|project| call.within(project));
    Ok((within.unwrap_or(call), message))
}

/// Returns the project that a caller with several acts as, or the preview that any caller is held to.
fn confine(call: &CallContext, about: About<'_>) -> Result<Option<ProjectName>, Status> {
    let allowed = call.projects("");
    if allowed.is_all() {
        let named = match about {
            About::One(project) => project,
            About::Filter(project) => project.as_str(),
            _ => "",
        };
        return Ok(named.parse().ok().filter(|project| call.restricts_admins(project)));
    }
    let of_roles = call.projects_of_roles();
    let (own, of_roles) = (allowed.filters(), of_roles.filters());
    let named = match about {
        About::Filter(project) | About::List(project) if !project.is_empty() => vec![project.as_str()],
        // An older ctl names no project, and must keep working when its project gets previews.
        About::Filter(project) if of_roles.len() == 1 => {
            project.push_str(of_roles[0]);
            Vec::new()
        }
        About::List(project) if own.len() == 1 => {
            project.push_str(own[0]);
            Vec::new()
        }
        About::PreviewsOf(parent) => {
            let group = parent.parse().ok().and_then(|parent| group_of(&parent).ok());
            if let Some(group) = group.filter(|group| allowed.has(group.as_str())) {
                return Ok(Some(group));
            }
            vec![parent]
        }
        About::Filter(_) => {
            return Err(Status::invalid_argument(format!(
                "{} has roles in several projects, so {} must name one of them; set `project` in the request, or \
                 upgrade ctl",
                call.caller(),
                call.name()
            )));
        }
        About::Nothing | About::List(_) => Vec::new(),
        About::One(project) => vec![project],
        About::Several(all) => all,
    };
    match named.iter().find(|project| !allowed.has(project)) {
        Some(other) => Err(call.refused(other, String::new(), denial(call, other))),
        None => Ok(named.last().filter(|_| own.len().max(of_roles.len()) > 1).and_then(|project| project.parse().ok())),
    }
}

fn denial(call: &CallContext, project: &str) -> Status {
    let (caller, deed) = (call.caller(), call.deed());
    let roles = caller.roles();
    if let Some(withheld) = project.parse().ok().filter(|_| call.projects_of_roles().has(project)) {
        return Status::permission_denied(State::why_withheld(&withheld));
    }
    Status::permission_denied(match (roles.0.as_slice(), roles.in_project(project).map(|role| role.as_str())) {
        ([only], _) => format!("{caller} may only see and change project {}; ask an admin", only.project_name()),
        (_, Some(role)) if !project.is_empty() => format!(
            "{caller} is a {role} of project {project:.80}, and a {role} may not {deed}; check that \
             you meant this project (your roles: {roles}), or ask an admin for a role that allows this"
        ),
        _ => format!("the roles of {caller} ({roles}) do not allow this; ask an admin"),
    })
}
