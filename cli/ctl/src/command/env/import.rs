//! `ctl env import`: reads an env file, and decides which of its variables stay plain.
//!
//! It loads the Compose file as if all were sealed, and keeps plain those that an apply would then refuse.

use std::collections::{BTreeMap, BTreeSet};

use compose::{EnvFileUse, LoadOptions, Stored};
use proto::id::BlobDigest;
use proto::limits::MANIFEST_MAX_BYTES;
use proto::revision::Wall;
use proto::variable::{SELECTORS, StoredValue, StoredVariable, references};
use proto::{command, v1};

use crate::args::{EnvImportArgs, ManifestArgs};
use crate::client::Client;
use crate::exit::Failure;
use crate::manifest_loader::{self, Checkout};
use crate::session::Session;
use crate::stored;

type Values = BTreeMap<String, String>;

/// A variable whose name has such an ending is plain only if the user says so.
const SECRET_ENDINGS: [&str; 8] =
    ["PASSWORD", "PASSWD", "_PASS", "SECRET", "TOKEN", "SECRET_KEY", "API_KEY", "PRIVATE_KEY"];

/// Fills the request, and returns a line for each variable that is used where no secret can go.
pub(super) async fn prepare(
    session: &mut Session,
    client: &Client,
    args: &EnvImportArgs,
    manifest: &ManifestArgs,
    before: &Stored,
    request: &mut v1::ChangeVariablesRequest,
) -> Result<Vec<String>, Failure> {
    let bytes = stored::read_file(&session.dir, &args.source, MANIFEST_MAX_BYTES)?;
    let (name, wanted) =
        (args.source.to_string_lossy(), args.env_file.as_deref().map(|path| path.trim_start_matches("./")));
    let options = compose_file(session, manifest)?;
    let mut target = wanted.map(|key| EnvFileUse { key: key.to_owned(), is_raw: false });
    if let Some(options) = &options {
        // The path of an `env_file` may itself have one of the variables.
        let (values, _) = compose::env_file(&name, &bytes, false, before, &session.env).unwrap_or_default();
        let mut files = survey(options, before, &values, &values, "")?.env_files;
        target = match wanted {
            None => files.remove(&compose::absolute(&session.dir, &args.source)),
            // The project's Compose file may be in another directory.
            Some(_) if matches!(options.inputs.first(), Some(compose::Input::Dockerfile)) => target,
            Some(key) => Some(files.into_values().find(|file| file.key == key).ok_or_else(|| no_such_env_file(key))?),
        };
    }
    let (is_raw, mut visible) = (target.as_ref().is_some_and(|file| file.is_raw), before.clone());
    for (name, value) in as_first_imported(&name, &bytes, is_raw, before, &session.env) {
        let own = v1::NewVariable { name, value, plain: false };
        let Some(old) = before.variables.get(&own.name).filter(|old| old.value != StoredValue::Lost) else { continue };
        if !differs(client, &request.project, &old.value, &own).await? {
            visible.variables.remove(&own.name);
        }
    }
    let values = parse(session, &visible, &name, &bytes, is_raw)?;
    request.env_file = target.map(|file| file.key).unwrap_or_default();
    let mut plain = variables_to_store_plain(options.as_ref(), before, &values, &request.env_file)?;
    let is_password = |name: &String| {
        is_named_like_a_secret(name) && before.variables.get(name).is_none_or(|old| old.value.plain().is_none())
    };
    let mut lines = Vec::from_iter(plain.extract_if(.., |name, _| is_password(name)).map(|(name, place)| {
        format!("sealed because of its name: {name} (`ctl apply` will refuse it in {place}, and say what to do)")
    }));
    request.set = values
        .into_iter()
        .map(|(name, value)| v1::NewVariable { plain: plain.contains_key(&name), name, value })
        .collect();
    lines.extend(plain.iter().map(|(name, why)| format!("kept plain: {name} ({why})")));
    Ok(lines)
}

