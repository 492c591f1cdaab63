//! Refuses to store variables if that would change other values of the Compose file in passing.
//!
//! The first stored variable makes ctl ignore `.env`. And a project has one value for each name, so a variable of a
//! service's env file also fills `${NAME}`, which it never does in Compose.

use compose::{Stored, VariableUse};
use proto::hint::CommandLine;
use proto::revision::Wall;
use proto::variable::{StoredValue, StoredVariable};
use proto::{command, v1};

use crate::args::ManifestArgs;
use crate::client::Client;
use crate::exit::Failure;
use crate::manifest_loader::{self, Checkout};
use crate::session::Session;

pub(super) async fn check(
    session: &Session,
    client: &Client,
    manifest: &ManifestArgs,
    before: &Stored,
    request: &v1::ChangeVariablesRequest,
) -> Result<(), Failure> {
    let is_first = before.variables.is_empty();
    if request.set.is_empty() || !is_first && request.env_file.is_empty() {
        return Ok(());
    }
    let Some(mut found) = variable_use(session, manifest, before, &request.env_file) else { return Ok(()) };
    request.set.iter().for_each(|new| _ = found.only_in_dotenv.remove(&new.name));
    let files = manifest.file.iter().map(|file| command!("-f {}", file.display()));
    let project = command!("-p {} {}", before.project, CommandLine::from_iter(files));
    if let Some(file) = found.only_in_dotenv.values().next().filter(|_| is_first)
        && client.deployment(&request.project).await?.is_some_and(|answer| answer.release.is_some())
    {
        let names = Vec::from_iter(found.only_in_dotenv.keys().map(String::as_str)).join(", ");
        let file = file.strip_prefix(&session.dir).unwrap_or(file).display();
        let import = command!("{} env import {} {}", before.ctl, file, project);
        return Err(Failure::refused(format!(
            "a project with stored variables ignores {file}, so the next apply would lack {names}; nothing was stored"
        ))
        .hint(format!("if production uses that file, first store it with `{import}`"))
        .hint("if those variables are meant to be unset, rename the file and try again"));
    }
    let is_for_service =
        found.env_files.iter().any(|(path, file)| file.key == request.env_file && !found.dotenv_files.contains(path));
    let names = request.set.iter().map(|new| new.name.as_str());
    let shared =
        Vec::from_iter(names.filter(|name| found.sources.contains_key(*name) && !before.variables.contains_key(*name)));
    let Some(first) = shared.first().filter(|_| is_for_service) else { return Ok(()) };
    let (set, import) =
        (command!("{} env set {} {}", before.ctl, first, project), command!("{} env import - {}", before.ctl, project));
    Err(Failure::refused(format!(
        "the Compose file also uses {} outside `{}`, and a project has one value for each name; nothing was stored",
        shared.join(", "),
        request.env_file
    ))
    .hint("where the values are meant to differ, move the variable to its service's `environment`")
    .hint(format!("otherwise, first store it for the whole project with `{set}`, or pipe the file to `{import}`")))
}

/// What the project's Compose file uses once it has stored variables, apart from `env_file`. `None` without one.
fn variable_use(session: &Session, manifest: &ManifestArgs, before: &Stored, env_file: &str) -> Option<VariableUse> {
    let is_another = |name: String| name != before.project.as_str();
    if manifest.file.is_empty() && manifest_loader::project_of(session, &ManifestArgs::default()).is_ok_and(is_another)
    {
        return None;
    }
    let options = manifest_loader::options(session, manifest).ok()?;
    // No variable can have this name.
    let (mut after, name) = (before.clone(), "=".to_owned());
    let (value, env_files) = (StoredValue::Plain(String::new()), [env_file.to_owned()].into());
    after.variables.insert(name, StoredVariable { value, env_files, changed_at: Wall(0) });
    compose::variable_use(&options, &Checkout(Some(after))).ok()
}
