//! Relative paths mean the laptop's files: uploads follow the release, and a volume is never overwritten.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::team::Team;

#[test]
fn files_follow_the_release_and_data_stays() {
    let team = Team::with_nodes(2, EngineKind::Installed);
    let web = "    volumes: ['./web.conf:/web.conf:ro', './html:/html:ro', './certs:/certs:ro']\n";
    let services = [service("web", IDLE, web), service("bot", IDLE, "    volumes: ['./certs:/out', './data:/data']\n")];
    team.write("compose.yaml", &project("app", &services));
    team.write("html/deep/index.html", "page one");
    team.write("data/first", "from the laptop");
    // Too large for State, so the nodes keep it.
    team.ok("head -c 2000000 /dev/urandom >html/video");
    let read = |service: &str, path: &str| team.ok(&format!("ctl exec app/{service} -- busybox cat {path}"));

    team.refuses("ctl apply --directory ./data=fill", "web.conf");
    team.write("web.conf", "one");
    team.refuses("ctl apply", "--directory ./data=");
    assert!(team.server().get("services").is_empty());
    team.ok("ctl apply --directory ./data=fill");
    assert_eq!([read("web", "/web.conf"), read("web", "/html/deep/index.html")], ["one", "page one"]);
    team.ok("ctl exec app/web -- busybox cat /html/video | cmp - html/video");
    assert_eq!(read("bot", "/data/first"), "from the laptop");
    team.ok("ctl exec app/bot -- sh -c 'echo renewed >/out/cert; echo from users >/data/first'");
    assert_eq!(read("web", "/certs/cert"), "renewed", "one volume for the writer and the reader");

    team.write("web.conf", "two");
    team.write("html/deep/index.html", "page two");
    team.write("data/first", "changed on the laptop");
    let said = team.says("ctl apply");
    assert!(said.lines().any(|line| line.contains("./data") && line.contains("changed")), "{said}");
    assert_eq!([read("web", "/web.conf"), read("web", "/html/deep/index.html")], ["two", "page two"]);
    team.ok("ctl rollout undo app/web");
    assert_eq!([read("web", "/web.conf"), read("web", "/html/deep/index.html")], ["one", "page one"]);

    // Neither a new task nor a new project fills the volume again.
    team.refuses("ctl delete project app; ctl apply --directory ./data=send", "--leave-data dir-data");
    team.ok("ctl apply --directory ./data=fill");
    assert_eq!([read("bot", "/data/first"), read("web", "/certs/cert")], ["from users", "renewed"]);

    // The same directory under another spelling would be a new, empty volume.
    let renamed = "sed 's|[.]/certs|./tls|g' compose.yaml | ctl apply -f -";
    team.refuses(renamed, "--leave-data dir-certs");
    team.refuses(&format!("{renamed} --directory ./tls=empty"), "--leave-data dir-certs");

    // To configure its volume, the file mounts it by name.
    team.ok("echo 'volumes: {dir-data: {}}' >>compose.yaml");
    team.refuses("ctl apply", "replace ./data with `dir-data`");
    team.ok("sed -i 's|[.]/data|dir-data|' compose.yaml; ctl apply; ctl restart app/bot");
    assert_eq!(read("bot", "/data/first"), "from users");

    team.ok("mv html ../elsewhere; ln -s ../elsewhere html");
    team.refuses("ctl apply", "points outside the project");
}

#[test]
fn a_file_has_one_time_on_all_nodes_until_its_content_changes() {
    let team = Team::with_nodes(2, EngineKind::Installed);
    let on = |name: &str, node: usize| {
        let place = format!("{{placement: {{constraints: [node.hostname == {}]}}}}", Cluster::node_name(node));
        service(name, IDLE, &format!("    volumes: ['./site:/site:ro', './motd:/motd']\n    deploy: {place}\n"))
    };
    let times = |service: &str| {
        let said = team.ok(&format!("ctl exec app/{service} -- busybox stat -c %Y /site/icon /site/page /motd"));
        Vec::from_iter(said.lines().map(|line| line.parse::<u64>().expect("seconds")))
    };
    team.write("compose.yaml", &project("app", &[on("early", 0)]));
    team.ok("mkdir site; echo A | tee site/icon site/page motd; ctl apply");
    let first = times("early");

    team.write("compose.yaml", &project("app", &[on("early", 0), on("late", 1)]));
    team.ok("echo B >site/page; ctl apply");
    let second = times("late");
    assert_eq!(times("early"), second);
    assert!(second[0] == first[0] && second[1] > first[1] && second[2] == first[2], "{first:?} {second:?}");

    team.ok("cp -r . ../clone; cd ../clone; touch -d 2001-01-01 site/* motd; ctl plan --exit-code; ctl apply");
    team.ok("echo A >site/page; echo B >motd; ctl apply --expect-release 2");
    let third = times("late");
    assert!(third[0] == first[0] && third[1] > second[1] && third[2] > second[2], "{second:?} {third:?}");
}

