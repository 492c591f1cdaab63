//! The client side of enrolment: joining with a token, and renewing a certificate.

use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use zeroize::Zeroizing;

use super::dial::{Remote, Trust, explain_status};
use super::identity_file::{IdentityFileError, Issued, StoredIdentity};
use super::key::{PrivateKey, enrolment_proof};
use crate::id::ClusterId;
use crate::join_token::JoinToken;
use crate::v1;
use crate::v1::enrolment_client::EnrolmentClient;

/// Longest that one call may take once it is connected.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Why enrolment or renewal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnrolError {
    /// No server could handle the call; a retry may succeed.
    #[error("the cluster at {servers} is unavailable: {cause}")]
    Unreachable { servers: String, cause: String },
    /// The server rejected the request; retrying will not help.
    #[error("{0}")]
    Refused(String),
    /// The response is invalid.
    #[error("{0}")]
    Answer(String),
}

// === impl EnrolError ===

impl EnrolError {
    /// Whether a retry may succeed.
    pub fn may_pass(&self) -> bool {
        matches!(self, EnrolError::Unreachable { .. })
    }

    fn of(remote: &Remote, status: &Status) -> EnrolError {
        let cause = explain_status(status);
        match status.code() {
            Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument | Code::Unimplemented => {
                EnrolError::Refused(cause)
            }
            _ => EnrolError::Unreachable { servers: remote.shown(), cause },
        }
    }
}

type Client = EnrolmentClient<Channel>;

fn client(remote: &Arc<Remote>) -> Client {
    // The URI is not used: the connector knows the addresses.
    EnrolmentClient::new(remote.channel(Endpoint::from_static("http://server.wherry")))
}

/// Enrols with a join token. `node` is an agent's id, or empty for an operator. Save `key` to disk first, because a
/// retry after a lost response must use the same key.
pub async fn enrol(
    servers: Vec<String>,
    token: &JoinToken,
    key: &PrivateKey,
    node: &str,
) -> Result<StoredIdentity, EnrolError> {
    enrolled(servers, token, key, node, false).await.map(|(kept, _)| kept)
}

/// Enrols a node whose directory comes from another machine. The token stays unused if that node is still a member.
pub async fn enrol_copy(
    servers: Vec<String>,
    token: &JoinToken,
    key: &PrivateKey,
    node: &str,
) -> Result<StoredIdentity, EnrolError> {
    enrolled(servers, token, key, node, true).await.map(|(kept, _)| kept)
}

/// Enrols a server with the given id. Also returns the cluster's sealing keys, the current one first.
pub async fn enrol_server(
    servers: Vec<String>,
    token: &JoinToken,
    key: &PrivateKey,
    id: &str,
) -> Result<(StoredIdentity, Vec<Zeroizing<Vec<u8>>>), EnrolError> {
    enrolled(servers, token, key, id, false).await
}

async fn enrolled(
    servers: Vec<String>,
    token: &JoinToken,
    key: &PrivateKey,
    node: &str,
    may_be_clone: bool,
) -> Result<(StoredIdentity, Vec<Zeroizing<Vec<u8>>>), EnrolError> {
    let remote = Arc::new(Remote::new(servers.clone(), token.cluster, Trust::Pin(token.pin), None));
    let kind = token.kind.as_str();
    let asked = v1::EnrolRequest {
        token: token.id,
        secret: token.secret.to_vec(),
        kind: kind.to_owned(),
        node: node.to_owned(),
        public_key: key.public(),
        proof: enrolment_proof(key, token.cluster, token.id, kind, node),
        may_be_clone,
    };
    let began = now_ms();
    let call = |mut client: Client| {
        let asked = asked.clone();
        async move { client.enrol(asked).await }
    };
    let mut answer = call_with_failover(&remote, call).await?;
    let first = std::mem::take(&mut answer.sealing_key);
    let others = std::mem::take(&mut answer.more_sealing_keys);
    let sealing_keys: Vec<Zeroizing<Vec<u8>>> =
        std::iter::once(first).chain(others).filter(|key| !key.is_empty()).map(Zeroizing::new).collect();
    let pinned: [u8; 32] = Sha256::digest(&answer.authority).into();
    if pinned != token.pin {
        return Err(EnrolError::Answer(
            "the server's CA certificate does not match the join token; check that \
            the address and the token belong to the same cluster"
                .to_owned(),
        ));
    }
    let issued = issued(answer, token.cluster, token.id, began)?;
    Ok((StoredIdentity::new(servers, key, &issued), sealing_keys))
}

