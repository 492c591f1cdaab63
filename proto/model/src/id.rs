//! Newtypes for names and ids.
//!
//! Allocates no ids: the engines derive them from State, and the programs read them from disk.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::limits::NAME_MAX;

/// Why a text is not an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    #[error("{kind} name is empty")]
    Empty { kind: &'static str },
    /// The name is longer than a DNS label.
    #[error("{kind} name `{name}` has {len} characters, but at most {max} are allowed")]
    TooLong { kind: &'static str, name: String, len: usize, max: usize },
    /// A character that is not allowed in a DNS label or a container name.
    #[error("{kind} name `{name}` may contain only a-z, 0-9, `-` and `_`, and must start with a letter or digit")]
    BadCharacter { kind: &'static str, name: String },
    /// A character that is not allowed in a service name.
    #[error(
        "service name `{name}` may contain only letters, digits, `.`, `-` and `_`, and must start with a \
         letter or digit"
    )]
    BadServiceName { name: String },
    /// A number or hexadecimal id that does not parse.
    #[error("`{text}` is not a {kind}")]
    NotANumber { kind: &'static str, text: String },
}

fn check_name(kind: &'static str, name: &str) -> Result<(), IdError> {
    if name.is_empty() {
        return Err(IdError::Empty { kind });
    }
    if name.len() > NAME_MAX {
        return Err(IdError::TooLong { kind, name: name.to_owned(), len: name.len(), max: NAME_MAX });
    }
    let starts_well = name.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit());
    let all_allowed = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_');
    if !starts_well || !all_allowed {
        return Err(IdError::BadCharacter { kind, name: name.to_owned() });
    }
    Ok(())
}

/// Checks the name of something else by the rules for projects. The error begins with "name".
pub fn check_like_project(name: &str) -> Result<(), String> {
    check_name("", name).map_err(|error| error.to_string().trim_start().to_owned())
}

fn check_project_name(name: &str) -> Result<(), IdError> {
    check_name("project", name)
}

/// As in Compose, service names may also contain capitals and dots.
fn check_service_name(name: &str) -> Result<(), IdError> {
    let is_label = |label: &str| {
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        !label.is_empty() && label.chars().all(allowed)
    };
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    match check_name("service", name) {
        Err(IdError::BadCharacter { name, .. }) if starts_well && name.split('.').all(is_label) => Ok(()),
        Err(IdError::BadCharacter { name, .. }) => Err(IdError::BadServiceName { name }),
        other => other,
    }
}

/// Defines a validated name type. It wraps `Arc<str>` because names are keys in State, which is cloned often.
macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident, $check:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(Arc<str>);

        impl $name {
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }
        impl FromStr for $name {
            type Err = IdError;
            fn from_str(s: &str) -> Result<Self, IdError> {
                $check(s)?;
                Ok(Self(s.into()))
            }
        }
        impl TryFrom<String> for $name {
            type Error = IdError;
            fn try_from(s: String) -> Result<Self, IdError> {
                $check(&s)?;
                Ok(Self(s.into()))
            }
        }
        impl From<$name> for String {
            fn from(n: $name) -> String {
                n.as_str().to_owned()
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }
    };
}

name_type!(
    /// A project: the unit of apply, rollback and naming; unique in the cluster.
    ProjectName,
    check_project_name
);
name_type!(
    /// A service within its project.
    ServiceName,
    check_service_name
);

macro_rules! hex_id {
    ($(#[$doc:meta])* $name:ident, $kind:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&format!("{:016x}", self.0))
            }
        }
        impl FromStr for $name {
            type Err = IdError;
            fn from_str(s: &str) -> Result<Self, IdError> {
                u64::from_str_radix(s, 16)
                    .map($name)
                    .map_err(|_| IdError::NotANumber { kind: $kind, text: s.to_owned() })
            }
        }
    };
}

