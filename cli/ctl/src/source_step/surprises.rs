//! Refuses what `ctl apply` only remarks on, and what means something else in a temporary checkout.
//!
//! A person sees such a note and presses Ctrl-C. Nobody reads the log of an attempt that succeeds.

use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::build::BuildContext;
use proto::command;
use proto::id::ProjectName;

use crate::exit::Failure;

/// `owner` stores the variables. `submodules` are relative to the `checkout`.
pub(super) fn refuse(
    loaded: &Loaded,
    owner: &ProjectName,
    checkout: &Path,
    submodules: &[PathBuf],
) -> Result<(), Failure> {
    if let Some(name) = loaded.variables.unset.first() {
        let more = match loaded.variables.unset.len() - 1 {
            0 => String::new(),
            others => format!(", nor are {others} more"),
        };
        let import = command!("ctl env import FILE -p {}", owner);
        return Err(Failure::refused(format!("the variable {name} is not set{more}, and would be an empty string"))
            .hint(format!(
                "store the project's variables with `{import}`, or write ${{{name}:-}} if it may be empty"
            )));
    }
    let contexts = loaded.builds.values().flat_map(|build| build.contexts.values().chain([&build.context]));
    let contexts = contexts.filter_map(|context| match context {
        BuildContext::Directory(path) => Some(path.as_path()),
        BuildContext::Remote(_) => None,
    });
    for used in loaded.relative_paths.iter().map(Path::new).chain(contexts) {
        if let Some(submodule) = submodules.iter().find(|submodule| used.starts_with(checkout.join(submodule))) {
            return Err(Failure::refused(format!("{} is a submodule, and those are not fetched", submodule.display()))
                .hint("commit its files to this repository, or deploy from a pipeline"));
        }
    }
    let in_checkout = |device: &String| Path::new(device).starts_with(checkout) || device.starts_with('.');
    match loaded.spec.volumes.iter().find(|(_, volume)| volume.driver_opts.get("device").is_some_and(in_checkout)) {
        Some((name, _)) => {
            Err(Failure::refused(format!("volume {name} has its `device` in the checkout, which is temporary"))
                .hint("write the absolute path that it has on the node"))
        }
        None => Ok(()),
    }
}
