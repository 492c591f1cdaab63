//! Finds some notices before anything is built, and words them as refusals for a source's admin.
//!
//! `NoticeKind::stops_source` decides whether they stop it.

use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::build::BuildContext;
use proto::command;
use proto::id::ProjectName;

use crate::exit::Failure;
use crate::notice::NoticeKind;

/// `owner` stores the variables. `submodules` are relative to the `checkout`.
pub(super) fn refuse(
    loaded: &Loaded,
    owner: &ProjectName,
    checkout: &Path,
    submodules: &[PathBuf],
) -> Result<(), Failure> {
    let found = [
        (NoticeKind::Compose(compose::NoticeKind::UnsetVariable), unset_variable(loaded, owner)),
        (NoticeKind::SubmoduleUsed, used_submodule(loaded, checkout, submodules)),
        (NoticeKind::LocalDevice, local_device(loaded, checkout)),
    ];
    found.into_iter().filter(|(kind, _)| kind.stops_source()).find_map(|(_, failure)| failure).map_or(Ok(()), Err)
}

fn unset_variable(loaded: &Loaded, owner: &ProjectName) -> Option<Failure> {
    let name = loaded.variables.unset.first()?;
    let more = match loaded.variables.unset.len() - 1 {
        0 => String::new(),
        others => format!(", nor are {others} more"),
    };
    let import = command!("ctl env import FILE -p {}", owner);
    let hint = format!("store the project's variables with `{import}`, or write ${{{name}:-}} if it may be empty");
    Some(Failure::refused(format!("the variable {name} is not set{more}, and would be an empty string")).hint(hint))
}

fn used_submodule(loaded: &Loaded, checkout: &Path, submodules: &[PathBuf]) -> Option<Failure> {
    let contexts = loaded.builds.values().flat_map(|build| build.contexts.values().chain([&build.context]));
    let contexts = contexts.filter_map(|context| match context {
        BuildContext::Directory(path) => Some(path.as_path()),
        BuildContext::Remote(_) => None,
    });
    let mut used = loaded.relative_paths.iter().map(Path::new).chain(contexts);
    let submodule = used.find_map(|path| submodules.iter().find(|one| path.starts_with(checkout.join(one))))?;
    let failure = Failure::refused(format!("{} is a submodule, and those are not fetched", submodule.display()));
    Some(failure.hint("commit its files to this repository, or deploy from a pipeline"))
}

fn local_device(loaded: &Loaded, checkout: &Path) -> Option<Failure> {
    let in_checkout = |device: &String| Path::new(device).starts_with(checkout) || device.starts_with('.');
    let (name, _) =
        loaded.spec.volumes.iter().find(|(_, one)| one.driver_opts.get("device").is_some_and(in_checkout))?;
    let failure = Failure::refused(format!("volume {name} has its `device` in the checkout, which is temporary"));
    Some(failure.hint("write the absolute path that it has on the node"))
}
