//! Restricts the egress of build steps for as long as a Git source has the slot, and finds out what they were refused.
//!
//! Steps run on Docker's default bridge, but are no containers. The containers on that bridge stay free, and so
//! does all that was on it before the build, such as a network card or a virtual machine.
//! An agent that stops during a build leaves the rules, and removes them at its next start.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::network::egress::RestrictedBuilds;
use agent_dataplane::network::namespace;
use proto::endpoint::EndpointTable;
use proto::id::NodeId;
use shipping::engine::Engine;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::Turn;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The steps of a cancelled build live on for a moment. Those of somebody else's build may stay for long.
const STEPS_END_WITHIN: Duration = Duration::from_secs(30);

/// First an empty list, once the rules are in place. Then the destinations that were blocked, or why the restriction has
/// failed. Dropping it ends the restriction, and then the turn.
pub type Blocked = mpsc::Receiver<io::Result<Vec<String>>>;

struct Restriction {
    engine: Engine,
    bridge: String,
    tables: watch::Receiver<Arc<EndpointTable>>,
    /// The port and the address of each container, by the id of its endpoint, which changes with each start.
    ports: BTreeMap<String, (String, String)>,
    earlier_ports: BTreeSet<String>,
}

pub fn restrict(node: NodeId, engine: Engine, tables: watch::Receiver<Arc<EndpointTable>>, turn: Turn) -> Blocked {
    let (sender, blocked) = mpsc::channel(1);
    tokio::spawn(async move {
        match engine.default_bridge().await {
            Ok(Some(bridge)) => {
                let (ports, earlier_ports) = Default::default();
                let restriction = Restriction { engine, bridge: bridge.interface, tables, ports, earlier_ports };
                Box::pin(restriction.hold(node, &sender)).await;
            }
            // Without a default bridge, steps have no network.
            other => drop(sender.send(other.map(|_| Vec::new()).map_err(io::Error::other)).await),
        }
        sender.closed().await;
        drop(turn);
    });
    blocked
}

impl Restriction {
    async fn hold(mut self, node: NodeId, sender: &mpsc::Sender<io::Result<Vec<String>>>) {
        if let Err(error) = self.keep_up(node, sender).await {
            let _ = sender.send(Err(error)).await;
        }
        let _ = timeout(STEPS_END_WITHIN, self.until_steps_have_ended()).await;
        if let Ok(Err(error)) = spawn_blocking(move || RestrictedBuilds::remove(node)).await {
            tracing::warn!(%error, "cannot remove the rules that restrict builds");
        }
    }

    /// Returns when nobody listens any more. It fails if another program has removed the rules.
    async fn keep_up(&mut self, node: NodeId, sender: &mpsc::Sender<io::Result<Vec<String>>>) -> io::Result<()> {
        let bridge = self.bridge.clone();
        self.earlier_ports = spawn_blocking(move || RestrictedBuilds::ports(&bridge)).await??;
        let (exempt, bridge, table) = (self.exempt().await, self.bridge.clone(), self.tables.borrow().clone());
        let mut rules = spawn_blocking(move || RestrictedBuilds::load(node, &bridge, &table, &exempt)).await??;
        let (mut told, mut news) = (BTreeSet::new(), Vec::new());
        while sender.send(Ok(news)).await.is_ok() {
            sleep(LOOK_EVERY).await;
            let (exempt, table) = (self.exempt().await, self.tables.borrow().clone());
            let blocked;
            (blocked, rules) = spawn_blocking(move || (rules.update(&table, &exempt), rules)).await?;
            // A container that has just started was not exempt yet.
            let of_steps = blocked?
                .into_iter()
                .filter(|flow| told.insert(*flow) && self.ports.values().all(|(_, at)| *at != flow.caller.to_string()));
            news = of_steps.map(|flow| format!("{}:{}", flow.address, flow.port)).collect();
        }
        Ok(())
    }

    async fn until_steps_have_ended(&mut self) {
        loop {
            let (exempt, bridge) = (self.exempt().await, self.bridge.clone());
            if let Ok(Ok(ports)) = spawn_blocking(move || RestrictedBuilds::ports(&bridge)).await
                && ports.is_subset(&exempt)
            {
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// While Docker does not answer, the known containers stay exempt.
    async fn exempt(&mut self) -> BTreeSet<String> {
        if let Ok(Some(listed)) = self.engine.default_bridge().await {
            self.ports.retain(|endpoint, _| listed.endpoints.contains_key(endpoint));
            for (endpoint, (id, address)) in listed.endpoints {
                if !self.ports.contains_key(&endpoint)
                    && let Ok(pid) = self.engine.pid_of(&id).await
                    && let bridge = self.bridge.clone()
                    && let Ok(Ok(port)) = spawn_blocking(move || namespace::port_of(pid, &bridge)).await
                {
                    self.ports.insert(endpoint, (port, address));
                }
            }
        }
        self.ports.values().map(|(port, _)| port).chain(&self.earlier_ports).cloned().collect()
    }
}
