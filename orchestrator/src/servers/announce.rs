//! Each server announces its addresses, version and sealing key ids, and the leader records them in State.

use proto::id::ServerId;
use proto::v1;
use proto::v1::servers_client::ServersClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status};

use super::whereabouts::Whereabouts;
use crate::access::{CallContext, Caller};
use crate::engine::model::ServerInfo;
use crate::engine::{Command, Outcome};
use crate::raft::{Applied, Leadership, Peers, ProposeError, RaftHandle};

/// Retry delay for an announcement.
const AGAIN: Duration = Duration::from_millis(300);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Maximum bytes per string field of an announcement.
const TEXT_MAX: usize = 256;
/// Maximum key ids per announcement.
const KEYS_MAX: usize = 16;

/// On the leader: validates another server's announcement and proposes it.
pub(super) async fn take(
    raft: &RaftHandle,
    whereabouts: &Whereabouts,
    request: Request<v1::AnnounceRequest>,
) -> Result<v1::AnnounceResponse, Status> {
    let call = CallContext::of(request.extensions())?;
    let request = request.into_inner();
    let id: ServerId = request.id.parse().map_err(|e| Status::invalid_argument(format!("id: {e}")))?;
    if *call.caller() != Caller::Server(id) {
        return Err(Status::permission_denied(format!(
            "only server {id} may announce its own details, but the request came with a different certificate"
        )));
    }
    let texts = [&request.hostname, &request.peers, &request.operators, &request.program];
    if texts.into_iter().chain(&request.sealing_keys).any(|text| text.len() > TEXT_MAX) {
        return Err(Status::invalid_argument(format!(
            "the server reported a value longer than {TEXT_MAX} bytes; check its host name and addresses"
        )));
    }
    if request.sealing_keys.len() > KEYS_MAX {
        return Err(Status::invalid_argument(format!(
            "the server reported more than {KEYS_MAX} sealing keys; this is a bug in Wherry"
        )));
    }
    let recorded = raft.state().borrow().server(id).map(|server| server.info.peers.clone()).unwrap_or_default();
    if whereabouts.is_still_at(id, &recorded, &request.peers).await {
        return Err(Status::failed_precondition(format!(
            "server {id} still answers at {recorded}, so the host at {} may be a clone of it",
            request.peers
        )));
    }
    let info = ServerInfo {
        id,
        hostname: request.hostname,
        peers: request.peers,
        operators: request.operators,
        understands: request.understands,
        program: request.program,
        sealing_keys: request.sealing_keys,
    };
    match raft.propose(None, Command::PutServer { info }).await {
        Ok(Applied { outcome: Outcome::Rejected(why), .. }) => Err(Status::failed_precondition(why.to_string())),
        Ok(_) => Ok(v1::AnnounceResponse {}),
        Err(error @ ProposeError::NotLeader { .. }) => Err(crate::not_leader::not_leading(&error)),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

/// Keeps this server's entry in State up to date, until stopped. `known` are the servers to contact while no leader is
/// known; `keys` are the ids of the sealing keys on disk.
pub async fn announce(
    raft: RaftHandle,
    peers: Arc<Peers>,
    mut info: ServerInfo,
    known: Vec<String>,
    whereabouts: Whereabouts,
    mut keys: watch::Receiver<Vec<String>>,
    stop: CancellationToken,
) {
    let mut states = raft.state();
    let mut leadership = raft.leadership();
    let mut last_problem = String::new();
    loop {
        let state = states.borrow_and_update().clone();
        info.sealing_keys = keys.borrow_and_update().clone();
        let leads = leadership.borrow_and_update().clone();
        // A server that the others expect elsewhere gets no entries, so its own State and leader are out of date.
        let unconvinced = if leads.leading().is_some() { Vec::new() } else { whereabouts.unconvinced() };
        let is_known = unconvinced.is_empty() && state.server(info.id).is_some_and(|server| server.info == info);
        if !is_known {
            let said = match unconvinced.is_empty() {
                true => say(&raft, &peers, &info, &leads, &known).await,
                false => say(&raft, &peers, &info, &Leadership::Following { leader: None }, &unconvinced).await,
            };
            match said {
                Ok(()) => last_problem.clear(),
                Err(problem) if problem != last_problem => {
                    tracing::warn!(problem, "cannot register this server with the leader; retrying");
                    last_problem = problem;
                }
                Err(_) => {}
            }
        }
        let again = async {
            if is_known {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(AGAIN).await;
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = again => {}
            () = whereabouts.doubted(), if is_known => {}
            changed = states.changed(), if is_known => if changed.is_err() { return },
            changed = keys.changed() => if changed.is_err() { return },
        }
    }
}

async fn say(
    raft: &RaftHandle,
    peers: &Peers,
    info: &ServerInfo,
    leads: &Leadership,
    known: &[String],
) -> Result<(), String> {
    let addresses: Vec<&str> = match leads {
        Leadership::Leading(_) => {
            return match raft.propose(None, Command::PutServer { info: info.clone() }).await {
                Ok(Applied { outcome: Outcome::Rejected(why), .. }) => Err(why.to_string()),
                Ok(_) => Ok(()),
                Err(error) => Err(error.to_string()),
            };
        }
        Leadership::Following { leader: Some(leader) } if !leader.address.is_empty() => vec![&leader.address],
        Leadership::Following { .. } => known.iter().map(String::as_str).collect(),
    };
    let mut problems = Vec::new();
    for address in addresses {
        match ask(peers, address, info).await {
            Ok(()) => return Ok(()),
            Err(problem) => problems.push(format!("{address}: {problem}")),
        }
    }
    Err(problems.join("; "))
}

async fn ask(peers: &Peers, address: &str, info: &ServerInfo) -> Result<(), String> {
    let mut client = ServersClient::new(peers.calls(address)?);
    let request = v1::AnnounceRequest {
        id: info.id.to_string(),
        hostname: info.hostname.clone(),
        peers: info.peers.clone(),
        operators: info.operators.clone(),
        understands: info.understands,
        program: info.program.clone(),
        sealing_keys: info.sealing_keys.clone(),
    };
    match tokio::time::timeout(ANSWER_WITHIN, client.announce(request)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) if status.code() == Code::Unauthenticated => Err(format!(
            "{}; this server is no longer a member of the cluster. If it was removed on purpose, stop it",
            status.message()
        )),
        Ok(Err(status)) => Err(proto::peer::explain_status(&status)),
        Err(_) => Err(format!("no response within {} s", ANSWER_WITHIN.as_secs())),
    }
}
