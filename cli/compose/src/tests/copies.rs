//! A volume's `x-wherry`. Its refusals are in `refused.txt`.

use proto_model::label;
use proto_model::spec::{
    BACKUP_EXCLUDES_MAX, BackupHook, ProjectSpec, Retention, StandbyPolicy, SyncKind, database_of, label_databases,
};

use super::{loaded, texts, world};
use crate::load;

const DATABASE: &str = "\
services:
  db: {image: a, volumes: ['data:/data'], pre_start: [{command: init}]}
  reader: {image: a, volumes: ['data:/data:ro']}
jobs:
  tidy: {image: a, volumes: ['data:/data'], triggers: {manual: true}}
volumes:
  data:
    x-wherry:
      standby: true
      max_pause: 2s
      backup:
        schedule: '@daily'
        timezone: Asia/Tokyo
        to: offsite
        keep: {daily: 7, weekly: 4}
        before: dump > /data/dump
        after: [{command: [echo, done], service: reader, user: app, timeout: 5s}]
        exclude: [./cache/, logs/old]
        test: {schedule: '@weekly', check: test -s /data/dump}
";

#[test]
fn every_setting_reaches_the_spec_and_has_its_line() {
    let loaded = loaded(DATABASE);
    let policy = &loaded.spec.copies["data"];
    assert_eq!(policy.standby, Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None }));
    assert_eq!(policy.max_pause_ms, Some(2_000));
    let backup = policy.backup.as_ref().unwrap();
    assert_eq!(format!("{} {}", backup.schedule, backup.target), "@daily (Asia/Tokyo) offsite");
    assert_eq!(backup.keep, Retention { daily: 7, weekly: 4, ..Retention::default() });
    assert_eq!(backup.exclude, ["cache", "logs/old"]);
    let hook = |service: &str, words: &[&str]| BackupHook {
        service: service.parse().unwrap(),
        command: words.iter().map(ToString::to_string).collect(),
        user: None,
        timeout_ms: None,
    };
    assert_eq!(backup.before, [hook("db", &["/bin/sh", "-c", "dump > /data/dump"])]);
    assert_eq!(
        backup.after,
        [BackupHook { user: Some("app".into()), timeout_ms: Some(5_000), ..hook("reader", &["echo", "done"]) }]
    );
    let test = backup.test.as_ref().unwrap();
    assert_eq!(test.schedule.to_string(), "@weekly (Asia/Tokyo)");
    assert_eq!(test.check, Some(hook("db", &["/bin/sh", "-c", "test -s /data/dump"])));
    for (path, line) in [("standby", 9), ("max_pause", 10), ("backup.schedule", 12), ("backup.to", 14)] {
        assert_eq!(loaded.spans.locate(&format!("volumes.data.x-wherry.{path}")).unwrap().line, line);
    }
}

#[test]
fn a_later_file_replaces_hooks_and_can_turn_copies_off() {
    let with = |over: &str| {
        load(&texts(&[DATABASE, &format!("volumes: {{data: {{x-wherry: {over}}}}}")]), &world()).unwrap().spec.copies
    };
    let copies = with("{standby: {every: 5s, max_age: 1m}, backup: {after: [rm a, rm b]}}");
    assert_eq!(copies["data"].standby, Some(StandbyPolicy { every_ms: 5_000, max_age_ms: Some(60_000), sync: None }));
    assert_eq!(copies["data"].backup.as_ref().unwrap().after.len(), 2);
    assert!(with("!override {standby: false}").is_empty());
}

#[test]
fn only_a_limited_number_of_plain_paths_can_be_excluded() {
    let accepts = |paths: &str| load(&texts(&[&DATABASE.replace("./cache/, logs/old", paths)]), &world()).is_ok();
    let many = |count: usize| Vec::from_iter((0..count).map(|n| format!("d{n}"))).join(", ");
    assert!(accepts(&many(BACKUP_EXCLUDES_MAX)) && !accepts(&many(BACKUP_EXCLUDES_MAX + 1)));
    for wrong in ["/data/cache", "'*.log'", "../x", ".", "a//b", &"a".repeat(1025)] {
        assert!(!accepts(wrong), "{wrong}");
    }
}

/// What is said about a database with these keys, whose volume has this `x-wherry`.
fn refusal(service: &str, policy: &str) -> Option<String> {
    let mounts = if service.contains("volumes:") { "" } else { "volumes: ['pg:/var/lib/postgresql']," };
    let text = format!(
        "services:\n  db: {{image: a, {mounts} {service}}}\n\
         volumes:\n  pg: {{x-wherry: {policy}}}\n  more: {{x-wherry: {{standby: true}}}}\n"
    );
    load(&texts(&[&text]), &world()).err().map(|problems| super::shown(&problems))
}

const SYNC: &str = "{standby: {sync: postgres}}";
const WAL: &str = "{backup: {schedule: '@daily', to: far, wal: 7d}}";

