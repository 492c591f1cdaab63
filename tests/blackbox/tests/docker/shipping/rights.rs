//! The cluster's admin grants permissions and stores secrets for one project, without a trip to the hosts.

use rustix::process::Signal;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::laptop::IDLE;

fn write(host: &Host, name: &str, keys: &str, rest: &str) {
    host.write("compose.yaml", &(project(name, &[service("web", IDLE, &format!("    {keys}\n"))]) + rest));
}

#[test]
fn a_grant_is_for_one_project_and_the_host_has_the_last_word() {
    // `--allow cluster` is the default of the first host, also when the command is repeated after a reboot.
    let host = Host::bare(EngineKind::Classic);
    let init = ["cluster", "init", "--listen", "127.0.0.1", "--deny", "privileged", "--dir", &host.path("")];
    host.ctl(&init).expect(0);
    host.end("agent", Signal::KILL);
    host.ctl(&init).expect(0);
    let mount = format!("volumes: ['{}:/x:ro']", host.ok("mkdir shared; realpath shared"));
    write(&host, "app", &mount, "");
    host.refuses("ctl apply", "--allow host-paths");
    host.ok("ctl apply --allow host-paths");
    write(&host, "other", &mount, "");
    host.refuses("ctl apply", "--allow host-paths");
    write(&host, "other", "volumes: ['/etc/localtime:/etc/localtime:ro']", "");
    host.ok("ctl apply");

    write(&host, "other", "privileged: true", "");
    let said = host.sh("ctl apply --allow privileged --timeout 3s");
    assert!(said.exit != 0 && said.err.contains("--deny"), "{said:?}");
    assert!(!host.ok("docker inspect -f '{{.HostConfig.Privileged}}' $(docker ps -aq)").contains("true"));
}

#[test]
fn an_external_secret_is_the_projects_own() {
    let host = Host::bare(EngineKind::Classic);
    host.init();
    let external = "secrets: {key: {external: true}}\n";
    write(&host, "app", "secrets: [key]", external);
    host.refuses("ctl apply", "ctl secret create");
    host.ok("printf hush | ctl secret create key - -p app; ctl apply");
    assert_eq!(host.ok("ctl exec app/web -- busybox cat /run/secrets/key"), "hush");
    assert!(!host.ok("ctl secret list -o json; ctl get audit -o json").contains("hush"));
    host.ok("ctl secret create key -p app --replace -- printf rotated; ctl apply");
    assert_eq!(host.ok("ctl exec app/web -- busybox cat /run/secrets/key"), "rotated");
    write(&host, "other", "secrets: [key]", external);
    host.refuses("ctl apply", "ctl secret create");
}
