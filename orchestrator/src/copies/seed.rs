//! Restores the newest backup of a seed project into the volumes of a preview, whose services are stopped meanwhile.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::command;
use proto::id::{NodeId, ProjectName};
use proto::preview::volume_name;
use proto::revision::Revision;
use proto::v1;
use proto::v1::restic_step::Command as Restic;
use tonic::Status;

use super::claims::Claim;
use super::switch::Content;
use super::{Clusters, Copier, Progress, volume_labels};
use crate::engine::Command;
use crate::engine::copies::Group;
use crate::engine::git::previews::{SeedVolume, seed_nodes, seed_volumes};
use crate::engine::model::copies::{Mirror, SwitchCause};
use crate::engine::model::preview::PreviewChange;
use crate::leading;

/// One after the other. The first may lack the space, or the way to the storage.
const NODES_TRIED: usize = 3;

/// One snapshot, and the volumes that are taken from it.
struct Part {
    snapshot: v1::BackupSnapshot,
    targets: Vec<v1::TargetVolume>,
    /// A newer snapshot was passed over, because it is unconfirmed.
    is_superseded: bool,
}

impl Copier {
    /// Returns the snapshots in words.
    pub(crate) async fn seed(&self, project: &ProjectName, since: Revision) -> Result<String, Status> {
        let (state, outdated) = (self.state(), || Status::aborted("the preview has changed in the meantime"));
        let preview = state.preview(project).cloned().ok_or_else(outdated)?;
        let seed = state.policy_of_preview(project).and_then(|it| it.settings.seed.clone()).ok_or_else(outdated)?;
        let mut volumes = seed_volumes(&state, &preview.parent, &seed);
        volumes.retain(|volume| state.services_of(project).any(|service| service.volumes.contains_key(&volume.key)));
        drop(state);
        if volumes.is_empty() {
            let why = format!("no service mounts a volume with the key of one that project {seed} backs up");
            return Err(Status::failed_precondition(why));
        }
        let parts = self.newest_snapshots(&seed, &volumes, (project, preview.id)).await?;
        let (node, mirrors) = self.download_anywhere(project, &volumes, &parts).await?;
        let volumes = volumes.into_iter().map(|volume| volume.key).collect();
        let change = Box::new(PreviewChange::Reserve { preview: project.clone(), since, node, volumes });
        leading::commit(&self.raft, Command::ChangePreview { parent: preview.parent.clone(), change }).await?;
        // A restore that was cut off may have left its lock.
        self.until(|state| state.volumes_in(project).all(|volume| volume.locked_until.is_none())).await;
        for (part, (mirror, _claim)) in parts.iter().zip(mirrors) {
            let state = self.state();
            let records = part.targets.iter().filter_map(|target| state.record_on(project, &target.docker_name, node));
            let group = Group::of(records.map(|volume| &**volume)).ok_or_else(outdated)?;
            let targets = part.targets.clone();
            self.switch(&group, Content::InMirror(targets), SwitchCause::Import, &Progress::default(), async {
                Ok(mirror)
            })
            .await?;
        }
        let ids = Vec::from_iter(parts.iter().map(|part| format!("{:.8}", part.snapshot.id))).join(", ");
        let skipped = parts.iter().any(|part| part.is_superseded);
        let skipped =
            if skipped { format!("; newer snapshots are not used, {}", until_confirmed(&seed)) } else { String::new() };
        Ok(format!("from snapshot {ids} of project {seed}, on {}{skipped}", self.state().node_name(node)))
    }

    /// Another project of the same name, in this cluster or another, may be anything, so its snapshots are never taken.
    async fn newest_snapshots(
        &self,
        seed: &ProjectName,
        volumes: &[SeedVolume],
        (project, id): (&ProjectName, Revision),
    ) -> Result<Vec<Part>, Status> {
        let (mut listings, mut parts) = (BTreeMap::new(), BTreeMap::<String, Part>::new());
        for SeedVolume { key, saved_as, target } in volumes {
            if !listings.contains_key(target) {
                let request = v1::ListBackupsRequest { project: seed.to_string(), ..Default::default() };
                listings.insert(target, self.list(target, &request, Clusters::Own).await?.backups);
            }
            let (snapshot, is_superseded) = choose(&listings[target], seed, key, saved_as)?;
            let (from, labels) = (saved_as.clone(), volume_labels(&self.state(), project, key));
            let part = parts.entry(snapshot.id.clone());
            let part = part.or_insert_with(|| Part { snapshot: snapshot.clone(), targets: Vec::new(), is_superseded });
            part.targets.push(v1::TargetVolume { from, docker_name: volume_name(project, id, key), labels });
        }
        Ok(parts.into_values().collect())
    }