/// Requests a new certificate for a stored identity.
pub async fn renew(kept: &StoredIdentity, remote: &Arc<Remote>) -> Result<StoredIdentity, EnrolError> {
    let wrong = |e: IdentityFileError| EnrolError::Answer(e.to_string());
    let began = now_ms();
    let call = |mut client: Client| async move { client.renew(v1::RenewRequest {}).await };
    let answer = call_with_failover(remote, call).await?;
    let issued = issued(answer, kept.cluster().map_err(wrong)?, kept.token(), began)?;
    if issued.subject != kept.subject().map_err(wrong)? {
        return Err(EnrolError::Answer(format!(
            "the certificate was issued for a different identity, {}; this is a bug in the server",
            issued.subject
        )));
    }
    Ok(kept.renewed(&issued))
}

/// Makes the call, failing over to the next server if one is unavailable, was removed, or knows no leader.
async fn call_with_failover<F>(
    remote: &Arc<Remote>,
    call: impl Fn(Client) -> F,
) -> Result<v1::EnrolResponse, EnrolError>
where
    F: Future<Output = Result<tonic::Response<v1::EnrolResponse>, Status>>,
{
    let mut left = remote.addresses().len();
    loop {
        let turn = remote.turn();
        let status = match tokio::time::timeout(remote.connect_within() + ANSWER_WITHIN, call(client(remote))).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => status,
            Err(_) => Status::unavailable("the request timed out"),
        };
        left = left.saturating_sub(1);
        if left == 0 || !matches!(status.code(), Code::Unavailable | Code::Unauthenticated) {
            return Err(EnrolError::of(remote, &status));
        }
        remote.pass_over(turn);
    }
}

/// Converts the response, expressing the validity period on this host's clock so that clock skew does not matter.
/// A clock that is far behind is not used: once it is corrected, the certificate would seem to have expired.
fn issued(answer: v1::EnrolResponse, cluster: ClusterId, token: u64, began_ms: u64) -> Result<Issued, EnrolError> {
    let life = answer.until_unix_ms.saturating_sub(answer.at_unix_ms);
    let is_behind = answer.at_unix_ms.saturating_sub(began_ms) >= crate::wall_clock::JUMP_MIN_MS;
    let began_ms = if is_behind { answer.at_unix_ms } else { began_ms };
    Ok(Issued {
        cluster,
        subject: answer.subject.parse().map_err(|e| EnrolError::Answer(format!("invalid server response: {e}")))?,
        token,
        certificate: answer.certificate,
        authority: answer.authority,
        from_unix_ms: began_ms,
        until_unix_ms: began_ms + life,
    })
}

/// Waits for the time of a renewal. Wakes every hour, because the wall clock may be adjusted. Ends early if the clock
/// is set back, since that time may then have come from a wrong clock.
pub async fn sleep_until(unix_ms: u64) {
    let earliest = now_ms().saturating_sub(crate::wall_clock::JUMP_MIN_MS);
    while let left @ 1.. = unix_ms.saturating_sub(now_ms())
        && now_ms() >= earliest
    {
        tokio::time::sleep(std::time::Duration::from_millis(left.min(3_600_000))).await;
    }
}

/// The wall clock in Unix milliseconds. Not monotonic, so do not order by it.
pub fn now_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}
