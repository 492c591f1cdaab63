//! Encodes and decodes the bodies of `PeerMessage`, the envelope for RPCs between servers.
//!
//! Each message names its target server, because an address may have been reassigned to a different server.

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use proto::id::{ProjectName, ServerId};
use proto::v1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use super::type_config::{Applied, Encoded, LogId, SnapshotMeta, TypeConfig, Vote};

/// Version of the body encoding.
pub const FORMAT: u32 = 1;

/// A request or response that can be sent in a `PeerMessage`.
pub(super) trait Message: Serialize + DeserializeOwned {}

impl Message for AppendEntriesRequest<TypeConfig> {}
impl Message for AppendEntriesResponse<u64> {}
impl Message for VoteRequest<u64> {}
impl Message for VoteResponse<u64> {}
impl Message for SnapshotResponse<u64> {}
impl Message for Described {}
impl Message for PreVote {}
impl Message for ForwardedCommands {}
impl Message for ForwardedOutcomes {}

/// The header sent before a snapshot's data.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Described {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
}

/// A pre-vote request: asks a voter whether it would vote for the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreVote {
    /// The last entry that the candidate has.
    pub(super) last: Option<LogId>,
}

/// The caller and gRPC method behind a forwarded command, as authenticated by the forwarding server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Requester {
    /// The caller's name, such as `operator/alice`.
    pub who: String,
    pub call: String,
    /// The project the caller is restricted to, if any.
    pub project: Option<ProjectName>,
}

/// One command for the leader's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardedCommand {
    pub asked: Requester,
    /// The minimum State version that supports the command.
    pub(super) version: u32,
    /// The command, encoded as for the log.
    pub(super) command: Encoded,
}

/// Commands for the leader's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardedCommands {
    /// In arrival order.
    pub commands: Vec<ForwardedCommand>,
}

/// The leader's response to `ForwardedCommands`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardedOutcomes {
    /// One result per command, in request order.
    pub each: Vec<Result<Applied, ForwardError>>,
}

/// Why the leader has no outcome for a forwarded command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ForwardError {
    /// The caller lacks permission.
    Forbidden {
        /// True if the caller is authenticated but not authorized.
        is_known: bool,
        why: String,
    },
    /// The receiving server is not the leader.
    NotLeading,
    /// The command may or may not commit.
    Unknown { cause: String },
}

/// Why a message cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    #[error("the address of server {wanted} now belongs to another server, {found}")]
    Astray { found: ServerId, wanted: ServerId },
    #[error("the receiving server is too old for message format {0} (it supports {FORMAT}); upgrade that server")]
    Newer(u32),
    #[error("{}", describe_codec_error(.0))]
    Unreadable(#[from] CodecError),
}

/// The sender logs the receiver's error, so the codec's advice, "upgrade this server", could name the wrong server.
fn describe_codec_error(error: &CodecError) -> String {
    match error {
        CodecError::Unknown { cause } => format!(
            "a message between two servers cannot be decoded ({cause}). They probably run different versions of \
             Wherry; upgrade the server with the older version"
        ),
        other => format!("a message between two servers {other}"),
    }
}

/// Encodes a request to `server`, or a response from it.
pub(super) fn pack(server: ServerId, body: &impl Message) -> Result<v1::PeerMessage, WireError> {
    Ok(v1::PeerMessage { server: server.0, format: FORMAT, body: codec::encode_body(body)? })
}

/// Decodes a request to `server`, or a response from it. Fails if the message names another server.
pub(super) fn unpack<T: Message>(server: ServerId, message: &v1::PeerMessage) -> Result<T, WireError> {
    if message.server != server.0 {
        return Err(WireError::Astray { found: server, wanted: ServerId(message.server) });
    }
    if message.format != FORMAT {
        return Err(WireError::Newer(message.format));
    }
    Ok(codec::decode_body(&message.body)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_by_whom_it_is_for_and_by_nobody_else() {
        let question = PreVote { last: Some(LogId::new(openraft::CommittedLeaderId::new(3, 7), 9)) };
        let mut message = pack(ServerId(7), &question).unwrap();
        assert_eq!(unpack::<PreVote>(ServerId(7), &message).unwrap(), question);
        let astray = unpack::<PreVote>(ServerId(8), &message).unwrap_err();
        assert!(astray.to_string().contains("belongs to another server"), "{astray}");
        assert!(matches!(unpack::<VoteRequest<u64>>(ServerId(7), &message), Err(WireError::Unreadable(_))));
        message.format = 2;
        assert!(matches!(unpack::<PreVote>(ServerId(7), &message), Err(WireError::Newer(2))));
    }
}
