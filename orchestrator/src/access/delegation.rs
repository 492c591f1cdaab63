//! Two headers that name the original caller of a forwarded call. They are trusted only when a server sends them.
//!
//! This gives servers no extra power: they hold the CA key and could issue any certificate.

use proto::identity::Subject;
use tonic::codegen::http::{HeaderMap, HeaderValue, Request, header};
use tonic::{Code, Status};

use super::caller::unknown;
use super::{Caller, rights};
use crate::engine::State;
use crate::engine::model::{Asker, Grant};
use crate::raft::{ForwardError, Requester};

/// Header with the original caller's name, such as `operator/alice`.
const WHO: &str = "wherry-behalf-of";
const FROM: &str = "wherry-behalf-from";

/// Sets the headers that name the original caller, in place of its token.
pub fn put(headers: &mut HeaderMap, asker: &Asker) {
    headers.remove(header::AUTHORIZATION);
    for (name, text) in [(WHO, &asker.who), (FROM, &asker.from)] {
        headers.remove(name);
        // Names and addresses are ASCII. An invalid value is left out, and the receiver denies the call.
        if let Ok(value) = HeaderValue::from_str(text) {
            headers.insert(name, value);
        }
    }
}

/// Reads the original caller from the headers, if present. Trust the result only if a server sent the request.
pub(super) fn of<T>(request: &Request<T>) -> Option<Asker> {
    let text = |name| request.headers().get(name).and_then(|v| v.to_str().ok()).map(str::to_owned);
    Some(Asker { who: text(WHO)?, from: text(FROM).unwrap_or_default(), project: None })
}

/// Looks up the original caller in the current State.
pub(super) fn caller(asker: &Asker, state: &State) -> Result<Caller, Status> {
    match asker.who.as_str() {
        "local" => return Ok(Caller::Local),
        NOBODY => return Ok(Caller::Nobody),
        _ => {}
    }
    if let Some(token) = asker.who.strip_prefix(PROGRAM).and_then(|id| u64::from_str_radix(id, 16).ok()) {
        return super::bearer::holder(token, state);
    }
    let subject: Subject = asker.who.parse().map_err(|e| Status::invalid_argument(format!("{WHO}: {e}")))?;
    let revoked = || Status::unauthenticated(format!("{subject} was revoked; join again with a new token"));
    match &subject {
        Subject::Server(id) if state.is_member(*id) => Ok(Caller::Server(*id)),
        Subject::Server(_) => Err(revoked()),
        _ => Caller::known(&subject, &state.identity(&subject).ok_or_else(|| unknown(state, &subject))?.grant),
    }
}

/// Authorizes a forwarded command again on this server, because the forwarding server's State may be stale.
pub fn may_still(requester: &Requester, state: &State) -> Result<(), ForwardError> {
    let asker = Asker { who: requester.who.clone(), from: String::new(), project: None };
    let authorized = caller(&asker, state).and_then(|caller| {
        let call = format!("/wherry.v1.Control/{}", requester.call);
        rights::allow(&caller, &call)?;
        match rights::projects_for(&caller, &call, state)
            .has(requester.project.as_ref().map_or("", |project| project.as_str()))
        {
            true => Ok(()),
            false => Err(Status::permission_denied(format!(
                "the access rights of {caller} have changed; send the request again"
            ))),
        }
    });
    authorized.map_err(|status| ForwardError::Forbidden {
        is_known: status.code() != Code::Unauthenticated,
        why: status.message().to_owned(),
    })
}

/// Header value for a caller without a certificate.
pub(super) const NOBODY: &str = "nobody";
/// Precedes the id of a bearer token: the names of their holders are not unique.
const PROGRAM: &str = "program-token/";

impl Caller {
    /// Builds the caller for an enrolled identity from its grant.
    pub(super) fn known(subject: &Subject, grant: &Grant) -> Result<Caller, Status> {
        match (subject, grant) {
            (Subject::Agent(node), Grant::Agent) => Ok(Caller::Agent(*node)),
            (Subject::Operator(name), Grant::Operator { .. }) => {
                Ok(Caller::Operator { name: name.clone(), roles: grant.roles() })
            }
            _ => Err(Status::unauthenticated(format!(
                "{subject} has not joined the cluster as a node or operator; ask an admin for a join token"
            ))),
        }
    }

    /// The caller's name as sent with forwarded calls.
    pub(crate) fn for_servers(&self) -> String {
        match self {
            Caller::Nobody => NOBODY.to_owned(),
            Caller::Program { token, .. } | Caller::Console { token, .. } | Caller::Source { token, .. } => {
                format!("{PROGRAM}{token:016x}")
            }
            other => other.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::command::Enrolling;
    use crate::engine::model::{Ranges, Token};
    use crate::engine::{Command, Stamped, apply};
    use proto::id::{ClusterId, ProjectName};
    use proto::identity::OperatorRole;
    use proto::revision::{Time, Wall};

    fn said(state: &mut State, command: Command) {
        apply(state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
    }

    /// A cluster that knows an operator of that name.
    fn known(name: &str, role: OperatorRole, project: Option<&str>) -> State {
        let mut state = State::empty();
        said(&mut state, Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        said(&mut state, Command::RaiseVersion { to: crate::engine::STATE_VERSION });
        let project = project.map(|p| p.parse().expect("a name"));
        let grant = Grant::Operator { role, project, name: name.parse().expect("a name"), more_roles: Vec::new() };
        let hash = "0".repeat(64);
        let token = Token {
            id: 1,
            hash: hash.clone(),
            grant,
            uses: 1,
            used: 0,
            made: Wall(0),
            expires: Wall(u64::MAX),
            history: Default::default(),
        };
        said(&mut state, Command::PutToken { token });
        said(&mut state, Command::Enrol { token: 1, hash, who: Enrolling::Operator, key: vec![7; 32] });
        state
    }

    fn requester(who: &str, project: Option<&str>) -> Requester {
        let project: Option<ProjectName> = project.map(|p| p.parse().expect("a name"));
        Requester { who: who.to_owned(), call: "ApplyProject".to_owned(), project }
    }

    fn refused(requester: &Requester, state: &State) -> (bool, String) {
        match may_still(requester, state) {
            Err(ForwardError::Forbidden { is_known, why }) => (is_known, why),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_change_that_another_server_was_asked_for_is_made_for_who_may_still_ask() {
        let state = known("ada", OperatorRole::Deployer, Some("shop"));
        assert_eq!(may_still(&requester("operator/ada", Some("shop")), &state), Ok(()));
        assert_eq!(
            may_still(&requester("local", None), &state),
            Ok(()),
            "who opens the socket of a server is its owner"
        );

        let (is_known, why) = refused(&requester("operator/eve", None), &state);
        assert!(!is_known && why.contains("revoked"), "{why}");
        let (is_known, why) = refused(&requester("operator/ada", Some("blog")), &state);
        assert!(is_known && why.contains("have changed"), "{why}");
        let (is_known, why) = refused(&requester("operator/ada", None), &state);
        assert!(is_known && why.contains("have changed"), "it was held to no project there: {why}");
        let (is_known, why) = refused(&requester("operator/bob", None), &known("bob", OperatorRole::Viewer, None));
        assert!(is_known && why.contains("a viewer may not do this (applying the project)"), "{why}");
        assert!(refused(&requester("nobody", None), &state).1.contains("certificate"));
    }
}
