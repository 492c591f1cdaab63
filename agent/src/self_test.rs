//! Detects a host firewall that blocks the containers' DNS queries or their traffic to each other, and names the remedy.
//!
//! From a running container's network namespace it queries the node's DNS server, and sends a packet through the host's
//! forwarding path back to itself. Never reads or changes firewall rules. Reports nothing while no container runs.

use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::dns::PORT;
use agent_dataplane::network::namespace;
use agent_dataplane::network::plan::NetworkPlan;
use agent_dataplane::network::ruleset::{discovery_address, echo_address};
use agent_dataplane::publish::publish;
use proto::assignment::NodeNetwork;
use proto::command;
use tokio::sync::watch;

/// Probe interval while DNS works: a firewall may be enabled at any time.
const EVERY: Duration = Duration::from_secs(60);
/// Probe interval after a failed or inconclusive probe.
const AGAIN: Duration = Duration::from_secs(2);
/// Attempts per probe, and the timeout of each. A reply normally takes far less than a millisecond.
const QUESTIONS: u32 = 3;
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// An A query for `localhost`, which our server always answers (format: RFC 1035 section 4.1).
const QUESTION: [u8; 27] = *b"\x77\x79\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01";

/// Probes forever and publishes the diagnosis in `problem`, which is empty while all works.
pub async fn run(plans: watch::Receiver<Option<Arc<NetworkPlan>>>, problem: watch::Sender<String>) {
    let mut previous = None;
    loop {
        let plan = plans.borrow().clone();
        let found = tokio::task::spawn_blocking(move || diagnose(&*plan?)).await.ok().flatten();
        // A failure counts the second time: the first may fall into a repair of the rules.
        if let Some(words) = found.clone().filter(|words| words.is_empty() || found == previous) {
            if !words.is_empty() && *problem.borrow() != words {
                tracing::warn!("{words}");
            }
            publish(&problem, words);
        }
        tokio::time::sleep(if found.as_deref() == Some("") { EVERY } else { AGAIN }).await;
        previous = found;
    }
}

/// What is blocked, or an empty text; `None` if that cannot be determined.
fn diagnose(plan: &NetworkPlan) -> Option<String> {
    // A container with network privileges may have a firewall of its own.
    let mut plain = plan.tasks.values().filter(|task| !task.can_spoof);
    let pid = plain.find_map(|task| plan.interfaces.as_ref()?.get(&task.address))?.pid;
    let resolver = SocketAddr::new(plan.network.gateway.into(), PORT);
    // If the DNS server does not even answer the host, the probe proves nothing about firewalls.
    if !answers(|_| resolver) {
        return None;
    }
    let echo = plan.table.ranges.map(|ranges| echo_address(ranges.services));
    // The discovery APIs are reached through the resolver's TCP port.
    let connects = || (0..QUESTIONS).any(|_| TcpStream::connect_timeout(&resolver, ANSWER_WITHIN).is_ok());
    let needs_tcp = discovery_address(plan).is_some() && connects();
    let probe = || {
        let found = if !answers(|_| resolver) {
            advice("resolve names", &plan.network, has_ufw())
        } else if needs_tcp && !connects() {
            advice("use service discovery, which needs TCP", &plan.network, has_ufw())
        } else if echo.is_some_and(|echo| !answers(|own_port| (echo, own_port).into())) {
            forwarding_advice(plan.bridge.as_deref().unwrap_or_default())
        } else {
            String::new()
        };
        // A container that has just exited has lost its address; that is not a firewall problem.
        Ok(has_address().then_some(found))
    };
    namespace::within(&namespace::of_process(pid).ok()?, probe).ok()?
}

fn forwarding_advice(bridge: &str) -> String {
    format!(
        "containers on this node cannot reach each other: a firewall blocks forwarding; allow it with \
         `{}`, or in an nftables forward chain with `iifname {bridge} oifname {bridge} accept`",
        command!("iptables -I FORWARD -i {} -o {} -j ACCEPT", bridge, bridge)
    )
}

/// Whether this thread's network namespace has a route, which it does as long as the container has an address.
fn has_address() -> bool {
    let routes = std::fs::read_to_string("/proc/thread-self/net/route").unwrap_or_default();
    routes.lines().count() > 1
}

/// Whether a packet comes back. `target` gets the probe's own port.
fn answers(target: impl Fn(u16) -> SocketAddr) -> bool {
    let ask = || -> std::io::Result<()> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;

        socket.set_read_timeout(Some(ANSWER_WITHIN))?;
        socket.send_to(&QUESTION, target(socket.local_addr()?.port()))?;
        socket.recv(&mut [0; 512]).map(drop)
    };
    (0..QUESTIONS).any(|_| ask().is_ok())
}

/// Whether the ufw firewall is enabled.
pub(crate) fn has_ufw() -> bool {
    let settings = std::fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    settings.lines().any(|line| line.trim().eq_ignore_ascii_case("enabled=yes"))
}

/// The warning for the operator, with the command that opens the firewall.
fn advice(blocked: &str, network: &NodeNetwork, has_ufw: bool) -> String {
    let NodeNetwork { subnet, prefix, gateway } = network;
    let port = PORT;
    let command = if has_ufw {
        command!("ufw allow from {}/{} to {} port {}", subnet, prefix, gateway, port)
    } else {
        let rule = |protocol: &str| {
            command!(
                "iptables -I INPUT -s {}/{} -d {} -p {} --dport {} -j ACCEPT",
                subnet,
                prefix,
                gateway,
                protocol,
                port
            )
        };
        command!("{} && {}", rule("udp"), rule("tcp"))
    };
    format!("containers on this node cannot {blocked}: the firewall blocks DNS to {gateway}; allow it with `{command}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_that_of_the_firewall() {
        let network = NodeNetwork { subnet: [10, 210, 3, 0].into(), prefix: 24, gateway: Ipv4Addr::new(10, 210, 3, 1) };
        assert_eq!(
            advice("resolve names", &network, true),
            "containers on this node cannot resolve names: the firewall blocks DNS to 10.210.3.1; allow it with \
             `ufw allow from 10.210.3.0/24 to 10.210.3.1 port 53`"
        );
        let rule = "iptables -I INPUT -s 10.210.3.0/24 -d 10.210.3.1 -p";
        let both = format!("`{rule} udp --dport 53 -j ACCEPT && {rule} tcp --dport 53 -j ACCEPT`");
        assert!(advice("resolve names", &network, false).ends_with(&both));
    }

    #[test]
    fn the_question_is_one_that_the_resolver_answers() {
        let mut reply = Vec::new();
        let zone = agent_dataplane::dns::zone::Zone::default();
        let step = agent_dataplane::dns::packet::respond(
            &zone,
            None,
            &QUESTION,
            agent_dataplane::dns::packet::Transport::Udp,
            0,
            &mut reply,
        );
        assert_eq!(step, agent_dataplane::dns::packet::Step::Reply);
        assert_eq!(reply.get(6..8), Some(&[0, 1][..]), "with one address");
    }
}
