//! Enforces the project restriction of callers that are limited to one project.
//!
//! Every operator API call goes through `admit`, so a request type with no scope in `rights` does not compile.

use std::sync::Arc;
use tonic::{Request, Status};

use super::CallContext;
use super::rights::{About, ScopedRequest};

/// Like `admit`, but also returns the call's context, which a change needs for the audit log.
pub fn admit_change<T: ScopedRequest>(request: Request<T>) -> Result<(Arc<CallContext>, T), Status> {
    let call = CallContext::of(request.extensions())?;
    confined(&call, request.into_inner()).map(|message| (call, message))
}

/// Unwraps a request, denying it if a restricted caller targets another project.
pub fn admit<T: ScopedRequest>(request: Request<T>) -> Result<T, Status> {
    admit_change(request).map(|(_, message)| message)
}

/// Authorizes one change from a stream as if it were a new call of `path`.
pub fn admit_part<T: ScopedRequest>(whole: &CallContext, path: &str, message: T) -> Result<(CallContext, T), Status> {
    let call = whole.part(path);
    call.still().map_err(|why| call.refused("", String::new(), why))?;
    confined(&call, message).map(|message| (call, message))
}

fn confined<T: ScopedRequest>(call: &CallContext, mut message: T) -> Result<T, Status> {
    let caller = call.caller();
    let Some(own) = caller.project() else { return Ok(message) };
    let refused = || Status::permission_denied(format!("{caller} may only see and change project {own}; ask an admin"));
    match message.about() {
        About::Nothing => {}
        About::Filter(project) if project.is_empty() => *project = own.to_string(),
        About::Filter(project) if project == own.as_str() => {}
        About::One(project) if project == own.as_str() => {}
        About::Filter(other) => return Err(call.refused(other, String::new(), refused())),
        About::One(other) => return Err(call.refused(other, String::new(), refused())),
        About::Several(all) => {
            if let Some(other) = all.into_iter().find(|project| *project != own.as_str()) {
                return Err(call.refused(other, String::new(), refused()));
            }
        }
    }
    Ok(message)
}
