//! Which services must run again after their volumes were copied or replaced, and the wait for them.

use std::time::Duration;

use proto::states::{ServiceState, VolumeState};
use proto::v1;

use super::choice::{ChosenVolume, is_lost};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::volumes::describe_copy;
use crate::session::Session;
use crate::wait::readiness::WaitGoal;
use crate::wait::{self, Awaited, WaitOutcome};

const RUNNING_WITHIN: Duration = Duration::from_secs(300);

/// After a promotion or a restore of the volumes with these keys. A service that still lacks other data is only named.
pub async fn until_users_run(
    session: &mut Session,
    client: &Client,
    before: &v1::Snapshot,
    project: &str,
    keys: &[String],
) -> Result<Exit, Failure> {
    let now = client.snapshot("", 0).await?;
    let replaced = before.volumes.iter().chain(&now.volumes).filter(|v| v.project == project && keys.contains(&v.name));
    let users = Vec::from_iter(replaced.flat_map(|volume| &volume.services));
    let is_blocked = |v: &&v1::Volume| match v.state() {
        Some(VolumeState::Abandoned) => false,
        state => is_lost(&now, v) || state == Some(VolumeState::Missing) && !keys.contains(&v.name),
    };
    let is_off = |s: &v1::Service| {
        matches!(s.state(), Some(ServiceState::Stopped | ServiceState::Stopping | ServiceState::Deleting))
    };
    let mut goal = WaitGoal { project: project.to_owned(), ..WaitGoal::default() };
    for service in now.services.iter().filter(|s| !s.one_off && s.job.is_none() && !is_off(s)) {
        let Some(key) = service.key.as_ref().filter(|key| key.project == project) else { continue };
        let name = crate::name::full(key);
        match now.volumes.iter().filter(is_blocked).find(|v| v.services.contains(&name)) {
            _ if !users.contains(&&name) => {}
            Some(other) => {
                session.terminal.notes([format!("{name} is still waiting for {}", describe_copy(&now, other))])
            }
            None => drop(goal.services.insert(key.service.clone(), service.replicas)),
        }
    }
    let ended = if goal.services.is_empty() { Ok(Exit::Done) } else { until_running(session, vec![goal]).await };
    warn_of_migrations(session, client, project).await;
    ended
}

/// Names the completed services whose data has been replaced. The change is made, so a failure to ask is no error.
pub(super) async fn warn_of_migrations(session: &mut Session, client: &Client, project: &str) {
    let services = client.snapshot(project, 0).await.map(|now| now.services).unwrap_or_default();
    for service in services.iter().filter(|s| s.state() == Some(ServiceState::Complete) && !s.reason.is_empty()) {
        super::copy_progress::warn(session, &service.reason);
    }
}

pub(super) fn running_services(snapshot: &v1::Snapshot, volumes: &[ChosenVolume]) -> Vec<WaitGoal> {
    let of_project = |project: &v1::Project| {
        // A service whose node is lost, or whose volume is missing, runs again after a restore.
        let mounts = |s: &v1::Service| {
            let name = s.key.as_ref().map(crate::name::full).unwrap_or_default();
            let is_blocked = |v: &v1::Volume| is_lost(snapshot, v) || v.state() == Some(VolumeState::Missing);
            matches!(volumes, [one] if one.volume.services.contains(&name) && is_blocked(&one.volume))
                && snapshot.volumes.iter().filter(|v| v.services.contains(&name) && is_blocked(v)).count() == 1
        };
        let is_due = |s: &v1::Service| s.runs() || s.state() == Some(ServiceState::Failed) && mounts(s);
        // The others are not stopped, and one that crashes is `running` now and then.
        let is_stopped = |s: &v1::Service| {
            let name = s.key.as_ref().map(crate::name::full).unwrap_or_default();
            volumes.iter().any(|one| one.volume.services.contains(&name) || one.volume.service == s.key)
        };
        let running = snapshot.services.iter().filter(|s| is_due(s) && is_stopped(s) && !s.one_off);
        let own = running
            .filter_map(|s| Some((s.key.clone().filter(|key| key.project == project.name)?.service, s.replicas)));
        WaitGoal { project: project.name.clone(), services: own.collect(), ..WaitGoal::default() }
    };
    snapshot
        .projects
        .iter()
        .filter(|p| volumes.iter().any(|one| one.volume.project == p.name))
        .map(of_project)
        .collect()
}

pub(super) async fn until_running(session: &mut Session, goals: Vec<WaitGoal>) -> Result<Exit, Failure> {
    let client = session.client().await?;
    // A server that lags behind may still show the services as they ran before.
    let revision = client.snapshot("", 0).await?.revision;
    for goal in goals.into_iter().map(|goal| WaitGoal { revision, ..goal }) {
        let project = goal.project.clone();
        let ended = wait::until(&mut session.terminal, &client, goal, RUNNING_WITHIN).await?;
        if !matches!(ended, WaitOutcome::Done(_)) {
            return wait::conclude(session, ended, RUNNING_WITHIN, Awaited::Other(&project));
        }
    }
    Ok(Exit::Done)
}
