//! Unseals a project's registry login for one pull. Nothing leaves this server before the audit has it.

use proto::command;
use proto::id::ProjectName;
use proto::image_name::registry;
use proto::needs::Permission;
use proto::v1;
use tonic::Status;
use zeroize::Zeroizing;

use crate::access::CallContext;
use crate::engine::model::{Asker, AuditNote, StoredLogin};
use crate::engine::{Command, Outcome};
use crate::pki::salt::unsalted;
use crate::pki::sealer::Sealer;
use crate::raft::{Applied, RaftHandle};

#[derive(Debug, Clone, Copy)]
pub struct RegistryLogins<'a> {
    pub raft: &'a RaftHandle,
    pub sealer: &'a Sealer,
    /// `None` for the leader's own image checks and updates.
    pub call: Option<&'a CallContext>,
    pub project: &'a ProjectName,
}

impl RegistryLogins<'_> {
    /// What the node called `host` may use to pull `image`.
    pub async fn for_node(self, image: &str, host: &str) -> Result<v1::RegistryAccess, Status> {
        let (state, registry) = (self.raft.state().borrow().clone(), registry(image));
        let login = match state.login(self.project, &registry) {
            Some(stored) => Some(self.reveal(&registry, stored, format!("to node {host} for {image}")).await?),
            None => None,
        };
        Ok(v1::RegistryAccess { login, host_logins: state.granted(self.project).contains(&Permission::HostLogins) })
    }

    pub async fn reveal(self, registry: &str, stored: &StoredLogin, detail: String) -> Result<v1::Login, Status> {
        let (call, by) = match self.call {
            Some(call) => (call.name(), call.asker()),
            None => {
                ("CheckImages", Asker { who: format!("server/{}", self.raft.id()), from: String::new(), project: None })
            }
        };
        let (project, object) = (self.project.to_string(), format!("registry/{registry}"));
        let note = AuditNote { call: call.to_owned(), project, object, detail, refused: false };
        let noted = self.raft.propose_by(by, None, Command::NoteAccess { note }).await;
        if !matches!(noted, Ok(Applied { outcome: Outcome::Done { .. }, .. })) {
            return Err(Status::unavailable(
                "the registry credentials were not sent, because the access could not be recorded in the audit \
                 log. If this persists, check `ctl get servers`",
            ));
        }
        let blob = self.raft.state().borrow().blob(&stored.password).cloned();
        let blob = blob.ok_or_else(|| {
            Status::not_found(format!(
                "the login for {registry} has been removed; log in again with `{}`",
                command!("ctl registry login {} -u USER -p PROJECT", registry)
            ))
        })?;
        let content: Zeroizing<Vec<u8>> = self.sealer.unseal(&blob).map_err(|e| Status::unavailable(e.to_string()))?;
        let password = unsalted(&content);
        Ok(v1::Login { registry: registry.to_owned(), username: stored.username.clone(), password })
    }
}
