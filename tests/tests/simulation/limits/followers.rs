//! The followers of one project.

use orchestrator::engine::copies::sync::{self, FOLLOWERS_MAX};
use proto::id::{NodeId, TaskId};
use proto::replication::{SYNC_WARNINGS_MAX, SyncReport};
use proto::spec::{CopyPolicy, Mount, MountSource, StandbyPolicy, SyncKind};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Cluster, Command, Leases, project, put, reconcile, service};

#[test]
fn reports_are_cut_and_only_those_about_a_database_of_the_node_are_kept() {
    let (mut cluster, mut db) = (Cluster::with_nodes(1), service(1));
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    let mount = Mount { source, target: "/data".to_owned(), read_only: false, selinux: None };
    Arc::make_mut(&mut db.container).mounts.push(mount);
    let mut spec = project("shop", [("db", db), ("web", service(1))]);
    let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: Some(SyncKind::Postgres) });
    spec.volumes.insert("data".to_owned(), Default::default());
    spec.copies.insert("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() });
    cluster.accept(put(spec));
    let inventory = proto::inventory::Inventory { asked: ["shop_data".to_owned()].into(), ..Default::default() };
    cluster.accept(Command::ReportInventory { node: NodeId(1), inventory: Box::new(inventory) });
    let plan = reconcile(&cluster.state, &Leases::new_term(&cluster.state, cluster.now), cluster.now);
    cluster.accept(Command::ApplyPlan { plan });
    let long = SyncReport { warnings: vec!["x".repeat(9_000); SYNC_WARNINGS_MAX + 1], ..SyncReport::default() };
    let admitted = |node| {
        let mut reports = BTreeMap::from_iter((1..=3).map(|task| (TaskId(task), long.clone())));
        sync::admit_reports(&cluster.state, NodeId(node), &mut reports);
        Vec::from_iter(reports.into_values())
    };
    let [kept] = &admitted(1)[..] else { panic!("not one report is kept") };
    assert!(kept.warnings.len() == SYNC_WARNINGS_MAX && kept.warnings.iter().all(|text| text.len() < 1_000));
    assert_eq!(admitted(2), []);
}

#[test]
fn a_database_beyond_the_limit_waits_for_a_follower_until_another_gives_one_up() {
    let apply = |first: usize| {
        let databases = (first..=FOLLOWERS_MAX)
            .map(|n| format!("  db{n:02} volume=data{n:02}\n  copies data{n:02} standby=60s sync=postgres\n"));
        format!("apply shop prune\n{}", String::from_iter(databases))
    };
    let volumes = String::from_iter((0..=FOLLOWERS_MAX).map(|n| format!(" shop_data{n:02}")));
    let start = format!(
        "node a features=copies,sync-postgres\n{}jobs 0s a\ninventory a{volumes}\nnode b features=copies,sync-postgres\n",
        apply(0)
    );
    let shown = |script: String| {
        let transcript = tests::scenario::play(&format!("{script}sync 0s a b\nsync show\n")).expect("it can be played");
        let last = transcript.rsplit("> sync show").next().unwrap_or_default();
        (last.matches(": in sync").count(), last.matches("has reached its limit").count())
    };
    assert_eq!(shown(start.clone()), (FOLLOWERS_MAX, 1));
    assert_eq!(shown(format!("{start}sync 0s a b\n{}", apply(1))), (FOLLOWERS_MAX, 0));
}
