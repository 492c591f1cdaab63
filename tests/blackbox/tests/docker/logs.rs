//! Promise: `ctl logs` prints all that containers wrote, in the order of time; following, it shows what an update's new
//! containers say; and it says why there is no container.

use std::fs::File;
use std::process::{Child, Stdio};
use std::time::Instant;

use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::engine::docker;
use tests_blackbox::docker::{figures, until_true};

/// Lines of each replica.
const LINES: usize = 100_000;
/// The machine's engine may keep less than these lines.
const KEEP_ALL: &str = "    logging: {driver: json-file, options: {max-size: 500m}}\n";

/// `ctl logs -f`, until it is dropped.
struct Following(Child);

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_large_log_of_several_replicas_is_printed_whole_and_in_order() {
    let mut dev = Dev::start("logs");
    let name = format!("logs-{}", dev.unique);
    let script = format!("seq 1 {LINES} | sed 's/$/ of a service that writes much, and fast/'; exec sleep 1000");
    let more = format!("    init: true\n    deploy: {{replicas: 2}}\n{KEEP_ALL}");
    dev.apply(&project(&name, &[service("big", &script, &more)])).expect(0);
    let containers = [1, 2].map(|slot| dev.container(&format!("{name}/big.{slot}")));
    let all = |container: &String| docker(&["logs", "--tail", "1", container]).starts_with(&format!("{LINES} "));
    until_true("all is written", || containers.iter().all(all));

    let begun = Instant::now();
    containers.iter().for_each(|container| drop(docker(&["logs", container])));
    let by_docker = begun.elapsed();
    let begun = Instant::now();
    let said = dev.ctl(&["logs", "--timestamps", &name]).expect(0);
    figures::note(&format!(
        "{} lines of 2 replicas: ctl logs {:?}, docker logs {by_docker:?}",
        2 * LINES,
        begun.elapsed()
    ));

    let (mut last, mut seen) = (String::new(), [0_usize; 2]);
    for line in said.out.lines() {
        let (container, rest) = line.split_once(" | ").expect("a prefix");
        let (moment, words) = rest.split_once(' ').expect("a time");
        assert!(*moment >= *last, "{moment} after {last}");
        moment.clone_into(&mut last);
        let slot = usize::from(container == "big.2");
        seen[slot] += 1;
        assert!(
            words.starts_with(&format!("{} of a service", seen[slot])),
            "line {} of {container}: {words}",
            seen[slot]
        );
    }
    assert_eq!(seen, [LINES; 2]);
    let tail = dev.ctl(&["logs", "--tail", "3", "--no-log-prefix", &name]).expect(0);
    assert_eq!(tail.out.lines().count(), 6, "of each container: {}", tail.out);
    dev.down();
}

#[test]
fn following_shows_an_update_and_its_errors_and_what_never_started_says_why() {
    let mut dev = Dev::start("follow");
    let name = format!("follow-{}", dev.unique);
    let says = |words: &str, after: &str| {
        let update = "    deploy: {update_config: {failure_action: pause, monitor: 1s}}\n";
        project(&name, &[service("web", &format!("echo {words}; {after}"), &format!("    init: true\n{update}"))])
    };
    dev.apply(&says("first", "exec sleep 1000")).expect(0);
    let out = dev.temporary_file("followed", "");
    let mut command = dev.command(&["logs", "--follow", &name]);
    command.stdin(Stdio::null()).stdout(File::create(&out).expect("a file")).stderr(Stdio::inherit());
    let following = Following(command.spawn().expect("ctl can be started"));
    let text = || std::fs::read_to_string(&out).unwrap_or_default();
    until_true("the first line", || text().contains("web.1 | first\n"));

    dev.apply(&says("second", "exec sleep 1000")).expect(0);
    until_true("the new container's line", || text().contains("| second\n"));
    let new = text().lines().find(|line| line.ends_with("| second")).map(str::to_owned).expect("it is there");
    assert!(new.starts_with("web.1 t"), "told apart from the old one: {new}");
    dev.apply(&says("third", "echo no database >&2; exit 3"));
    until_true("the update's error", || text().contains("| no database\n"));
    drop(following);
    assert_eq!(text().matches("| first\n").count(), 1, "no line twice: {}", text());

    let misspelt = format!(
        "name: {name}\nservices:\n  bad:\n    image: {}\n    entrypoint: [sevrer]\n",
        tests_blackbox::docker::IMAGE
    );
    let path = dev.write("bad.yaml", &misspelt);
    let applied = dev.ctl(&["apply", "--timeout", "20s", "-f", &path]);
    assert_ne!(applied.exit, 0, "{applied:?}");
    let said = dev.ctl(&["logs", "bad"]).expect(1);
    assert!(said.err.contains("sevrer"), "why there is no container: {}", said.err);
    dev.down();
}
