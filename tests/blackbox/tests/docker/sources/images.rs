//! An image changes with its build's inputs and with nothing else, and a mount of it follows.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::EngineKind;

use super::untrusted::{compose, plain};
use super::{add, one_host};

#[test]
fn a_commit_that_changes_no_input_keeps_the_image_without_the_cache() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = |args: &str| {
        compose(&format!(
            "build: {{network: none, args: {{{args}}}}}\n    deploy: {{update_config: {{monitor: 100ms}}}}"
        ))
    };
    let dockerfile = format!("FROM {IMAGE}\nARG A\nCOPY src /src\nRUN head -c 9 /dev/urandom >/built\n");
    shop.push(&[("compose.yaml", &file("")), ("Dockerfile", &dockerfile), ("src/main", "one")]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source sync shop");
    let is_replaced_after = |script: &str| {
        let before = host.running_containers();
        shop.sh(script);
        shop.push(&[]);
        host.ok("docker builder prune -af; ctl source sync shop");
        host.running_containers() != before
    };
    assert!(!is_replaced_after("echo words >README.md"));
    for script in ["echo two >src/main", "touch src/new", "chmod +x src/new", "echo USER 1000 >>Dockerfile"] {
        assert!(is_replaced_after(script), "{script}");
    }
    assert!(is_replaced_after("sed -i 's/args: {}/args: {A: b}/' compose.yaml"));
    assert!(!is_replaced_after("echo more >README.md"));

    let before = host.running_containers();
    host.ok("ctl source sync shop --keep-commit");
    assert_eq!(host.running_containers(), before);
    host.ok("ctl source sync shop");
    assert_ne!(host.running_containers(), before, "a sync of the commit that runs builds it again");
}

#[test]
fn a_mounted_image_follows_its_build() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let mounts =
        "volumes: [{type: image, source: assets, target: /one}, {type: image, source: 'site:1', target: /two}]";
    let file = plain(mounts)
        + "  assets: {build: ./assets, deploy: {replicas: 0}}\n  pages: {image: 'site:1', build: ./pages, profiles: [build]}\n";
    let dockerfile = "FROM scratch\nCOPY word /\n";
    let seen = || host.ok("ctl exec shop/web -- cat /one/word /two/word");
    shop.push(&[("compose.yaml", &file), ("assets/Dockerfile", dockerfile), ("pages/Dockerfile", dockerfile)]);
    shop.push(&[("assets/word", "a"), ("pages/word", "b")]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source sync shop");
    assert_eq!(seen(), "ab");
    shop.push(&[("assets/word", "c")]);
    host.ok("ctl source sync shop");
    assert_eq!(seen(), "cb");
    host.ok(&format!("cd {}; printf d >pages/word; ctl apply -p shop --build", shop.clone.display()));
    assert_eq!(seen(), "cd");
}