#[test]
fn a_directory_on_the_node_itself_stays_where_it_is() {
    let team = Team::with_nodes(2, EngineKind::Installed);
    let node = team.server();
    node.write("compose.yaml", &project("app", &[service("db", IDLE, "    volumes: ['./db:/db']\n")]));
    node.ok("mkdir db; echo rows >db/table; ctl apply --allow host-paths");
    node.ok("ctl exec app/db -- sh -c 'echo more >>/db/table'");
    assert_eq!(node.ok("cat db/table"), "rows\nmore");
    assert_eq!(team.host_of("db"), Some(0));

    // A project that has moved on its node does not go on with a path that is gone.
    node.refuses("mkdir moved; cp compose.yaml moved; mv db moved; cd moved; ctl apply", "if you have moved it");
    node.ok("mv moved/db .");

    // Another checkout, on the laptop, continues with it. After a deletion, ctl cannot be sure that it is meant.
    let rows = || team.ok("ctl exec app/db -- busybox cat /db/table");
    let (checkout, table) = (node.engine.beside().display().to_string(), "rows\nmore");
    team.ok(&format!("cp {checkout}/compose.yaml .; ctl apply; ctl delete project app"));
    team.refuses("ctl apply", "--directory ./db=host");
    team.ok("ctl apply --directory ./db=host");
    assert_eq!(rows(), table);

    // The flags that a pipeline passes with every apply never take a service away from its data.
    let leave = format!("--leave-data {checkout}/db");
    team.write("db/table", "the laptop's");
    team.refuses("ctl apply --directory ./db=empty", &leave);
    team.ok(&format!("ctl apply --directory ./db=fill {leave}"));
    assert_eq!(rows(), "the laptop's");
    team.ok("ctl rollout undo app/db");
    for flags in ["", "--directory ./db=fill", "--directory ./db=empty", "--directory ./db=send"] {
        team.refuses(&format!("ctl apply {flags}"), "has data both in");
    }
    team.ok("ctl apply --directory ./db=host; ctl apply");
    assert_eq!(rows(), table);

    team.ok("ctl delete project app");
    team.refuses("ctl apply --directory ./db=host", "--directory ./db=host --leave-data dir-db");
    team.ok(&format!("ctl apply --directory ./db=empty {leave}"));
    assert_eq!(rows(), "the laptop's");
    assert_eq!(node.ok("cat db/table"), table);
}

#[test]
fn an_empty_volume_gets_the_owner_of_its_directory_and_locks_nobody_out() {
    let team = Team::with_nodes(1, EngineKind::Installed);
    let db = service("db", IDLE, "    user: '70:71'\n    volumes: ['./tables:/tables', './cloned:/cloned']\n");
    team.write("compose.yaml", &project("app", &[db]));
    team.ok("mkdir -m 750 tables cloned; chown 70:72 tables; ctl apply");
    let owner = || team.ok("ctl exec app/db -- busybox stat -c '%u:%g %a' /tables");
    assert_eq!(owner(), "70:72 750");
    team.ok("ctl exec app/db -- sh -c 'busybox chmod 700 /tables && echo >/cloned/file'");

    team.ok("chown 5:5 tables; ctl plan --exit-code; ctl delete project app; ctl apply");
    assert_eq!(owner(), "70:72 700", "an existing volume stays as it is, even an empty one");
}

