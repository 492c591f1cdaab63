//! Promise: programs written for Consul, Eureka or Cloud Map find their peers unchanged, and harm nobody by asking.
//!
//! `tests/discovery/prepare` fetches the clients. `WHERRY_REAL_CONSUL=1` adds a comparison with Consul itself.

mod bad_requests;
mod clients;
mod isolation;
mod registrations;
mod setup;

use rustix::process::Signal;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::{amount, figures};

#[test]
fn real_clients_follow_a_service_on_three_hosts() {
    let cluster = setup::deploy();
    let (first, clients) = (&cluster.hosts[0], clients::Clients::of(&cluster));
    let before = clients.follow(&cluster.hosts, 3);
    isolation::check(&cluster);
    if amount("WHERRY_REAL_CONSUL", 0) != 0 {
        figures::note(&clients.compare_with_consul(first));
    }

    // Its successor never registers.
    let web = first.engine.docker(&["ps", "-q", "--filter", "name=shop-web"]);
    setup::register(&first.task(web.lines().next().expect("a task")), "billing");
    let billing = || Vec::from_iter(setup::listed(&clients.python[1], "billing").iter().map(|at| format!("{at}:8080")));
    eventually("another node lists it", || billing().len() == 1);

    let probe = cluster.hosts[1].task("shop-probe-1");
    std::thread::scope(|scope| {
        scope.spawn(|| bad_requests::check(&probe, &clients.python[1]));
        setup::apply(first, &setup::shop(2));
    });
    let after = clients.follow(&cluster.hosts, 3);
    assert!(matches!(&billing()[..], [one] if after.contains(one)), "the name has passed to a new task");
    assert!(after.is_disjoint(&before), "the update has changed every address");
    first.ok("ctl scale shop/web=4");
    clients.follow(&cluster.hosts, 4);
    registrations::outlive_the_nodes_programs(&cluster, &clients.python[0]);

    assert!(!setup::addresses(&cluster.hosts[2..], "web").is_empty());
    first.ok("ctl cluster settings --lost-after 3s");
    cluster.disconnect(2);
    clients.follow(&cluster.hosts[..2], 4);
    first.ok("ctl cluster settings --lost-after 10m");
    registrations::end_with_their_task(&cluster, &clients.python[0]);

    // Without a server, a node answers from its copy of the table and from what it sees itself.
    cluster.hosts[0].end("orchestrator", Signal::KILL);
    clients.follow(&cluster.hosts[..2], 4);
    let caller = &clients.python[1];
    setup::register(caller, "late");
    assert_eq!(setup::listed(caller, "late"), [caller.address]);
    cluster.start(0);
    eventually("other nodes learn of it", || setup::listed(&clients.python[0], "late") == [caller.address]);
    isolation::a_firewall_that_blocks_tcp_is_reported(&cluster);
    setup::switch_off(&cluster);
}
