//! A source deploys the files of Git LFS and of allowed submodules, and stops where one that is used is missing.

use serde_json::json;
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::{compose, sync};
use super::{add, hinted, one_host, source, warnings};

fn file() -> String {
    compose("build: {network: none}\n    deploy: {update_config: {monitor: 100ms}}\n    volumes: ['./html:/html:ro']")
}

fn dockerfile() -> String {
    format!("FROM {IMAGE}\nCOPY . /app\n")
}

#[test]
fn a_submodule_is_fetched_if_an_admin_has_allowed_it() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop, theme) = (&cluster.hosts[0], gitea.create("shop"), gitea.create("theme"));
    theme.store_in_lfs("font", "serif");
    let pinned = theme.push(&[("style", "blue")]);
    theme.push(&[("style", "red")]);
    let link = |path: &str, url: &str| {
        shop.sh(&format!(
            "mkdir -p {path}; git update-index --add --cacheinfo 160000,{pinned},{path}
             git config -f .gitmodules submodule.{path}.path {path}; git config -f .gitmodules submodule.{path}.url {url}"
        ))
    };
    link("vendor/theme", "../theme.git");
    shop.push(&[("compose.yaml", &file()), ("Dockerfile", &dockerfile()), ("html/index", "one")]);
    add(host, &gitea, &shop, "");

    let said = sync(host, &shop, &file(), 1);
    assert_has(&said, &["the submodule vendor/theme was not fetched"]);
    assert_eq!(host.ok("docker ps -q"), "");
    host.ok(&format!("{}; ctl source sync shop", hinted(&said, "--submodule")));
    assert_eq!(host.ok("ctl exec shop/web -- cat /app/vendor/theme/style /app/vendor/theme/font"), "blueserif");

    link("html/private", "file:///etc");
    let said = sync(host, &shop, &file(), 1);
    assert!(!said.contains("--submodule"), "{said}");
    host.ok(&format!("{}; ctl source sync shop", hinted(&said, "--ignore")));

    link("docs", "https://elsewhere.test/docs.git");
    shop.push(&[(".dockerignore", "docs")]);
    host.ok("ctl source sync shop");
    assert_eq!(warnings(host, "shop"), "", "nothing uses it");

    (0..50).for_each(|number| _ = link(&format!("many/{number}"), "../theme.git"));
    assert_has(&sync(host, &shop, &file(), 1), &["more than 50 submodules"]);
}

#[test]
fn the_files_of_git_lfs_are_deployed_instead_of_their_pointers() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let seen = || host.ok("ctl exec shop/web -- cat /app/model /html/logo");
    shop.store_in_lfs("model", "weights");
    shop.store_in_lfs("html/logo", "pixels");
    shop.push(&[("compose.yaml", &file()), ("Dockerfile", &dockerfile())]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source sync shop");
    assert_eq!(seen(), "weightspixels");

    host.ok(&format!(
        "ctl source set shop --url {} --host-key-file {}",
        shop.ssh_url(),
        gitea.host_key_file().display()
    ));
    shop.call(
        "POST",
        "/keys",
        &json!({"title": "wherry", "key": source(host, "shop")["deploy_key"], "read_only": true}),
    );
    shop.store_in_lfs("model", "better");
    assert_has(&sync(host, &shop, &file(), 1), &["--ca"]);
    host.ok(&format!("ctl source set shop --ca {}; ctl source sync shop", gitea.ca_file().display()));
    assert_eq!(seen(), "betterpixels");

    let pointer =
        |size: u64| format!("version https://git-lfs.github.com/spec/v1\noid sha256:{:064}\nsize {size}\n", 0);
    shop.push(&[("model", &pointer(1 << 40))]);
    host.refuses("ctl source sync shop", "the Git LFS file");
    shop.push(&[("model", &pointer(7))]);
    let said = host.refuses("ctl source sync shop", "the Git LFS file model was not fetched");
    assert_eq!(seen(), "betterpixels");
    host.ok(&format!("{}; ctl source sync shop", hinted(&said, "--ignore")));
}
