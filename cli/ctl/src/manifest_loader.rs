//! Loads the manifest that the command line selects, with its local or stored variables.
//!
//! Changes nothing in the cluster. Also finds the working directory's project, the default for name lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use compose::{CommittedEnv, Input, LoadOptions, Loaded, Problem, ReadError, Sources, Stored};
use proto::id::ProjectName;
use proto::limits::MANIFEST_MAX_BYTES;
use proto::v1;

use crate::args::{InProject, ManifestArgs};
use crate::checkout;
use crate::client::Client;
use crate::confinement::{self, Disk};
use crate::exit::Failure;
use crate::name::{Scope, plural};
use crate::notice::NoticeKind;
use crate::session::Session;
use crate::{bare_dockerfile, source_options};

/// How long a command that also works without a cluster waits for the stored variables.
const STORED_WITHIN: Duration = Duration::from_secs(5);
const NAMES_SHOWN: usize = 20;

/// The files on this machine, with the project's stored variables.
#[derive(Debug, Default)]
pub struct Checkout(pub Option<Stored>);

impl Sources for Checkout {
    fn read(&self, path: &Path, max_bytes: usize) -> Result<Vec<u8>, ReadError> {
        Disk.read(path, max_bytes)
    }

    fn stored(&self) -> Option<&Stored> {
        self.0.as_ref().filter(|stored| !stored.variables.is_empty())
    }

    fn of_source(&self) -> Option<&Stored> {
        self.0.as_ref().filter(|stored| stored.checkout.is_some())
    }

    fn committed(&self, path: &Path) -> Option<Vec<u8>> {
        match self.stored()?.committed_env {
            CommittedEnv::Ignored => None,
            CommittedEnv::AskGit if !confinement::allows(path) => None,
            CommittedEnv::AskGit => checkout::committed(path).filter(|bytes| bytes.len() <= MANIFEST_MAX_BYTES),
            CommittedEnv::Always => Disk.read(path, MANIFEST_MAX_BYTES).ok(),
        }
    }
}

impl Checkout {
    async fn on(session: &Session, client: &Client, options: &LoadOptions) -> Result<Checkout, Failure> {
        let Some(project) = compose::name(options, &Disk) else { return Ok(Checkout(None)) };
        Ok(Checkout(Some(stored_variables(session, client, project).await?)))
    }

    /// For the commands that need no cluster. They ask it only if its answer can matter.
    pub async fn if_reachable(session: &mut Session, options: &LoadOptions) -> Checkout {
        if !depends_on_variables(options) {
            return Checkout(None);
        }
        let ask = Box::pin(async { Checkout::on(session, &session.client().await?, options).await });
        let why = match tokio::time::timeout(STORED_WITHIN, ask).await {
            Ok(Ok(checkout)) => return checkout,
            Ok(Err(failure)) => failure.message,
            Err(_) => "the cluster does not answer".to_owned(),
        };
        if session.has_remote_cluster() {
            let text = format!("only local variables are used, because stored ones cannot be read: {why}");
            session.terminal.notice(NoticeKind::StoredVariablesUnread, text);
        }
        Checkout(None)
    }

    /// The failure lists all errors.
    pub fn load(&self, options: &LoadOptions) -> Result<Loaded, Failure> {
        let loaded = compose::load(options, self).map_err(|problems| self.refuse(options, &problems))?;
        Ok(self.completed(options, loaded))
    }

    fn completed(&self, options: &LoadOptions, mut loaded: Loaded) -> Loaded {
        if let Some(stored) = &self.0 {
            loaded.variables.revision = stored.revision;
            source_options::apply(&mut loaded, options, stored);
        }
        loaded
    }

    /// An empty string in place of a variable causes errors that do not name it.
    fn refuse(&self, options: &LoadOptions, problems: &[Problem]) -> Failure {
        let mut unset = compose::variable_use(options, self).unwrap_or_default().unset;
        unset.retain(|name| !problems.iter().any(|problem| problem.message.contains(&format!("`{name}`"))));
        let hint = (!unset.is_empty()).then(|| format!("these variables are not set: {}", first_names(&unset)));
        hint.into_iter().fold(refuse(problems), Failure::hint)
    }
}

