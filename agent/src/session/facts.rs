//! The inputs of the node's fingerprint that can change while the agent runs, and when to read them again.

use agent_dataplane::network::changes::NetworkChanges;

use super::Session;
use crate::fingerprint::{Advertised, address_towards, other_addresses};
use crate::link::Link;
use crate::runtime::EngineInfo;

pub(super) type Facts = (Option<EngineInfo>, Advertised);

impl Session {
    pub(super) fn facts(&self) -> Facts {
        let advertised = self.advertised.borrow().clone();
        let address = advertised.address.or_else(|| address_towards(&self.servers));
        let (is_server_host, routes) = (!matches!(self.link, Link::Remote(_)), proto::host_routes::beyond_containers());
        let other_addresses = other_addresses(address);
        (
            self.view.borrow().engine.clone(),
            Advertised { address, is_server_host, routes, other_addresses, ..advertised },
        )
    }
}

/// Listing the host's interfaces would be most of the work of a heartbeat.
#[derive(Debug, Default)]
pub(super) struct FactsWatch {
    network: NetworkChanges,
    /// All else that `Session::facts` depends on.
    inputs: Option<(Option<EngineInfo>, Advertised, Vec<String>)>,
}

impl FactsWatch {
    /// `None` if the facts cannot have changed since the last call.
    pub(super) fn reread(&mut self, session: &Session) -> Option<Facts> {
        let (engine, advertised) = (session.view.borrow().engine.clone(), session.advertised.borrow().clone());
        let before = self.inputs.replace((engine, advertised, session.servers.clone()));
        (self.network.take() || before != self.inputs).then(|| session.facts())
    }
}
