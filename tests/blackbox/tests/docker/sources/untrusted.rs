//! What a source's settings and its repository cannot make a node do.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::gitea::Repository;
use tests_blackbox::docker::host::Host;
use tests_blackbox::gateway::site::assert_has;

use super::{add, one_host};

const SECRET: &str = "only-on-the-node";

/// A file with the service `web`, which has these keys too.
pub(super) fn compose(keys: &str) -> String {
    format!(
        "services:\n  web:\n    entrypoint: [sleep, 1d]\n    stop_signal: SIGKILL\n    x-wherry: {{drain: 0s}}\n    {keys}\n"
    )
}

pub(super) fn plain(keys: &str) -> String {
    compose(&format!("image: {IMAGE}\n    deploy: {{update_config: {{monitor: 100ms}}}}\n    {keys}"))
}

fn inline(dockerfile: &str) -> String {
    compose(&format!("build: {{dockerfile_inline: \"{dockerfile}\"}}"))
}

/// Pushes the file, and returns all that the attempt has said.
#[track_caller]
pub(super) fn sync(host: &Host, shop: &Repository<'_>, file: &str, exit: i32) -> String {
    shop.push(&[("compose.yaml", file)]);
    let said = host.sh("ctl source sync shop").expect(exit);
    let said = said.out + &said.err;
    assert!(!said.contains(SECRET), "{said}");
    said
}

