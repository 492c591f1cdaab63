//! Finds some notices before anything is built, and words them for a source's admin.
//!
//! `NoticeKind::unattended` decides whether they stop it.

use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::command;
use proto::id::ProjectName;
use proto::release_source::ReleaseSource;
use proto::source::Unattended;
use proto::v1;

use super::checkout::Missing;
use super::lfs;
use crate::args::Target;
use crate::exit::{Exit, Failure};
use crate::manifest_loader::first_names;
use crate::notice::NoticeKind;
use crate::output::Terminal;
use crate::paths::Places;
use crate::session::Session;

/// The files of a commit, in the jail.
#[derive(Debug)]
pub(super) struct Checkout {
    pub dir: PathBuf,
    pub missing: Vec<Missing>,
}

impl Checkout {
    /// The Compose file can interpolate all that is in its environment.
    pub(super) fn session(&self, terminal: Terminal, step: &v1::DeployStep, source: &ReleaseSource) -> Session {
        let ignored = step.ignored_paths.iter().map(|path| compose::absolute(&self.dir, Path::new(path))).collect();
        let (env, checkout) = (crate::checkout::variables_of(source), Some(compose::SourceCheckout { ignored }));
        let mut session = Session {
            terminal,
            target: Target::default(),
            places: Places::of_process(),
            dir: PathBuf::new(),
            env,
            checkout,
        };
        self.enter(&mut session, &step.directory);
        session
    }

    pub(super) fn enter(&self, session: &mut Session, directory: &str) {
        session.dir = compose::absolute(&self.dir, Path::new(directory));
        session.env.insert("PWD".to_owned(), session.dir.display().to_string());
    }

    /// For a failure to read the Compose file, which may name a file in a submodule.
    pub(super) fn explain(&self, step: &v1::DeployStep, mut failure: Failure) -> Failure {
        let note = |one: &Missing| format!("the submodule {} was not fetched: {}", one.path.display(), one.cause);
        failure.hints.extend(self.missing.iter().filter(|one| one.is_submodule).take(3).map(note));
        if !step.ignored_paths.is_empty() {
            let paths = step.ignored_paths.join(", ");
            failure.hints.push(format!("the source has the option --ignore, so it fetches no submodule at {paths}"));
        }
        failure
    }
}

/// `owner` stores the variables.
pub(super) fn judge(
    terminal: &mut Terminal,
    loaded: &Loaded,
    owner: &ProjectName,
    checkout: &Checkout,
    is_strict: bool,
) -> Result<(), Failure> {
    let unset =
        unset_variable(loaded, owner).map(|found| (NoticeKind::Compose(compose::NoticeKind::UnsetVariable), found));
    let device = local_device(loaded, &checkout.dir).map(|found| (NoticeKind::LocalDevice, found));
    for (kind, failure) in not_fetched(loaded, checkout).into_iter().chain(unset).chain(device) {
        match kind.unattended(is_strict) {
            Unattended::Stop => return Err(failure),
            Unattended::Warn | Unattended::Continue => terminal.notice(kind, failure.message),
        }
    }
    Ok(())
}

fn unset_variable(loaded: &Loaded, owner: &ProjectName) -> Option<Failure> {
    let mut others = loaded.variables.unset.clone();
    let name = others.pop_first()?;
    let more = if others.is_empty() { String::new() } else { format!(" (nor are {})", first_names(&others)) };
    let import = command!("ctl env import FILE -p {}", owner);
    let hint = format!("store the project's variables with `{import}`, or write ${{{name}:-}} if it may be empty");
    Some(Failure::refused(format!("the variable {name} is not set{more}, and would be an empty string")).hint(hint))
}

/// One notice of each kind for the submodules, and one for Git LFS.
pub(super) fn not_fetched(loaded: &Loaded, checkout: &Checkout) -> Vec<(NoticeKind, Failure)> {
    if checkout.missing.is_empty() {
        return Vec::new();
    }
    let paths = loaded.relative_paths.iter().map(PathBuf::from).chain(loaded.variables.env_files.keys().cloned());
    let contexts = loaded.builds.values().flat_map(builder::inputs::directories);
    let used = paths.map(|path| (path, Default::default())).chain(contexts);
    let used = Vec::from_iter(used.map(|(path, ignore)| (path.canonicalize().unwrap_or(path), ignore)));
    let is_in_a_config = loaded.blobs.iter().any(|blob| lfs::is_pointer(&blob.content));
    let kind = |missing: &Missing| {
        let path = checkout.dir.join(&missing.path);
        let is_used = used.iter().any(|(top, ignore)| {
            let below = path.strip_prefix(top).map(Path::to_string_lossy);
            below.is_ok_and(|below| !ignore.ignores(&below) || ignore.may_reinclude_inside(&below))
        });
        match is_used || is_in_a_config && !missing.is_submodule {
            _ if missing.is_submodule && used.iter().any(|(top, _)| top.starts_with(&path)) => {
                NoticeKind::NotFetchedButNeeded
            }
            true if missing.may_pass => NoticeKind::NotFetchedButNeeded,
            true => NoticeKind::NotFetchedButUsed,
            false => NoticeKind::NotFetched,
        }
    };
    let mut groups = Vec::<(NoticeKind, &Missing, usize)>::new();
    for (kind, missing) in checkout.missing.iter().map(|missing| (kind(missing), missing)) {
        match groups.iter_mut().find(|(own, first, _)| *own == kind && first.is_submodule == missing.is_submodule) {
            Some((.., more)) => *more += 1,
            None => groups.push((kind, missing, 0)),
        }
    }
    let worded = |(kind, first, more): (NoticeKind, &Missing, usize)| {
        let (what, effect) =
            if first.is_submodule { ("submodule", "is empty") } else { ("Git LFS file", "is only a pointer") };
        let more = if more > 0 { format!(" (like {more} more)") } else { String::new() };
        let text = format!("the {what} {} was not fetched{more}, and {effect}: {}", first.path.display(), first.cause);
        (kind, Failure::new(if first.may_pass { Exit::Unreachable } else { Exit::Refused }, text))
    };
    groups.into_iter().map(worded).collect()
}

fn local_device(loaded: &Loaded, checkout: &Path) -> Option<Failure> {
    let in_checkout = |device: &String| Path::new(device).starts_with(checkout) || device.starts_with('.');
    let (name, _) =
        loaded.spec.volumes.iter().find(|(_, one)| one.driver_opts.get("device").is_some_and(in_checkout))?;
    let failure = Failure::refused(format!("volume {name} has its `device` in the checkout, which is temporary"));
    Some(failure.hint("write the absolute path that it has on the node"))
}