/// A manifest whose stored variables are not known yet.
#[derive(Debug)]
pub struct Manifest {
    options: LoadOptions,
    /// What it is if the project stores none.
    local: Result<Box<Loaded>, Vec<Problem>>,
    /// It is a Dockerfile that nobody has named.
    is_implied: bool,
}

impl Manifest {
    /// Reads it from `-f` (`-` for stdin) or the working directory. Fails for errors that no variable can fix.
    pub fn read(session: &Session, args: &ManifestArgs) -> Result<Manifest, Failure> {
        let options = options(session, args)?;
        let is_implied = args.file.is_empty() && matches!(options.inputs.first(), Some(Input::Dockerfile));
        match compose::load(&options, &Disk).map(Box::new) {
            Err(problems) if !depends_on_variables(&options) => Err(refuse(&problems)),
            local => Ok(Manifest { options, local, is_implied }),
        }
    }

    pub fn local(&self) -> Result<&Loaded, Failure> {
        self.local.as_deref().map_err(|problems| Checkout(None).refuse(&self.options, problems))
    }

    /// Loads it with the variables that this cluster stores.
    pub async fn load(self, session: &Session, client: &Client) -> Result<Loaded, Failure> {
        let checkout = Box::pin(Checkout::on(session, client, &self.options)).await;
        let checkout = checkout.map_err(|failure| self.with_local_problems(failure))?;
        if let Some(project) = checkout.0.as_ref().filter(|_| self.is_implied).map(|stored| stored.project.as_str())
            && let Some(deployment) = client.deployment(project).await?.filter(|known| known.release.is_some())
            && (bare_dockerfile::runs_more(&deployment) || bare_dockerfile::has_routes_of_file(client, project).await?)
        {
            return Err(bare_dockerfile::refuse_for(project));
        }
        match (checkout.stored(), self.local) {
            (Some(_), _) => checkout.load(&self.options),
            (None, Ok(loaded)) => Ok(checkout.completed(&self.options, *loaded)),
            (None, Err(problems)) => Err(checkout.refuse(&self.options, &problems)),
        }
    }

    /// The same for the session's cluster. If there is none at all, the manifest's own errors come first.
    pub async fn connect(self, session: &Session) -> Result<(Loaded, Client), Failure> {
        match session.client().await {
            Ok(client) => Ok((self.load(session, &client).await?, client)),
            Err(failure) if session.has_remote_cluster() => Err(self.with_local_problems(failure)),
            Err(failure) => Err(self.local().err().unwrap_or(failure)),
        }
    }

    /// Without the cluster, ctl cannot tell whether stored variables would fix them.
    fn with_local_problems(&self, failure: Failure) -> Failure {
        let Err(problems) = &self.local else { return failure };
        let hint = "the errors in the Compose file were found without the variables that the cluster may store";
        failure.with_problems(problems.clone()).hint(hint)
    }
}

/// Connects to the cluster, and loads the manifest with its stored variables.
pub async fn connect(session: &Session, args: &ManifestArgs) -> Result<(Loaded, Client), Failure> {
    let (mut loaded, client) = Box::pin(Manifest::read(session, args)?.connect(session)).await?;
    confinement::confine(&mut loaded).map(|()| (loaded, client))
}

/// An older cluster has none.
pub async fn stored_variables(session: &Session, client: &Client, project: ProjectName) -> Result<Stored, Failure> {
    let deployment = client.deployment(project.as_str()).await?.unwrap_or_default();
    Ok(stored_of(session, project, deployment))
}

pub fn stored_of(session: &Session, project: ProjectName, deployment: v1::GetDeploymentResponse) -> Stored {
    let settings = deployment.settings.unwrap_or_default();
    Stored {
        project,
        variables: settings.variables.into_iter().map(|(name, variable)| (name, variable.into())).collect(),
        ctl: session.ctl(),
        revision: settings.variables_revision,
        committed_env: match (settings.reads_committed_env, &session.checkout) {
            (false, _) => CommittedEnv::Ignored,
            (true, None) => CommittedEnv::AskGit,
            (true, Some(_)) => CommittedEnv::Always,
        },
        hosts: deployment.source_hosts.iter().filter_map(|text| text.parse().ok()).collect(),
        checkout: session.checkout.clone(),
    }
}

/// For one line of a message.
pub fn first_names(names: &BTreeSet<String>) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMES_SHOWN).map(String::as_str)).join(", ");
    names.len().checked_sub(NAMES_SHOWN + 1).map_or(shown.clone(), |more| format!("{shown} and {} more", more + 1))
}

