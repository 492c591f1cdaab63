//! Promise: when the data under a completed migration is replaced, that is said, and nothing runs it unasked.

use orchestrator::engine::copies::replaced_data::RECORDED_COPIES_MAX;

const HINT: &str = "run `ctl run --rm shop/migrate`";
const NODES: &str = "node a features=fence,copies; node b features=fence,copies";
/// The leader and the agents do what is due.
const ACT: &str = "jobs 0s a b; jobs 6s a b";
const COMPLETE: &str = "report shop/migrate.1 exited exit=0";
const LOSE_A: &str = "jobs 30s b; jobs 30s b";
const DB: &str = "db volume=data";

/// The migration reaches the database through a proxy. `lines` describe the database, and are separated by `, `.
fn apply(lines: &str) -> String {
    let others = "pool needs=db:started, migrate restart=no needs=pool:started, web needs=migrate:completed";
    format!("apply shop, {lines}, {others}").replace(", ", "\n  ")
}

/// The database is on `a`, and the migration is running.
fn migrating(lines: &str) -> String {
    format!("{NODES}; {}; {ACT}; inventory a shop_data", apply(lines))
}

fn migrated(lines: &str) -> String {
    format!("{}; {COMPLETE}; {ACT}", migrating(lines))
}

/// The transcript of a script whose commands are separated by `; `.
#[track_caller]
fn play(script: &str) -> String {
    let transcript = tests::scenario::play(&script.replace("; ", "\n")).expect("a valid script");
    assert!(!transcript.contains("refused"), "{transcript}");
    transcript
}

#[track_caller]
fn last_answer(script: &str) -> String {
    play(script).rsplit("\n> ").next().unwrap_or_default().to_owned()
}

/// A second run would leave the migration running, since only a script completes it.
#[track_caller]
fn expect_notice(script: &str, is_due: bool) {
    let is_complete = last_answer(&format!("{script}; why shop/migrate")).contains("shop/migrate is complete");
    assert!(is_complete, "{}", play(&format!("{script}; tasks; why shop/migrate")));
    for question in ["why shop/migrate", "why shop/web", "why shop/db", "why project shop", "services"] {
        let script = format!("{script}; volumes; {question}");
        assert_eq!(last_answer(&script).contains(HINT), is_due, "{}", play(&script));
    }
}

#[test]
fn every_replacement_is_noticed() {
    for change in [
        format!("copies restore data a; {ACT}"),
        format!("copies restore data b; {ACT}"),
        format!("volume shop data a lock; {ACT}; volume shop data a to b; {ACT}"),
        format!("copies restore data a; {ACT}; copies move data b; {ACT}"),
        format!("copies move data b; stop shop db; {ACT}; volume shop data a use"),
        format!("{}; {ACT}", apply("db volume=other")),
        format!("{}; {ACT}", apply("db volume=data, volume data name=other")),
        format!("{LOSE_A}; volume shop data a abandon"),
        format!("{LOSE_A}; volume shop data a abandon; jobs 1s b"),
    ] {
        expect_notice(&format!("{}; {change}", migrated(DB)), true);
    }
}

#[test]
fn the_same_data_gets_no_notice() {
    for change in [
        "elected".to_owned(),
        "restart shop db".to_owned(),
        "stop shop db".to_owned(),
        "copies move data b".to_owned(),
        format!("volume shop data a lock; {ACT}; volume shop data a unchanged-to b"),
        "volume shop data a use".to_owned(),
        LOSE_A.to_owned(),
        apply("db volume=data image=db:2"),
        apply("db volume=data second-volume=dumps"),
        apply("db volume=renamed, volume renamed name=shop_data"),
        format!("{}; {ACT}; undo shop/db", apply("db volume=other")),
        format!("{}; {ACT}; copies restore files b", apply("db volume=data, unrelated volume=files")),
    ] {
        expect_notice(&format!("{}; {change}", migrated(DB)), false);
        expect_notice(&format!("{}; {change}; {ACT}", migrated(DB)), false);
    }
}

#[test]
fn an_apply_and_an_undo_say_it_in_their_answers() {
    let is_said = |change: &str| last_answer(&format!("{}; {change}", migrated(DB))).contains(HINT);
    let other = apply("db volume=other");
    assert!(!is_said(&apply(DB)));
    assert!(is_said(&format!("copies restore data a; {}", apply(DB))));
    assert!(is_said(&other));
    assert!(is_said(&format!("{other}; {ACT}; restart shop migrate; {ACT}; {COMPLETE}; {ACT}; undo shop/db")));
}

#[test]
fn a_standby_copy_counts_if_it_was_begun_after_the_migration() {
    let (start, copy) = (migrating("db volume=data, copies data standby=3600s"), "copies succeed 1s a b");
    expect_notice(&format!("{start}; {copy}; {COMPLETE}; {LOSE_A}; copies promote"), true);
    expect_notice(&format!("{start}; {COMPLETE}; {copy}; {LOSE_A}; copies promote"), false);
    expect_notice(
        &format!("{start}; {COMPLETE}; copies restore data a; {ACT}; {copy}; {LOSE_A}; copies promote"),
        true,
    );
}

#[test]
fn only_a_whole_successful_run_of_the_same_command_ends_the_notice() {
    let restored = format!("{}; copies restore data a; {ACT}", migrated(DB));
    let run = |command, meanwhile, exit| {
        format!("{restored}; run shop/migrate again {command}; {ACT}; {meanwhile}; report shop/again.1 exited {exit}")
    };
    expect_notice(&run("", "", "exit=0"), false);
    expect_notice(&run("", "", "exit=1 failures=1"), true);
    expect_notice(&run("ls", "", "exit=0"), true);
    expect_notice(&run("", "copies restore data a", "exit=0"), true);
    expect_notice(&format!("{restored}; restart shop migrate; {ACT}; {COMPLETE}; {ACT}"), false);
}

#[test]
fn an_anonymous_volume_is_followed_when_it_gets_a_name() {
    let name = "a".repeat(64);
    let start = format!("{}; report shop/db.1 running volume=/data:{name}; {COMPLETE}; {ACT}", migrating("db"));
    let named = apply(&format!("db volume=kept, volume kept name={name}"));
    expect_notice(&format!("{start}; {named}; {ACT}"), false);
    expect_notice(&format!("{start}; {}; {ACT}", apply("db volume=empty")), true);
}

#[test]
fn a_migration_from_before_an_upgrade_is_followed_from_then_on() {
    let upgraded = format!("format 11; {}; copies move data b; {ACT}; format 12", migrated(DB));
    expect_notice(&upgraded, false);
    expect_notice(&format!("{upgraded}; copies restore data b"), true);
}

#[test]
fn only_the_nearest_volumes_are_followed_beyond_the_limit() {
    let shards = Vec::from_iter((0..RECORDED_COPIES_MAX).map(|number| format!("s{number:02}")));
    let needs = String::from_iter(shards.iter().map(|name| format!(" needs={name}:started")));
    let services = String::from_iter(shards.iter().map(|name| format!(", {name} volume={name}")));
    let start = migrated(&format!("{DB}{needs}{services}"));
    let is_said = |name| last_answer(&format!("{start}; copies restore {name} a; why shop/migrate")).contains(HINT);
    assert!(is_said(&shards[RECORDED_COPIES_MAX - 2]) && !is_said(&shards[RECORDED_COPIES_MAX - 1]));
}
