//! Defines and removes backup targets, and adopts their snapshots.

use std::sync::Arc;

use crate::model::copies::{BackupTarget, CopyChange, CopyPlace};
use crate::state::State;

pub const TARGETS_MAX: usize = 32;

pub(super) fn put(state: &mut State, name: &str, target: &BackupTarget, replace: bool) -> Result<(), String> {
    let mut target = BackupTarget { created_at: state.wall, ..target.clone() };
    match state.backup_target(name) {
        Some(_) if !replace => {
            return Err(format!("the backup target `{name}` already exists; pass --replace to change it"));
        }
        Some(known) if known.location == target.location => target.state_backups = known.state_backups.clone(),
        None if state.backup_targets.len() >= TARGETS_MAX => {
            return Err(format!("a cluster can have at most {TARGETS_MAX} backup targets; remove a target first"));
        }
        Some(_) => forget_backups(state, name),
        None => {}
    }
    state.backup_targets.insert(name.to_owned(), Arc::new(target));
    Ok(())
}

pub(super) fn remove(state: &mut State, name: &str) -> Result<(), String> {
    let unknown = || format!("there is no backup target `{name}`; see `ctl backup target list`");
    let allowed = &state.backup_target(name).ok_or_else(unknown)?.projects;
    for project in state.projects().filter(|project| allowed.is_empty() || allowed.contains(&project.name)) {
        if project.spec().copies.values().flat_map(|policy| &policy.backup).any(|backup| backup.target == name) {
            return Err(format!(
                "project {} is backed up to `{name}`; first remove that `backup` setting from its Compose file, and \
                 apply",
                project.name
            ));
        }
    }
    forget_backups(state, name);
    state.backup_targets.remove(name);
    Ok(())
}

pub(super) fn adopt_snapshots(state: &mut State) -> Result<(), String> {
    if state.is_rehearsal() {
        return Err("this cluster is a rehearsal, so it must not delete the snapshots of the original".to_owned());
    }
    let recovery = state.recovery.as_mut().ok_or("this cluster was never restored, so there is nothing to adopt")?;
    Arc::make_mut(recovery).has_adopted_snapshots = true;
    Ok(())
}

/// The name no longer leads to the repository that has them.
fn forget_backups(state: &mut State, name: &str) {
    let place = CopyPlace::Target(name.to_owned());
    let saved =
        state.volumes().filter(|volume| volume.backups.last_good.as_ref().is_some_and(|copy| copy.place == place));
    for key in Vec::from_iter(saved.map(|volume| volume.key.clone())) {
        let volume = Arc::make_mut(&mut state.volumes[&key]);
        (volume.backups, volume.restore_tests) = Default::default();
    }
    let shipped = state.volumes().filter(|v| v.wal.chain.iter().any(|chain| chain.last.destination.target == name));
    for key in Vec::from_iter(shipped.map(|volume| volume.key.clone())) {
        Arc::make_mut(&mut state.volumes[&key]).wal.chain = None;
    }
}

/// The call, the target's name and the detail for the audit; `None` for the leader's own changes.
pub(super) fn describe(change: &CopyChange) -> Option<(&'static str, &str, String)> {
    match change {
        CopyChange::PutTarget { name, target, .. } => Some(("PutBackupTarget", name, target.location.clone())),
        CopyChange::RemoveTarget { name } => Some(("RemoveBackupTarget", name, String::new())),
        CopyChange::AdoptSnapshots => Some(("AdoptBackups", "*", String::new())),
        _ => None,
    }
}