pub fn is_named_like_a_secret(name: &str) -> bool {
    SECRET_ENDINGS.iter().any(|ending| name.to_ascii_uppercase().ends_with(ending))
}

/// What the file gives its variables if none of them is stored, as in `PORT=${PORT:-8000}`. A stored variable that has
/// this value came from the file, and is no input to it. Only those whose value depends on being stored are returned.
fn as_first_imported(name: &str, bytes: &[u8], is_raw: bool, before: &Stored, shell: &Values) -> Values {
    let read = |stored: &Stored| compose::env_file(name, bytes, is_raw, stored, shell).unwrap_or_default().0;
    let (now, mut without) = (read(before), before.clone());
    without.variables.retain(|name, _| !now.contains_key(name));
    let mut first = read(&without);
    first.retain(|name, value| now.get(name) != Some(&*value));
    first
}

/// Returns a line for each stored variable that the import changes.
///
/// In Compose, a service's env file and `.env` can give one name two values, so the former may replace none by joining.
pub(super) async fn replacements(
    client: &Client,
    before: &Stored,
    request: &v1::ChangeVariablesRequest,
) -> Result<Vec<String>, Failure> {
    let (mut lines, file) = (Vec::new(), &request.env_file);
    for new in &request.set {
        let (name, Some(old)) = (&new.name, before.variables.get(&new.name)) else { continue };
        if new.plain && old.value.plain().is_none() {
            lines.push(format!("no longer sealed: {name}"));
        }
        if !differs(client, &request.project, &old.value, new).await? {
            continue;
        }
        if !["", ".env"].contains(&file.as_str()) && !old.env_files.contains(file) {
            let unset = command!("{} env unset {} -p {}", before.ctl, name, before.project);
            let message = format!(
                "`{name}` is stored with another value, and a project has one value for each name; nothing was stored"
            );
            return Err(Failure::refused(message)
                .hint("if both values are needed, move this one to its service's `environment`")
                .hint(format!("if the stored value is no longer needed, discard it with `{unset}`")));
        }
        let others: String =
            old.env_files.iter().filter(|other| *other != file).map(|other| format!(", also for {other}")).collect();
        lines.push(format!("new value: {name}{others}"));
    }
    Ok(lines)
}

async fn differs(client: &Client, project: &str, old: &StoredValue, new: &v1::NewVariable) -> Result<bool, Failure> {
    let Some(digest) = old.digest() else { return Ok(old.plain().is_some_and(|text| text != new.value)) };
    let (project, name, value) = (project.to_owned(), new.name.clone(), new.value.clone());
    let request = v1::SealVariableRequest { project, name, value, digest_only: true };
    Ok(client.call(request).await?.digest != digest.0)
}

fn no_such_env_file(key: &str) -> Failure {
    Failure::refused(format!("no service has the env_file `{key}`; nothing was stored"))
        .hint("give `--for` the path from the directory of the Compose file")
}

fn parse(session: &mut Session, before: &Stored, name: &str, bytes: &[u8], is_raw: bool) -> Result<Values, Failure> {
    let invalid = |problems| {
        Failure::refused(format!("{name} is not a valid env file; nothing was stored")).with_problems(problems)
    };
    let (mut values, notices) = compose::env_file(name, bytes, is_raw, before, &session.env).map_err(invalid)?;
    session.terminal.notes(&notices);
    if let Some((key, sealed)) = values.iter().find_map(|(key, text)| Some((key, references(text).next()?))) {
        let message = format!(
            "`{key}` in {name} needs the sealed variable `{sealed}`, which ctl cannot read; nothing was stored"
        );
        let hint = match key == sealed {
            true => format!(
                "to keep the stored value, remove that line; to discard it, run `{}`",
                command!("{} env unset {} -p {}", before.ctl, key, before.project)
            ),
            false => "move that line to the service's `environment` in the Compose file".to_owned(),
        };
        return Err(Failure::refused(message).hint(hint));
    }
    for selector in SELECTORS.into_iter().filter(|selector| values.remove(*selector).is_some()) {
        session.terminal.notes([format!(
            "`{selector}` is not stored, because ctl needs it to find the project. A clone without this file needs \
             `name:` in the Compose file, `-p` or `-f` instead"
        )]);
    }
    if values.is_empty() {
        return Err(Failure::refused(format!("{name} has no variables; nothing was stored")));
    }
    Ok(values)
}

