//! Loads the manifest that the command line selects, with its variables.
//!
//! Never sends or prints. Also finds the working directory's project, the default for name lookups.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use compose::{Disk, Input, LoadOptions, Loaded};
use proto::limits::MANIFEST_MAX_BYTES;

use crate::args::{InProject, ManifestArgs};
use crate::exit::Failure;
use crate::name::{Scope, plural};
use crate::session::Session;

/// Loads the manifest from `-f` (`-` for stdin) or the working directory. The failure lists all errors.
pub fn load(session: &Session, args: &ManifestArgs) -> Result<Loaded, Failure> {
    let options = options(session, args)?;
    compose::load(&options, &Disk).map_err(|problems| refuse(&problems))
}

/// Builds the `LoadOptions` from the command line, reading stdin for `-f -`.
pub fn options(session: &Session, args: &ManifestArgs) -> Result<LoadOptions, Failure> {
    let env = environment(session, args);
    let files = if args.file.is_empty() { compose::chosen(&session.dir, &env, &Disk) } else { args.file.clone() };
    if files.is_empty() {
        return Err(Failure::usage("there is no Compose file in this directory or its parent directories")
            .hint("specify a file with `-f FILE`, or change to the directory that contains compose.yaml"));
    }
    let input = |path: PathBuf| match path == Path::new("-") {
        true => Ok(Input::Text { name: "-".to_owned(), bytes: stdin()? }),
        false => Ok(Input::File(path)),
    };
    Ok(LoadOptions {
        inputs: files.into_iter().map(input).collect::<Result<_, Failure>>()?,
        profiles: args.profile.clone(),
        project_name: args.project.clone(),
        env,
        working_dir: session.dir.clone(),
    })
}

/// ctl's environment, with `--env-file` passed on as `COMPOSE_ENV_FILES`.
fn environment(session: &Session, args: &ManifestArgs) -> BTreeMap<String, String> {
    let mut env = session.env.clone();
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
    let options = options(session, &ManifestArgs::default()).ok()?;
    compose::name(&options, &Disk).map(|name| name.to_string())
}

/// The default project for name lookups: `-p`, or else the working directory's.
pub fn scope(session: &Session, args: &InProject) -> Scope {
    let here = if args.project.is_some() { None } else { project_here(session) };
    Scope { asked: args.project.clone(), here }
}
