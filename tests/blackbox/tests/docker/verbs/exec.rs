//! `ctl exec` and `ctl attach`.

use rustix::process::Signal;

use tests_blackbox::docker::laptop::Laptop;

pub fn streams_and_exit_codes_pass(laptop: &Laptop) {
    let said = laptop.sh("ctl exec -u 7 -w /bin -e A='b ü' web -- sh -c 'echo $A $(id -u) $PWD; echo no >&2; exit 42'");
    assert_eq!((said.exit, &*said.out, &*said.err), (42, "b ü 7 /bin", "no"));
    laptop.ok("head -c 5000000 /dev/urandom >noise; ctl exec web cat <noise | cmp - noise");
    assert_eq!(laptop.ok("echo hostname | ctl exec web"), "web-1");
    let sized = r#"'until [ "$(stty size 2>&1)" = "31 97" ]; do sleep 0.1; done; printf "\1x"'"#;
    assert_eq!(laptop.ok(&format!("LINES=31 COLUMNS=97 ctl exec -t web timeout 20 sh -c {sized}")), "\x01x");
    assert_eq!(laptop.ok("seq 10 | xargs -P10 -n1 ctl exec web echo | sort -u | wc -l"), "10");
    laptop.fails("ctl exec web nonesuch", 127, "cannot be started in p/web.1");
    laptop.fails("ctl exec web.2 true", 1, "has no replica 2");
}

pub fn signals_pass_and_nothing_is_left_running(laptop: &Laptop) {
    let job = laptop.start("ctl exec web sh -c 'trap \"exit 9\" TERM; echo up; sleep 600 & wait' >trapped");
    laptop.until("grep up trapped");
    job.signal(Signal::TERM);
    assert_eq!(job.exit(), Some(9));

    // It ignores SIGHUP, and its stream is full of input that it does not read.
    let job = laptop.start("ctl exec web sh -c 'trap \"\" HUP; sleep 601; true' </dev/zero");
    laptop.until("ctl exec web ps | grep 'sleep 601'");
    drop(job);
    laptop.until("ctl exec web ps >ps; ! grep 'sleep 60' ps");
}

pub fn attach_talks_to_the_main_process(laptop: &Laptop) {
    let job = laptop.start("ctl attach echo <<<one >attached");
    laptop.until("grep 'got one' attached");
    job.signal(Signal::TERM);
    assert_eq!(job.exit(), Some(143));
    laptop.fails("ctl exec echo rm /bin/sh; ctl exec echo", 127, "has no shell");
    let said = laptop.sh(r"printf 'two\nquit\n' | ctl attach echo");
    assert_eq!((said.exit, &*said.out), (7, "got two"));
    laptop.until("ctl ps echo | grep failed");
    laptop.fails("ctl exec echo true", 1, "has no running container: it is failed");
    laptop.ok("ctl cp echo:/bin/busybox from-exited; test -x from-exited");
}

pub fn a_dying_agent_is_no_success(laptop: &Laptop) {
    let job = laptop.start("ctl exec web sh -c 'echo up; sleep 600' &>cut");
    laptop.until("grep up cut");
    laptop.cluster.hosts[1].end("agent", Signal::KILL);
    assert_eq!(job.exit(), Some(4));
    laptop.ok("grep 'connection to node pi-2 was lost' cut");
    laptop.fails("ctl exec web true", 1, "node pi-2");
}
