//! Promise: `ctl logs` prints all that containers wrote, in the order of time; following, it shows what an update's new
//! containers say; it says why there is no container; and neither colours, time zones nor damage hide a line.

use std::fs::File;
use std::process::{Child, Stdio};
use std::time::Instant;

use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::engine::docker;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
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

#[test]
fn lines_are_found_through_colours_by_local_times_and_behind_zeros() {
    for kind in [EngineKind::Installed, EngineKind::Containerd] {
        let host = Host::alone(kind);
        let quiet =
            |name, driver| service(name, "exec sleep 1000", &format!("    init: true\n    logging: {driver}\n"));
        let services = [quiet("json", "{driver: json-file}"), quiet("binary", "{driver: local}")];
        host.apply(&project("p", &services));
        colours_and_times(&host);
        zeros(&host, "json", "*-json.log");
        zeros(&host, "binary", "local-logs/container.log");
    }
}

fn colours_and_times(host: &Host) {
    host.ok(r#"ctl exec p/json -- sh -c 'printf "\033[33mWARN\033[0m \033[2mdisk=\033[0m97\n" >/proc/1/fd/1'"#);
    until_true("the line is logged", || host.ok("ctl logs p/json").contains("97"));
    // Nepal is 5:45 ahead of UTC, all year.
    let nepal = |script: &str| host.sh(&format!("export TZ=Asia/Kathmandu; {script}")).expect(0);
    let local = |shift: &str| format!("\"$(TZ=UTC-5:45 date -d '{shift}' '+%F %H:%M')\"");
    let (before, after) = (local("10 minutes ago"), local("5 minutes"));
    for period in [String::new(), format!("--since {before} --until {after}"), "--since $(($(date +%s) - 600))".into()]
    {
        let said = nepal(&format!("ctl logs p/json {period} --grep 'WARN disk=97' --local-time"));
        assert!(said.out.contains("+05:45 ") && said.out.ends_with("97"), "{period}: {said:?}");
    }
    assert_eq!(nepal(&format!("ctl logs p/json --since {after}")).out, "");
    for command in ["logs p/json", "why p/json", "events", "get events", "get audit", "top paths"] {
        let said = host.sh(&format!("TZ=Asia/Kathmandu ctl {command} --since {before}"));
        assert!(said.exit == 0 && said.err.contains(":00+05:45 (Asia/Kathmandu)"), "{command}: {said:?}");
    }
    let events = |since: &str| nepal(&format!("ctl events --since {since}")).out;
    assert!(events(&before).contains("p/json") && events(&after).is_empty());
}

fn zeros(host: &Host, name: &str, file: &str) {
    let write = |first: u32, last: u32| {
        host.ok(&format!("ctl exec p/{name} -- sh -c 'seq {first} {last} >/proc/1/fd/1'"));
        until_true("it is logged", || host.ok(&format!("ctl logs p/{name} --tail 1")) == last.to_string());
    };
    write(1, 3);
    let dir =
        format!("$(docker info -f '{{{{.DockerRootDir}}}}')/containers/$(docker inspect -f '{{{{.Id}}}}' p-{name}-1)");
    // The damage is later than the last line, by more than Docker may take to write one.
    host.ok(&format!("file=$(echo {dir}/{file}); test -s $file; sleep 0.5; head -c 500 /dev/zero >>$file"));
    write(4, 6);
    // In a JSON file, the zeros are a part of the next line.
    let numbers = |text: &str| String::from_iter(text.lines().filter(|line| line.len() == 1 && *line != "4"));
    for flags in ["", "--since 1h"] {
        let said = host.sh(&format!("ctl logs p/{name} {flags}")).expect(0);
        assert!(numbers(&said.out) == "12356" && said.err.contains("damaged"), "{name} {flags}: {said:?}");
    }
    let since = host.ok("date +%s.%N");
    host.ok(&format!(
        "timeout 200 ctl logs p/{name} -f --tail 20 --no-log-prefix >{name}.out 2>{name}.err & echo $! >{name}.pid"
    ));
    let followed = || numbers(&host.ok(&format!("cat {name}.out")));
    until_true("the lines behind the zeros", || followed().ends_with("56"));
    write(7, 8);
    until_true("new lines", || followed().ends_with("5678"));
    host.ok(&format!("kill $(cat {name}.pid)"));
    let said = host.sh(&format!("ctl logs p/{name} --since {since}")).expect(0);
    assert_eq!((said.out.as_str(), said.err.trim()), ("7\n8", ""), "this period is complete");
}
