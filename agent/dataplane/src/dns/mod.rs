//! Cluster DNS. Each node answers its containers from its own copy of the endpoint table, even if servers are down.
//!
//! Pure: `zone`, `names` and `service` look names up, `answer` builds records, `packet` and `fast` encode them. With
//! I/O: `server` and `tcp` own the sockets, `upstream` and `host_resolvers` forward external names, `resolver` keeps
//! everything up to date. `lookups` remembers what each task has asked, and `resolv_conf` renders the containers' file. Never
//! queries the control plane and never caches. Runs in the data plane.

pub mod answer;
mod fast;
pub mod host_resolvers;
pub mod lookups;
mod names;
pub mod packet;
pub mod resolv_conf;
pub mod server;
mod server_state;
pub mod service;
mod soa;
mod tcp;
pub mod upstream;
mod wire;
pub mod zone;

#[cfg(test)]
pub(crate) mod fixture;

use std::net::SocketAddr;

use proto::command;

pub const PORT: u16 = 53;

/// The cluster's zone. Queries for names in it are never forwarded.
pub const ZONE_LABELS: [&[u8]; 2] = [b"cluster", b"local"];
/// The `svc` in `PROJECT.svc.cluster.local`.
pub const SERVICE_LABEL: &[u8] = b"svc";
/// The domain that holds all projects, as text.
pub const SERVICE_DOMAIN: &str = "svc.cluster.local";

/// Why the DNS server could not bind its address.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error(
        "cannot serve DNS on {address}: another program listens on that address; `{}` shows the program; stop it, \
         or make it listen on another address",
        command!("ss -lnptu 'sport = :{}'", address.port())
    )]
    Taken { address: SocketAddr },
    /// Ports below 1024 need a privilege.
    #[error("cannot serve DNS on {address}: permission denied; run the agent as root")]
    Denied { address: SocketAddr },
    #[error(
        "cannot serve DNS on {address}: no interface of this host has that address; check that the node's network \
     bridge is up"
    )]
    NoSuchAddress { address: SocketAddr },
    #[error("cannot serve DNS on {address}: {source}")]
    Bind { address: SocketAddr, source: std::io::Error },
}

impl DnsError {
    pub(crate) fn from_bind(address: SocketAddr, source: std::io::Error) -> DnsError {
        match source.kind() {
            std::io::ErrorKind::AddrInUse => DnsError::Taken { address },
            std::io::ErrorKind::PermissionDenied => DnsError::Denied { address },
            std::io::ErrorKind::AddrNotAvailable => DnsError::NoSuchAddress { address },
            _ => DnsError::Bind { address, source },
        }
    }
}
