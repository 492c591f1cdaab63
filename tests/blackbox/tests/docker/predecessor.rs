//! Promise: what a node has recorded of a deleted project reaches admins, and not the next project of that name.

use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

const DEPLOYER: &str = "env -u WHERRY_SOCKET WHERRY_API=127.0.0.1 WHERRY_API_TOKEN=$(cat token) ctl";

#[test]
fn the_last_lines_of_a_deleted_project_are_only_for_admins() {
    let host = &Host::alone(Engines::Mixed.kind(0));
    let deploy = |line: &str| {
        host.apply(&project("p", &[service("web", &format!("echo {line}; trap exit TERM; sleep 1d & wait"), "")]));
        eventually("it writes", || host.sh("ctl logs p/web").out.contains(line));
    };
    let read = |ctl: &str, options: &str| host.sh(&format!("{ctl} logs p/web --no-log-prefix {options}")).out;
    let sees_nothing = || {
        host.refuses(&format!("{DEPLOYER} logs p/web --previous"), "found no logs");
        host.refuses(&format!("{DEPLOYER} logs p/web --previous --since 1h"), "found no logs");
        host.refuses(&format!("{DEPLOYER} logs p/web --previous --deleted"), "a role in all projects");
        assert!(!read(DEPLOYER, "--since 1h").contains("planted"));
    };
    host.ok("ctl token create program --name ci --role deployer:p >token");
    deploy("planted-1");
    deploy("planted-2");
    eventually("its own deployer reads it", || read(DEPLOYER, "--previous") == "planted-1");

    host.ok("ctl delete project p --yes");
    eventually("an admin reads it", || read("ctl", "--previous") == "planted-2");
    sees_nothing();

    deploy("own-1");
    sees_nothing();
    host.refuses("ctl logs p/web --previous", "found no logs");
    deploy("own-2");
    eventually("the new project has its own", || read(DEPLOYER, "--previous --since 1h") == "own-1");
    assert_eq!(read("ctl", "--previous --deleted"), "planted-1\nplanted-2");
}
