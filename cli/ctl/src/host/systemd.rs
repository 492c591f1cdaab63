//! Asks systemd to start, stop and describe Wherry's units, and stores their configuration.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

use super::files;
use super::layout::Role;
use super::units::{UnitConfig, WRITTEN};
use crate::exit::{Failure, cannot};

const DATAPLANE: &str = "wherry-dataplane";

/// Whether systemd runs this host.
pub fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

pub fn read_config() -> Result<UnitConfig, Failure> {
    let mut config = UnitConfig::default();
    for path in WRITTEN.into_iter().filter(|path| Path::new(path).exists()) {
        config.0.insert(path, std::fs::read_to_string(path).map_err(cannot("read", Path::new(path)))?);
    }
    Ok(config)
}

/// Makes the files equal to `config`, and has systemd read them and the units.
pub fn write_config(config: &UnitConfig) -> Result<(), Failure> {
    let present = read_config()?;
    for name in WRITTEN.into_iter().filter(|name| present.0.get(name) != config.0.get(name)) {
        let path = Path::new(name);
        // systemd warns of drop-ins that others cannot read. They hold no secret.
        let mode = if path.starts_with("/etc/systemd") { 0o644 } else { 0o600 };
        config.0.get(name).map_or_else(|| files::remove(path), |text| files::write(path, text.as_bytes(), mode))?;
    }
    reload()
}

pub fn reload() -> Result<(), Failure> {
    systemctl(&["daemon-reload"]).map(drop)
}

/// Does not wait until the unit is ready.
pub fn start(role: Role) -> Result<(), Failure> {
    // Sets the count of restarts to 0. Fails for a unit that is not loaded, which has no count.
    let _ = systemctl(&["reset-failed", role.unit()]);
    systemctl(&["start", "--no-block", role.unit()]).map(drop)
}

pub fn stop(role: Role) -> Result<(), Failure> {
    if is_installed(role.unit()) { systemctl(&["stop", role.unit()]).map(drop) } else { Ok(()) }
}

pub fn enable(role: Role) -> Result<(), Failure> {
    systemctl(&["enable", role.unit()])?;
    let dir = Path::new("/etc/systemd/system");
    std::fs::File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(cannot("sync", dir))
}

/// Stops and disables all units that are installed.
pub fn disable_all() -> Result<(), Failure> {
    let mut units = [Role::Agent.unit(), DATAPLANE, Role::Server.unit()].into_iter().filter(|unit| is_installed(unit));
    units.try_for_each(|unit| systemctl(&["disable", "--now", unit]).map(drop))
}

fn is_installed(unit: &str) -> bool {
    Path::new("/etc/systemd/system").join(unit).with_extension("service").is_file()
}

/// What systemd knows of a unit.
#[derive(Debug)]
pub struct UnitState {
    pub pid: Option<i32>,
    /// It runs, or systemd keeps trying to start it.
    pub is_wanted: bool,
    pub is_enabled: bool,
    /// It has ended since `start`.
    pub has_failed: bool,
}

pub fn state(role: Role) -> UnitState {
    let shown = systemctl(&["show", "--property=MainPID,ActiveState,SubState,NRestarts,UnitFileState", role.unit()]);
    let shown = shown.unwrap_or_default();
    let values: BTreeMap<&str, &str> = shown.lines().filter_map(|line| line.split_once('=')).collect();
    let value = |name: &str| values.get(name).copied().unwrap_or_default();
    UnitState {
        pid: value("MainPID").parse().ok().filter(|pid| *pid > 0),
        is_wanted: matches!(value("ActiveState"), "active" | "activating"),
        is_enabled: value("UnitFileState") == "enabled",
        has_failed: !matches!(value("NRestarts"), "" | "0") || matches!(value("SubState"), "failed" | "auto-restart"),
    }
}

/// The last lines that a unit has logged since that second.
pub fn journal(role: Role, since_unix_s: u64) -> Vec<String> {
    // Lines that were just written may not be in the journal yet.
    let _ = run("journalctl", &["--sync"]);
    let since = format!("--since=@{since_unix_s}");
    let text = run("journalctl", &["--quiet", "--output=cat", "--lines=15", &since, "--unit", role.unit()]);
    text.unwrap_or_default().lines().map(|line| format!("  | {line}")).collect()
}

fn systemctl(words: &[&str]) -> Result<String, Failure> {
    run("systemctl", words)
}

fn run(program: &str, words: &[&str]) -> Result<String, Failure> {
    let output = Command::new(program).args(words).stdin(Stdio::null()).env_remove("WHERRY_TOKEN").output();
    let output = output.map_err(|error| Failure::refused(format!("{program} cannot be started: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let failure = Failure::refused(format!("`{program} {}` failed ({})", words.join(" "), output.status));
    Err(failure.lines(said.lines().map(|line| format!("  | {line}"))))
}
