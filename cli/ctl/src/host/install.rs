//! Puts the program, the link `ctl`, its completions and the systemd units in their places, and takes them away again.
//!
//! All of them are in the program, so a host needs only that one file. Nothing is started here.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::files;
use super::layout::Layout;
use crate::args::Shell;
use crate::complete;
use crate::exit::{Failure, cannot};

const UNITS: [(&str, &str); 5] = [
    ("etc/systemd/system/wherry-server.service", include_str!("../../../../packaging/systemd/wherry-server.service")),
    ("etc/systemd/system/wherry-agent.service", include_str!("../../../../packaging/systemd/wherry-agent.service")),
    (
        "etc/systemd/system/wherry-dataplane.service",
        include_str!("../../../../packaging/systemd/wherry-dataplane.service"),
    ),
    ("etc/systemd/system/wherry.slice", include_str!("../../../../packaging/systemd/wherry.slice")),
    // An administrator's own drop-in comes later in the alphabet, and so overrides this one.
    (
        "etc/systemd/system/system.slice.d/10-wherry.conf",
        include_str!("../../../../packaging/systemd/system-slice.conf"),
    ),
];
/// Where each shell looks when a command is first completed.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "usr/local/share/bash-completion/completions/ctl"),
    (Shell::Zsh, "usr/local/share/zsh/site-functions/_ctl"),
    (Shell::Fish, "usr/local/share/fish/vendor_completions.d/ctl.fish"),
];

/// The places of one installation.
#[derive(Debug)]
pub struct Installation {
    pub program: PathBuf,
    previous: PathBuf,
    /// What units and completions are below. An installation in a directory of its own has neither.
    root: Option<PathBuf>,
}

impl Installation {
    pub fn of(layout: &Layout) -> Installation {
        let root = (layout.program == Layout::of_system().program).then(|| PathBuf::from("/"));
        Installation { program: layout.program.clone(), previous: layout.previous_program(), root }
    }

    /// The system's places below another root, as `DESTDIR` asks for.
    pub fn staged_in(root: &Path) -> Installation {
        let (layout, below) = (Layout::of_system(), |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path)));
        Installation {
            program: below(&layout.program),
            previous: below(&layout.previous_program()),
            root: Some(root.to_owned()),
        }
    }

    /// Whether `ctl` is this program, and not another of that name.
    pub fn owns_ctl(&self) -> bool {
        std::fs::read_link(self.program.with_file_name("ctl")).is_ok_and(|target| target == Path::new("wherry"))
    }

    /// Keeps the program that it replaces, for `cluster upgrade --undo`.
    pub fn install(&self, program: &Path) -> Result<(), Failure> {
        if self.program.is_file() && !files::have_same_content(program, &self.program) {
            files::copy_program(&self.program, &self.previous)?;
        }
        self.replace(program)
    }

    /// A running program is never written into. The units fit every release.
    pub fn replace(&self, program: &Path) -> Result<(), Failure> {
        if !files::have_same_content(program, &self.program) {
            files::copy_program(program, &self.program)?;
        }
        let link = self.program.with_file_name("ctl");
        if link.symlink_metadata().is_err() {
            std::os::unix::fs::symlink("wherry", &link).map_err(cannot("make", &link))?;
        }
        let Some(root) = &self.root else { return Ok(()) };
        for (path, text) in UNITS {
            files::write(&root.join(path), text.as_bytes(), 0o644)?;
        }
        for (shell, path) in COMPLETIONS.into_iter().filter(|_| self.owns_ctl()) {
            files::write(&root.join(path), complete::script(shell, "ctl".as_ref(), root)?.as_bytes(), 0o644)?;
        }
        Ok(())
    }

    pub fn remove(&self) -> Result<(), Failure> {
        let mut paths = vec![self.program.clone()];
        paths.extend(self.owns_ctl().then(|| self.program.with_file_name("ctl")));
        if let Some(root) = &self.root {
            paths.extend(UNITS.map(|(path, _)| root.join(path)));
            paths.extend(COMPLETIONS.iter().filter(|_| self.owns_ctl()).map(|(_, path)| root.join(path)));
        }
        paths.iter().try_for_each(|path| files::remove(path))?;
        // With the copies that an interrupted set-up or upgrade has left. Directories go only if they are empty.
        let Some(earlier) = self.previous.ancestors().nth(2) else { return Ok(()) };
        for dir in ["previous", "replaced", "incoming"].map(|name| earlier.join(name)) {
            files::remove(&dir.join("wherry"))?;
            let _ = std::fs::remove_dir(dir);
        }
        let _ = std::fs::remove_dir(earlier);
        Ok(())
    }
}

/// As the program prints it; empty if it does not run.
pub fn version_of(program: &Path) -> String {
    let said =
        Command::new(program).arg0("ctl").arg("--version").output().map(|output| output.stdout).unwrap_or_default();
    match String::from_utf8_lossy(&said).split_whitespace().nth(1).unwrap_or_default() {
        "0.1.0" => "0.1.0 or 0.2.0".to_owned(),
        version => version.to_owned(),
    }
}

/// Refuses to replace a program by an earlier one, which may be unable to read the host's data.
pub fn check_order(old: &Path, new: &Path) -> Result<(), Failure> {
    let numbers = |version: &str| Vec::from_iter(version.split(['.', ' ', '-']).map_while(|n| n.parse::<u64>().ok()));
    let (old, new) = (version_of(old), version_of(new));
    if numbers(&new) < numbers(&old) {
        return Err(Failure::refused(format!(
            "this host has wherry {old}, which is newer than the wherry {new} that this command would install"
        ))
        .hint(
            "use the `wherry` installed on this host. If you meant to undo the last upgrade, run `wherry \
             cluster upgrade --undo`",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_program_called_ctl_is_left_alone_and_the_replaced_one_is_kept() {
        let root = tempfile::tempdir().expect("a directory");
        let (installation, path) = (Installation::staged_in(root.path()), |below: &str| root.path().join(below));
        let read = |below: &str| std::fs::read_to_string(path(below)).ok();
        files::write(&path("usr/local/bin/ctl"), &b"theirs"[..], 0o755).expect("writes");
        for version in ["one", "two", "two"] {
            std::fs::write(path("new"), version).expect("writes");
            installation.install(&path("new")).expect("installs");
        }
        assert_eq!(read("usr/local/bin/wherry").as_deref(), Some("two"));
        assert_eq!(read("usr/local/lib/wherry/previous/wherry").as_deref(), Some("one"));
        assert_eq!((read(UNITS[1].0).as_deref(), read(COMPLETIONS[0].1)), (Some(UNITS[1].1), None));
        installation.remove().expect("removes");
        assert_eq!(read("usr/local/bin/ctl").as_deref(), Some("theirs"));
        assert!(read(UNITS[1].0).is_none() && !path("usr/local/lib/wherry").exists());
    }
}
