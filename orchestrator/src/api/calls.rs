//! Answers `History.GetCalls` from the leader's memory, and changes the settings for counting and egress.

use proto::egress::EgressException;
use proto::v1;
use std::collections::BTreeSet;
use tonic::Status;

use crate::engine::State;
use crate::engine::load::{CallEdge, CallMap};
use crate::engine::model::calls::NetworkChange;
use crate::explain::calls;

pub(super) fn view(state: &State, map: CallMap) -> v1::GetCallsResponse {
    let edge = |CallEdge { caller, destination, counts, idle_ms, failure }: CallEdge| {
        let failing = state.service(&caller).zip(failure.as_ref());
        let (cause, next) = failing.map(|(service, call)| calls::describe(state, service, call)).unwrap_or_default();
        v1::CallEdge {
            caller: Some((&caller).into()),
            destination: Some((&destination).into()),
            counts: Some((&counts).into()),
            idle_ms,
            problem: failure.map(|call| call.problem.word().to_owned()).unwrap_or_default(),
            cause,
            next,
        }
    };
    v1::GetCallsResponse {
        calls: map.edges.into_iter().map(edge).collect(),
        period_ms: map.period_ms,
        is_counted: state.counts_calls(),
        crowded: map.crowded.iter().map(Into::into).collect(),
        uncounted_nodes: calls::old_nodes(state),
        failing_nodes: map.failing_nodes.into_iter().map(|node| state.node_name(node)).collect(),
    }
}

/// `None` if the request changes none of these settings.
pub(super) fn change(request: &v1::ConfigureClusterRequest) -> Result<Option<NetworkChange>, Status> {
    let parse = |field: &str, texts: &[String]| {
        let parsed = texts.iter().map(|text| text.parse::<EgressException>());
        parsed.collect::<Result<BTreeSet<_>, _>>().map_err(|why| Status::invalid_argument(format!("{field}: {why}")))
    };
    let change = NetworkChange {
        count_calls: request.count_calls,
        restrict_egress: request.restrict_egress,
        allow: parse("allow_egress", &request.allow_egress)?,
        disallow: parse("disallow_egress", &request.disallow_egress)?,
    };
    Ok((change != NetworkChange::default()).then_some(change))
}
