//! Per-call context: the authenticated caller and its address, for authorization, auditing and forwarding.
//!
//! `Gate` adds it to each request's extensions, so handlers can recheck permissions. Never waits for the Raft log.

use proto::id::ProjectName;
use proto::identity::Subject;
use proto::limits::AUDIT_TEXT_MAX;
use proto::peer::peer_cert::{self, PeerCert};
use std::sync::Arc;
use std::time::Duration;
use tonic::codegen::http::{self, Extensions};
use tonic::transport::server::UdsConnectInfo;
use tonic::{Request, Status};

use super::authenticator::Authenticator;
use super::bearer::Bearer;
use super::refusals::Refusals;
use super::{Caller, ProjectSet, delegation, rights};
use crate::engine::ISOLATION;
use crate::engine::model::{Asker, AuditNote};
use crate::listener::TlsPeer;
use crate::raft::Requester;

#[derive(Debug, Clone)]
pub struct CallContext {
    authenticator: Arc<Authenticator>,
    refusals: Refusals,
    /// The gRPC method path.
    path: String,
    caller: Caller,
    /// The project that the request names, if the caller may make this call in several, but not in all; or if it is a
    /// preview, to which even an admin is held.
    named_project: Option<ProjectName>,
    /// Counts instead of the certificate.
    bearer: Option<Bearer>,
    certificate: Option<Arc<PeerCert>>,
    /// The original caller, if another server forwarded the call.
    on_behalf_of: Option<Asker>,
    /// `IP:PORT`, or the user and process at the other end of a unix socket.
    from: String,
}

/// Marks a request that came through the published console.
#[derive(Debug, Clone, Copy)]
pub struct ViaGateway {
    /// The browser's address, as the gateway gives it. Anybody who reaches the server can claim one.
    pub client: Option<std::net::IpAddr>,
}

fn origin(extensions: &Extensions) -> String {
    if let Some(peer) = extensions.get::<Arc<TlsPeer>>() {
        let client = extensions.get::<ViaGateway>().and_then(|via| via.client);
        return client.map_or_else(|| peer.address.to_string(), |client| format!("{} for {client}", peer.address));
    }
    match extensions.get::<UdsConnectInfo>().and_then(|info| info.peer_cred) {
        Some(user) => match user.pid() {
            Some(pid) => format!("uid {} pid {pid}", user.uid()),
            None => format!("uid {}", user.uid()),
        },
        None => "unix socket".to_owned(),
    }
}

// === impl CallContext ===

impl CallContext {
    /// When the caller's own certificate expires.
    pub(crate) fn certified_until(&self) -> Option<proto::revision::Wall> {
        self.certificate.as_ref().filter(|_| self.on_behalf_of.is_none()).map(|shown| shown.name.until)
    }

    /// Authenticates the caller. Does not check permissions.
    pub(super) fn new<B>(
        authenticator: &Arc<Authenticator>,
        refusals: &Refusals,
        request: &http::Request<B>,
    ) -> Result<CallContext, Status> {
        let peer = request.extensions().get::<Arc<TlsPeer>>();
        let leaf = peer.and_then(|peer| peer.certificate.as_ref());
        let certificate = match leaf.filter(|_| !authenticator.local) {
            None => None,
            Some(leaf) => Some(peer_cert::read(leaf).map(Arc::new).ok_or_else(|| {
                Status::unauthenticated(
                    "the client certificate contains no Wherry identity. Ask an admin for a \
                    join token, and use it with `ctl context add`",
                )
            })?),
        };
        let is_server = certificate.as_ref().is_some_and(|shown| matches!(shown.name.subject, Subject::Server(_)));
        let on_behalf_of = delegation::of(request).filter(|_| is_server);
        let path = request.uri().path().to_owned();
        let bearer = authenticator.bearer(request.headers())?;
        let caller = authenticator.caller(bearer, certificate.as_deref(), on_behalf_of.as_ref(), &path)?;
        // Publishing the console must not open the API to tokens that a firewall keeps from it.
        if request.extensions().get::<ViaGateway>().is_some()
            && !matches!(caller, Caller::Console { .. } | Caller::Nobody)
        {
            return Err(Status::unauthenticated("this address accepts only console sessions; sign in to the console"));
        }
        if let (Some(peer), Some(_)) = (peer, bearer) {
            peer.promote();
        }
        let from = on_behalf_of.as_ref().map_or_else(|| origin(request.extensions()), |asker| asker.from.clone());
        let (authenticator, refusals) = (authenticator.clone(), refusals.clone());
        Ok(CallContext {
            authenticator,
            refusals,
            path,
            caller,
            named_project: None,
            bearer,
            certificate,
            on_behalf_of,
            from,
        })
    }

    /// The context that `Gate` stored in the request's extensions.
    pub fn of(extensions: &Extensions) -> Result<Arc<CallContext>, Status> {
        extensions
            .get()
            .cloned()
            .ok_or_else(|| Status::internal("the call was not authenticated; this is a bug in the server"))
    }

    /// The context for a sub-call of `path` by the same caller, such as one change in a `MakeChanges` stream.
    pub(super) fn part(&self, path: &str) -> CallContext {
        CallContext { path: path.to_owned(), ..self.clone() }
    }

