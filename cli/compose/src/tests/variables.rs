//! Variables: which file sees whose values, what stays as it is, where one that is missing is told.

use super::{World, notices, shown, world};

/// The environment of `web`, which has two env files, as `NAME=VALUE` in order; then those that are taken away.
#[track_caller]
fn check(world: World, environment: &str, want: &str) {
    let manifest =
        format!("services:\n  web:\n    image: a\n    env_file: [a.env, b.env]\n    environment: {environment}\n");
    let loaded = world.load(manifest).unwrap_or_else(|problems| panic!("{}", shown(&problems)));
    let container = &loaded.spec.services.values().next().expect("a service").container;
    let set = container.environment.iter().map(|(name, value)| format!("{name}={value}"));
    let unset = container.unset_environment.iter().map(|name| format!("-{name}"));
    assert_eq!(set.chain(unset).collect::<Vec<_>>().join(" "), want);
}

#[test]
fn env_files_see_what_was_said_before_them() {
    let files = || {
        let own = "URL=postgres://${DB_USER}@${DB_HOST}/app\nDB_USER=late\n";
        world().file("a.env", "DB_USER=ana\nDB_HOST=db1\n").file("b.env", own)
    };
    check(files(), "{}", "DB_HOST=db1 DB_USER=late URL=postgres://ana@db1/app");
    // The service's own come before those of files, and ctl's before all.
    check(files(), "{DB_HOST: db2}", "DB_HOST=db2 DB_USER=late URL=postgres://ana@db2/app");
    check(files().env("DB_HOST", "db3"), "{DB_HOST: db2}", "DB_HOST=db2 DB_USER=late URL=postgres://ana@db3/app");
}

#[test]
fn a_name_without_a_value_takes_the_images_own_away() {
    let files = || world().file("a.env", "A=1\nB=2\n").file("b.env", "");
    check(files(), "[A, C, SET]", "B=2 SET=yes -A -C");
    check(files(), "{A: , B: \"\"}", "B= -A");
    // The last one counts.
    check(files(), "[X=1, Y, X=2, Y=3]", "A=1 B=2 X=2 Y=3");
}

#[test]
fn passwords_keep_their_dollar_signs() {
    let files = || world().file("a.env", "").file("b.env", "");
    check(files(), "{A: \"$2y$10$.x\", B: $(date), C: cost 5$}", "A=$2y$10$.x B=$(date) C=cost 5$");
    check(files(), "{J: '${J:-{\"a\":1}}'}", "J={\"a\":1}");
    check(files().env("J", "j"), "{J: '${J:-{\"a\":1}}'}", "J=j");
}

#[test]
fn a_variable_that_is_not_set_is_told_where_it_stands() {
    let manifest = "services:\n  web:\n    image: a\n    restart: always\n    env_file: w.env\n    environment:\n      A: 1\n      \
                    PASSWORD: \"eggs$ham7\"\n    command: >\n      echo\n      ${GONE} $ham7\n";
    let loaded = world().file("w.env", "X=1\nP=Winter$Tale.1990\n").load(manifest).expect("it is accepted");
    let dollar = "is not set: an empty string is used; for a literal dollar sign, write `$$`";
    let want = format!(
        "compose.yaml:8:22: the variable `ham7` {dollar}\n\
         compose.yaml:11:7: the variable `GONE` is not set: an empty string is used\n\
         w.env:2:9: the variable `Tale` {dollar}\n"
    );
    assert_eq!(notices(&loaded), want);
    let problems = world().load("services:\n  web:\n    image: \"a:${TAG:?which one}\"\n").expect_err("it is required");
    assert!(shown(&problems).starts_with("compose.yaml:3:15: the variable `TAG`"), "{}", shown(&problems));
}

#[test]
fn an_empty_text_says_as_much_as_none() {
    let keys =
        ["platform", "user", "hostname", "container_name", "working_dir", "stop_signal", "domainname", "restart"];
    let keys: String = keys.iter().map(|key| format!("    {key}: ${{NOTHING:-}}\n")).collect();
    let written = world().load(format!("services:\n  web:\n    image: a\n{keys}")).map_err(|p| shown(&p));
    let plain = world().load("services:\n  web:\n    image: a\n").expect("it is accepted");
    assert_eq!(written.expect("it is accepted").spec, plain.spec);
}
