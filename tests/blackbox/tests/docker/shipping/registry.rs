//! A login is stored once, and serves every node, also one that joins later. A name means the laptop's
//! image or the registry's, and changes sides only when the user says so.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::registry::{PASSWORD, REGISTRY, Registry};
use tests_blackbox::docker::team::Team;
use tests_blackbox::docker::{IMAGE, until_true};

#[test]
fn a_private_registry_serves_a_host_that_joins_later() {
    let cluster = Cluster::wired(2, Engines::Mixed);
    let (first, later) = (&cluster.hosts[0], &cluster.hosts[1]);
    let storage = first.engine.beside().join("registry").display().to_string();
    let _registries = [first, later].map(|host| Registry::on(host, &storage));
    let image = format!("{REGISTRY}/private:1");
    first.ok(&format!(
        "printf 'FROM {IMAGE}\\nENV PRIVATE=yes\\n' | docker build -q -t {image} -
         printf '{PASSWORD}' | docker login {REGISTRY} -u ci --password-stdin
         docker push -q {image}; docker rmi {image}; docker logout {REGISTRY}"
    ));
    cluster.start(0);
    let manifest = |name: &str| {
        let web = format!("image: '{image}', entrypoint: [sleep, '9000'], stop_signal: KILL, deploy: {{mode: global}}");
        first.write("compose.yaml", &format!("name: {name}\nservices:\n  web: {{{web}}}\n"));
    };
    let login = format!("ctl registry login {REGISTRY} -p app --username ci --password-stdin");
    manifest("app");
    first.refuses("ctl apply", "ctl registry login");
    first.refuses(&format!("echo wrong | {login}"), REGISTRY);
    first.ok(&format!("echo '{PASSWORD}' | {login}; ctl apply"));
    assert!(!first.ok("ctl registry list -o json; ctl get audit -o json").contains(PASSWORD));

    cluster.start(1);
    until_true("the later host runs it", || later.engine.docker(&["ps"]).contains("app-web"));
    let running = first.running_containers();
    first.ok(&format!("ctl registry logout {REGISTRY} -p app; echo '{PASSWORD}' | {login}; ctl apply"));
    assert_eq!(first.running_containers(), running, "a login is no part of a release");
}

#[test]
fn only_a_pull_by_name_replaces_an_upload_and_no_local_build_replaces_the_registry() {
    let team = Team::with_nodes(1, EngineKind::Classic);
    let storage = team.laptop().engine.beside().join("registry").display().to_string();
    let _registries = [team.laptop(), team.server()].map(|host| Registry::on(host, &storage));
    let image = format!("{REGISTRY}/web:1");
    let web = format!("image: '{image}', entrypoint: [sleep, '9000'], stop_signal: KILL");
    team.write("compose.yaml", &format!("services:\n  web: {{{web}}}\n"));
    let build = |mark: &str| format!("printf 'FROM {IMAGE}\\nENV MARK={mark}\\n' | docker build -q -t {image} -");
    let running = || team.ok("ctl exec app/web -- sh -c 'echo $MARK'");
    let uploaded = team.ok(&build("uploaded"));
    team.ok("ctl apply");
    team.ok(&format!(
        "{}; echo '{PASSWORD}' | docker login {REGISTRY} -u ci --password-stdin; docker push -q {image}",
        build("published")
    ));
    assert!(team.says("ctl pull").contains("add `web`"));
    team.refuses("ctl pull web", "ctl registry login");
    team.refuses(
        &format!(
            "mkdir broken; cd broken; echo '{{\"credsStore\": \"cloud\"}}' >config.json; echo 'FROM {REGISTRY}/base' >Dockerfile
             printf '#!/bin/sh\\necho token expired; exit 1\\n' >docker-credential-cloud; chmod +x docker-credential-cloud
             echo 'services: {{web: {{build: .}}}}' >compose.yaml; DOCKER_CONFIG=. PATH=$PWD:$PATH ctl build"
        ),
        "token expired",
    );

    // On a terminal, the password is typed after its prompt, and is not shown.
    let typed = team.ok(&format!(
        "{{ until grep -qs Password: screen; do sleep 0.1; done; echo '{PASSWORD}'; }} |
         script -qefc 'ctl registry login {REGISTRY} --username ci' screen"
    ));
    assert!(typed.contains("Password:") && !typed.contains(PASSWORD), "{typed}");
    // The laptop has the uploaded image under that name again.
    team.ok(&format!("docker tag {uploaded} {image}; ctl pull web; ctl apply"));
    assert_eq!(running(), "published");

    let said = team.says(&format!("{}; ctl apply", build("forgotten")));
    assert!(said.contains("from its registry"), "{said}");
    assert_eq!(running(), "published");
}
