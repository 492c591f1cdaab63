//! A source stops where a commit would part a service from its data, its files or its variables.

use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::{plain, sync};
use super::{add, one_host};

#[test]
fn a_source_takes_a_running_project_over_and_leaves_nothing_behind() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = |mounts: &str| {
        plain(&format!("environment: {{KEY: '${{KEY}}'}}\n    volumes: ['./html:/html', {mounts}]"))
            + "volumes: {db: , renamed: }\n"
    };
    let first = file("'db:/db', './files:/files'");
    shop.push(&[("compose.yaml", &first), ("html/index", "one"), (".gitignore", ".env")]);
    let in_clone = format!("cd {}", shop.clone.display());
    host.ok(&format!("{in_clone}; echo KEY=kept >.env; ctl apply -p shop --allow host-paths"));
    host.ok("ctl exec shop/web -- touch /db/row /files/upload");
    let containers = host.running_containers();

    add(host, &gitea, &shop, "");
    host.refuses("ctl source sync shop", "ctl env import FILE -p shop");
    assert_has(
        &host.ok(&format!("{in_clone}; ctl env import .env -p shop 2>&1")),
        &["`ctl source sync shop --keep-commit`"],
    );
    host.refuses("ctl source sync shop", "add --directory ./html=host to the source");
    assert_eq!(host.running_containers(), containers);
    add(host, &gitea, &shop, "--replace --directory ./html=host");
    host.ok("ctl source sync shop");
    // The variable is sealed now.
    let containers = host.running_containers();
    let device = "volumes: {db: {driver_opts: {type: none, o: bind, device: '${PWD}/db'}}}\n";
    for (file, cause) in [
        (file("'renamed:/db', './files:/files'"), "a source leaves no data behind"),
        (file("'./files:/files'"), "it gets no data instead of"),
        (file("'db:/db', './elsewhere:/files'"), "with `ctl apply -p shop --directory ./html=host` in a clone"),
        (plain("volumes: ['db:/db']") + device, "in the checkout, which is temporary"),
    ] {
        assert_has(&sync(host, &shop, &file, 1), &[cause]);
    }
    shop.sh(
        "git init -q site; git -C site -c user.name=Ada -c user.email=ada@example.test commit -q --allow-empty -m x",
    );
    assert_has(&sync(host, &shop, &file("'db:/db', './files:/files', './site:/site:ro'"), 1), &["the submodule site"]);
    shop.push(&[("new/file", "content")]);
    add(host, &gitea, &shop, "--replace --directory ./html=host --directory ./new=host");
    assert_has(&sync(host, &shop, &file("'db:/db', './files:/files', './new:/new'"), 1), &["./new"]);
    assert_eq!(host.running_containers(), containers);

    shop.push(&[("compose.yaml", &first), ("html/index", "two")]);
    let html = shop.clone.join("html");
    let apply = format!("ctl apply -p shop --directory ./html=send --leave-data {} 2>&1", html.display());
    assert_has(&host.ok(&format!("{in_clone}; {apply}")), &["this project has a Git source"]);
    add(host, &gitea, &shop, "--replace");
    shop.push(&[("html/index", "three")]);
    host.ok("ctl source sync shop");
    let seen = host.ok("ctl exec shop/web -- sh -c 'echo $KEY $(cat /html/index) /db/* /files/*'");
    assert_eq!(seen, "kept three /db/row /files/upload");

    let renamed = plain("").replace("web:", "other:");
    assert_has(&sync(host, &shop, &renamed, 1), &["no new service gets its data at /db"]);
    assert_eq!(host.get("services").len(), 1);
}
