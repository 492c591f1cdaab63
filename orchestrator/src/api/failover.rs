//! Handlers for hosts that come and go: drains, rebalancing, the brake, the cluster's settings, volumes.

use proto::id::NodeId;
use proto::v1;
use tonic::Status;

use super::nodes::named;
use super::{Api, changes};
use crate::access::CallContext;
use crate::engine::model::ClusterSettings;
use crate::engine::model::deleted::SetAsideChange;
use crate::engine::model::images::ImageChange;
use crate::engine::networking::zone;
use crate::engine::placement::rebalance;
use crate::engine::{Command, State};
use crate::explain::drain::{Forecast, forecast};
use crate::explain::zone::drain_warning;

impl Api {
    pub(super) async fn node_called(&self, name: &str) -> Result<NodeId, Status> {
        self.read_barrier().await?;
        named(&self.present(), name)
    }

    pub(super) async fn drain(
        &self,
        call: &CallContext,
        request: v1::DrainNodeRequest,
    ) -> Result<v1::MovesResponse, Status> {
        let node = self.node_called(&request.node).await?;
        if !request.dry_run {
            self.change(call, request.request, Command::DrainNode { node, draining: !request.activate }).await?;
        }
        let state = self.present();
        if request.activate {
            return Ok(v1::MovesResponse::default());
        }
        Ok(v1::MovesResponse {
            cached_for_ms: state.node(node).map_or(0, |node| zone::cached_for_ms(&state, node, self.clock.wall())),
            warnings: drain_warning(&state, node).into_iter().collect(),
            ..view(&state, forecast(&state, node))
        })
    }

    pub(super) async fn spread(
        &self,
        call: &CallContext,
        request: v1::RebalanceRequest,
    ) -> Result<v1::MovesResponse, Status> {
        let state = self.fresh_state().await?;
        let moves = rebalance::plan(&state, None);
        if !request.dry_run {
            self.change(call, request.request, Command::Rebalance { moves: moves.clone() }).await?;
        }
        let begun = state.tasks().filter(|task| task.is_wanted()).filter_map(|task| Some((task.id, task.move_to?)));
        let all =
            begun.chain(moves).map(|(task, to)| Forecast { task, to: Some(to), stays: false, note: String::new() });
        Ok(view(&state, all.collect()))
    }

    pub(super) async fn release_brake(
        &self,
        call: &CallContext,
        request: v1::ConfirmLostRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let node = self.node_called(&request.node).await?;
        changes::changed(&self.change(call, request.request, Command::ConfirmLost { node }).await?)
    }

    pub(super) async fn configure(
        &self,
        call: &CallContext,
        request: v1::ConfigureClusterRequest,
    ) -> Result<v1::ClusterSettings, Status> {
        let network = super::calls::change(&request)?;
        let v1::ConfigureClusterRequest {
            mut request,
            lost_after_ms,
            auto_rebalance,
            image_checks,
            keep_deleted_ms,
            ..
        } = request;
        if let Some(keep_deleted_ms) = keep_deleted_ms {
            if self.place.dev {
                return Err(Status::failed_precondition("a dev cluster keeps no deleted volumes"));
            }
            self.change(call, None, Command::ChangeSetAside { change: SetAsideChange::Configure { keep_deleted_ms } })
                .await?;
        }
        if lost_after_ms.is_some() || auto_rebalance.is_some() {
            self.change(call, request.take(), Command::ConfigureCluster { lost_after_ms, auto_rebalance }).await?;
        }
        if let Some(change) = network {
            self.change(call, request, Command::ConfigureNetwork { change: Box::new(change) }).await?;
        }
        if let Some(checks) = image_checks {
            // A request id covers one command, and repeating this one does no harm.
            self.change(call, None, ImageChange::Configure { checks }.into()).await?;
        }
        let state = self.fresh_state().await?;
        let ClusterSettings { lost_after_ms, auto_rebalance, image_checks, .. } = state.settings();
        let keep_deleted_ms = state.keep_deleted_ms().map(|ms| if self.place.dev { 0 } else { ms });
        let (network, has_calls) = (state.network_settings(), state.version() >= proto::compat::versions::CALLS);
        let by_default = (has_calls && state.unrestricted_by_age().next().is_none()).then_some(true);
        Ok(v1::ClusterSettings {
            lost_after_ms,
            auto_rebalance,
            image_checks,
            keep_deleted_ms,
            count_calls: has_calls.then(|| state.counts_calls()),
            restrict_egress: network.restrict_egress.or(by_default),
            allowed_egress: network.exceptions.iter().map(ToString::to_string).collect(),
        })
    }
}

fn view(state: &State, forecasts: Vec<Forecast>) -> v1::MovesResponse {
    let moves = forecasts.into_iter().filter_map(|Forecast { task, to, stays, note }| {
        let task = state.task(task)?;
        let (from, to) = (state.node_name(task.node), to.map(|to| state.node_name(to)).unwrap_or_default());
        Some(v1::TaskMove {
            task: task.id.0,
            service: Some((&task.service).into()),
            slot: task.slot.0,
            from,
            to,
            stays,
            note,
        })
    });
    v1::MovesResponse { moves: moves.collect(), ..Default::default() }
}
