//! The columns of the table of calls.

use std::time::Duration;

use crate::identity::OperatorRole;
use crate::limits::{MESSAGE_MAX_BYTES, SERVER_MESSAGE_MAX_BYTES};

/// The body of a REST request: twice the largest project.
const JSON_MAX_BYTES: usize = 2 << 20;
/// The same for the calls that need no token.
const PUBLIC_JSON_MAX_BYTES: usize = 16 << 10;

/// May a kind of caller make a call?
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    No,
    /// If the message targets the agent's own node, or a project in which the caller has that role.
    Own,
    Yes,
}

/// Where a call is answered, and how it gets there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallRoute {
    /// Answered by the server that received the call.
    Here,
    /// A unary call answered by the leader.
    Leader,
    /// A server-streaming call answered by the leader.
    LeaderWatch,
    /// A client-streaming or bidirectional call answered by the leader.
    LeaderStream,
    /// The receiving server forwards only the resulting command; if it cannot, the whole call goes to the leader.
    Command,
}

/// Whether ctl sends a call again while servers are unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    Never,
    /// It is repeated without a request id, so it may happen twice. Of a stream, only the opening is repeated.
    Read,
    /// A `Read` with a deadline of its own.
    Slow(Duration),
    /// It is repeated with the same request id, so it happens once. Without a response, its outcome is unknown.
    Change,
}

#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The gRPC path, such as `/wherry.v1.Control/Why`.
    pub call: &'static str,
    pub server: Right,
    pub agent: Right,
    pub admin: Right,
    pub deployer: Right,
    pub viewer: Right,
    pub nobody: Right,
    pub route: CallRoute,
    /// Of each message that the caller sends.
    pub request_max_bytes: usize,
    pub retry: Retry,
    /// What ctl's errors say it was doing.
    pub what: &'static str,
}

impl Row {
    /// A row that gives nobody a right.
    pub(super) const fn denied(call: &'static str, route: CallRoute) -> Row {
        Row {
            call,
            server: Right::No,
            agent: Right::No,
            admin: Right::No,
            deployer: Right::No,
            viewer: Right::No,
            nobody: Right::No,
            route,
            request_max_bytes: MESSAGE_MAX_BYTES,
            retry: Retry::Never,
            what: "the request",
        }
    }

    pub fn of_role(&self, role: OperatorRole) -> Right {
        match role {
            OperatorRole::Admin => self.admin,
            OperatorRole::Deployer => self.deployer,
            OperatorRole::Viewer => self.viewer,
        }
    }

    /// Whether it needs neither a certificate nor a token.
    pub fn is_public(&self) -> bool {
        self.nobody == Right::Yes
    }

    /// The largest body of a REST request. The message that it becomes must fit `request_max_bytes` too.
    pub fn json_max_bytes(&self) -> usize {
        if self.is_public() { PUBLIC_JSON_MAX_BYTES } else { JSON_MAX_BYTES }
    }

    /// The largest message that the caller accepts. Between servers, both directions have the same limit.
    pub fn response_max_bytes(&self) -> usize {
        if self.server == Right::Yes { self.request_max_bytes } else { SERVER_MESSAGE_MAX_BYTES }
    }

    /// The row for a request that only asks, such as a dry run.
    pub fn as_read(&self, what: &'static str) -> Row {
        Row { retry: Retry::Read, what, ..*self }
    }
}
