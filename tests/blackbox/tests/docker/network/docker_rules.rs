//! The firewall rules that later Docker Engines write for a bridge network, put in the place of the installed engine's.

use std::net::IpAddr;

use tests_blackbox::docker::host::Host;

/// Calls `check` under each engine's rules, with and without br_netfilter. `hosts`: each with its containers' addresses.
pub fn under_each(hosts: &[(&Host, Vec<IpAddr>)], mut check: impl FnMut()) {
    for version in ["installed", "28", "29"] {
        for (host, containers) in hosts {
            install(host, version, containers);
        }
        for br_netfilter in [1, 0] {
            eprintln!("rules of Docker {version}, br_netfilter {br_netfilter}");
            for (host, _) in hosts {
                host.net.sh(&format!(
                    "for f in /proc/sys/net/bridge/bridge-nf-call-ip*tables; do echo {br_netfilter} >$f; done"
                ));
            }
            check();
        }
    }
}

fn install(host: &Host, version: &str, containers: &[IpAddr]) {
    let route = host.net.sh("ip -4 route show proto kernel | grep wh-");
    let [subnet, _, bridge, ..] = route.split(' ').collect::<Vec<_>>()[..] else { panic!("no bridge: {route}") };
    let containers = containers.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(",");
    let clear = "for table in raw nat filter; do iptables -t $table -F; iptables -t $table -X; done";
    host.net.sh(&match version {
        // Since 28.2, packets for a container that come by another interface are dropped before conntrack.
        "28" => format!(
            "{clear}
             iptables -t raw -A PREROUTING ! -i {bridge} -d {containers} -j DROP
             iptables -A FORWARD -o {bridge} -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
             iptables -A FORWARD -o {bridge} ! -i {bridge} -j DROP
             iptables -A FORWARD -i {bridge} -j ACCEPT
             iptables -t nat -A POSTROUTING ! -o {bridge} -s {subnet} -j MASQUERADE"
        ),
        // The same with the nftables backend, which leaves the policy alone.
        "29" => format!(
            "{clear}; iptables -P FORWARD ACCEPT
             nft 'table ip docker-bridges {{
               chain early {{ type filter hook prerouting priority raw; iifname != {bridge} ip daddr {{ {containers} }} drop; }}
               chain forwarded {{ type filter hook forward priority filter
                 ct state established,related accept; oifname {bridge} iifname != {bridge} drop; }}
               chain leaving {{ type nat hook postrouting priority srcnat; ip saddr {subnet} oifname != {bridge} masquerade; }}
             }}'"
        ),
        _ => "iptables -P FORWARD DROP; sysctl -qw net.ipv4.conf.all.rp_filter=1".to_owned(),
    });
}
