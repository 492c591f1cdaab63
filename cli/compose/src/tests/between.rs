//! What one service says of another: volumes taken over, steps before a start; and what relies on networks.

use std::collections::BTreeMap;

use proto_model::spec::{DependencyCondition, RestartPolicy, ServiceSpec, UpdateOrder};

use super::{NoticeKind, noticed, shown, spec, world};

fn service<'a>(services: &'a BTreeMap<String, ServiceSpec>, name: &str) -> &'a ServiceSpec {
    services.get(name).unwrap_or_else(|| panic!("no service {name}"))
}

fn services(manifest: &str) -> BTreeMap<String, ServiceSpec> {
    spec(manifest).services.into_iter().map(|(name, service)| (name.to_string(), service)).collect()
}

fn refused(manifest: &str) -> String {
    shown(&world().load(manifest).expect_err("it is refused"))
}

#[test]
fn volumes_of_another_service_are_named_here_too() {
    let all = services(
        "services:\n  web:\n    image: a\n    volumes: [own:/own]\n    volumes_from: [app:ro]\n  app:\n    image: a\n    volumes: [data:/data, other:/own/]\n    volumes_from: [base]\n  base:\n    image: a\n    volumes: [\"./conf:/conf\"]\nvolumes: {own: , other: , data: }\n",
    );
    let mounts = &service(&all, "web").container.mounts;
    let shown: Vec<(&str, bool)> = mounts.iter().map(|m| (m.target.as_str(), m.read_only)).collect();
    assert_eq!(shown, [("/own", false), ("/data", true), ("/conf", true)]);
    assert!(service(&all, "web").depends_on.contains_key(&"app".parse().expect("a name")));
    let nameless =
        refused("services:\n  a:\n    image: a\n    volumes_from: [b]\n  b:\n    image: a\n    volumes: [/data]\n");
    assert!(nameless.contains("the volume of `b` at `/data` is anonymous"), "{nameless}");
    let circle =
        refused("services:\n  a:\n    image: a\n    volumes_from: [b]\n  b:\n    image: a\n    volumes_from: [a]\n");
    assert!(circle.contains("has a cycle"), "{circle}");
}

#[test]
fn steps_before_a_start_are_services_that_run_once() {
    let all = services(
        "services:\n  web:\n    image: a\n    command: serve\n    user: \"7\"\n    environment: {A: b}\n    volumes: [data:/data]\n    ports: [\"80:80\"]\n    depends_on: [db]\n    pre_start:\n      - command: chown 7 /data\n        user: root\n      - image: migrate\n        command: up\n  db: {image: a}\nvolumes: {data: }\n",
    );
    let (first, second) = (service(&all, "web-pre-start-1"), service(&all, "web-pre-start-2"));
    assert_eq!((first.restart, first.ports.len()), (RestartPolicy::No, 0));
    assert_eq!(first.container.command.as_deref(), Some(&["chown".to_owned(), "7".into(), "/data".into()][..]));
    assert_eq!((first.container.user.as_deref(), second.container.user.as_deref()), (Some("root"), Some("7")));
    assert_eq!((first.container.image.as_str(), second.container.image.as_str()), ("a", "migrate"));
    assert_eq!(first.container.mounts, service(&all, "web").container.mounts);
    let waits = |name| {
        let waits = service(&all, name).depends_on.iter();
        waits.map(|(n, d)| (n.to_string(), d.condition)).collect::<Vec<_>>()
    };
    let (started, completed) = (DependencyCondition::Started, DependencyCondition::Completed);
    assert_eq!(waits("web-pre-start-1"), [("db".to_owned(), started)]);
    assert_eq!(waits("web-pre-start-2"), [("db".to_owned(), started), ("web-pre-start-1".to_owned(), completed)]);
    assert_eq!(waits("web"), [("db".to_owned(), started), ("web-pre-start-2".to_owned(), completed)]);
}

#[test]
fn one_hardware_address_is_one_container() {
    let manifest = |more: &str| format!("services:\n  web:\n    image: a\n    mac_address: 02-42-AC-11-65-43\n{more}");
    let all = services(&manifest(""));
    let web = service(&all, "web");
    assert_eq!(web.container.mac_address.as_deref(), Some("02:42:ac:11:65:43"));
    assert_eq!((web.update.order, web.rollback.order), (Some(UpdateOrder::StopFirst), Some(UpdateOrder::StopFirst)));
    let two = refused(&manifest("    scale: 2\n"));
    assert!(two.contains("2 replicas cannot share one MAC address"), "{two}");
}

#[test]
fn an_ipv6_address_is_ignored_unless_somebody_relies_on_it() {
    let manifest = |dns: &str| {
        format!(
            "services:\n  dns:\n    image: a\n    networks: {{n: {{ipv6_address: 'fd00::2'}}}}\n  web:\n    image: a\n    environment: {{AT: \"http://[{dns}]:80\"}}\nnetworks:\n  n: {{ipam: {{config: [{{subnet: 10.5.0.0/24}}]}}}}\n"
        )
    };
    let loaded = world().load(manifest("fd00::20").as_str()).expect("another address");
    assert!(noticed(&loaded, NoticeKind::IgnoredSetting).iter().any(|one| one.text.contains("ipv6_address")));
    let relied = refused(&manifest("fd00::2"));
    assert!(relied.contains("`web` refers to fd00::2"), "{relied}");
}

#[test]
fn a_service_on_anothers_network_is_replaced_with_it_and_publishes_nothing_itself() {
    let manifest = |more: &str| {
        format!("services:\n  vpn: {{image: a}}\n  app: {{image: a, network_mode: 'service:vpn'{more}}}\n")
    };
    let loaded = world().load(manifest("").as_str()).expect("it is valid");
    let app = loaded.spec.services.values().next().expect("the first by name");
    assert!(app.depends_on[app.container.isolation.network_of.as_ref().expect("its owner")].restart);
    assert!(refused(&manifest(", ports: ['80:80']")).contains("move this key to the service `vpn`"));
}

#[test]
fn the_opt_out_of_no_new_privileges_reaches_the_agent() {
    let loaded =
        world().load("services:\n  a: {image: a, security_opt: ['no-new-privileges:false']}\n").expect("it is valid");
    let service = loaded.spec.services.values().next().expect("one service");
    assert_eq!(service.container.isolation.security_opt, ["no-new-privileges=false"]);
}
