//! Finds ready tasks that do not listen on the port that a route leads to, and where they listen instead.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::publish::publish;
use proto::assignment::AssignmentSet;
use proto::endpoint::{EndpointState, EndpointTable};
use proto::id::{ServiceKey, TaskId};
use proto::node::ClosedPort;
use proto::route::unmarked;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::view::View;

/// A task without a health check is ready as soon as it runs, and needs a moment to bind its port.
const FIRST_LOOK_AFTER: Duration = Duration::from_secs(3);
const CLOSED_LOOK_EVERY: Duration = Duration::from_secs(2);
const OPEN_LOOK_EVERY: Duration = Duration::from_secs(60);
const LISTED_MAX: usize = 8;
const REPORTED_MAX: usize = 100;
/// The state of a listening socket in /proc/net/tcp.
const LISTEN: &str = "0A";

/// A task, its process, and a port that it should listen on.
type Target = (TaskId, i64, u16);

#[derive(Clone)]
struct Look {
    due: Instant,
    found: Option<ClosedPort>,
    found_at: Instant,
}

impl Look {
    /// Each change is a write to the Raft log, so listeners that come and go are followed only slowly.
    fn take(&mut self, found: Option<ClosedPort>, now: Instant) {
        self.due = now + if found.is_some() { CLOSED_LOOK_EVERY } else { OPEN_LOOK_EVERY };
        let lists_some = self.found.as_ref().is_some_and(|last| !last.listening.is_empty());
        if found.is_none() || !lists_some || now >= self.found_at + OPEN_LOOK_EVERY {
            (self.found, self.found_at) = (found, now);
        }
    }
}

pub async fn watch(
    sets: watch::Receiver<Option<Arc<AssignmentSet>>>,
    mut tables: watch::Receiver<Arc<EndpointTable>>,
    mut views: watch::Receiver<View>,
    closed: watch::Sender<Vec<ClosedPort>>,
) {
    let mut looks: BTreeMap<Target, Look> = BTreeMap::new();
    loop {
        let (set, now) = (sets.borrow().clone(), Instant::now());
        let wanted = set.map(|set| targets(&set, &tables.borrow_and_update(), &views.borrow_and_update()));
        let first = Look { due: now + FIRST_LOOK_AFTER, found: None, found_at: now };
        looks =
            wanted.into_iter().flatten().map(|target| (target, looks.get(&target).unwrap_or(&first).clone())).collect();
        for (&target, last) in looks.iter_mut().filter(|(_, last)| last.due <= now) {
            last.take(tokio::task::spawn_blocking(move || look(target)).await.ok().flatten(), now);
        }
        publish(&closed, looks.values().filter_map(|last| last.found.clone()).take(REPORTED_MAX).collect());
        let next = looks.values().map(|last| last.due).min();
        tokio::select! {
            Ok(()) = tables.changed() => {}
            Ok(()) = views.changed() => {}
            () = sleep_until(next.unwrap_or(now)), if next.is_some() => {}
            else => return,
        }
    }
}

fn targets(set: &AssignmentSet, table: &EndpointTable, view: &View) -> BTreeSet<Target> {
    let mut ports: BTreeMap<_, Vec<u16>> = BTreeMap::new();
    for served in table.gateway.routes.iter().filter(|served| served.route.port != 0) {
        ports.entry(&served.service).or_default().push(served.route.port);
    }
    for served in &table.gateway.routes {
        for auth in served.route.forward_auths() {
            // One project's mistake must not raise an alert about another. A marked URL is an admin's.
            let is_watched =
                |login: &&ServiceKey| login.project == served.service.project || unmarked(&auth.url).is_some();
            if let Some(login) = served.auth_services.get(&auth.url).filter(is_watched) {
                ports.entry(login).or_default().extend(auth.port());
            }
        }
    }
    let ready = view.own.endpoints.iter().filter(|(_, own)| own.state == EndpointState::Ready);
    let of_task = |id: TaskId| {
        let (pid, ports) = (*view.pids.as_ref()?.get(&id)?, ports.get(&set.tasks.get(&id)?.service)?);
        Some(ports.iter().map(move |port| (id, pid, *port)))
    };
    ready.filter_map(|(id, _)| of_task(*id)).flatten().collect()
}

