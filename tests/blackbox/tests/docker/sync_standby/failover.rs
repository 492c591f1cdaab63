//! The guide's main promise, on PostgreSQL 18: one line in the Compose file, and the primary's host is lost for good.

use std::time::SystemTime;

use tests_blackbox::docker::commits::Commits;
use tests_blackbox::docker::figures;

use super::setup::{
    Evidence, SYNC, apply, manifest, port_of, three_servers, until_in_sync, until_volume, write_through,
};

#[test]
fn a_database_outlives_its_host_with_every_acknowledged_commit() {
    let cluster = three_servers(18);
    let _evidence = Evidence::of(&cluster);
    apply(&cluster.hosts[0], &manifest(18, SYNC));
    let pair = until_in_sync(&cluster);
    let commits = Commits::create(&cluster.switch, port_of(pair.bystander()));
    let _writers = [(); 3].map(|()| write_through(&cluster, &commits, pair.bystander()));
    let before = commits.until_next();

    cluster.disconnect(pair.primary);
    let lost = SystemTime::now();
    cluster.hosts[pair.primary].engine.destroy();
    assert!(commits.until_next().timeline > before.timeline, "the follower was not promoted");
    figures::note(&format!("synchronous standby: no commit for {:.1?}", commits.longest_gap_since(lost)));
    commits.assert_kept(&cluster.switch, port_of(pair.bystander()));

    let place = format!("h{}", pair.follower);
    until_volume(&cluster.hosts[pair.bystander()], "the volume is on the follower's host", |volume| {
        volume["node"] == *place
    });
}