    async fn download_anywhere(
        &self,
        project: &ProjectName,
        volumes: &[SeedVolume],
        parts: &[Part],
    ) -> Result<(NodeId, Vec<(Mirror, Claim)>), Status> {
        let mut first = None;
        for node in seed_nodes(&self.state(), project, volumes).into_iter().take(NODES_TRIED) {
            match Box::pin(self.download(node, parts)).await {
                Ok(mirrors) => return Ok((node, mirrors)),
                Err(status) => first = first.or(Some(status)),
            }
        }
        Err(first.unwrap_or_else(|| {
            Status::failed_precondition(
                "no node can take the data; such a node is up, is not drained, has restic and an agent newer than \
                 0.3.0, and meets the constraints of the services that mount it",
            )
        }))
    }

    /// A mirror is deleted once nobody claims it.
    async fn download(&self, node: NodeId, parts: &[Part]) -> Result<Vec<(Mirror, Claim)>, Status> {
        // Each download measures the free space first, so no two may run at once.
        let _turn = self.claims.claim(&format!("seeds-{node}")).await;
        let mut mirrors = Vec::new();
        for Part { snapshot, targets, .. } in parts {
            let name = format!("seed-{}", proto::digest::short_hash(&targets.first().map(|one| &one.docker_name)));
            let (claim, generation) = (self.claims.claim(&name).await, self.state().revision());
            let download = Restic::Restore(v1::ResticRestore {
                snapshot: snapshot.id.clone(),
                directories: targets.iter().map(|target| target.from.clone()).collect(),
                generation: generation.0,
                seed_bytes: snapshot.bytes.max(1),
                replay: Vec::new(),
            });
            let step = self.restic(&*self.target(&snapshot.target)?, download)?;
            self.ask(node, &name, step).await?;
            mirrors.push((Mirror { node, name, generation }, claim));
        }
        Ok(mirrors)
    }
}

/// The volume's newest snapshot that an operator has confirmed, and whether there is a newer one.
fn choose<'a>(
    listed: &'a [v1::BackupSnapshot],
    seed: &ProjectName,
    key: &str,
    saved_as: &String,
) -> Result<(&'a v1::BackupSnapshot, bool), Status> {
    let own = listed.iter().filter(|one| one.is_of_this_project() && one.volumes.get(key) == Some(saved_as));
    let mut own = Vec::from_iter(own);
    own.sort_by_key(|one| (one.provenance(), Reverse(one.at_unix_ms)));
    let why = match own.iter().position(|one| !one.unconfirmed) {
        Some(at) => return Ok((own[at], at > 0)),
        None if own.is_empty() => format!("has no backup yet. {}", how_to_confirm(seed)),
        None => format!("has only snapshots that are not used, {}", until_confirmed(seed)),
    };
    Err(Status::failed_precondition(format!("volume {seed}/{key} {why}")))
}

fn until_confirmed(seed: &ProjectName) -> String {
    let how = how_to_confirm(seed);
    format!("because they were taken automatically after a restore, or another replacement of the data. {how}")
}

/// The command releases the seed's present data, so it is never named without the step before it.
fn how_to_confirm(seed: &ProjectName) -> String {
    format!("Remove what previews must not see, and then run `{}`", command!("ctl backup run {}", seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_the_newest_snapshot_that_is_confirmed_and_of_this_very_project() {
        let (seed, name) = ("staging".parse().expect("a name"), "staging_d".to_owned());
        let listed = Vec::from_iter((0..4).map(|at_unix_ms| v1::BackupSnapshot {
            at_unix_ms,
            volumes: [("d".to_owned(), name.clone())].into(),
            of_earlier_project: at_unix_ms == 0,
            unconfirmed: at_unix_ms % 2 == 1,
            ..Default::default()
        }));
        let chosen = |count: usize| match choose(&listed[..count], &seed, "d", &name) {
            Ok((one, is_superseded)) => format!("{} {is_superseded}", one.at_unix_ms),
            Err(status) => status.message().to_owned(),
        };
        let advice = "Remove what previews must not see, and then run `ctl backup run staging`";
        assert_eq!(chosen(1), format!("volume staging/d has no backup yet. {advice}"));
        assert!(chosen(2).ends_with(advice));
        assert_eq!([chosen(3), chosen(4)], ["2 false", "2 true"]);
    }
}
