//! A volume's `x-wherry`. Its refusals are in `refused.txt`.

use proto_model::spec::{BACKUP_EXCLUDES_MAX, BackupHook, Retention, StandbyPolicy};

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
    assert_eq!(policy.standby, Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None }));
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
    assert_eq!(copies["data"].standby, Some(StandbyPolicy { every_ms: 5_000, max_age_ms: Some(60_000) }));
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