hex_id!(
    /// A host with an agent: random, written once in the agent's data directory.
    NodeId,
    "node id"
);
hex_id!(
    /// A control-plane member: random, written once in its data directory, never reused.
    ServerId,
    "server id"
);
hex_id!(
    /// Identifies a cluster: random, chosen at bootstrap, and checked on every connection.
    ClusterId,
    "cluster id"
);

impl ClusterId {
    /// Six characters for names that people read, such as a bridge's.
    pub fn short(&self) -> String {
        format!("{:016x}", self.0)[..6].to_owned()
    }
}

/// Identifies one agent connection. Assigned by the server; a node's later sessions have larger ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct SessionId(pub u64);

/// Identifies a task: one replica placed on one node. Allocated from State and shown as `t17`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskId(pub u64);

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("t{}", self.0))
    }
}
impl FromStr for TaskId {
    type Err = IdError;
    fn from_str(s: &str) -> Result<Self, IdError> {
        let bad = || IdError::NotANumber { kind: "task id", text: s.to_owned() };
        s.strip_prefix('t').ok_or_else(bad)?.parse().map(TaskId).map_err(|_| bad())
    }
}

/// A replica's ordinal within its service, starting at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot(pub u32);

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl ServiceName {
    /// The name as DNS has it: in lower case, with its dots.
    pub fn in_dns(&self) -> std::borrow::Cow<'_, str> {
        match self.0.contains(|c: char| c.is_ascii_uppercase()) {
            true => self.0.to_ascii_lowercase().into(),
            false => (&*self.0).into(),
        }
    }

    /// Whether the name has no capitals or dots, as State versions before 10 require.
    pub fn is_plain(&self) -> bool {
        check_name("service", &self.0).is_ok()
    }
}

/// A service by its full name, shown as `shop/web`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceKey {
    pub project: ProjectName,
    pub service: ServiceName,
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.project, self.service))
    }
}

impl FromStr for ServiceKey {
    type Err = IdError;
    fn from_str(s: &str) -> Result<Self, IdError> {
        let (project, service) = s.split_once('/').unwrap_or(("", s));
        Ok(ServiceKey { project: project.parse()?, service: service.parse()? })
    }
}

/// A client id and sequence number, used to deduplicate retried changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// Any unused number. State 9 wants Unix seconds in the upper 32 bits, so ctl puts them there.
    pub client: u64,
    /// Counted up by the client.
    pub sequence: u64,
}

impl RequestId {
    /// A client's id from its wall clock in milliseconds and 32 random bits.
    pub fn client(wall_ms: u64, random: u32) -> u64 {
        (wall_ms / 1000) << 32 | u64::from(random)
    }

    /// The client's start time in Unix seconds.
    pub fn born_s(self) -> u64 {
        self.client >> 32
    }
}

/// The content address of a config or secret: 64 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlobDigest(pub String);

impl fmt::Display for BlobDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_dns_labels_with_underscore() {
        for good in ["web", "a", "0x", "my-app_2"] {
            assert!(good.parse::<ServiceName>().is_ok(), "{good}");
        }
        for bad in ["", "-a", "a b", "ä", &"x".repeat(64), "a..b", "a.", ".a"] {
            assert!(bad.parse::<ServiceName>().is_err(), "{bad}");
        }
        assert!("Web".parse::<ProjectName>().is_err() && "a.b".parse::<ProjectName>().is_err());
    }

    #[test]
    fn services_may_have_capitals_and_dots() {
        let name: ServiceName = "Web.App-2".parse().expect("as Compose allows it");
        assert_eq!((name.as_str(), &*name.in_dns(), name.is_plain()), ("Web.App-2", "web.app-2", false));
        let plain: ServiceName = "web".parse().expect("a name");
        assert_eq!((&*plain.in_dns(), plain.is_plain()), ("web", true));
    }

    #[test]
    fn ids_print_and_parse_back() {
        assert_eq!("t17".parse::<TaskId>(), Ok(TaskId(17)));
        assert_eq!(NodeId(255).to_string().parse::<NodeId>(), Ok(NodeId(255)));
        assert!("17".parse::<TaskId>().is_err());
    }
}
