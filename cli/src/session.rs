//! The context of one ctl run: terminal, selected cluster, working directory and environment.
//!
//! Passed to every command. Created in `lib.rs`, by `dev` and by tests.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::args::Target;
use crate::client::Client;
use crate::context::Contexts;
use crate::exit::Failure;
use crate::output::Terminal;
use crate::paths::{self, Places};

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
}

impl Session {
    pub fn of_process(target: Target) -> Result<Session, Failure> {
        let dir = std::env::current_dir()
            .map_err(|e| Failure::refused(format!("the working directory cannot be read: {e}")))?;
        let env =
            std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?))).collect();
        Ok(Session { terminal: Terminal::of_process(), target, places: Places::of_process(), dir, env })
    }

    /// A connection to the cluster.
    pub async fn client(&self) -> Result<Client, Failure> {
        if let Some(name) = self.context()? {
            let contexts = Contexts::of(&self.places);
            let remote = contexts.open(&name).await?;
            return Ok(Client::remote(&name, &remote, contexts).await?);
        }
        let socket = self.places.socket(&self.target, paths::alive)?;
        Ok(Client::connect(&socket).await?)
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
    pub fn ctl(&self) -> String {
        if let Some(name) = self.target.context.as_ref().filter(|_| !self.env.contains_key("WHERRY_CONTEXT")) {
            return format!("ctl --context {name}");
        }
        match (&self.target.socket, &self.target.cluster) {
            (Some(path), _) if !self.env.contains_key("WHERRY_SOCKET") => format!("ctl --socket {}", path.display()),
            (None, Some(name)) if !self.env.contains_key("WHERRY_DEV") && name != paths::DEFAULT_DEV => {
                format!("ctl --cluster {name}")
            }
            _ => "ctl".to_owned(),
        }
    }
}
