//! `CheckHostPaths`: asks the nodes for the files that a spec mounts. `engine::placement::host_paths` decides whom to ask.

use futures_util::{StreamExt, stream};
use proto::convert::required;
use proto::id::NodeId;
use proto::needs::Grants;
use proto::spec::ProjectSpec;
use proto::streams::{Action, Output};
use proto::v1;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::Status;

use super::Api;
use super::changes::invalid;
use crate::access::CallContext;
use crate::engine::State;
use crate::engine::placement::host_paths::{HostPathCheck, PathsByNode};

/// For all nodes together, so that a silent one delays an apply only this long.
const ANSWERS_WITHIN: Duration = Duration::from_secs(4);
const NODES_AT_ONCE: usize = 16;
/// The open questions of all calls. They must not use up the streams that the server needs for its own work.
static ASKING: Semaphore = Semaphore::const_new(2 * NODES_AT_ONCE);

impl Api {
    pub(super) async fn missing_host_paths(
        &self,
        call: &CallContext,
        mut project: Option<v1::ProjectSpec>,
        assumed: Grants,
    ) -> Result<v1::CheckHostPathsResponse, Status> {
        project.iter_mut().for_each(|project| drop(super::spec::fill_defaults(project)));
        let spec: ProjectSpec = required("project", project).map_err(invalid)?;
        let state = self.present();
        let mut granted = state.granted(&spec.name).clone();
        // Otherwise a deployer could probe paths that the project may not mount.
        granted.extend(assumed.into_iter().filter(|_| call.caller().is_admin()));
        let check = HostPathCheck::of(&state, &spec, &granted);
        let asked = stream::iter(check.questions()).map(|(node, paths)| self.absent_on(&state, node, paths));
        let answers = asked.buffer_unordered(NODES_AT_ONCE).take_until(tokio::time::sleep(ANSWERS_WITHIN));
        let absent: PathsByNode = answers.boxed().collect().await;
        let missing = check.missing(&absent).into_iter().map(|one| v1::MissingHostPath {
            service: one.service.to_string(),
            path: one.path,
            node: state.node_name(one.node),
            blocks: one.blocks,
        });
        Ok(v1::CheckHostPathsResponse { missing: missing.collect() })
    }

    async fn absent_on(&self, state: &State, id: NodeId, paths: BTreeSet<String>) -> (NodeId, BTreeSet<String>) {
        let _turn = ASKING.acquire().await;
        let request = v1::MeasureDataRequest { names: paths.into_iter().collect(), skip_sizes: true };
        let Some(node) = state.node(id) else { return (id, BTreeSet::new()) };
        match self.ask_node(node, Action::MeasureData(request)).await {
            Ok(Output::DataSizes(answer)) => (id, answer.absent_paths.into_iter().collect()),
            _ => (id, BTreeSet::new()),
        }
    }
}
