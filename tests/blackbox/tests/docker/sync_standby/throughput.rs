//! pgbench on a synchronous standby, beside a pair that is set up by hand on the same two hosts. It prints their ratio.
//!
//! The pair by hand uses the hosts' own network. Each pgbench runs in its primary's container, and the two take turns.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::{ON_DISK, Options};
use tests_blackbox::docker::{amount, figures, postgres};

use super::setup::{Evidence, KINDS, start_on_first, start_two, two_hosts, until_in_sync, with_image};
use crate::data::setup::until_says;

const STATE: &str = "psql -Atc \"select 'is ' || sync_state from pg_stat_replication\"";

/// Both containers are called `hand`.
fn set_up_by_hand(cluster: &Cluster, major: u64) {
    let (first, mount) = (&cluster.hosts[0], postgres::mount(major));
    let run = format!("docker run -d --name hand --network host -v hand:{mount} -e PGPORT=5433 -e PGUSER=postgres");
    first.ok(&format!("{run} -e POSTGRES_PASSWORD=p postgres:{major}"));
    until_says(first, "docker exec hand pg_isready -h 127.0.0.1", "accepting");
    first.ok("docker exec hand sh -c 'echo host replication all all scram-sha-256 >>$PGDATA/pg_hba.conf'
        docker exec hand psql -c 'select pg_reload_conf()'");
    let copy = format!("pg_basebackup -h {} -D $PGDATA -R -C -S hand -c fast", Cluster::address(0));
    cluster.hosts[1].ok(&format!(
        "{run} -e PGPASSWORD=p -u postgres postgres:{major} sh -c '{copy} && chmod 700 $PGDATA && exec postgres'"
    ));
    until_says(first, &format!("docker exec hand {STATE}"), "is async");
    first.ok(
        "docker exec hand psql -c \"alter system set synchronous_standby_names = '*'\" -c 'select pg_reload_conf()'",
    );
    until_says(first, &format!("docker exec hand {STATE}"), "is sync");
}

/// Transactions a second.
fn pgbench(host: &Host, container: &str, clients: u64, seconds: u64) -> f64 {
    let said = host.ok(&format!("docker exec {container} pgbench -c {clients} -T {seconds}"));
    assert_eq!(host.ok(&format!("docker exec {container} {STATE}")), "is sync");
    let rate = said.split("tps = ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
    rate.unwrap_or_else(|| panic!("{said}"))
}

#[test]
fn pgbench_runs_beside_a_pair_that_was_set_up_by_hand() {
    let (major, seconds) = (amount("WHERRY_POSTGRES", 15), amount("WHERRY_PGBENCH_SECONDS", 1));
    let is_short = seconds == 1;
    let on_disk = [0, 1].map(|at| Options { data_mb: ON_DISK, ..KINDS[at].into() });
    let cluster = if is_short { two_hosts(major) } else { start_two(with_image(Cluster::wired_with(&on_disk), major)) };
    let (_evidence, first) = (Evidence::of(&cluster), &cluster.hosts[0]);
    start_on_first(&cluster, major);
    set_up_by_hand(&cluster, major);
    until_in_sync(&cluster);
    let (containers, scale) = (["p-db-1", "hand"], if is_short { 1 } else { 10 });
    for container in containers {
        first.ok(&format!("docker exec {container} pgbench -qis {scale}"));
    }
    until_in_sync(&cluster);
    for clients in [1, 8] {
        // Whole pages are logged after a checkpoint, so neither may have a timed one while the other has none.
        containers.iter().for_each(|container| drop(first.ok(&format!("docker exec {container} psql -c checkpoint"))));
        // In this order, neither gains from a machine that gets slower or faster.
        let turns = if is_short { vec![0, 1] } else { [0, 1, 1, 0].repeat(3) };
        let mut rates = [0.0; 2];
        for side in &turns {
            rates[*side] += pgbench(first, containers[*side], clients, seconds) * 2.0 / turns.len() as f64;
        }
        let [ours, by_hand] = rates;
        figures::note(&format!(
            "pgbench -c {clients}, PostgreSQL {major}: {ours:.0} transactions a second, {by_hand:.0} by hand, ratio {:.2}",
            ours / by_hand
        ));
    }
}
