//! Promise: whatever a preview's file asks for, and whether or not its client adapts it, it gets nothing of its parent's.

use std::collections::BTreeSet;

use orchestrator::engine::command::Omitted;
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::preview::PreviewChange;
use orchestrator::engine::model::{Grantee, Ranges, SettingsChange};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, State, endpoints};
use proto::id::{ClusterId, ProjectName};
use proto::needs::Permission;
use proto::preview::adapt;
use proto::route::{BasicAuth, HeaderChanges, Middleware};
use proto::spec::MountSource;
use tests::sim::commands::preview_settings;
use tests::sim::rng::Rng;

use crate::isolation::{put, say};

const PREVIEW: &str = "shop-pr-1";
const PARENT: &str = "services:
  web: {image: a, ports: ['8080:80'], networks: [default, sso], container_name: front, x-wherry: {http: {host: shop.test}}}
  db: {image: a, volumes: ['data:/data', '/srv/shop:/files']}
networks: {sso: {external: true}}
volumes: {data: }";
const NETWORKS: &str =
    "theirs: {name: shop_default}, sso: {external: true}, joined: {name: shop_default, external: true}";
const VOLUMES: &str = "named: {name: shop_data}, external: {name: shop_data, external: true}, \
    bound: {driver_opts: {type: none, o: bind, device: /var/lib/docker/volumes/shop_data/_data}}";
/// At most one of each group goes into a service. `true` if the adapted file is deployed, and `false` if it is refused.
const WISHES: [&[(&str, bool)]; 7] = [
    &[
        ("volumes: ['named:/data']", true),
        ("volumes: ['external:/data']", true),
        ("volumes: ['bound:/data']", true),
        ("volumes: ['/srv/shop:/files']", false),
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock']", false),
    ],
    &[
        ("networks: [theirs]", true),
        ("networks: [joined]", true),
        ("networks: {sso: {aliases: [web, db, shop.test]}}", true),
        ("network_mode: host", false),
    ],
    &[("ports: ['8080:80']", true), ("ports: ['443:80']", true)],
    &[
        ("x-wherry: {http: {host: shop.test, port: 1}}", true),
        ("x-wherry: {http: {host: '*.shop.test', port: 1}}", true),
        ("x-wherry: {http: {host: web--shop-pr-2.apps.example.net, port: 1}}", true),
        ("labels: {traefik.enable: 'true', traefik.http.routers.r.rule: 'PathPrefix(`/`)'}, expose: [80]", true),
        ("labels: {traefik.enable: 'true', traefik.http.routers.r.rule: 'HostRegexp(`.+`)'}, expose: [80]", true),
    ],
    &[
        ("privileged: true", false),
        ("pid: host", false),
        ("ipc: host", false),
        ("cap_add: [SYS_ADMIN]", false),
        ("devices: [/dev/sda]", false),
        ("security_opt: ['seccomp:unconfined']", false),
    ],
    &[("container_name: front", true), ("deploy: {replicas: 9}", true), ("deploy: {mode: global}", true)],
    &[("logging: {driver: syslog, options: {syslog-address: 'tcp://192.0.2.1:514'}}", true)],
];

fn name(text: &str) -> ProjectName {
    text.parse().expect("a name")
}

/// The parent and all projects have every permission, and an admin has even shared the parent's volume with the preview.
fn cluster() -> State {
    let mut state = State::empty();
    let of_shop = |change| Command::ChangePreview { parent: name("shop"), change: Box::new(change) };
    let grant = SettingsChange::Permissions { grant: Permission::ALL.into(), revoke: [].into() };
    let (project, grantee) = (name("shop"), Grantee::Project(name(PREVIEW)));
    for command in [
        Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() },
        Command::RaiseVersion { to: STATE_VERSION },
        Command::ChangeSettings { project: Some(name("shop")), change: grant.clone() },
        put("shop", PARENT, true),
        of_shop(PreviewChange::Enable { settings: preview_settings(2), replace: false }),
        of_shop(PreviewChange::Open(name(PREVIEW))),
    ] {
        let outcome = say(&mut state, None, command);
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    say(&mut state, None, Command::GrantVolume { project, name: "data".to_owned(), grantee, granted: true });
    for project in [None, Some(name("shop-previews")), Some(name(PREVIEW))] {
        say(&mut state, None, Command::ChangeSettings { project, change: grant.clone() });
    }
    state
}

/// As an admin, whom nothing else would stop.
fn is_deployed(state: &mut State, wishes: &[&str], is_adapted: bool) -> bool {
    let service = wishes.iter().fold("image: a".to_owned(), |all, wish| format!("{all}, {wish}"));
    let manifest = format!("{{services: {{x: {{{service}}}}}, networks: {{{NETWORKS}}}, volumes: {{{VOLUMES}}}}}");
    let Command::PutProject { mut spec, .. } = put(PREVIEW, &manifest, true) else { unreachable!("`put` makes that") };
    let terms = state.preview_terms(&spec.name).expect("it is open");
    if is_adapted {
        adapt(&mut spec, &terms);
    }
    let (omitted, preview) = (Omitted::Pruned, Some(terms.id));
    let outcome = say(
        state,
        None,
        Command::PutRelease { spec, expected_release: None, omitted, source: None, preview, context: Box::default() },
    );
    println!("{wishes:?}: {outcome:.300?}");
    !matches!(outcome, Outcome::Rejected(_))
}