    /// Builds a standalone request for a sub-call, with its context attached.
    pub fn request<T>(&self, path: &str, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(Arc::new(self.part(path)));
        request
    }

    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The projects in which the caller may make this call. If `asked` is not empty, only that one of them.
    pub fn projects(&self, asked: &str) -> ProjectSet {
        match rights::projects_for(&self.caller, &self.path, &self.authenticator.state()) {
            allowed if asked.is_empty() => allowed,
            allowed => ProjectSet::Only(allowed.has(asked).then(|| asked.to_owned()).into_iter().collect()),
        }
    }

    /// The projects whose logs the caller may read.
    pub fn projects_with_logs(&self) -> ProjectSet {
        const LOGS: &str = "/wherry.v1.Control/Logs";
        match rights::allow(&self.caller, LOGS) {
            Ok(()) => rights::projects_for(&self.caller, LOGS, &self.authenticator.state()),
            Err(_) => ProjectSet::Only(Default::default()),
        }
    }

    /// Whether the caller may make this call only in some projects.
    pub fn is_restricted(&self) -> bool {
        !self.projects_of_roles().is_all()
    }

    /// `projects` without the previews that come with them.
    pub(super) fn projects_of_roles(&self) -> ProjectSet {
        rights::projects_of_roles(&self.caller, &self.path)
    }

    pub(super) fn restricts_admins(&self, project: &ProjectName) -> bool {
        self.authenticator.state().policy(project).restricts_admins
    }

    /// Whether the caller may change the project, and so may see the values that are hidden from its viewers.
    pub fn deploys(&self, project: &ProjectName) -> bool {
        let state = self.authenticator.state();
        let above = state.preview(project).into_iter().flat_map(|preview| [&preview.parent, &preview.group]);
        above.chain([project]).any(|name| self.caller.deploys(name.as_str()))
    }

    pub(super) fn within(&self, project: ProjectName) -> CallContext {
        CallContext { named_project: Some(project), ..self.clone() }
    }

    /// The project that a restricted caller acts as. It is one of the caller's even if the request names none, because
    /// the engine takes `None` for an unrestricted caller.
    fn acting_project(&self) -> Option<ProjectName> {
        self.named_project.clone().or_else(|| match self.projects_of_roles() {
            ProjectSet::All => None,
            ProjectSet::Only(names) => names.first()?.parse().ok(),
        })
    }

    /// Whether the caller used its own certificate or token. The forwarding server rechecks forwarded streams.
    pub(super) fn is_direct(&self) -> bool {
        (self.certificate.is_some() || self.bearer.is_some()) && self.on_behalf_of.is_none()
    }

    /// The method without its service.
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(&self.path)
    }

    /// What the call does, after "may not".
    pub(super) fn deed(&self) -> String {
        rights::deed(&self.path)
    }

    /// The caller as recorded in the audit log.
    pub fn asker(&self) -> Asker {
        Asker { who: self.caller.to_string(), from: self.from.clone(), project: None }
    }

    /// The caller as stored with a command, which the engine holds to the project that the caller acts as.
    pub fn author(&self, state_version: u32) -> Asker {
        Asker { project: self.acting_project().filter(|_| state_version >= ISOLATION), ..self.asker() }
    }

    /// The caller as sent along with a forwarded call.
    pub fn for_servers(&self) -> Asker {
        Asker { who: self.caller.for_servers(), from: self.from.clone(), project: None }
    }

    /// The caller, method and project scope, sent with a forwarded command so that the leader can authorize it.
    pub fn requester(&self) -> Requester {
        let project = self.acting_project();
        Requester { who: self.caller.for_servers(), call: self.name().to_owned(), project }
    }

    /// Builds an audit note for this call.
    pub fn note(&self, project: &str, object: String, detail: String) -> AuditNote {
        AuditNote { call: self.name().to_owned(), project: bounded(project), object, detail, refused: false }
    }

    /// Records the denial in the audit log and returns `why`.
    pub fn refused(&self, project: &str, object: String, why: Status) -> Status {
        let note = self.note(project, object, bounded(why.message()));
        self.refusals.note(self.asker(), AuditNote { refused: true, ..note });
        why
    }

    /// Authorizes the call again; fails if the caller's permissions were revoked or changed since it began.
    pub fn still(&self) -> Result<(), Status> {
        let present = self.authenticator.caller(
            self.bearer,
            self.certificate.as_deref(),
            self.on_behalf_of.as_ref(),
            &self.path,
        )?;
        rights::allow(&present, &self.path)?;
        match present == self.caller {
            true => Ok(()),
            false => Err(Status::permission_denied(format!(
                "the access rights of {} have changed; send the request again",
                self.caller
            ))),
        }
    }

    /// Resolves with the error once the caller loses permission for this call or its credential expires.
    pub(super) async fn ended(self: Arc<Self>) -> Status {
        let mut people = self.authenticator.people.clone();
        let until = self.certificate.as_ref().map_or(u64::MAX, |shown| shown.name.until.0);
        let until = self.bearer.map_or(until, |bearer| bearer.expires.0);
        loop {
            people.mark_unchanged();
            if let Err(status) = self.still() {
                return status;
            }
            let left = Duration::from_millis(until.saturating_sub(self.authenticator.clock.wall().0));
            tokio::select! {
                changed = people.changed() => if changed.is_err() { std::future::pending::<()>().await },
                () = tokio::time::sleep(left) => {}
            }
        }
    }
}

/// Truncates caller-supplied text to the audit limit before it enters the Raft log.
fn bounded(text: &str) -> String {
    text.chars().take(AUDIT_TEXT_MAX).collect()
}