#[test]
fn the_keys_for_postgres_reach_the_spec() {
    let text =
        DATABASE.replace("standby: true", "standby: {sync: postgres}").replace("to: offsite", "to: a\n        wal: 7d");
    let spec = loaded(&text).spec;
    assert_eq!(spec.copies["data"].sync(), Some(SyncKind::Postgres));
    assert_eq!(spec.copies["data"].wal_keep_ms(), Some(7 * 86_400_000));
    assert_eq!(database_of(&spec, "data").unwrap().0.as_str(), "db", "not its step, the job or the reader");
    let labelled = |mut spec: ProjectSpec| {
        label_databases(&mut spec);
        Vec::from_iter(spec.services.values().flat_map(|s| s.container.labels.get(label::POSTGRES).cloned()))
    };
    assert_eq!((labelled(spec), labelled(loaded(DATABASE).spec)), (vec!["data".to_owned()], Vec::new()));
    for (period, is_accepted) in
        [("1h", true), ("90d", true), ("59m", false), ("91d", false), ("true", false), ("", false)]
    {
        assert_eq!(refusal("", &WAL.replace("7d", period)).is_none(), is_accepted, "{period}");
    }
    for kind in ["mysql", "true", ""] {
        assert!(refusal("", &SYNC.replace("postgres", kind)).is_some(), "{kind}");
    }
}

#[test]
fn a_database_that_cannot_have_a_follower_or_ship_its_log_is_refused() {
    let for_both = [
        ("deploy: {replicas: 2}", "several replicas"),
        ("x-wherry: {scale: {min: 0, max: 1}}", "scales to zero"),
        ("environment: {PGDATA: /var/lib/postgresql2}", "is not in this volume"),
        ("environment: {POSTGRES_INITDB_WALDIR: /wal}", "outside its data directory"),
        ("volumes: ['pg:/data', '/fast:/data/pg_wal']", "outside its data directory"),
        ("volumes: ['pg:/var/lib/mysql']", "another database"),
        ("volumes: ['pg:/a', 'pg:/b']", "twice"),
        ("volumes: [{type: volume, source: pg, target: /a, volume: {subpath: b}}]", "a part of it"),
        ("command: postgres -c synchronous_standby_names=", "`synchronous_standby_names`"),
        ("command: postgres -c wal_level=minimal", "`wal_level`"),
        ("command: [postgres, -cfsync=OFF]", "`fsync`"),
        ("command: [--max-slot-wal-keep-size=-1]", "`max_slot_wal_keep_size`"),
        ("volumes: ['pg:/a']}\n  two: {image: a, volumes: ['pg:/a']", "both `db` and `two`"),
    ];
    let for_sync = [
        ("x-wherry: {on_lost: wait}", "is to wait for a lost node"),
        ("x-wherry: {lost_after: 5m}", "is to wait for a lost node"),
        ("network_mode: host", "no address of its own"),
        ("volumes: ['pg:/a', 'more:/b']", "also mounts `more`"),
        ("volumes: ['pg:/a', '/srv/dumps:/b']", "also mounts `/srv/dumps`"),
        ("command: postgres -c synchronous_commit=local", "`synchronous_commit`"),
        (r#"entrypoint: [sh, -c, "exec postgres -c 'synchronous_commit=off';"]"#, "`synchronous_commit`"),
    ];
    let says = |service: &str, policy: &str, words: &str| {
        let said = refusal(service, policy).unwrap_or_default();
        assert!(said.contains("cannot work, because") && said.contains(words), "{service} with {policy}: {said}");
    };
    for (service, words) in for_both {
        says(service, SYNC, words);
        says(service, WAL, words);
    }
    for (service, words) in for_sync {
        says(service, SYNC, words);
        assert_eq!(refusal(service, WAL), None, "{service}");
    }
    let excluding = |path: &str| WAL.replace("7d", &format!("7d, exclude: {path}"));
    says("", &excluding("18/docker/pg_wal"), "excludes");
    says("environment: {PGDATA: /var/lib/postgresql/a/b}", &excluding("a"), "excludes");
    assert_eq!(refusal("", &excluding("log")), None);
    for harmless in [
        "command: postgres -c synchronous_commit=off -c synchronous_commit=remote_apply -c wal_level=logical",
        "environment: {PGDATA: /var/lib/postgresql/18/docker}",
        "deploy: {replicas: 0}",
    ] {
        assert_eq!(refusal(harmless, SYNC), None);
    }
}

#[test]
fn a_project_ships_the_logs_of_a_limited_number_of_databases() {
    let problems = |count: usize| {
        let each = |line: &dyn Fn(usize) -> String| String::from_iter((0..count).map(line));
        let services = each(&|n| format!("  db{n}: {{image: a, volumes: ['pg{n}:/var/lib/postgresql']}}\n"));
        let volumes = each(&|n| format!("  pg{n}: {{x-wherry: {WAL}}}\n"));
        let loaded = load(&texts(&[&format!("services:\n{services}volumes:\n{volumes}")]), &world());
        loaded.err().map(|problems| super::shown(&problems)).unwrap_or_default()
    };
    // This crosses `WAL_VOLUMES_MAX`.
    assert_eq!(problems(8), "");
    assert!(problems(9).contains("on at most 8 volumes"));
}