#[test]
fn one_refusal_names_every_path_and_the_offered_modes_work() {
    let team = Team::with_nodes(1, EngineKind::Installed);
    let mounts = "    volumes: ['./notes.sqlite:/notes', './one.ini:/one.ini', './two.ini:/two.ini']\n";
    team.write("compose.yaml", &project("app", &[service("wiki", IDLE, mounts)]));
    team.write("notes.sqlite", "rows");
    for verb in ["plan", "apply"] {
        let said = team.sh(&format!("ctl {verb} 2>&1")).out;
        let words = ["./notes.sqlite=MODE", "fill", "./one.ini does not exist", "./two.ini does not exist"];
        assert!(words.iter().all(|word| said.contains(word)) && !said.contains("empty"), "{said}");
    }
    let said = team.says("touch one.ini two.ini; ctl apply --directory ./notes.sqlite=fill");
    assert!(said.contains("--directory ./one.ini=fill makes it writable"), "{said}");
    team.ok("ctl apply --directory ./one.ini=fill; ctl exec app/wiki -- sh -c 'echo saved >/one.ini'");
    team.ok("ctl restart app/wiki");
    assert_eq!(team.ok("ctl exec app/wiki -- busybox cat /one.ini"), "saved");
    assert_eq!(team.ok("ctl exec app/wiki -- busybox cat /notes"), "rows");
}

#[test]
fn a_take_over_keeps_a_file_writable() {
    let team = Team::with_nodes(1, EngineKind::Installed);
    let node = team.server();
    let wiki = service("wiki", IDLE, "    volumes: ['./prefs.ini:/prefs.ini', './count:/count']\n");
    node.write("compose.yaml", &project("app", &[wiki]));
    node.ok("echo old | tee prefs.ini count; docker-compose up -d");
    eventually("the node reports Compose's container", || node.sh("ctl plan --take-over").exit == 0);
    let unpermitted = node.ok("ctl plan --take-over 2>&1");
    assert!(unpermitted.contains("--directory ./prefs.ini=host --allow host-paths"), "{unpermitted}");

    node.ok("ctl apply --take-over --allow host-paths");
    node.ok("ctl exec app/wiki -- sh -c 'echo new >>/prefs.ini && echo 1 >/count'; ctl plan --exit-code");
    assert_eq!(node.ok("cat prefs.ini count"), "old\nnew\n1");
}

#[test]
fn no_edit_of_the_mounts_takes_a_service_away_from_its_data() {
    let team = Team::with_nodes(1, EngineKind::Installed);
    let write = |services: &[(&str, &str)]| {
        let one = |(name, mounts): &(&str, &str)| service(name, IDLE, &format!("    volumes: [{mounts}]\n"));
        team.write("compose.yaml", &project("app", &Vec::from_iter(services.iter().map(one))));
    };
    let (app, proxy) = (("app", "./data:/data"), ("proxy", "./data/uploads:/srv"));
    write(&[app, proxy]);
    team.ok("ctl apply; ctl exec app/app -- sh -c 'echo precious >/data/uploads/file'");

    for (services, flags, hint) in [
        (&[app, ("proxy", "")][..], "", "mount ./data/uploads in app at /data/uploads"),
        (&[("app", "./data/part:/data"), proxy], "", "mount ./data in app at /data"),
        (&[("renamed", "./other:/data"), proxy], "--prune", "mount ./data at /data, as app did"),
        (&[app, proxy, ("new", "./data/part:/x")], "--directory ./data/part=empty", "omit --directory"),
        (&[app, proxy], "--directory ./data=send", "use --directory ./data=empty"),
    ] {
        write(services);
        team.refuses(&format!("ctl apply {flags}"), hint);
    }

    // The first hint, followed. A new path of another service needs no confirmation while `app` stays.
    write(&[("app", "./data:/data, ./data/uploads:/data/uploads"), ("proxy", "")]);
    team.ok("ctl apply");
    write(&[("proxy", "./logs:/logs")]);
    team.ok("ctl apply");
    assert_eq!(team.ok("ctl exec app/app -- busybox cat /data/uploads/file"), "precious");

    // A volume that was left is neither filled nor taken again in silence.
    team.ok("mkdir logs; touch logs/old; ctl apply --directory ./logs=send --leave-data dir-logs");
    team.refuses("ctl apply --directory ./logs=fill", "already contains data");
    assert!(team.says("ctl plan --directory ./logs=empty").contains("with the data from an earlier release"));
}
