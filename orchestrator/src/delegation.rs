//! Keeps State's copy of the zone's delegation up to date while this server leads. `crate::explain::zone` judges it.
//!
//! Without a zone nothing is asked, and an unchanged delegation writes nothing. A lookup that fails changes nothing.

use std::time::Duration;

use proto::finding::Level;
use proto::route::is_local_name;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::engine::model::gateway::{GatewayChange, NAME_SERVER_ADDRESSES_MAX};
use crate::engine::{Command, State};
use crate::explain::zone::of_delegation;
use crate::http_client::Failure;
use crate::raft::RaftHandle;
use crate::{dns_lookup, leading};

const CHECK_EVERY: Duration = Duration::from_secs(600);
/// While somebody is probably editing the records.
const CHECK_FAULTY_EVERY: Duration = Duration::from_secs(30);
/// For a call of the API, whose client waits 10 s.
const REFRESH_WITHIN: Duration = Duration::from_secs(5);

pub async fn run(raft: RaftHandle, stop: CancellationToken) {
    leading::in_each_term(&raft, stop, || lead(&raft)).await;
}

/// A local name has no public parent. The local network's resolver forwards it instead.
fn delegated_zone(state: &State) -> Option<&String> {
    state.gateway().settings.zone.as_ref().filter(|zone| !is_local_name(zone))
}

async fn lead(raft: &RaftHandle) {
    let mut states = raft.state();
    while states.wait_for(|state| delegated_zone(state).is_some()).await.is_ok() {
        let zone = delegated_zone(&states.borrow()).cloned();
        if let Err(error) = check(raft).await {
            tracing::debug!(%error, "cannot check the delegation of the zone");
        }
        let findings = of_delegation(&states.borrow());
        let is_sound = !findings.is_empty() && findings.iter().all(|finding| finding.level == Level::Ok);
        let changed = async { states.wait_for(|state| delegated_zone(state) != zone.as_ref()).await.is_ok() };
        let _ = timeout(if is_sound { CHECK_EVERY } else { CHECK_FAULTY_EVERY }, changed).await;
    }
}

/// Asks the parent zone now. State has the answer when this returns.
pub async fn refresh(raft: &RaftHandle) -> Result<(), Failure> {
    let late = |_| Err(format!("DNS did not answer within {} s", REFRESH_WITHIN.as_secs()).into());
    timeout(REFRESH_WITHIN, Box::pin(check(raft))).await.unwrap_or_else(late)
}

async fn check(raft: &RaftHandle) -> Result<(), Failure> {
    let Some(zone) = delegated_zone(&raft.state().borrow()).cloned() else { return Ok(()) };
    let mut name_servers = Box::pin(dns_lookup::delegation(&zone)).await?;
    name_servers.iter_mut().for_each(|server| server.addresses.truncate(NAME_SERVER_ADDRESSES_MAX));
    let is_known = raft.state().borrow().gateway().delegation.as_ref() == Some(&name_servers);
    if !is_known {
        let change = GatewayChange::SetDelegation { zone, name_servers };
        leading::commit(raft, Command::ChangeGateway { change }).await.map_err(|status| status.message().to_owned())?;
    }
    Ok(())
}
