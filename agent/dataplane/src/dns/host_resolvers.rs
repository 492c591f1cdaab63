//! The host's DNS servers, used as upstreams for all names outside the cluster.
//!
//! Reloads `/etc/resolv.conf` when it changes; never writes it. `upstream` calls this for each forwarded query.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::dns_client::nameservers;
use proto::sync::Mutex;

/// resolv.conf has no syntax for another port.
const PORT: u16 = 53;
/// Minimum interval between checks of the resolv.conf files for changes.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The address of systemd's stub. It routes by domain, so only it knows the names of a VPN.
const SYSTEMD_STUB: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 53));

/// The cached list of the host's nameservers.
#[derive(Debug)]
pub struct HostResolvers {
    own: Vec<IpAddr>,
    resolv_conf: PathBuf,
    systemd: PathBuf,
    look_again_after: Duration,
    seen: Mutex<ResolvConfVersion>,
}

#[derive(Debug, Default)]
struct ResolvConfVersion {
    looked: Option<Instant>,
    stamps: [Stamp; 2],
    servers: Vec<SocketAddr>,
}

/// File metadata for change detection: device, inode, size, ctime seconds and nanoseconds. `None`: no file.
type Stamp = Option<(u64, u64, u64, i64, i64)>;

impl HostResolvers {
    /// Uses the host's standard files. The agent's `own` addresses are excluded to avoid a forwarding loop.
    pub fn new(own: Vec<IpAddr>) -> HostResolvers {
        HostResolvers::at("/etc/resolv.conf".into(), "/run/systemd/resolve/resolv.conf".into(), own, LOOK_AGAIN_AFTER)
    }

    fn at(resolv_conf: PathBuf, systemd: PathBuf, own: Vec<IpAddr>, look_again_after: Duration) -> HostResolvers {
        HostResolvers { own, resolv_conf, systemd, look_again_after, seen: Mutex::default() }
    }

    /// The resolvers in the order to ask them; empty when the host has none.
    pub fn current(&self) -> Vec<SocketAddr> {
        let mut seen = self.seen.lock();
        if seen.looked.is_some_and(|at| at.elapsed() < self.look_again_after) {
            return seen.servers.clone();
        }
        let stamps = [stamp(&self.resolv_conf), stamp(&self.systemd)];
        if seen.looked.is_none() || seen.stamps != stamps {
            let host = std::fs::read_to_string(&self.resolv_conf).unwrap_or_default();
            let systemd = std::fs::read_to_string(&self.systemd).ok();
            seen.servers = choose(&host, systemd.as_deref(), &self.own);
            seen.stamps = stamps;
            tracing::info!(servers = ?seen.servers, "forwarding external DNS queries to these servers");
        }
        seen.looked = Some(Instant::now());
        seen.servers.clone()
    }
}

fn stamp(path: &Path) -> Stamp {
    let meta = std::fs::metadata(path).ok()?;
    Some((meta.dev(), meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec()))
}

/// The nameservers in `host` (the text of a resolv.conf), minus our `own` addresses. The systemd-resolved stub is
/// replaced by its upstreams only if we are among them in `systemd`, which would make a loop.
pub fn choose(host: &str, systemd: Option<&str>, own: &[IpAddr]) -> Vec<SocketAddr> {
    let behind_stub = systemd.map(nameservers).filter(|servers| servers.iter().any(|server| own.contains(server)));
    let mut chosen: Vec<SocketAddr> = Vec::new();
    for server in nameservers(host) {
        let meant = match &behind_stub {
            Some(servers) if server == SYSTEMD_STUB => servers.clone(),
            _ => vec![server],
        };
        for address in meant.into_iter().filter(|a| !own.contains(a)).map(|a| SocketAddr::new(a, PORT)) {
            if !chosen.contains(&address) {
                chosen.push(address);
            }
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolvers_are_chosen_from_the_text() {
        let own = [IpAddr::from([10, 210, 1, 1])];
        let cases: [(&str, Option<&str>, &[&str]); 8] = [
            ("nameserver 127.0.0.53", Some("nameserver 192.0.2.1"), &["127.0.0.53:53"]),
            ("", None, &[]),
            (
                "# nameserver 192.0.2.9\nnameserver 192.0.2.1 # first\n\tnameserver  2001:db8::1\n",
                None,
                &["192.0.2.1:53", "[2001:db8::1]:53"],
            ),
            ("nameserver 10.210.1.1\nnameserver 192.0.2.1\nnameserver 192.0.2.1", None, &["192.0.2.1:53"]),
            ("nameserver 127.0.0.53", Some("nameserver 192.0.2.1\nnameserver 10.210.1.1"), &["192.0.2.1:53"]),
            ("nameserver 127.0.0.53", None, &["127.0.0.53:53"]),
            ("nameserver 192.0.2.1", Some("nameserver 192.0.2.2"), &["192.0.2.1:53"]),
            ("nameserver\nnameserver x\nnameserver fe80::1%eth0\nsearch example.com\nnameserver127.0.0.1", None, &[]),
        ];
        for (host, systemd, expected) in cases {
            let expected: Vec<SocketAddr> = expected.iter().map(|a| a.parse().expect("an address")).collect();
            assert_eq!(choose(host, systemd, &own), expected, "{host:?} {systemd:?}");
        }
    }

    #[test]
    fn a_changed_file_is_read_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("resolv.conf");
        let resolvers = HostResolvers::at(path.clone(), dir.path().join("absent"), Vec::new(), Duration::ZERO);
        assert_eq!(resolvers.current(), [], "no file, no resolver");
        std::fs::write(&path, "nameserver 192.0.2.1\n").expect("writes");
        assert_eq!(resolvers.current(), ["192.0.2.1:53".parse().expect("an address")]);
        std::fs::write(&path, "nameserver 192.0.2.10\n").expect("writes");
        assert_eq!(resolvers.current(), ["192.0.2.10:53".parse().expect("an address")]);
    }
}
