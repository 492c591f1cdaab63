//! Asks a node about a host path before `ctl volume use` chooses it.
//!
//! The engine decides by the node's inventory. That has only the paths which the cluster already uses there, and it
//! may be 30 s old, because no event reports a change to a path. So the question also makes the agent scan again.

use proto::inventory::{Content, Inventory, is_path};
use proto::streams::{Action, Output};
use proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

use super::{Api, refusal};
use crate::engine::command::VolumeAction;
use crate::engine::model::VolumeKey;
use crate::engine::{Command, State};
use crate::explain::dry_run;

/// Until the new inventory is in State. An agent of 0.3.0 sends none.
const RESCAN_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Objection {
    Absent,
    Empty,
    HasData,
    Unreadable,
    /// The engine would decide by an inventory that is no longer true.
    Outdated,
}

impl Api {
    /// Accepts everything but a choice of a host path that the engine would get wrong.
    pub(super) async fn check_path_choice(
        &self,
        state: &State,
        key: &VolumeKey,
        action: VolumeAction,
    ) -> Result<(), Status> {
        let chooses = matches!(action, VolumeAction::Use | VolumeAction::UseEmpty);
        let path = key.data_name().filter(|name| chooses && is_path(name));
        let node = state.node(key.node).filter(|node| node.is_up());
        let (Some(path), Some(node), Some(inventory)) = (path, node, state.inventory(key.node)) else { return Ok(()) };
        // The inventory never calls such a path empty.
        if inventory.found.get(path).is_some_and(|found| found.has_running_writer()) {
            return Ok(());
        }
        let host = &node.info.hostname;
        let answer = self.ask_node(
            node,
            Action::MeasureData(v1::MeasureDataRequest { names: vec![path.to_owned()], skip_sizes: false }),
        );
        // The client repeats the call, also one that a previous leader has already committed.
        let seen = match answer.await.map_err(|why| Status::unavailable(format!("node {host} {why}")))? {
            Output::DataSizes(answer) => answered(&answer),
            _ => None,
        };
        let objection_in = |state: &State| {
            let reported = state.inventory(key.node).and_then(|inventory| reported(inventory, path));
            objection(seen, reported, action == VolumeAction::UseEmpty)
        };
        let mut states = self.state.clone();
        let is_current = |state: &Arc<State>| objection_in(state) != Some(Objection::Outdated);
        drop(tokio::time::timeout(RESCAN_WITHIN, states.wait_for(is_current)).await);
        let state = self.present();
        let Some(objection) = objection_in(&state) else { return Ok(()) };
        // The engine's own refusal comes first: the path may be mistyped, or its services may still run.
        if objection != Objection::Outdated {
            let command = Command::ChangeVolume { volume: key.clone(), action };
            dry_run::outcome(&state, command, state.clock(), state.wall())
                .map_err(|rejection| refusal::rejected(&rejection, "ChangeVolume"))?;
        }
        Err(Status::failed_precondition(format!("host path {} on {host} {}", key.title(), objection.words())))
    }
}

impl Objection {
    fn words(self) -> &'static str {
        match self {
            Objection::Absent => "does not exist; copy the data there first, or add --empty to start without data",
            Objection::Empty => "is empty; copy the data there first, or add --empty to start without data",
            Objection::HasData => "has data; omit --empty to use that data",
            Objection::Unreadable => "cannot be read; check that its disk is mounted and responds",
            Objection::Outdated => "has changed since the node's last report; try again in 30 s",
        }
    }
}

/// The answer to a question about one path. `None` if the node could not read it in time.
fn answered(answer: &v1::MeasureDataResponse) -> Option<Content> {
    if !answer.absent_paths.is_empty() {
        Some(Content::Absent)
    } else if !answer.empty_paths.is_empty() {
        Some(Content::Empty)
    } else {
        (!answer.sizes.is_empty()).then_some(Content::Data)
    }
}

/// `None` if the inventory does not cover the path.
fn reported(inventory: &Inventory, path: &str) -> Option<Content> {
    let found = inventory.found.get(path).map(|found| if found.is_empty { Content::Empty } else { Content::Data });
    found.or(inventory.lacks(path).then_some(Content::Absent))
}

fn objection(seen: Option<Content>, reported: Option<Content>, wants_empty: bool) -> Option<Objection> {
    // An agent without root can report a directory that it may not read.
    let Some(seen) = seen else { return reported.is_none().then_some(Objection::Unreadable) };
    if reported.is_some_and(|reported| (reported == Content::Data) != (seen == Content::Data)) {
        return Some(Objection::Outdated);
    }
    match (seen, wants_empty) {
        (Content::Absent, false) => Some(Objection::Absent),
        (Content::Empty, false) => Some(Objection::Empty),
        (Content::Data, true) => Some(Objection::HasData),
        (Content::Absent | Content::Empty, true) | (Content::Data, false) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Content::{Absent, Data, Empty};
    use super::*;

    #[test]
    fn a_path_is_chosen_only_if_it_holds_what_the_operator_expects() {
        // What the node sees now, what it has reported, and the objections without and with --empty.
        for (seen, reported, expected) in [
            (Some(Data), None, [None, Some(Objection::HasData)]),
            (Some(Empty), None, [Some(Objection::Empty), None]),
            (Some(Absent), None, [Some(Objection::Absent), None]),
            (Some(Empty), Some(Absent), [Some(Objection::Empty), None]),
            (Some(Data), Some(Absent), [Some(Objection::Outdated); 2]),
            (Some(Empty), Some(Data), [Some(Objection::Outdated); 2]),
            (None, None, [Some(Objection::Unreadable); 2]),
            (None, Some(Data), [None; 2]),
        ] {
            assert_eq!([false, true].map(|empty| objection(seen, reported, empty)), expected, "{seen:?} {reported:?}");
        }
    }
}
