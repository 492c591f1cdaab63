//! Registry logins during an apply: those that a build uses, and the offer of this machine's own to the cluster.

use std::sync::OnceLock;

use proto::command;
use proto::image_name::registry;
use proto::login::Login;
use proto::v1;
use shipping::docker_config::DockerConfig;

use super::{Purpose, Shipment};
use crate::client::Client;
use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::session::Session;

pub fn docker_config(session: &Session) -> DockerConfig {
    DockerConfig::of(|name| session.env.get(name).cloned())
}

/// This machine's own logins first, then those that the cluster has for the project.
#[derive(Debug)]
pub struct BuildLogins {
    pub own: DockerConfig,
    pub client: Client,
    pub project: String,
    /// Why this machine's login could not be had, for when the build fails.
    pub problem: OnceLock<String>,
}

#[tonic::async_trait]
impl builder::Logins for BuildLogins {
    async fn login(&self, registry: &str) -> Option<Login> {
        match self.own.login(registry).await {
            Ok(Some(own)) => return Some(own),
            Ok(None) => {}
            Err(why) => _ = self.problem.set(why),
        }
        let request = v1::RevealLoginRequest { project: self.project.clone(), registry: registry.to_owned() };
        self.client.call(request).await.ok()?.login.map(Login::from)
    }
}

/// A registry has refused `image` to the cluster with `words`. Stores this machine's login for it if the user agrees; it
/// may be allowed to push, so it is never copied unasked.
pub async fn offer(session: &mut Session, shipment: Shipment<'_>, image: &str, words: &str) -> Result<(), Failure> {
    let (host, project) = (registry(image), &shipment.cluster.settings_owner);
    let own = docker_config(session)
        .login(&host)
        .await
        .inspect_err(|why| session.terminal.notice(NoticeKind::LoginUnreadable, why))
        .ok()
        .flatten();
    let login = command!("{} registry login {} --username NAME --password-stdin -p {}", session.ctl(), host, project);
    let mut failure = Failure::refused(format!("{host} denied access to image `{image}`: {words}"))
        .hint(format!("check the image name; if the image is private, run `{login}`"));
    if let Some(own) = own {
        let question = format!(
            "{host} denied access to `{image}`. Store your login (user {}) in the cluster for project {project}?",
            own.username
        );
        let is_wanted = shipment.args.with_registry_auth;
        if shipment.purpose == Purpose::Apply && (is_wanted || session.agrees(&question)) {
            let request =
                v1::PutLoginRequest { request: None, project: project.to_string(), login: Some((&own).into()) };
            shipment.client.call(request).await?;
            session.terminal.say(&format!("stored your login for {host}, for project {project}"));
            return Ok(());
        }
        failure = failure.hint(format!(
            "to reuse this machine's login (user {}) instead, add --with-registry-auth, which stores it in the \
             cluster",
            own.username
        ));
    }
    Err(failure)
}
