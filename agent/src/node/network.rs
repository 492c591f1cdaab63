//! Connects the tasks that turn assignments and endpoints into a plan, and keep the data plane on that plan.
//!
//! ```text
//! assignments, view ---> containers -- interfaces ---+
//! endpoints -----------> certificates ---------------+
//! assignments, view, endpoints ----------------------+--> planner -- plans -+-> data plane --> status
//! endpoints -----------> key_rotation --> advertised                        +-> self_test ---> firewall_problem
//! ```

use std::sync::Arc;

use agent_dataplane::network::connections::Connections;
use agent_dataplane::network::wireguard::keys::Keys;
use agent_dataplane::protocol::{DataplaneDir, DataplaneStatus};
use agent_dataplane::sockets::Sockets;
use agent_dataplane::{client, server};
use proto::load::LoadReport;
use tokio::sync::{mpsc, watch};

use super::tasks::Tasks;
use super::{Mode, Node};
use crate::calls::CallReporter;
use crate::config::{AgentError, Config};
use crate::dataplane::gate::NetworkGate;
use crate::dataplane::{certificates, containers, key_rotation, planner};
use crate::fingerprint::Advertised;
use crate::load::{LoadReporter, REPORTS_WAITING};
use crate::self_test;

/// What the network's tasks tell the rest of the agent.
pub(super) struct Network {
    pub(super) status: watch::Receiver<Option<DataplaneStatus>>,
    pub(super) firewall_problem: watch::Receiver<String>,
    pub(super) advertised: watch::Receiver<Advertised>,
    pub(super) connections: Connections,
    pub(super) gate: NetworkGate,
    pub(super) load: mpsc::Receiver<LoadReport>,
    pub(super) load_sender: mpsc::Sender<LoadReport>,
}

pub(super) fn start(node: &Node, config: &Config, tasks: &mut Tasks) -> Result<Network, AgentError> {
    let (sets, views, endpoints) = (|| node.sets.clone(), || node.views.clone(), || node.endpoints.clone());
    let (interfaces_tx, interfaces) = watch::channel(None);
    let (pems_tx, pems) = watch::channel(Default::default());
    let (plans_tx, plans) = watch::channel(None);
    let (status_tx, status) = watch::channel(agent_dataplane::discovery::saved_status(&config.data_dir));
    let (firewall_problem_tx, firewall_problem) = watch::channel(String::new());
    let (advertised_tx, advertised) = watch::channel(config.advertised.clone());
    let (reports, load) = mpsc::channel(REPORTS_WAITING);
    let (connections, mut gate) = (Connections::default(), NetworkGate::default());

    tasks.spawn(
        "network planner",
        planner::run(sets(), endpoints(), views(), interfaces, pems, config.shutdown.clone(), plans_tx),
    );
    if node.mode == Mode::Embedded {
        tasks.spawn_graceful("data plane", |stop| server::serve(plans, status_tx, None, Sockets::default(), stop));
    } else {
        let dir = DataplaneDir::open(&config.data_dir).map_err(AgentError::Dataplane)?;
        gate = NetworkGate(Some(status.clone()));
        tasks.spawn("certificate fetcher", certificates::fetch(endpoints(), Arc::clone(&node.blobs), pems_tx));
        tasks.spawn("key rotation", key_rotation::start(Keys::in_dir(dir.path()), node.id, endpoints(), advertised_tx));
        tasks.spawn("data plane client", client::run(dir, plans.clone(), status_tx));
        tasks.spawn("namespace setup", containers::set_up(sets(), views(), endpoints(), status.clone(), interfaces_tx));
        tasks.spawn("drain watcher", containers::watch_clients(sets(), views(), connections.clone()));
        let reporter = LoadReporter {
            data_dir: config.data_dir.clone(),
            tables: endpoints(),
            views: views(),
            reports: reports.clone(),
        };
        tasks.spawn("load reporter", reporter.run(status.clone()));
        let (data_dir, reports) = (config.data_dir.clone(), reports.clone());
        tasks.spawn("call reporter", CallReporter { data_dir, plans: plans.clone(), views: views(), reports }.run());
        tasks.spawn("firewall test", self_test::run(plans, firewall_problem_tx));
    }
    Ok(Network { status, firewall_problem, advertised, connections, gate, load, load_sender: reports })
}
