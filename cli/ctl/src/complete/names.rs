//! Chooses the names to offer for a typed prefix. Pure.
//!
//! A service is offered without its project if that is unambiguous. Slots appear only after a dot, so that they do not
//! crowd out the services.

use proto::v1;

use super::ask::ClusterNames;
use crate::name::kind::NameKind;
use crate::name::{full, runs};

/// The names that start with `typed`, sorted, each with its state as the description.
pub fn offered(want: NameKind, typed: &str, known: &ClusterNames) -> Vec<(String, String)> {
    let snapshot = &known.snapshot;
    let mut names = match want {
        NameKind::Services => services(typed, known),
        NameKind::Scaled => {
            services(typed, known).into_iter().map(|(name, state)| (format!("{name}="), state)).collect()
        }
        NameKind::Slots => [services(typed, known), slots(typed, known), run_names(typed, known)].concat(),
        NameKind::Anything => {
            [services(typed, known), slots(typed, known), run_names(typed, known), projects(snapshot), nodes(snapshot)]
                .concat()
        }
        NameKind::Jobs => jobs(typed, known),
        NameKind::Runs => [jobs(typed, known), run_names(typed, known)].concat(),
        NameKind::Backups => [projects(snapshot), offered(NameKind::Volumes, typed, known)].concat(),
        NameKind::Projects => projects(snapshot),
        NameKind::Nodes => nodes(snapshot),
        NameKind::Servers => snapshot.servers.iter().map(|s| (s.id.clone(), s.role.clone())).collect(),
        NameKind::Volumes => {
            snapshot.volumes.iter().map(|v| (crate::output::volumes::title(v), v.state.clone())).collect()
        }
        NameKind::OfKind | NameKind::DevClusters => Vec::new(),
    };
    names.retain(|(name, _)| name.starts_with(typed));
    names.sort();
    names.dedup_by(|a, b| a.0 == b.0);
    names
}

/// The `names` that start with `typed`.
pub fn among(typed: &str, names: Vec<String>) -> Vec<(String, String)> {
    names.into_iter().filter(|name| name.starts_with(typed)).map(|name| (name, String::new())).collect()
}

fn projects(snapshot: &v1::Snapshot) -> Vec<(String, String)> {
    snapshot.projects.iter().map(|p| (p.name.clone(), format!("project, {}", p.state))).collect()
}

fn nodes(snapshot: &v1::Snapshot) -> Vec<(String, String)> {
    let named = |n: &v1::Node| Some((n.info.as_ref()?.hostname.clone(), format!("node, {}", n.state)));
    snapshot.nodes.iter().filter_map(named).collect()
}

fn services(typed: &str, known: &ClusterNames) -> Vec<(String, String)> {
    let mut names = Vec::new();
    for service in &known.snapshot.services {
        let Some(key) = &service.key else { continue };
        names.extend(ways(key, typed, known).into_iter().map(|name| (name, service.state.clone())));
    }
    names
}

fn jobs(typed: &str, known: &ClusterNames) -> Vec<(String, String)> {
    let keys = runs::jobs(&known.snapshot).filter_map(|job| job.key.as_ref());
    keys.flat_map(|key| ways(key, typed, known)).map(|name| (name, "job".to_owned())).collect()
}

/// Like slots, runs appear only once the name of their job has been typed past.
fn run_names(typed: &str, known: &ClusterNames) -> Vec<(String, String)> {
    let mut names = Vec::new();
    for run in runs::all(&known.snapshot) {
        for job in ways(run.job, typed, known).into_iter().filter(|job| !job.starts_with(typed)) {
            let name = if job.contains('/') { full(&run.key()) } else { run.record.name.clone() };
            names.push((name, run.record.state.clone()));
        }
    }
    names
}

fn slots(typed: &str, known: &ClusterNames) -> Vec<(String, String)> {
    let mut names = Vec::new();
    for task in known.snapshot.tasks.iter().filter(|_| typed.contains('.')) {
        let Some(key) = &task.service else { continue };
        let of_slot = |name: String| (format!("{name}.{}", task.slot), task.state.clone());
        names.extend(ways(key, typed, known).into_iter().map(of_slot));
    }
    names
}

/// The spellings to offer: the short name if unambiguous, and `PROJECT/SERVICE` otherwise or once typing has begun.
fn ways(key: &v1::ServiceKey, typed: &str, known: &ClusterNames) -> Vec<String> {
    let alike = || known.snapshot.services.iter().filter_map(|s| s.key.as_ref()).filter(|k| k.service == key.service);
    let is_enough = match known.scope.project() {
        Some(project) => project == key.project,
        None => alike().count() == 1,
    };
    match (is_enough, typed.is_empty()) {
        (true, true) => vec![key.service.clone()],
        (true, false) => vec![key.service.clone(), full(key)],
        (false, _) => vec![full(key)],
    }
}
