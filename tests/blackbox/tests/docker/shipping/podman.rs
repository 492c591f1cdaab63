//! A laptop with Podman deploys too: a node builds, and local images are uploaded.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;

/// Starts Podman's service for one script, with its files in the host's directory.
const PODMAN: &str = r#"
printf '[engine]\nlock_type = "file"\n' >containers.conf
export CONTAINERS_CONF=$PWD/containers.conf DOCKER_HOST=unix://$PWD/podman.sock
podman="podman --root $PWD/p/root --runroot $PWD/p/run --tmpdir $PWD/p/tmp --network-config-dir $PWD/p/net
  --storage-driver vfs --events-backend none --cgroup-manager cgroupfs"
$podman load -q -i base.tar
$podman build -q --pull=never -t localhost:1/tool:1 tool
$podman system service --time 120 $DOCKER_HOST & trap "kill $!; wait" EXIT
until [ -S podman.sock ]; do kill -0 $!; sleep 0.1; done
"#;

const COMPOSE: &str = "name: site
services:
  built: {build: tool, stop_signal: SIGKILL}
  local: {image: 'localhost:1/tool:1', stop_signal: SIGKILL}
";

#[test]
fn a_node_builds_and_an_image_with_a_digest_is_uploaded() {
    let mut host = Host::bare(EngineKind::Containerd);
    host.allow = "build";
    host.init();
    host.ok(&format!("mkdir tool; echo mine >tool/word; docker save -o base.tar {IMAGE}"));
    host.write("tool/Dockerfile", &format!("FROM {IMAGE}\nCOPY word /\nENTRYPOINT sleep 1d"));
    host.write("compose.yaml", COMPOSE);
    let digests = "docker image inspect -f '{{.RepoDigests}}' localhost:1/tool:1";
    let said = host.ok(&format!("{PODMAN} {digests}; ctl apply 2>&1; ctl apply 2>&1"));
    for words in ["[localhost:1/tool@sha256:", "this machine runs Podman", "uploaded localhost:1/tool:1", "no change"] {
        assert!(said.contains(words), "`{words}` in {said}");
    }
    assert_eq!(host.ok("ctl exec site/built -- cat /word; ctl exec site/local -- cat /word"), "mine\nmine");
}
