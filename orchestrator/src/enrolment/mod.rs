//! The `Enrolment` service: exchanges a join token for a certificate, and renews certificates.
//!
//! The token is verified here first, so unauthenticated input never reaches the Raft log. `apply/identity` checks
//! it again, so that racing requests cannot reuse it. Authorization of the calls is in `access`.

mod attempts;
mod offer;

use proto::compat::causes::KEY_NOT_PROVED;
use proto::id::{NodeId, ServerId};
use proto::identity::{CertificateName, Subject};
use proto::join_token::TokenKind;
use proto::peer::proves_enrolment;
use proto::revision::Wall;
use proto::sync::Mutex;
use proto::v1;
use proto::v1::enrolment_server::Enrolment;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

use crate::access::{CallContext, Caller};
use crate::engine::command::Enrolling;
use crate::engine::model::Asker;
use crate::engine::state::P256_KEYS;
use crate::engine::{Command, Outcome, Rejection, State};
use crate::errors::{Answer, not_initialized};
use crate::pki::certificates::{AuthorityWatch, ends};
use crate::pki::sealer::Sealer;
use crate::raft::{Applied, Clock, ProposeError, RaftHandle};
use attempts::{ATTEMPTS_MAX, Attempts};

pub use offer::{draw, offer};

/// Bytes of an Ed25519 public key.
const KEY_BYTES: usize = 32;

/// The only gRPC service that accepts callers without a certificate.
#[derive(Debug, Clone)]
pub struct EnrolmentService {
    raft: RaftHandle,
    authority: AuthorityWatch,
    sealer: Arc<Sealer>,
    clock: Arc<dyn Clock>,
    /// Lifetime of issued certificates.
    life: Duration,
    attempts: Arc<Mutex<Attempts>>,
}

// === impl EnrolmentService ===

impl EnrolmentService {
    /// Share one instance between both TCP listeners, so that they have one rate limit.
    pub fn new(
        raft: RaftHandle,
        authority: AuthorityWatch,
        sealer: Arc<Sealer>,
        clock: Arc<dyn Clock>,
        life: Duration,
    ) -> EnrolmentService {
        EnrolmentService { raft, authority, sealer, clock, life, attempts: Arc::default() }
    }

    fn count_attempt(&self, address: Option<IpAddr>) -> Result<(), Status> {
        let Some(address) = address else { return Ok(()) };
        let mut attempts = self.attempts.lock();
        if attempts.take(address, self.clock.monotonic_ms()) {
            return Ok(());
        }
        Err(Status::resource_exhausted(format!(
            "{address} has tried to join more than {ATTEMPTS_MAX} times within a minute; try again in a minute"
        )))
    }

    fn certificate(
        &self,
        state: &State,
        subject: Subject,
        key: &[u8],
        held: Option<Wall>,
    ) -> Result<v1::EnrolResponse, Status> {
        let cluster = state.cluster().ok_or_else(not_initialized)?;
        let now = self.clock.wall();
        let until = expiry(now, state.latest(now), self.life, held);
        let name = CertificateName { cluster, subject, epoch: state.epoch(), until };
        let authority = self.authority.now()?;
        let certificate = authority.issue(&name, key, now).map_err(|e| Status::internal(e.to_string()))?;
        let mut sealing_keys = self.keys_for(state, &name.subject)?.into_iter();
        Ok(v1::EnrolResponse {
            certificate,
            authority: authority.certificate().to_vec(),
            subject: name.subject.to_string(),
            at_unix_ms: now.0,
            until_unix_ms: name.until.0,
            sealing_key: sealing_keys.next().unwrap_or_default(),
            more_sealing_keys: sealing_keys.collect(),
        })
    }

    /// The sealing keys for a joining server. Agents and operators never decrypt the log and get none.
    fn keys_for(&self, state: &State, subject: &Subject) -> Result<Vec<Vec<u8>>, Status> {
        match subject {
            Subject::Server(_) => {
                let keys = self.sealer.for_another_server(state.key_in_use());
                let keys = keys.map_err(|e| Status::unavailable(e.to_string()))?;
                Ok(keys.iter().map(|key| key.to_vec()).collect())
            }
            Subject::Agent(_) | Subject::Operator(_) => Ok(Vec::new()),
        }
    }

    fn check(&self, state: &State, request: &v1::EnrolRequest, who: Enrolling, hash: &str) -> Result<(), Status> {
        let cluster = state.cluster().ok_or_else(not_initialized)?;
        let proved =
            proves_enrolment(&request.public_key, &request.proof, cluster, request.token, &request.kind, &request.node);
        let may_be_p256 = who == Enrolling::Operator && state.version() >= P256_KEYS;
        if !proved || (request.public_key.len() != KEY_BYTES && !may_be_p256) {
            return Err(Status::permission_denied(format!(
                "{KEY_NOT_PROVED} that it holds a private key of a supported kind. Join with the same version of \
                 Wherry as the servers run"
            )));
        }
        let token = state.token(request.token).ok_or_else(|| refused(&Rejection::NoToken(request.token)))?;
        if !proto::digest::same(token.hash.as_bytes(), hash.as_bytes()) {
            return Err(refused(&Rejection::WrongSecret(request.token)));
        }
        // Dry-run on a copy of State with this server's clock, so that a rejected request never reaches the Raft log.
        let command =
            Command::Enrol { token: request.token, hash: hash.to_owned(), who, key: request.public_key.clone() };
        let stamped =
            crate::engine::Stamped { at: state.clock(), wall: self.clock.wall(), request: None, by: None, command };
        match crate::engine::apply(&mut state.clone(), &stamped) {
            Outcome::Rejected(rejection) => Err(refused(&rejection)),
            _ => Ok(()),
        }
    }
}

