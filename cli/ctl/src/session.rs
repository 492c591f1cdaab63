//! The context of one ctl run: terminal, selected cluster, working directory and environment.
//!
//! Passed to every command. Created in `lib.rs`, by `dev` and by tests.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proto::command;
use proto::hint::CommandLine;
use proto::join_token::{JoinToken, TokenKind};
use proto::peer::{OPERATORS_PORT, Remote, Trust, with_port};

use crate::args::Target;
use crate::client::Client;
use crate::context::Contexts;
use crate::exit::Failure;
use crate::output::Terminal;
use crate::paths::{self, Places};
use crate::platform::environment;

#[derive(Debug)]
pub struct Session {
    pub terminal: Terminal,
    /// Which cluster was asked for.
    pub target: Target,
    pub places: Places,
    /// The working directory, absolute.
    pub dir: PathBuf,
    /// The process environment, for the manifest's variables.
    pub env: BTreeMap<String, String>,
    /// Present in the ctl that deploys a Git source.
    pub checkout: Option<compose::SourceCheckout>,
}

impl Session {
    pub fn of_process(target: Target) -> Result<Session, Failure> {
        let dir = std::env::current_dir()
            .map_err(|e| Failure::refused(format!("the working directory cannot be read: {e}")))?;
        let mut env = environment::missing_variables(&dir);
        env.extend(std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?))));
        Ok(Session { terminal: Terminal::of_process(), target, places: Places::of_process(), dir, env, checkout: None })
    }

    /// A connection to the cluster.
    pub async fn client(&self) -> Result<Client, Failure> {
        if let Some(client) = Box::pin(self.as_program()).await? {
            return Ok(client);
        }
        if let Some(name) = self.context()? {
            let contexts = Contexts::of(&self.places);
            let remote = contexts.open(&name).await?;
            return Ok(Client::remote(&name, &remote, contexts).await?);
        }
        let socket = self.places.socket(&self.target, paths::alive)?;
        Ok(Client::connect(&socket).await?)
    }

    /// Connects with `WHERRY_API`, `WHERRY_API_TOKEN` and `WHERRY_CA`, unless a cluster is chosen otherwise.
    async fn as_program(&self) -> Result<Option<Client>, Failure> {
        let variable = |name: &str| self.env.get(name).filter(|value| !value.is_empty());
        let is_chosen = self.target.context.is_some() || self.target.socket.is_some() || self.target.cluster.is_some();
        let Some(servers) = variable("WHERRY_API").filter(|_| !is_chosen) else { return Ok(None) };
        let servers = Vec::from_iter(servers.split(',').map(|server| with_port(server.trim(), OPERATORS_PORT)));
        let Some(text) = variable("WHERRY_API_TOKEN") else {
            // A script may call the API itself, with the certificate of the current context.
            let current = self.context()?.and_then(|name| Contexts::of(&self.places).kept(&name).ok());
            let is_same =
                current.is_some_and(|kept| kept.servers.iter().chain(&kept.learned).any(|s| servers.contains(s)));
            let failure = Failure::usage("WHERRY_API is set, but WHERRY_API_TOKEN is not");
            return if is_same {
                Ok(None)
            } else {
                Err(failure.hint("create an API token with `ctl token create program --role deployer`"))
            };
        };
        let token =
            JoinToken::read(text, TokenKind::Program).map_err(|e| Failure::usage(format!("WHERRY_API_TOKEN: {e}")))?;
        if let Some(file) = variable("WHERRY_CA") {
            let unusable = |why: &dyn std::fmt::Display| Failure::usage(format!("WHERRY_CA: {file} {why}"));
            let pem = std::fs::read(self.dir.join(file)).map_err(|e| unusable(&format_args!("cannot be read: {e}")))?;
            if !proto::peer::certificates_in(&pem).any(|certificate| token.pins(&certificate)) {
                return Err(unusable(&"is not the CA certificate of the cluster that issued the token"));
            }
        }
        let remote = Remote::new(servers, token.cluster, Trust::Pin(token.pin), None);
        Ok(Some(Client::with_token(remote, text).await?))
    }

    /// Asks on the terminal; `None` if nobody can answer.
    pub fn ask(&mut self, question: &str) -> Option<String> {
        self.terminal.can_ask.then(|| self.terminal.say_inline(&format!("{question} ")))?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).ok().filter(|length| *length > 0).map(|_| answer.trim().to_lowercase())
    }

    /// Asks for a yes. Without a terminal the answer is no.
    pub fn agrees(&mut self, question: &str) -> bool {
        self.ask(&format!("{question} [y/N]")).is_some_and(|answer| answer == "y" || answer == "yes")
    }

    /// Whether a cluster on other hosts is selected, whether or not it answers.
    pub fn has_remote_cluster(&self) -> bool {
        self.env.get("WHERRY_API").is_some_and(|servers| !servers.is_empty()) || matches!(self.context(), Ok(Some(_)))
    }

    /// The addresses of the selected context, if there is one.
    pub fn server_addresses(&self) -> Vec<String> {
        let kept = self.context().ok().flatten().and_then(|name| Contexts::of(&self.places).kept(&name).ok());
        kept.and_then(|kept| kept.remote().ok()).map(|remote| remote.addresses()).unwrap_or_default()
    }

    /// The selected context, or the default one if no context, socket or dev cluster is given.
    fn context(&self) -> Result<Option<String>, Failure> {
        let from_environment = |name: &str, value: &str| self.env.get(name).is_some_and(|v| v == value);
        match (&self.target.context, &self.target.socket, &self.target.cluster) {
            // A command line option wins over an environment variable.
            (Some(name), Some(socket), _)
                if from_environment("WHERRY_CONTEXT", name)
                    && !from_environment("WHERRY_SOCKET", &socket.to_string_lossy()) =>
            {
                Ok(None)
            }
            (Some(name), None, Some(cluster))
                if from_environment("WHERRY_CONTEXT", name) && !from_environment("WHERRY_DEV", cluster) =>
            {
                Ok(None)
            }
            (Some(name), _, _) => Ok(Some(name.clone())),
            (None, None, None) => Contexts::of(&self.places).current(),
            (None, _, _) => Ok(None),
        }
    }

    /// `ctl` plus the options that select this cluster, as a prefix for suggested commands.
    pub fn ctl(&self) -> CommandLine {
        if let Some(name) = self.target.context.as_ref().filter(|_| !self.env.contains_key("WHERRY_CONTEXT")) {
            return command!("ctl --context {}", name);
        }
        match (&self.target.socket, &self.target.cluster) {
            (Some(path), _) if !self.env.contains_key("WHERRY_SOCKET") => command!("ctl --socket {}", path.display()),
            (None, Some(name)) if !self.env.contains_key("WHERRY_DEV") && name != paths::DEFAULT_DEV => {
                command!("ctl --cluster {}", name)
            }
            _ => command!("ctl"),
        }
    }
}
