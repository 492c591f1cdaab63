//! Judges the rules of ufw and firewalld, and writes the command that opens what Wherry needs. Pure.
//!
//! A port that is open to some senders counts as open: whoever restricted it knows the cluster's addresses.

use proto::finding::{Finding, Level};
use proto::overlay::VXLAN_PORT;

use proto::host_plan::HostPlan;

/// Where VXLAN comes from: private networks, and the inside of encrypted tunnels. It has no authentication of its own.
const VXLAN_SENDERS: [&str; 5] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "247.0.0.0/8"];
const DNS_PORT: u16 = 53;

type Port = (u16, &'static str);

fn needed(plan: &HostPlan<'_>) -> Vec<Port> {
    let tcp = plan.tcp_ports().into_iter().map(|port| (port, "tcp"));
    tcp.chain([(plan.wireguard_port(), "udp"), (VXLAN_PORT, "udp")]).collect()
}

/// `rules` is /etc/ufw/user.rules, with a line `### tuple ### ACTION PROTOCOL PORTS DESTINATION ...` for each rule.
pub(super) fn of_ufw(rules: &str, plan: &HostPlan<'_>) -> Finding {
    let is_open = |(port, protocol): &Port| {
        rules.lines().filter_map(|line| line.strip_prefix("### tuple ### ")).any(|rule| {
            let words: Vec<&str> = rule.split(' ').collect();
            let [action, its_protocol, ports, ..] = words[..] else { return false };
            let is_incoming = words.iter().any(|word| *word == "in" || word.starts_with("in_"));
            // A rule for all ports is usually for one trusted network, and containers are not on that.
            let has_port = ports == "any" && *port != DNS_PORT || ports.split(',').any(|range| contains(range, *port));
            let allows = action.starts_with("allow") || action.starts_with("limit");
            allows && is_incoming && ["any", protocol].contains(&its_protocol) && has_port
        })
    };
    let closed = Vec::from_iter(needed(plan).into_iter().chain([(DNS_PORT, "udp")]).filter(|port| !is_open(port)));
    let open = |(port, protocol): &Port| match *port {
        VXLAN_PORT => for_each_sender(&format!("ufw allow from $net to any port {port} proto udp")),
        DNS_PORT => format!("ufw allow in on wh-+ to any port {port}"),
        _ => format!("ufw allow {port}/{protocol}"),
    };
    finding("ufw", &closed, closed.iter().map(open).collect())
}

/// `zone` is the output of `firewall-cmd --list-all`. Docker puts its bridges into a zone that accepts everything.
pub(super) fn of_firewalld(zone: &str, plan: &HostPlan<'_>) -> Finding {
    let is_open = |(port, protocol): &Port| {
        let listed = zone.lines().filter_map(|line| line.trim().strip_prefix("ports:")).flat_map(str::split_whitespace);
        let mut listed = listed.filter_map(|entry| entry.split_once('/'));
        listed.any(|(range, its_protocol)| its_protocol == *protocol && contains(range, *port))
            || zone.contains(&format!(r#"port="{port}" protocol="{protocol}" accept"#))
            || zone.contains("target: ACCEPT")
    };
    let closed = Vec::from_iter(needed(plan).into_iter().filter(|port| !is_open(port)));
    // Now and for good, without a reload, which would drop rules that are not permanent.
    let add = |option: String| format!("firewall-cmd {option} && firewall-cmd --permanent {option}");
    let open = |(port, protocol): &Port| match *port {
        VXLAN_PORT => for_each_sender(&add(format!(
            r#"--add-rich-rule="rule family=ipv4 source address=$net port port={port} protocol=udp accept""#
        ))),
        _ => add(format!("--add-port={port}/{protocol}")),
    };
    finding("firewalld", &closed, closed.iter().map(open).collect())
}

/// Whether `80`, `80:90` or `80-90` includes the port.
fn contains(range: &str, port: u16) -> bool {
    let (first, last) = range.split_once([':', '-']).unwrap_or((range, range));
    first.parse().ok().zip(last.parse().ok()).is_some_and(|(first, last): (u16, u16)| (first..=last).contains(&port))
}

fn for_each_sender(command: &str) -> String {
    format!("for net in {}; do {command}; done", VXLAN_SENDERS.join(" "))
}

fn finding(name: &str, closed: &[Port], commands: Vec<String>) -> Finding {
    if closed.is_empty() {
        let message =
            format!("{name} allows Wherry's ports (not checked: 80, 443 and the ports that your services publish)");
        return Finding::new("firewall", Level::Ok, message);
    }
    let ports = Vec::from_iter(closed.iter().map(|(port, protocol)| format!("{port}/{protocol}")));
    Finding::new("firewall", Level::Warning, format!("{name} has no rule that allows {}", ports.join(", ")))
        .command(commands.join(" && "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> HostPlan<'static> {
        HostPlan {
            is_server: true,
            is_set_up: true,
            is_hurried: true,
            data_dir: std::path::Path::new("/"),
            wireguard_port: Some(5000),
        }
    }

    #[test]
    fn only_rules_of_ufw_that_let_packets_in_count() {
        let rules = "### tuple ### allow tcp 22,7000:7420 0.0.0.0/0 any 0.0.0.0/0 in\n\
                     ### tuple ### deny tcp 7421 0.0.0.0/0 any 0.0.0.0/0 in\n\
                     ### tuple ### allow udp 5000 0.0.0.0/0 any 0.0.0.0/0 out\n\
                     ### tuple ### allow udp 4789 0.0.0.0/0 any 10.0.0.0/8 in\n\
                     ### tuple ### allow any 53 0.0.0.0/0 any 0.0.0.0/0 in_wh-+\n";
        let finding = of_ufw(rules, &server());
        assert_eq!(finding.message, "ufw has no rule that allows 7421/tcp, 5000/udp");
        assert_eq!(finding.command, "ufw allow 7421/tcp && ufw allow 5000/udp");
    }

    #[test]
    fn firewalld_opens_ports_by_its_list_or_by_rich_rules() {
        let zone = "public (active)\n  target: default\n  ports: 7420-7421/tcp 5000/tcp\n  source-ports: 5000/udp\n  \
                    rich rules:\n\trule family=\"ipv4\" source address=\"10.0.0.0/8\" port port=\"4789\" protocol=\"udp\" accept";
        assert_eq!(of_firewalld(zone, &server()).message, "firewalld has no rule that allows 5000/udp");
    }
}