/// `None` if the port is open, or the process is gone.
pub(crate) fn look((task, pid, port): Target) -> Option<ClosedPort> {
    let table = |name: &str| File::open(format!("/proc/{pid}/net/{name}")).ok().map(BufReader::new);
    let sockets: Vec<SocketAddr> =
        listeners(table("tcp")?).chain(table("tcp6").into_iter().flat_map(listeners)).collect();
    closed_port(task, port, &sockets)
}

fn closed_port(task: TaskId, port: u16, sockets: &[SocketAddr]) -> Option<ClosedPort> {
    let is_reachable = |socket: &SocketAddr| !socket.ip().to_canonical().is_loopback();
    if sockets.iter().any(|socket| socket.port() == port && is_reachable(socket)) {
        return None;
    }
    // The other is Docker's own resolver, which every container has.
    let own = sockets.iter().filter(|socket| socket.ip() != Ipv4Addr::new(127, 0, 0, 11));
    let name = |socket: &SocketAddr| if is_reachable(socket) { socket.port().to_string() } else { socket.to_string() };
    let sorted = BTreeSet::from_iter(own.map(|socket| (socket.port() != port, socket.port(), name(socket))));
    Some(ClosedPort { task, port, listening: sorted.into_iter().take(LISTED_MAX).map(|(.., name)| name).collect() })
}

/// The kernel lists listening sockets first, so the connections, which may be many, are not read.
fn listeners(table: impl BufRead) -> impl Iterator<Item = SocketAddr> {
    table.lines().skip(1).map_while(|line| {
        let line = line.ok()?;
        let [_, local, _, state] = *Vec::from_iter(line.split_whitespace()).first_chunk()?;
        let (address, port) = local.split_once(':').filter(|_| state == LISTEN)?;
        Some(SocketAddr::new(ip(address)?, u16::from_str_radix(port, 16).ok()?))
    })
}

/// An address is printed as words of 32 bits, each in the machine's byte order.
fn ip(hex: &str) -> Option<IpAddr> {
    let word = |at: usize| Some(u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    if hex.len() == 8 {
        return Some(Ipv4Addr::from(word(0)?).into());
    }
    let bytes: [u8; 16] = [word(0)?, word(8)?, word(16)?, word(24)?].concat().try_into().ok()?;
    Some(Ipv6Addr::from(bytes).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_on_loopback_does_not_count_and_is_named() {
        let (local, public) = (std::net::TcpListener::bind("127.0.0.1:0"), std::net::TcpListener::bind("0.0.0.0:0"));
        let (local, public) = (local.expect("a socket"), public.expect("a socket"));
        let [local, public] = [&local, &public].map(|socket| socket.local_addr().expect("an address"));
        let target = |port| (TaskId(1), i64::from(std::process::id()), port);
        assert_eq!(look(target(public.port())), None);
        let closed = look(target(local.port())).expect("only loopback reaches it");
        assert_eq!(closed.listening[0], local.to_string());
    }

    #[test]
    fn both_families_are_listed_once_without_dockers_resolver() {
        let sockets =
            ["0.0.0.0:8080", "[::]:8080", "127.0.0.11:40000", "[::1]:9000"].map(|s| s.parse().expect("valid"));
        assert_eq!(closed_port(TaskId(1), 80, &sockets).expect("closed").listening, ["8080", "[::1]:9000"]);
    }

    #[test]
    fn listeners_that_come_and_go_are_reported_once_a_minute() {
        let on = |port: &str| Some(ClosedPort { task: TaskId(1), port: 80, listening: vec![port.to_owned()] });
        let now = Instant::now();
        let mut look = Look { due: now, found: None, found_at: now };
        look.take(on("81"), now);
        look.take(on("82"), now + CLOSED_LOOK_EVERY);
        assert_eq!(look.found, on("81"));
        look.take(on("83"), now + OPEN_LOOK_EVERY);
        assert_eq!(look.found, on("83"));
        look.take(None, now + OPEN_LOOK_EVERY + CLOSED_LOOK_EVERY);
        assert_eq!(look.found, None);
    }
}