/// With all its profiles, since any of them may be applied later.
fn compose_file(session: &mut Session, manifest: &ManifestArgs) -> Result<Option<LoadOptions>, Failure> {
    if manifest.file.is_empty()
        && manifest_loader::chosen(session).is_empty()
        && !crate::bare_dockerfile::is_alone_in(&session.dir)
    {
        session
            .terminal
            .notes(["there is no Compose file here to tell which variables must be plain; specify one with `-f FILE`"]);
        return Ok(None);
    }
    Ok(Some(LoadOptions { profiles: vec!["*".to_owned()], ..manifest_loader::options(session, manifest)? }))
}

/// The names, each with its reason. One round may reveal more, as when a variable chooses a file to include.
fn variables_to_store_plain(
    options: Option<&LoadOptions>,
    before: &Stored,
    values: &Values,
    env_file: &str,
) -> Result<Values, Failure> {
    let mut plain = Values::new();
    loop {
        let found = options.map(|options| survey(options, before, values, &plain, env_file)).transpose()?;
        let mut more = found.unwrap_or_default().misplaced;
        more.retain(|name, _| values.contains_key(name) && !plain.contains_key(name));
        if more.is_empty() {
            break;
        }
        plain.extend(more);
    }
    for name in values.keys().filter(|name| before.variables.get(*name).is_some_and(|old| old.value.plain().is_some()))
    {
        plain.entry(name.clone()).or_insert_with(|| "it was plain before".to_owned());
    }
    Ok(plain)
}

/// Loads the Compose file as it would be after the import.
fn survey(
    options: &LoadOptions,
    before: &Stored,
    values: &Values,
    plain: &Values,
    env_file: &str,
) -> Result<compose::VariableUse, Failure> {
    let (mut options, mut after) = (options.clone(), before.clone());
    for (name, text) in values {
        let value = match plain.contains_key(name) {
            true => StoredValue::Plain(text.clone()),
            false => StoredValue::sealed(BlobDigest(String::new()), text),
        };
        let mut env_files = before.variables.get(name).map_or_else(BTreeSet::new, |old| old.env_files.clone());
        env_files.insert(env_file.to_owned());
        after.variables.insert(name.clone(), StoredVariable { value, env_files, changed_at: Wall(0) });
        options.env.remove(name);
    }
    compose::variable_use(&options, &Checkout(Some(after))).map_err(|problems| manifest_loader::refuse(&problems))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::tests::fake::session;

    #[test]
    fn a_file_that_refers_to_its_own_variables_can_be_imported_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let (session, ..) = session(dir.path().to_owned(), None);
        let stored = |(name, text): (&str, &str)| {
            let value = StoredValue::sealed(BlobDigest(String::new()), text);
            (name.to_owned(), StoredVariable { value, env_files: BTreeSet::new(), changed_at: Wall(0) })
        };
        let own = [("LEVEL", "info"), ("FLAGS", "--log=info")];
        let before = Stored {
            project: "shop".parse().expect("a name"),
            variables: own.into_iter().chain([("COLOR", "red")]).map(stored).collect(),
            ctl: session.ctl(),
            revision: 1,
            committed_env: compose::CommittedEnv::Ignored,
            hosts: Vec::new(),
            checkout: None,
        };
        let file = b"LEVEL=${LEVEL:-info}\nFLAGS=--log=${LEVEL}\nCOLOR=red\n";
        let first = as_first_imported("a.env", file, false, &before, &Values::new());
        assert_eq!(first, Values::from(own.map(|(name, text)| (name.to_owned(), text.to_owned()))));
    }
}
