//! A library with too many files for a pause is backed up with the defaults, while a database beside it is written.

use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::private_engine::{ON_DISK, Options};
use tests_blackbox::docker::{amount, figures};

use super::setup::{NEVER, status, with_local_target};

#[test]
fn files_that_do_not_change_need_no_time_in_the_pause() {
    let host = &with_local_target(Options { data_mb: ON_DISK, ..Engines::Mixed.kind(1).into() }, |_| {});
    // A walk through the short form's files takes as many of its pauses as one through 400 000 takes of the default.
    let thousands = amount("WHERRY_LIBRARY_THOUSANDS", 80);
    let pause = if thousands < 400 { "max_pause: 200ms, " } else { "" };
    let writer = "mkdir -p /a/db; trap exit TERM; while :; do date >>/a/db/log; sleep 0.1; done";
    host.apply(
        &(project("p", &[service("db", writer, "    user: '0'\n    volumes: ['a:/a']\n")])
            + &format!("volumes: {{a: {{x-wherry: {{{pause}backup: {{schedule: '{NEVER}', to: far}}}}}}}}\n")),
    );
    host.ok(&format!(
        "cd data/volumes/p_a/_data; for d in $(seq {thousands}); do mkdir $d; (cd $d; touch $(seq 1000)); done"
    ));
    host.ok("touch said; { ctl backup run p && echo exit 0 || echo exit $?; } >said 2>&1 &");
    let begun = std::time::Instant::now();
    while !host.ok("cat said").contains("exit") && begun.elapsed().as_secs() < 5 * thousands {
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
    assert!(host.ok("cat said").ends_with("saved p/a to far\nexit 0"), "{}", host.ok("cat said"));
    let files = host.ok("find data/wherry-copies/*/backup-*/copy/root/data -type f | wc -l");
    assert_eq!(files, (thousands * 1_000 + 1).to_string());
    figures::note(&format!("library: {files} files, paused for {} ms", status(host, "backup")["pause_ms"]));
}