#[test]
fn a_repository_reaches_nothing_of_the_node() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[("NO_PROXY", SECRET), ("OF_THE_NODE", SECRET)]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    // Any user of the node could read these.
    let open = tempfile::tempdir().expect("a temporary directory");
    let node = open.path().display();
    host.ok(&format!(
        "cd {node}; echo KEY={SECRET} >env; echo 'services: {{web: {{image: {SECRET}}}}}' >other.yaml
         echo FROM {SECRET} >Dockerfile; chmod -R a+rX ."
    ));
    shop.sh(&format!("ln -s {node}/env link; ln -s {node} directory"));
    shop.push(&[("compose.yaml", &plain("")), ("app/Dockerfile", &format!("FROM {IMAGE}\n"))]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source logs shop --follow; ctl env set -p shop --plain STORED=kept");
    let containers = host.running_containers();

    for (file, cause) in [
        (plain(&format!("env_file: {node}/env")), "/env"),
        (plain(&format!("env_file: ../../../../..{node}/env")), "/env"),
        (plain("env_file: link"), "link"),
        (plain("env_file: /proc/self/environ"), "environ"),
        (format!("include: [{node}/other.yaml]\n"), "other.yaml"),
        (compose("extends: {file: directory/other.yaml, service: web}"), "other.yaml"),
        (plain("secrets: [key]") + "secrets: {key: {file: link}}\n", "link"),
        (plain("secrets: [key]") + "secrets: {key: {environment: OF_THE_NODE}}\n", "OF_THE_NODE"),
        (plain(&format!("volumes: ['{node}:/node']")), "ctl permission grant host-paths -p shop"),
        (plain("privileged: true"), "ctl permission grant privileged -p shop"),
        (plain("volumes: ['./app:/data']"), "an admin can run `ctl source set shop --directory ./app=fill`"),
        (compose(&format!("build: {node}")), "is not a directory"),
        (compose("build: directory"), "is not a directory"),
        (compose(&format!("build: {{dockerfile: {node}/Dockerfile}}")), "no Dockerfile"),
        (compose("build: {context: app, network: host}"), "may not use `network: host`"),
        (compose("build: {context: app, privileged: true}"), "may not use `entitlements`"),
        (compose("build: https://git.example.test/shop.git"), "may not use a URL"),
        (compose("build: {dockerfile_inline: \"# syntax=mine\\nFROM scratch\"}"), "may not use another `# syntax=`"),
        (inline("FROM scratch\\nADD http://127.0.0.1:1/secret /"), "denied by policy"),
        (inline("ARG IMAGE=wherry.invalid/wiki:0a\\nFROM $${IMAGE#none}"), "denied by policy"),
    ] {
        assert_has(&sync(host, &shop, &file, 1), &[cause]);
    }
    assert_eq!(host.running_containers(), containers);
    assert_eq!(host.ok("ctl permission list -o name"), "");
    assert_has(&sync(host, &shop, &plain("volumes: ['./directory:/node:ro']"), 0), &["./directory does not exist"]);
    assert_eq!(host.ok("ctl exec shop/web -- ls -A /node"), "");

    let variables = "environment: {SEEN: '${STORED} ${OF_THE_NODE:-no} ${NO_PROXY:-no} ${PATH:-no} ${HOME:-no}'}";
    let build = format!("build: {{tags: ['{IMAGE}'], dockerfile_inline: \"FROM {IMAGE}\\nCOPY . /copied\"}}");
    let base = host.engine.docker(&["inspect", "-f", "{{.Id}}", IMAGE]);
    shop.sh("rm link directory; mkdir .hooks; printf '* filter=lfs\\n' >.gitattributes");
    let said = sync(
        host,
        &shop,
        &compose(&format!("{variables}\n    {build}\n    volumes: ['./data:/data', './app:/app:ro']")),
        0,
    );
    assert!(!said.contains("Git LFS"), "no file is a pointer: {said}");
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $SEEN'"), "kept no no no no");
    assert_eq!(host.ok("ctl exec shop/web -- ls -A /copied | xargs"), ".gitattributes app compose.yaml");
    assert_eq!(host.ok("ctl exec shop/web -- stat -c '%a %u' /app/Dockerfile /copied/app | xargs"), "644 0 755 0");
    assert_eq!(host.engine.docker(&["inspect", "-f", "{{.Id}}", IMAGE]), base, "the build has moved no tag");
    assert_has(&host.ok("ctl get volumes"), &["dir-data"]);

    // Ten levels of ten directories are a hundred objects.
    shop.sh("tree=$(git write-tree); for level in $(seq 10); do
             tree=$(for name in $(seq 10); do printf '040000 tree %s\\t%s\\n' $tree $name; done | git mktree); done
         git push -q origin $(git commit-tree -p HEAD -m bomb $tree):refs/heads/bomb");
    add(host, &gitea, &shop, "--replace --branch bomb");
    host.refuses("ctl source sync shop", "more than 200000 files and directories");
}

fn another_projects_image_is_no_base(kind: EngineKind) {
    let (cluster, gitea) = one_host(kind, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let built = |dockerfile: &str| {
        compose(&format!("build: {{network: none, dockerfile_inline: \"{dockerfile}\"}}"))
            + "    deploy: {update_config: {monitor: 100ms}}\n"
    };
    let wiki = gitea.create("wiki");
    wiki.push(&[("compose.yaml", &built(&format!("FROM {IMAGE}\\nCOPY private /"))), ("private", SECRET)]);
    shop.push(&[("compose.yaml", &built(&format!("FROM {IMAGE}")))]);
    for repository in [&wiki, &shop] {
        add(host, &gitea, repository, "");
        host.ok(&format!("ctl source logs {} --follow", repository.name));
    }
    let listed = host.engine.docker(&["images", "--no-trunc", "--format", "{{.Tag}} {{.ID}}", "wherry.invalid/wiki"]);
    let (config, id) = listed.split_once(" sha256:").expect("the node has the wiki's image");
    // The two differ in the containerd store.
    for digest in std::collections::BTreeSet::from([config, id]) {
        for image in [format!("sha256:{digest}"), digest[..12].to_owned(), format!("{IMAGE}@sha256:{digest}")] {
            let file = built(&format!("FROM {IMAGE}\\nCOPY --from={image} /private /\\nRUN cat /private"));
            assert_has(&sync(host, &shop, &file, 1), &["failed to resolve source metadata"]);
        }
    }
}

#[test]
fn another_projects_image_is_no_base_with_the_classic_store() {
    another_projects_image_is_no_base(EngineKind::Classic);
}

#[test]
fn another_projects_image_is_no_base_with_the_containerd_store() {
    another_projects_image_is_no_base(EngineKind::Containerd);
}

#[test]
fn settings_are_checked_before_git_sees_them() {
    let (cluster, gitea) = one_host(EngineKind::Installed, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    shop.push(&[
        ("deploy/prod.yaml", &plain("")),
        ("deploy/more.yaml", "services: {web: {environment: {MORE: more}}}"),
    ]);
    host.write("token.txt", &gitea.token);
    let (url, ca) = (shop.url(), format!("--ca {}", gitea.ca_file().display()));
    let known = format!("{url} {ca} --token-file token.txt");
    for (arguments, cause) in [
        ("'ext::sh -c id'".to_owned(), "must be https://"),
        ("file:///etc".to_owned(), "must be https://"),
        (format!("'{url};id'"), "must have a path of letters"),
        (url.replace("https", "http"), "--allow-http"),
        (url.replace("//", "//ada:hunter2@"), "must not contain a password"),
        (format!("{known} --branch '$(id)'"), "is not the name of a branch"),
        (format!("{known} --branch=--upload-pack=id"), "is not the name of a branch"),
        (format!("{known} --branch absent"), "has no branch absent"),
        (format!("{known} --path ../.."), "relative path in the repository"),
        (format!("{known} --file /etc/passwd"), "relative paths in the repository"),
        (format!("{known} --directory host"), "PATH=host for a path that is on a node already"),
        (format!("{known} $(seq -f '--profile %g' 21)"), "at most 20 items"),
        (format!("{known} --forge gitea --wait-for test"), "--status-token-file"),
        (url.clone(), "give that CA's certificate with --ca"),
        (format!("{url} {ca}"), "give one with --token-file"),
    ] {
        let said = host.refuses(&format!("ctl source add shop {arguments}"), cause);
        assert!(!said.contains("hunter2") && !said.contains(&gitea.token), "{said}");
    }
    host.ok(&format!("ctl source add shop {known} --path deploy -f prod.yaml -f more.yaml; ctl source logs shop -f"));
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $MORE'"), "more");
    host.refuses(&format!("ctl source add shop {known}"), "use --replace");
    let shown = host.ok("ctl source list -o json; ctl get audit -o json; ctl source logs shop; cat w/*.log");
    assert!(!shown.contains(&gitea.token));

    host.ok("ctl delete project shop --yes");
    host.refuses("ctl source sync shop", "the source is paused");
}
