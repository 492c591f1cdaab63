//! The steps of an image update, up to its release.
//!
//! # Flow
//! Ask the registry, pull, compare, back up, and ask again: the image may have been withdrawn during the backup.

use futures_util::future::try_join_all;
use proto::id::{NodeId, ProjectName};
use proto::image_name::repository;
use proto::streams::Action;
use proto::{command, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

use super::{ImageUpdater, for_log};
use crate::access::CallContext;
use crate::engine::copies::backup;
use crate::engine::image_updates::{Question, UsedImage, hold, questions, used_by};
use crate::engine::model::images::{EquivalentImage, ImageChange, ImageUpdate, UpdateSnapshot};
use crate::engine::placement::constraint::is_for;
use crate::engine::{Outcome, Stamped, State, apply};
use crate::switchboard::call::PULL_WITHIN;

/// A backup pauses containers, so their health checks may need a moment afterwards.
const HEALTH_AWAITED: Duration = Duration::from_secs(60);
/// Nodes that pull an image which no task runs now.
const NODES_FOR_IDLE_IMAGE: usize = 8;

impl ImageUpdater {
    /// Records the release, or why there is none.
    pub(super) async fn update_automatically(
        &self,
        project: ProjectName,
        image: String,
        digest: String,
    ) -> Result<(), Status> {
        let updated = async {
            let _suspended = self.suspend_retention(&project);
            match self.prepare(None, &project, [(image.clone(), digest.clone())].into(), false).await? {
                Some(update) => self.commit(ImageChange::Update { project: project.clone(), update }).await,
                None => Ok(()),
            }
        };
        let Err(status) = Box::pin(updated).await else { return Ok(()) };
        self.commit(ImageChange::Failed { project, image, digest, cause: for_log(status.message()) }).await
    }

    /// The snapshots of an update are spared only once its release is in State. Hold the result until then.
    pub(crate) fn suspend_retention(&self, project: &ProjectName) -> Arc<()> {
        self.copier.updating.get_or_create(project.clone(), Default::default)
    }

    /// The update that is ready to be proposed; `None` if no node would get another image. Without a `call`, it is automatic.
    pub(crate) async fn prepare(
        &self,
        call: Option<&CallContext>,
        name: &ProjectName,
        images: BTreeMap<String, String>,
        retry: bool,
    ) -> Result<Option<ImageUpdate>, Status> {
        let state = self.state();
        let project =
            state.project(name).ok_or_else(|| Status::not_found(format!("project `{name}` does not exist")))?;
        let all = used_by(&state, project);
        let (uid, expected_release, is_automatic) = (project.uid, project.release, call.is_none());
        let mut update = ImageUpdate { uid, expected_release, images, snapshots: Vec::new(), is_automatic };
        self.confirm(call, name, &update).await?;
        for used in &all {
            let Some(digest) = update.images.get(used.name) else { continue };
            let rejected = used.record().filter(|_| !retry).map_or(&[][..], |record| &record.rejected);
            let same = match digest {
                _ if used.pins.iter().all(|pin| pin == digest) => Some(used.pins.clone()),
                _ if rejected.contains(digest) => Some([digest.clone()].into()),
                _ => self.pull_and_compare(call, &state, used, digest, rejected).await?,
            };
            match same {
                Some(same) if same == used.pins => drop(update.images.remove(used.name)),
                Some(_) => {
                    let (image, again) = (used.name, command!("ctl update-images {} --retry", name));
                    let why = format!("that image of `{image}` was rolled back before; to try it again, run `{again}`");
                    return Err(Status::failed_precondition(why));
                }
                None => {}
            }
        }
        if update.images.is_empty() {
            return Ok(None);
        }
        update.snapshots = self.back_up(name).await?;
        if is_automatic {
            self.until_healthy(name, &update).await?;
        }
        self.confirm(call, name, &update).await.map(|()| Some(update))
    }

    /// Asks the registries, and fails if the engine would then refuse the update.
    async fn confirm(
        &self,
        call: Option<&CallContext>,
        name: &ProjectName,
        update: &ImageUpdate,
    ) -> Result<(), Status> {
        let state = self.state();
        let (all, questions) = (updated(&state, name, update), questions(&state, self.clock.wall()));
        for used in all {
            let (image, nodes) = (used.name, used.nodes(&state));
            let asked = used.lookup.and_then(|lookup| Some((questions.get(&lookup)?, lookup)));
            let (question, lookup) =
                asked.ok_or_else(|| Status::failed_precondition(format!("`{image}` is not checked for updates")))?;
            let unknown = |why| Status::failed_precondition(format!("`{image}` cannot be checked: {why}"));
            // The project's own nodes ask, because they must reach the registry in any case.
            let question = Question { projects: [name.clone()].into(), nodes, ..question.clone() };
            self.check(call, &lookup, &question).await?.map_err(unknown)?;
        }
        let (mut state, change) =
            ((*self.state()).clone(), ImageChange::Update { project: name.clone(), update: update.clone() });
        let stamped =
            Stamped { at: state.clock(), wall: state.wall(), request: None, by: None, command: change.into() };
        match apply(&mut state, &stamped) {
            Outcome::Rejected(why) => Err(Status::failed_precondition(why.to_string())),
            _ => Ok(()),
        }
    }

    /// Returns and records the digests whose image every node would get again: the pins, or one of `rejected`. An index
    /// gets a new digest whenever the image of any platform changes.
    async fn pull_and_compare(
        &self,
        call: Option<&CallContext>,
        state: &State,
        used: &UsedImage<'_>,
        digest: &str,
        rejected: &[String],
    ) -> Result<Option<BTreeSet<String>>, Status> {
        let mut pulls = BTreeSet::new();
        for service in used.keys().filter_map(|key| state.service(&key)) {
            let platform = service.spec.container.platform.as_deref();
            let running = state.tasks_of(&service.key).filter(|task| task.is_wanted() && state.is_node_up(task.node));
            let mut nodes = Vec::from_iter(running.map(|task| task.node));
            if nodes.is_empty() {
                let fits = |id: &NodeId| platform.zip(state.node(*id)).is_none_or(|(asked, node)| is_for(asked, node));
                nodes.extend(self.nodes(state, &used.nodes(state)).into_iter().filter(fits).take(NODES_FOR_IDLE_IMAGE));
            }
            pulls.extend(nodes.into_iter().map(|node| (node, platform)));
        }
        let pull = |(node, platform): &(NodeId, Option<&str>)| {
            self.pull(call, used, (digest, rejected), (*node, state.node_name(*node)), platform.map(str::to_owned))
        };
        let compared = try_join_all(Vec::from_iter(pulls.iter().map(pull))).await?;
        let architecture = |node: NodeId| state.node(node).map(|node| node.info.arch.clone());
        let architectures = BTreeSet::from_iter(pulls.iter().filter_map(|(node, _)| architecture(*node)));
        let was_compared = |node| architecture(node).is_some_and(|own| architectures.contains(&own));
        let verdicts = |old: &String| Vec::from_iter(compared.iter().map(|is_same| is_same.get(old).copied()));
        let is_unchanged = used.pins.iter().flat_map(verdicts).all(|is_same| is_same == Some(true));
        // A node that has joined since does not have the rejected image.
        let is_back = |old: &&String| verdicts(old).contains(&Some(true)) && !verdicts(old).contains(&Some(false));
        let pins = match rejected.iter().find(is_back) {
            _ if pulls.is_empty() || !used.nodes(state).into_iter().all(was_compared) => return Ok(None),
            _ if is_unchanged => used.pins.clone(),
            Some(old) => [old.clone()].into(),
            None => return Ok(None),
        };
        let found = EquivalentImage { digest: digest.to_owned(), pins: pins.clone(), architectures };
        let (project, image) = (used.project.name.clone(), used.name.to_owned());
        self.commit(ImageChange::FoundEquivalent { project, image, found }).await.map(|()| Some(pins))
    }

    /// Returns, for each pin and rejected digest that the node has, whether its image is the new one.
    async fn pull(
        &self,
        call: Option<&CallContext>,
        used: &UsedImage<'_>,
        (digest, rejected): (&str, &[String]),
        (node, host): (NodeId, String),
        platform: Option<String>,
    ) -> Result<BTreeMap<String, bool>, Status> {
        let pinned = |digest: &str| format!("{}@{digest}", repository(used.name));
        let access = Some(self.logins(call, &used.project.name).for_node(used.name, &host).await?);
        let action = Action::Pull(v1::PullAction { image: pinned(digest), platform: platform.clone(), access });
        self.switchboard.call(node, host, action).await?.next(PULL_WITHIN).await?;
        let question =
            |digest| v1::ImageQuestion { image: pinned(digest), platform: platform.clone(), ..Default::default() };
        let others = Vec::from_iter(used.pins.iter().chain(rejected));
        let asked = Vec::from_iter([digest].into_iter().chain(others.iter().map(|old| old.as_str())).map(question));
        let answers = self.switchboard.ask_images(node, asked).await.unwrap_or_default();
        let Some((new, old)) = answers.split_first().filter(|(new, _)| !new.id.is_empty()) else {
            let why = format!("a node did not say whether `{}` is an image that was rolled back before", used.name);
            return if rejected.is_empty() { Ok(BTreeMap::new()) } else { Err(Status::failed_precondition(why)) };
        };
        let is_same = |old: &v1::ImageAnswer| old.id == new.id || !old.content.is_empty() && old.content == new.content;
        let present = others.into_iter().zip(old).filter(|(_, old)| !old.id.is_empty());
        Ok(present.map(|(digest, old)| (digest.clone(), is_same(old))).collect())
    }

    /// All of the project's volumes, because an app may migrate another service's database.
    async fn back_up(&self, project: &ProjectName) -> Result<Vec<UpdateSnapshot>, Status> {
        let (mut groups, mut snapshots) = (backup::all(&self.state()), Vec::new());
        groups.retain(|(group, _)| group.project() == project && !group.volumes().iter().all(|volume| volume.is_new));
        for (group, policy) in groups {
            let target = policy.target.clone();
            let id = Box::pin(self.copier.snapshot_now(&group, policy)).await.map_err(|status| {
                let (volumes, cause) = (group.title(), status.message());
                Status::failed_precondition(format!(
                    "the backup of {volumes} has failed, so no release was made: {cause}"
                ))
            })?;
            snapshots.push(UpdateSnapshot { id, target });
        }
        Ok(snapshots)
    }

    async fn until_healthy(&self, name: &ProjectName, update: &ImageUpdate) -> Result<(), Status> {
        let is_free =
            |state: &State| updated(state, name, update).iter().all(|it| hold(state, it, self.now()).is_none());
        let mut states = self.raft.state();
        let is_healthy = tokio::time::timeout(HEALTH_AWAITED, states.wait_for(|state| is_free(state))).await.is_ok();
        let why = "the project was not healthy and at rest when the release was to be made";
        is_healthy.then_some(()).ok_or_else(|| Status::failed_precondition(why))
    }
}

fn updated<'a>(state: &'a State, project: &ProjectName, update: &ImageUpdate) -> Vec<UsedImage<'a>> {
    let all = state.project(project).into_iter().flat_map(|project| used_by(state, project));
    all.filter(|used| update.images.contains_key(used.name)).collect()
}
