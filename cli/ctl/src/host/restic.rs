//! Installs restic with the distribution's package manager. A host works without it, except for backups.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use proto::restic::{HOW_TO_UPGRADE, VERSION_MIN, version_in};

use super::supervisor::Supervisor;
use crate::output::Terminal;

/// Where a unit of systemd finds programs.
const PROGRAM_DIRS: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// Each runs with its own timeouts: to kill a package manager could leave the host's packages half configured.
const INSTALLERS: [(&str, &str); 4] = [
    (
        "apt-get",
        "get='apt-get -qq -o DPkg::Lock::Timeout=60 -o Acquire::http::Timeout=15 -o Acquire::Retries=0'; \
         $get update; $get install -y --no-remove --no-install-recommends restic",
    ),
    ("dnf", "dnf install -y -q --setopt=timeout=15 --setopt=retries=1 restic"),
    ("zypper", "zypper --non-interactive install --no-recommends restic"),
    ("pacman", "pacman -S --noconfirm --needed restic"),
];

/// Does nothing on a host without units, or in a script of our Debian package, during which dpkg holds its lock.
pub fn install(terminal: &mut Terminal, host: &Supervisor) {
    if !host.has_units || std::env::var_os("DPKG_MAINTSCRIPT_PACKAGE").is_some() {
        return;
    }
    if installed("restic").is_none() {
        install_package(terminal);
    }
    terminal.notes(installed("restic").and_then(|file| too_old(&file)));
}

/// Ubuntu 22.04 has 0.12.
fn too_old(file: &Path) -> Option<String> {
    let output = Command::new(file).arg("version").stdin(Stdio::null()).output().ok()?;
    let (major, minor) = version_in(&String::from_utf8_lossy(&output.stdout)).filter(|found| *found < VERSION_MIN)?;
    Some(format!("this host has restic {major}.{minor}, but backups need 0.14 or later; {HOW_TO_UPGRADE}"))
}

fn install_package(terminal: &mut Terminal) {
    let outcome = match INSTALLERS.iter().find(|(program, _)| installed(program).is_some()) {
        Some((program, script)) => {
            terminal.say(&format!("installing restic with {program}, for backups"));
            run(script)
        }
        None => Err("no known package manager was found".to_owned()),
    };
    let note = |cause| format!("restic could not be installed ({cause}); install it before you use `ctl backup`");
    terminal.notes(outcome.err().map(note));
}

fn run(script: &str) -> Result<(), String> {
    // Ubuntu's needrestart would otherwise restart services, and Docker may be one of them.
    let quiet = [("DEBIAN_FRONTEND", "noninteractive"), ("NEEDRESTART_SUSPEND", "1")];
    let output = Command::new("sh").args(["-c", script]).envs(quiet).stdin(Stdio::null()).output();
    let output = output.map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr);
    let cause = || said.trim().lines().last().map_or_else(|| output.status.to_string(), str::to_owned);
    if output.status.success() { Ok(()) } else { Err(cause()) }
}

fn installed(program: &str) -> Option<PathBuf> {
    PROGRAM_DIRS.iter().map(|dir| Path::new(dir).join(program)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_that_is_too_old_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let script = "for v in 12 14; do printf '#!/bin/sh\\necho restic 0.%s.1\\n' $v >$v; chmod +x $v; done";
        assert!(Command::new("sh").args(["-c", script]).current_dir(&dir).status().unwrap().success());
        assert!(too_old(&dir.path().join("12")).unwrap().contains("has restic 0.12, but"));
        assert_eq!(too_old(&dir.path().join("14")), None);
    }
}