fn depends_on_variables(options: &LoadOptions) -> bool {
    compose::variable_use(options, &Disk).is_ok_and(|found| found.matters)
}

/// Builds the `LoadOptions` from the command line, reading stdin for `-f -`.
pub fn options(session: &Session, args: &ManifestArgs) -> Result<LoadOptions, Failure> {
    let env = environment(session, args);
    let files = if args.file.is_empty() { compose::chosen(&session.dir, &env, &Disk) } else { args.file.clone() };
    let is_dockerfile =
        bare_dockerfile::is_named(&files) || files.is_empty() && bare_dockerfile::is_alone_in(&session.dir);
    if files.is_empty() && !is_dockerfile {
        let hint = match session.dir.join(compose::DOCKERFILE).is_file() {
            true => "specify a Compose file with `-f FILE`, or pass `-f Dockerfile` to deploy only that",
            false => "specify a file with `-f FILE`, or change to the directory that contains compose.yaml",
        };
        return Err(Failure::usage("there is no Compose file in this directory or its parent directories").hint(hint));
    }
    let input = |path: PathBuf| match path == Path::new("-") {
        true => Ok(Input::Text { name: "-".to_owned(), bytes: stdin()? }),
        false => Ok(Input::File(path)),
    };
    let inputs = match is_dockerfile {
        true => vec![Input::Dockerfile],
        false => files.into_iter().map(input).collect::<Result<_, Failure>>()?,
    };
    Ok(LoadOptions {
        inputs,
        profiles: args.profile.clone(),
        project_name: args.project.clone(),
        env,
        working_dir: session.dir.clone(),
    })
}

/// ctl's environment, with the variables of the commit, and with `--env-file` passed on as `COMPOSE_ENV_FILES`.
fn environment(session: &Session, args: &ManifestArgs) -> BTreeMap<String, String> {
    let mut env = checkout::variables(&session.dir, &session.env);
    env.extend(session.env.clone());
    if !args.env_file.is_empty() {
        let files: Vec<_> = args.env_file.iter().map(|file| file.to_string_lossy()).collect();
        env.insert(compose::ENV_FILES_VARIABLE.to_owned(), files.join(","));
    }
    env
}

/// The default manifest files; empty if there are none.
pub fn chosen(session: &Session) -> Vec<PathBuf> {
    compose::chosen(&session.dir, &session.env, &Disk)
}

fn stdin() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let limit = MANIFEST_MAX_BYTES as u64 + 1;
    let read = std::io::stdin().lock().take(limit).read_to_end(&mut bytes);
    read.map_err(|e| Failure::refused(format!("standard input cannot be read: {e}")))?;
    if bytes.len() > MANIFEST_MAX_BYTES {
        return Err(Failure::refused(format!("standard input has more than {MANIFEST_MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

/// A failure that lists all of a manifest's errors.
pub fn refuse(problems: &[compose::Problem]) -> Failure {
    let count = problems.len();
    let message =
        format!("the Compose file has {count} problem{}; nothing was sent to the cluster", plural(count as u64));
    Failure::refused(message).with_problems(problems.to_vec())
}

/// The manifest's project name, even if the manifest is invalid.
pub fn project_of(session: &Session, args: &ManifestArgs) -> Result<String, Failure> {
    let options = options(session, args)?;
    match compose::name(&options, &Disk) {
        Some(name) => Ok(name.to_string()),
        None => compose::load(&options, &Disk).map(|l| l.spec.name.to_string()).map_err(|problems| refuse(&problems)),
    }
}

/// The project of the Compose file in the working directory, if there is one and it can be read.
fn project_here(session: &Session) -> Option<String> {
    // Any directory may have a Dockerfile, so it names no project. Deciding whether it is one would search the tree.
    if chosen(session).is_empty() {
        return None;
    }
    let options = options(session, &ManifestArgs::default()).ok()?;
    options.inputs.first().filter(|input| !matches!(input, Input::Dockerfile))?;
    compose::name(&options, &Disk).map(|name| name.to_string())
}

/// The default project for name lookups: `-p`, or else the working directory's.
pub fn scope(session: &Session, args: &InProject) -> Scope {
    let here = if args.project.is_some() { None } else { project_here(session) };
    Scope { asked: args.project.clone(), here }
}