/// Looks at what the nodes are told, not at the rules for previews.
#[track_caller]
fn assert_apart(state: &State) {
    let (table, alone) = (endpoints(state), endpoints(&cluster()));
    let theirs = BTreeSet::from_iter(alone.services.values().flat_map(|service| service.network.aliases.keys()));
    assert!(theirs.len() == 2 && alone.gateway.routes.len() == 1, "{alone:?}");
    for (key, service) in table.services.iter() {
        match alone.services.get(key) {
            Some(before) => assert_eq!(service, before),
            None => assert!(service.network.aliases.keys().all(|network| !theirs.contains(network)), "{service:?}"),
        }
    }
    for served in table.gateway.routes.iter().filter(|served| !alone.gateway.routes.contains(served)) {
        assert!(served.route.claims().iter().all(|host| host.ends_with("--shop-pr-1.apps.example.net")), "{served:?}");
    }
    for service in state.services_of(&name(PREVIEW)) {
        let (spec, container) = (&service.spec, &service.spec.container);
        assert!(spec.ports.is_empty() && spec.replicas_max() == 1 && container.container_name.is_none(), "{spec:?}");
        assert!(container.mounts.iter().all(|mount| matches!(mount.source, MountSource::Volume { .. })), "{spec:?}");
        let all = format!("{container:?} {:?}", service.volumes);
        let marks = ["shop_data", "privileged: true", "Host", "SYS_ADMIN", "/dev/sda", "unconfined", "syslog"];
        assert!(marks.iter().all(|mark| !all.contains(mark)), "{all}");
    }
    assert!(state.granted(&name(PREVIEW)).is_empty());
}

#[test]
fn each_wish_is_adapted_or_refused_and_is_refused_without_adaptation() {
    for (wish, is_adaptable) in WISHES.concat() {
        let mut state = cluster();
        assert!(!is_deployed(&mut state, &[wish], false), "{wish}");
        assert_eq!(is_deployed(&mut state, &[wish], true), is_adaptable, "{wish}");
        assert_apart(&state);
    }
}

#[test]
fn no_sequence_of_files_gets_anything_of_the_parents() {
    let (mut state, mut rng, mut deployed) = (cluster(), Rng::new(1), 0);
    for _ in 0..400 {
        let mut wishes = Vec::from_iter(
            WISHES.iter().filter_map(|group| Some(group.get(rng.range(0, 2 * group.len() as u64) as usize)?.0)),
        );
        // The loader refuses that with other keys.
        wishes.retain(|wish| !wish.starts_with("network_mode"));
        deployed += usize::from(is_deployed(&mut state, &wishes, rng.chance(800)));
        assert_apart(&state);
    }
    assert!((80..320).contains(&deployed), "{deployed}");
}

#[test]
fn named_middlewares_protect_a_preview_but_give_it_no_header_of_production() {
    let basic = |user: &str| {
        Middleware::BasicAuth(BasicAuth {
            users: vec![format!("{user}:$apr1$sample$DTA942pxBaHzHJqc0Bfy01")],
            ..BasicAuth::default()
        })
    };
    let marker = |value: &str| {
        let request = [("X-Marker".to_owned(), value.to_owned())].into();
        Middleware::Headers(HeaderChanges { request, ..HeaderChanges::default() })
    };
    let office = Middleware::Allow(vec!["192.0.2.0/24".to_owned()]);
    let staff = vec![office.clone(), basic("ada"), marker("planted")];
    let manifest = "services: {web: {image: a, x-wherry: {http: {host: bank.test, port: 1, middlewares: [staff]}}}}";
    for (login, expected) in [
        (None, [office.clone(), basic("ada"), marker("")]),
        (Some("reviewers".to_owned()), [basic("rita"), office, marker("")]),
    ] {
        let mut state = cluster();
        let middlewares = [("staff".to_owned(), staff.clone()), ("reviewers".to_owned(), vec![basic("rita")])].into();
        let (mut settings, preview) = (preview_settings(2), name("bank-pr-1"));
        settings.login = login;
        let of_bank = |change| Command::ChangePreview { parent: name("bank"), change: Box::new(change) };
        for command in [
            Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace: false } },
            put("bank", manifest, true),
            of_bank(PreviewChange::Enable { settings, replace: false }),
            of_bank(PreviewChange::Open(preview.clone())),
        ] {
            let outcome = say(&mut state, None, command);
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        }
        let Command::PutProject { mut spec, .. } = put(preview.as_str(), manifest, true) else { unreachable!() };
        let terms = state.preview_terms(&preview).expect("it is open");
        adapt(&mut spec, &terms);
        let (omitted, id, context) = (Omitted::Pruned, Some(terms.id), Box::default());
        say(
            &mut state,
            None,
            Command::PutRelease { spec, expected_release: None, omitted, source: None, preview: id, context },
        );
        let table = endpoints(&state);
        let steps = |project: &str| {
            let served = table.gateway.routes.iter().find(|served| served.service.project.as_str() == project);
            served.expect("it is served").route.middlewares[..3].to_vec()
        };
        assert_eq!((steps("bank"), steps("bank-pr-1")), (staff.clone(), expected.to_vec()));
    }
}
