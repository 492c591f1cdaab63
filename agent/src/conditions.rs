//! Combines what the worker, the data plane and the self-test report into the node's conditions.

use agent_dataplane::network::port_holder;
use agent_dataplane::protocol::DataplaneStatus;
use agent_dataplane::publish::publish;
use proto::node::{ClosedPort, NodeConditions};
use tokio::sync::watch;

use crate::export::Statuses;
use crate::host_checks::HostProblems;
use crate::replication::Reports;
use crate::view::View;

/// Publishes the conditions whenever a source changes, until all sources end.
pub(crate) async fn keep(
    mut view: watch::Receiver<View>,
    mut dataplane: watch::Receiver<Option<DataplaneStatus>>,
    mut firewall_problem: watch::Receiver<String>,
    mut host: watch::Receiver<HostProblems>,
    mut shutting_down: watch::Receiver<bool>,
    mut closed_ports: watch::Receiver<Vec<ClosedPort>>,
    (mut exports, mut sync): (watch::Receiver<Statuses>, watch::Receiver<Reports>),
    conditions: watch::Sender<NodeConditions>,
) {
    let first_of = |one: String, other: String| if one.is_empty() { other } else { one };
    let (mut reported, mut gateway_problem) = (String::new(), String::new());
    loop {
        let of_worker = view.borrow_and_update().conditions.clone();
        let status = dataplane.borrow_and_update().clone().unwrap_or_default();
        let of_host = host.borrow_and_update().clone();
        if reported != status.gateway_problem {
            reported.clone_from(&status.gateway_problem);
            let named = tokio::task::spawn_blocking(move || port_holder::named(&status.gateway_problem)).await;
            gateway_problem = named.unwrap_or_else(|_| reported.clone());
        }
        let engine_problem = match of_host.out_of_memory {
            true => "the host ran out of memory; `ctl top` shows what takes it".to_owned(),
            false => first_of(of_worker.engine_problem, of_host.engine),
        };
        let now = NodeConditions {
            dataplane_failed: engine_problem.is_empty() && !status.failure.is_empty(),
            engine_problem: first_of(engine_problem, status.failure),
            out_of_memory: of_host.out_of_memory,
            disk_problem: of_host.disk,
            disk_warning: of_host.disk_warning,
            closed_ports: closed_ports.borrow_and_update().clone(),
            exports: exports.borrow_and_update().clone(),
            sync: sync.borrow_and_update().clone(),
            certificate_problem: of_host.certificate,
            network_problem: first_of(firewall_problem.borrow_and_update().clone(), status.warning),
            network_repair: status.repair,
            gateway_problem: gateway_problem.clone(),
            forwards: status.forwards,
            registrations: status.registrations,
            shutting_down: *shutting_down.borrow_and_update(),
            ..of_worker
        };
        publish(&conditions, now);
        tokio::select! {
            Ok(()) = view.changed() => {}
            Ok(()) = dataplane.changed() => {}
            Ok(()) = host.changed() => {}
            Ok(()) = firewall_problem.changed() => {}
            Ok(()) = shutting_down.changed() => {}
            Ok(()) = closed_ports.changed() => {}
            Ok(()) = exports.changed() => {}
            Ok(()) = sync.changed() => {}
            else => return,
        }
    }
}
