//! The identities of servers, agents and operators, and how certificates encode them.
//!
//! Does not verify certificate chains. A valid chain is not enough: callers must also check kind, cluster and name.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

use crate::id::{ClusterId, IdError, NodeId, ProjectName, ServerId};
use crate::revision::{Epoch, Wall};
use crate::states::states;

const SCHEME: &str = "wherry://";

/// Who a certificate is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// A member of the control plane.
    Server(ServerId),
    Agent(NodeId),
    /// A person or a program that operates the cluster.
    Operator(OperatorName),
}

/// An operator's name, with the same syntax as a project name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OperatorName(ProjectName);

states! {
    /// What an operator may do. The strongest role sorts first.
    OperatorRole {
        Admin = "admin",
        /// Change and see projects.
        Deployer = "deployer",
        /// See projects.
        Viewer = "viewer",
    }
}

/// The identity encoded in a certificate's URI subject alternative name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateName {
    /// The cluster whose CA issued the certificate.
    pub cluster: ClusterId,
    pub subject: Subject,
    /// The epoch it was issued in.
    pub epoch: Epoch,
    /// The expiry time; equal to the certificate's `notAfter`, in whole seconds.
    pub until: Wall,
}

/// A name, role or subject that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a valid {kind}")]
pub struct NotAName {
    pub kind: &'static str,
    pub text: String,
}

/// The name under which servers of a cluster present themselves to TLS, whatever address they have.
pub fn server_name(cluster: ClusterId) -> String {
    format!("server.{cluster}.wherry")
}

/// A DER certificate as other programs read it from a file.
pub fn pem(certificate: &[u8]) -> String {
    use base64::Engine;
    let lines: String =
        certificate.chunks(48).map(|line| base64::prelude::BASE64_STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

// === impl OperatorName ===

impl OperatorName {
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}
impl FromStr for OperatorName {
    type Err = NotAName;
    fn from_str(text: &str) -> Result<OperatorName, NotAName> {
        let wrong = |_: IdError| NotAName {
            kind: "operator name; use at most 63 characters from a-z, 0-9, `-` and `_`",
            text: text.to_owned(),
        };
        text.parse().map(OperatorName).map_err(wrong)
    }
}
impl fmt::Display for OperatorName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for OperatorRole {
    type Err = NotAName;
    fn from_str(text: &str) -> Result<OperatorRole, NotAName> {
        let wrong = || NotAName { kind: "role; use admin, deployer or viewer", text: text.to_owned() };
        OperatorRole::parse(text).ok_or_else(wrong)
    }
}

// === impl Subject ===

impl Subject {
    /// `server`, `agent` or `operator`.
    pub fn kind(&self) -> &'static str {
        match self {
            Subject::Server(_) => "server",
            Subject::Agent(_) => "agent",
            Subject::Operator(_) => "operator",
        }
    }
    /// The id or name: the part after the slash in `KIND/NAME`.
    pub fn name(&self) -> String {
        match self {
            Subject::Server(id) => id.to_string(),
            Subject::Agent(id) => id.to_string(),
            Subject::Operator(name) => name.to_string(),
        }
    }
}
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.kind(), self.name()))
    }
}
impl FromStr for Subject {
    type Err = NotAName;
    fn from_str(text: &str) -> Result<Subject, NotAName> {
        let wrong = || NotAName { kind: "subject; use the form KIND/NAME", text: text.to_owned() };
        let (kind, name) = text.split_once('/').ok_or_else(wrong)?;
        match kind {
            "server" if name.len() == 16 => name.parse().map(Subject::Server).map_err(|_| wrong()),
            "agent" if name.len() == 16 => name.parse().map(Subject::Agent).map_err(|_| wrong()),
            "operator" => name.parse().map(Subject::Operator),
            _ => Err(wrong()),
        }
    }
}

// === impl CertificateName ===

impl fmt::Display for CertificateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}?epoch={}&until={}", self.cluster, self.subject, self.epoch.0, self.until.0)
    }
}
impl FromStr for CertificateName {
    type Err = NotAName;
    fn from_str(text: &str) -> Result<CertificateName, NotAName> {
        let parse = || {
            let (cluster, rest) = text.strip_prefix(SCHEME)?.split_once('/')?;
            let (subject, rest) = rest.split_once("?epoch=")?;
            let (epoch, until) = rest.split_once("&until=")?;
            let name = CertificateName {
                cluster: cluster.parse().ok().filter(|_| cluster.len() == 16)?,
                subject: subject.parse().ok()?,
                epoch: Epoch(epoch.parse().ok()?),
                until: Wall(until.parse().ok()?),
            };
            // Accept only the canonical spelling.
            (name.to_string() == text).then_some(name)
        };
        parse().ok_or_else(|| NotAName { kind: "name for a Wherry certificate", text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(subject: &str) -> CertificateName {
        let subject = subject.parse().expect("a subject");
        CertificateName { cluster: ClusterId(7), subject, epoch: Epoch(1), until: Wall(99) }
    }

    #[test]
    fn a_name_comes_back() {
        for subject in ["server/00000000000000ff", "agent/000000000000000a", "operator/alice"] {
            let name = name(subject);
            assert_eq!(name.to_string().parse(), Ok(name.clone()));
            assert_eq!(name.subject.to_string(), subject);
        }
        let text = name("agent/000000000000000a").to_string();
        assert_eq!(text, "wherry://0000000000000007/agent/000000000000000a?epoch=1&until=99");
    }

    #[test]
    fn what_only_looks_like_a_name_is_none() {
        for bad in [
            "",
            "https://0000000000000007/agent/000000000000000a?epoch=1&until=99",
            "wherry://7/agent/000000000000000a?epoch=1&until=99",
            "wherry://0000000000000007/agent/a?epoch=1&until=99",
            "wherry://0000000000000007/agent/000000000000000A?epoch=1&until=99",
            "wherry://0000000000000007/agent/000000000000000a?epoch=01&until=99",
            "wherry://0000000000000007/operator/a/b?epoch=1&until=99",
            "wherry://0000000000000007/operator/Alice?epoch=1&until=99",
            "wherry://0000000000000007/root/alice?epoch=1&until=99",
            "wherry://0000000000000007/operator/alice?epoch=1&until=99&until=100",
        ] {
            assert!(bad.parse::<CertificateName>().is_err(), "{bad}");
        }
    }
}