/// While the clock may be behind, a renewal keeps the time that the caller holds already, or correcting the clock would
/// lock it out. Nobody gains time from the doubt.
fn expiry(now: Wall, latest: Wall, life: Duration, held: Option<Wall>) -> Wall {
    ends(now, life).max(held.unwrap_or(now).min(ends(latest, life)))
}

fn refused(rejection: &Rejection) -> Status {
    Status::permission_denied(rejection.to_string())
}

#[tonic::async_trait]
impl Enrolment for EnrolmentService {
    async fn enrol(&self, request: Request<v1::EnrolRequest>) -> Answer<v1::EnrolResponse> {
        let from = CallContext::of(request.extensions())?.asker().from;
        self.count_attempt(from.parse::<SocketAddr>().ok().map(|address| address.ip()))?;
        let request = request.into_inner();
        let who = match request.kind() {
            Some(TokenKind::Agent) => Enrolling::Agent(node(&request.node)?),
            Some(TokenKind::Server) => Enrolling::Server(ServerId(node(&request.node)?.0)),
            Some(TokenKind::Operator) if request.node.is_empty() => Enrolling::Operator,
            _ => {
                let wrong = "the join request has an invalid `kind`. Join with the servers' version of Wherry";
                return Err(Status::invalid_argument(wrong));
            }
        };
        let hash = proto::digest::sha256_hex(&request.secret);
        let state = self.raft.state().borrow().clone();
        self.check(&state, &request, who, &hash)?;
        let key = request.public_key.clone();
        // A clone needs its token to become a new node, and must not change its original's record. Without an original
        // that is up, it may be admitted, and so uses the token up. Only the leader knows that the node has not just
        // been revoked.
        if let Enrolling::Agent(node) = who
            && request.may_be_clone
            && state.is_node_up(node)
            && state.identity(&Subject::Agent(node)).is_some_and(|known| known.key == key)
            && self.raft.leadership().borrow().leading().is_some()
        {
            return self.certificate(&state, Subject::Agent(node), &key, None).map(Response::new);
        }
        let command = Command::Enrol { token: request.token, hash, who, key };
        let asker = Asker { who: format!("token/{:016x}", request.token), from, project: None };
        let subject = match self.raft.propose_by(asker, None, command).await {
            Ok(Applied { outcome: Outcome::Enrolled { subject, .. }, .. }) => subject,
            Ok(Applied { outcome: Outcome::Rejected(rejection), .. }) => return Err(refused(&rejection)),
            Ok(Applied { outcome, .. }) => return Err(crate::errors::unexpected(&outcome)),
            Err(error @ ProposeError::NotLeader { .. }) => return Err(crate::not_leader::not_leading(&error)),
            Err(error) => return Err(Status::unavailable(error.to_string())),
        };
        tracing::info!(%subject, token = format!("{:016x}", request.token), "joined");
        self.certificate(&self.raft.state().borrow(), subject, &request.public_key, None).map(Response::new)
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Answer<v1::EnrolResponse> {
        let subject = match CallContext::of(request.extensions())?.caller() {
            Caller::Agent(node) => Subject::Agent(*node),
            Caller::Operator { name, .. } => Subject::Operator(name.clone()),
            _ => {
                return Err(Status::unauthenticated(
                    "renewing a certificate requires an existing agent or operator certificate",
                ));
            }
        };
        let state = self.raft.state().borrow().clone();
        let known =
            state.identity(&subject).ok_or_else(|| Status::unauthenticated(format!("{subject} was revoked")))?;
        let held = CallContext::of(request.extensions())?.certified_until();
        self.certificate(&state, subject, &known.key, held).map(Response::new)
    }
}

fn node(text: &str) -> Result<NodeId, Status> {
    let parsed = text.parse::<NodeId>().ok().filter(|node| node.to_string() == text && node.0 != 0);
    parsed.ok_or_else(|| {
        Status::invalid_argument(
            "the join request's node ID must be 16 hexadecimal digits. Join with the servers' version of Wherry",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_back_neither_adds_to_the_life_of_a_certificate_nor_takes_from_it() {
        let until = |held: Option<u64>| expiry(Wall(1_000), Wall(50_000), Duration::from_secs(9), held.map(Wall)).0;
        assert_eq!([None, Some(2_000), Some(55_000), Some(99_000)].map(until), [10_000, 10_000, 55_000, 59_000]);
    }
}
