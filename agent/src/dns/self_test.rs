//! Detects a host firewall that drops the containers' DNS queries, which would otherwise be hard to diagnose.
//!
//! A thread queries the node's DNS server from the host, then from a running container's network namespace. If only the
//! host gets a reply, the operator is shown the firewall rule to add.
//!
//! Never reads or changes firewall rules. Reports nothing while no container runs, or without permission to enter its
//! namespace. Spawned by the agent's composition root.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use proto::assignment::{AssignmentSet, NodeNetwork};
use proto::spec::ContainerSpec;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::sync::{oneshot, watch};

use crate::runtime::{ContainerRuntime, ContainerState};
use crate::worker::View;

/// Probe interval while DNS works: a firewall may be enabled at any time.
const EVERY: Duration = Duration::from_secs(60);
/// Probe interval after a failed or inconclusive probe.
const AGAIN: Duration = Duration::from_secs(2);
/// Attempts per probe, and the timeout of each. A reply normally takes far less than a millisecond.
const QUESTIONS: u32 = 3;
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// An A query for `localhost`, which our server always answers (format: RFC 1035 section 4.1).
const QUESTION: [u8; 27] = *b"\x77\x79\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01";

/// Probes forever and publishes the diagnosis in `problem`, which is empty while DNS works.
pub async fn run(
    accepted: watch::Receiver<Option<Arc<AssignmentSet>>>,
    mut view: watch::Receiver<View>,
    runtime: Arc<dyn ContainerRuntime>,
    problem: watch::Sender<String>,
) {
    loop {
        let set = accepted.borrow().clone();
        let is_reached = match &set {
            Some(set) => is_answered(set, &view, &*runtime).await,
            None => None,
        };
        let words = match (&set, is_reached) {
            (Some(set), Some(false)) => advice(&set.network, has_ufw()),
            _ => String::new(),
        };
        let is_news =
            is_reached.is_some() && problem.send_if_modified(|now| std::mem::replace(now, words.clone()) != words);
        if is_news && !words.is_empty() {
            tracing::warn!("{words}");
        }
        tokio::select! {
            () = tokio::time::sleep(if is_reached == Some(true) { EVERY } else { AGAIN }) => {}
            // Probe as soon as the first container runs.
            Ok(()) = view.changed(), if is_reached.is_none() => {}
        }
    }
}

/// Whether a container can reach the DNS server; `None` if that cannot be determined.
async fn is_answered(
    set: &AssignmentSet,
    view: &watch::Receiver<View>,
    runtime: &dyn ContainerRuntime,
) -> Option<bool> {
    let resolver = SocketAddr::new(set.network.gateway.into(), super::PORT);
    let has_network = |spec: &ContainerSpec| !spec.isolation.no_network;
    let containers: Vec<String> = {
        let view = view.borrow();
        let of_tasks = view.containers.iter().filter(|(id, _)| !view.own.stopped.contains(id));
        let networked = of_tasks.filter(|(id, _)| set.tasks.get(id).is_some_and(|a| has_network(&a.container)));
        networked.map(|(_, (container, _))| container.clone()).collect()
    };
    for container in containers {
        if let Ok(seen) = runtime.inspect(&container).await
            && let ContainerState::Running { pid: pid @ 1.., .. } = seen.state
        {
            return ask_both(pid, resolver).await;
        }
    }
    None
}

/// Queries from the host, then from the network namespace of `process`, on a throwaway thread that stays in it.
async fn ask_both(process: i64, resolver: SocketAddr) -> Option<bool> {
    let (say, heard) = oneshot::channel();
    let ask = move || {
        let from_there = || {
            let network = File::open(format!("/proc/{process}/ns/net")).ok()?;
            // If the DNS server does not even answer the host, the probe proves nothing about firewalls.
            if !answers(resolver) {
                return None;
            }
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).ok()?;
            // A container that has just exited has lost its address; that is not a firewall problem.
            answers(resolver).then_some(true).or_else(|| has_address().then_some(false))
        };
        // The caller may have been cancelled.
        let _ = say.send(from_there());
    };
    std::thread::Builder::new().name("names-self-test".to_owned()).spawn(ask).ok()?;
    heard.await.ok().flatten()
}

/// Whether this thread's network namespace has a route, which it does as long as the container has an address.
fn has_address() -> bool {
    let routes = std::fs::read_to_string("/proc/thread-self/net/route").unwrap_or_default();
    routes.lines().count() > 1
}

fn answers(resolver: SocketAddr) -> bool {
    let ask = || -> std::io::Result<()> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect(resolver)?;
        socket.set_read_timeout(Some(ANSWER_WITHIN))?;
        socket.send(&QUESTION)?;
        socket.recv(&mut [0; 512]).map(drop)
    };
    (0..QUESTIONS).any(|_| ask().is_ok())
}

/// Whether the ufw firewall is enabled.
fn has_ufw() -> bool {
    let settings = std::fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    settings.lines().any(|line| line.trim().eq_ignore_ascii_case("enabled=yes"))
}

/// The warning for the operator, with the command that opens the firewall.
fn advice(network: &NodeNetwork, has_ufw: bool) -> String {
    let NodeNetwork { subnet, prefix, gateway } = network;
    let port = super::PORT;
    let command = if has_ufw {
        format!("`ufw allow from {subnet}/{prefix} to {gateway} port {port}`")
    } else {
        let rule = |protocol| {
            format!("iptables -I INPUT -s {subnet}/{prefix} -d {gateway} -p {protocol} --dport {port} -j ACCEPT")
        };
        format!("`{} && {}`", rule("udp"), rule("tcp"))
    };
    format!(
        "containers on this node cannot resolve names: the firewall blocks DNS to {gateway}; allow it with {command}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_that_of_the_firewall() {
        let network = NodeNetwork { subnet: [10, 210, 3, 0].into(), prefix: 24, gateway: Ipv4Addr::new(10, 210, 3, 1) };
        assert_eq!(
            advice(&network, true),
            "containers on this node cannot resolve names: the firewall blocks DNS to 10.210.3.1; allow it with \
             `ufw allow from 10.210.3.0/24 to 10.210.3.1 port 53`"
        );
        let rule = "iptables -I INPUT -s 10.210.3.0/24 -d 10.210.3.1 -p";
        let both = format!("`{rule} udp --dport 53 -j ACCEPT && {rule} tcp --dport 53 -j ACCEPT`");
        assert!(advice(&network, false).ends_with(&both));
    }

    #[test]
    fn the_question_is_one_that_the_resolver_answers() {
        let mut reply = Vec::new();
        let zone = crate::dns::zone::Zone::default();
        let step =
            crate::dns::packet::respond(&zone, None, &QUESTION, crate::dns::packet::Transport::Udp, 0, &mut reply);
        assert_eq!(step, crate::dns::packet::Step::Reply);
        assert_eq!(reply.get(6..8), Some(&[0, 1][..]), "with one address");
    }
}
