//! Promise: whatever the deployer of one project applies, the routes, names, networks and ports of the others stay.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_dataplane::dns::zone::{LocalClient, OwnView, Zone};
use compose::{Disk, Input, LoadOptions};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::{Asker, EventKind, LifecycleAction, Ranges, ServerInfo, SettingsChange};
use orchestrator::engine::plan::{Change, Planned};
use orchestrator::engine::{Command, Outcome, Plan, Reason, STATE_VERSION, Stamped, State, apply, endpoints};
use proto::endpoint::EndpointTable;
use proto::id::{ClusterId, NodeId, ServerId, ServiceKey};
use proto::needs::Permission;
use proto::revision::{Time, Wall};
use proto::route::rule::Rule;
use proto::route::{ForwardAuth, HeaderChanges, Middleware, wildcard_of};

/// It comes first in the alphabet.
const TENANT: &str = "aaa";
const SHARED: &str = "networks: {sso: {external: true}}";
const NAMES: [&str; 4] = ["x", "login", "api", "db"];
/// Keys of the tenant's service, at most one of each group, each with the start of its refusal.
const KEYS: [&[(&str, &str)]; 4] = [
    &[
        ("image: a", ""),
        ("image: b, deploy: {replicas: 0}", ""),
        ("image: traefik, deploy: {replicas: 0}", "is a reverse proxy"),
    ],
    &[
        ("ports: ['9000:80']", ""),
        ("ports: ['9000-9005:80']", ""),
        ("ports: ['8080:80']", "is published by `shop/web`"),
        ("ports: ['443:80']", "is used by the gateway"),
        ("ports: ['443-444:80']", "is used by the gateway"),
        ("ports: ['7421:80']", "the cluster's servers"),
        ("ports: ['4789:80/udp']", "the tunnels"),
    ],
    &[
        ("networks: [sso]", ""),
        ("networks: {sso: {aliases: [api]}}", ""),
        ("networks: {sso: {aliases: [login]}}", "`shop/web` already uses another service named"),
        ("networks: {sso: {aliases: [gate]}}", "would control access to a route"),
        ("networks: {sso: {aliases: [pay.example.com]}}", "would reach the service as pay.example.com"),
        ("networks: [theirs]", "would join `auth_default`"),
        ("networks: [closed]", "would also cut off another project's services"),
    ],
    &[
        ("x-wherry: {http: {host: own.test, port: 1}}", ""),
        ("x-wherry: {http: {host: shop.test, port: 1}}", "belongs to `shop/web`"),
        ("x-wherry: {http: {host: pay.shop.test, port: 1}}", "could take requests"),
        ("x-wherry: {http: {host: blog7.test, port: 1}}", "could take requests"),
        ("labels: {traefik.enable: 'true', traefik.http.routers.r.rule: 'PathPrefix(`/`)'}", "could take requests"),
    ],
];

pub fn say(state: &mut State, by: Option<&str>, command: Command) -> Outcome {
    let project = by.map(|project| project.parse().expect("a name"));
    let by = Some(Asker { who: "operator/dan".to_owned(), from: String::new(), project });
    apply(state, &Stamped { at: Time(0), wall: Wall(0), request: None, by, command })
}

fn plan(state: &mut State, change: Change) -> Outcome {
    let changes = vec![Planned { change, requires: Vec::new(), reason: Reason::NewTaskFailed }];
    let plan = Plan { base: state.revision(), changes, unplaced: Vec::new() };
    say(state, None, Command::ApplyPlan { plan })
}

pub fn put(project: &str, manifest: &str, prune: bool) -> Command {
    let inputs = vec![Input::Text { name: "-".to_owned(), bytes: manifest.into() }];
    let (profiles, env, project_name) = (Vec::new(), Default::default(), Some(project.into()));
    let options = LoadOptions { inputs, profiles, project_name, env, working_dir: "/nonexistent".into() };
    let spec = compose::load(&options, &Disk).unwrap_or_else(|problems| panic!("{manifest}: {problems:?}")).spec;
    Command::PutProject { spec: Box::new(spec), expected_release: None, prune }
}

fn of_tenant(name: &str, keys: &[&str], prune: bool) -> Command {
    let image = if keys.iter().any(|key| key.starts_with("image")) { "" } else { "image: a, " };
    let networks = "sso: {external: true}, theirs: {name: auth_default}, closed: {name: sso, internal: true}";
    let manifest = format!("{{services: {{{name}: {{{image}{}}}}}, networks: {{{networks}}}}}", keys.join(", "));
    put(TENANT, &manifest, prune)
}

fn cluster() -> State {
    let mut state = State::empty();
    let (peers, operators) = ("192.0.2.1:7421".to_owned(), "192.0.2.1:7420".to_owned());
    let (hostname, program, sealing_keys) = Default::default();
    let info =
        ServerInfo { id: ServerId(1), hostname, peers, operators, understands: STATE_VERSION, program, sealing_keys };
    let auth = "login: {image: a, networks: [sso, default]}, api: {image: a, networks: [sso]}, db: {image: a}";
    let routes = "{host: [shop.test, '*.shop.test'], forward_auth: {url: 'http://login/'}}, \
                  {host: later.test, forward_auth: {url: 'http://gate/'}}";
    let shop = format!("web: {{image: a, networks: [sso], ports: ['8080:80'], x-wherry: {{http: [{routes}]}}}}");
    let labels = "{traefik.enable: 'true', traefik.http.routers.r.rule: 'HostRegexp(`^blog[0-9].test`)'}";
    for command in [
        Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() },
        Command::RaiseVersion { to: STATE_VERSION },
        Command::PutServer { info },
        put("auth", &format!("{{services: {{{auth}}}, {SHARED}}}"), false),
        put("shop", &format!("{{services: {{{shop}}}, {SHARED}}}"), false),
        put("blog", &format!("services: {{web: {{image: a, expose: [80], labels: {labels}}}}}"), false),
    ] {
        let outcome = say(&mut state, None, command);
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    state
}

/// The projects that may get a request for the host: a name comes before a wildcard, and that before the rest.
fn owners(table: &EndpointTable, host: &str) -> Vec<String> {
    let of = |fits: &dyn Fn(&Rule) -> bool| {
        let routes = table.gateway.routes.iter().filter(|served| fits(&served.route.rule.parse().expect("a rule")));
        Some(Vec::from_iter(routes.map(|served| served.service.project.to_string()))).filter(|found| !found.is_empty())
    };
    let claiming = |name: String| of(&|rule| rule.claims().contains(&name));
    let named = claiming(host.to_owned()).or_else(|| claiming(wildcard_of(host)?));
    named.or_else(|| of(&|rule| rule.may_match_host(host))).unwrap_or_default()
}

/// What nodes do for the other projects.
fn of_others(state: &State) -> BTreeMap<String, String> {
    let (table, mut seen) = (endpoints(state), BTreeMap::new());
    let is_other = |key: &ServiceKey| key.project.as_str() != TENANT;
    let (gateway, services) = (&table.gateway, Vec::from_iter(table.services.iter()));
    seen.insert("ports".to_owned(), format!("{:?}", gateway.settings));
    seen.insert(
        "routes".to_owned(),
        format!("{:?}", Vec::from_iter(gateway.routes.iter().filter(|r| is_other(&r.service)))),
    );
    seen.extend(services.iter().filter(|(key, _)| is_other(key)).map(|(key, s)| (key.to_string(), format!("{s:?}"))));
    seen.extend(
        ["shop.test", "pay.shop.test", "blog7.test"].map(|host| (host.to_owned(), owners(&table, host).join(" "))),
    );
    let neighbours = services.iter().filter(|(_, s)| s.network.aliases.contains_key("auth_default"));
    seen.insert("reach auth/db".to_owned(), format!("{:?}", Vec::from_iter(neighbours.map(|(key, _)| key))));

    let (web, address) =
        (services.iter().find(|(key, _)| key.to_string() == "shop/web").expect("web").0, Ipv4Addr::new(10, 210, 0, 9));
    let mut zone = Zone::default();
    let client = LocalClient { service: web, address, is_changing: false, is_paused: false };
    zone.update(&table, NodeId(1), &OwnView::default(), &[client]);
    for name in ["api.", "login.", "login.auth.", "api.shop.svc.cluster.local.", "pay.example.com."] {
        let question = Query::query(Name::from_ascii(name).expect("a name"), RecordType::A);
        let answer = zone.answer(Some(address.into()), &question, 0).map(|answer| answer.records);
        assert!(name == "pay.example.com." || answer.as_ref().is_some_and(|records| !records.is_empty()), "{name}");
        seen.insert(name.to_owned(), format!("{answer:?}"));
    }
    seen
}

#[test]
fn each_intrusion_is_refused_with_its_reason_and_the_rest_is_applied() {
    for (keys, refusal) in KEYS.concat() {
        let mut state = cluster();
        let outcome = format!("{:?}", say(&mut state, Some(TENANT), of_tenant("x", &[keys], true)));
        assert!(
            outcome.contains(refusal) && outcome.starts_with("Rejected") != refusal.is_empty(),
            "{keys}: {outcome}"
        );
        assert_eq!(of_others(&state), of_others(&cluster()), "{keys}");
        if outcome.contains("needs permission from an admin") {
            let change = SettingsChange::Permissions { grant: [Permission::CrossProject].into(), revoke: [].into() };
            say(&mut state, None, Command::ChangeSettings { project: TENANT.parse().ok(), change });
            say(&mut state, Some(TENANT), of_tenant("x", &[keys], true));
            assert_ne!(of_others(&state), of_others(&cluster()), "with the grant, {keys} has its effect");
        }
    }
}

#[test]
fn no_sequence_of_a_tenants_changes_reaches_the_others() {
    let (mut state, mut seed, mut accepted) = (cluster(), 1_u64, 0);
    let expected = of_others(&state);
    let mut below = |count: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % count
    };
    for step in 0..600 {
        let keys = Vec::from_iter(KEYS.iter().filter_map(|group| Some(group.get(below(group.len() * 2))?.0)));
        let command = match below(8) {
            0 => Command::UndoProject { project: TENANT.parse().expect("a name"), to: None },
            _ => of_tenant(NAMES[below(NAMES.len())], &keys, below(2) == 0),
        };
        accepted += usize::from(!matches!(say(&mut state, Some(TENANT), command), Outcome::Rejected(_)));
        assert_eq!(of_others(&state), expected, "step {step}: {keys:?}");
    }
    assert!((60..540).contains(&accepted), "{accepted}");
}

#[test]
fn an_undo_cannot_bring_back_what_was_harmless_before_the_others_came() {
    let mut state = cluster();
    for keys in ["x-wherry: {http: {host: a.news.test, port: 1}}", "image: b"] {
        say(&mut state, Some(TENANT), of_tenant("x", &[keys], true));
    }
    say(
        &mut state,
        None,
        put("news", "services: {web: {image: a, x-wherry: {http: {host: '*.news.test', port: 1}}}}", false),
    );
    let undo = Command::UndoProject { project: TENANT.parse().expect("a name"), to: Some(1) };
    let outcome = format!("{:?}", say(&mut state, Some(TENANT), undo));
    assert!(outcome.contains("could take requests"), "{outcome}");
}

#[test]
fn an_automatic_rollback_cannot_either_unless_the_release_was_an_admins() {
    for (by, expected) in [(Some(TENANT), "aaa/x rollout-paused"), (None, "aaa/x rolling-back")] {
        let mut state = cluster();
        let service = ServiceKey { project: TENANT.parse().expect("a name"), service: "x".parse().expect("a name") };
        // An update that has finished is one to go back to.
        for image in ["image: old", "image: a"] {
            say(
                &mut state,
                by,
                of_tenant("x", &[image, "x-wherry: {http: {host: a.news.test, port: 1}}", "scale: 0"], true),
            );
        }
        plan(&mut state, Change::FinishRollout { service: service.clone() });
        say(&mut state, by, of_tenant("x", &["image: b"], true));
        let news = "services: {web: {image: a, x-wherry: {http: {host: '*.news.test', port: 1}}}}";
        say(&mut state, None, put("news", news, false));
        // A further release, which still leads back to the first.
        let (project, action) = (service.project.clone(), LifecycleAction::Restart);
        say(&mut state, None, Command::ChangeLifecycle { project, services: [].into(), action, message: None });
        let outcome = plan(&mut state, Change::RollBack { service });
        let events = Vec::from_iter(state.events().map(|event| format!("{} {}", event.subject, event.kind)));
        assert!(events.iter().any(|event| event == expected), "{outcome:?} {events:?}");
        assert_eq!(owners(&endpoints(&state), "a.news.test"), [if by.is_some() { "news" } else { TENANT }]);
    }
}

#[test]
fn a_private_network_is_not_joined_by_a_name_that_happens_to_be_the_same() {
    let mut state = cluster();
    say(&mut state, None, put("aaa_eu", "services: {db: {image: a}}", false));
    let manifest = "{services: {x: {image: a, networks: [eu_default]}}, networks: {eu_default: {}}}";
    let outcome = format!("{:?}", say(&mut state, Some(TENANT), put(TENANT, manifest, false)));
    assert!(outcome.contains("would join `aaa_eu_default`"), "{outcome}");
}

#[test]
fn a_route_for_any_host_leaves_names_free_and_cannot_be_widened_over_a_pattern() {
    let labelled = |rule: &str| format!("labels: {{traefik.enable: 'true', traefik.http.routers.r.rule: '{rule}'}}");
    let mut state = cluster();
    say(
        &mut state,
        None,
        put("all", &format!("services: {{web: {{image: a, {}}}}}", labelled("HostRegexp(`.+`)")), false),
    );
    say(&mut state, None, of_tenant("x", &[&labelled("PathPrefix(`/x`)")], false));
    let mut apply = |name, keys: &str| format!("{:?}", say(&mut state, Some(TENANT), of_tenant(name, &[keys], false)));
    assert!(apply("db", "x-wherry: {http: {host: own.test, port: 1}}").starts_with("Project"));
    assert!(apply("x", &labelled("PathPrefix(`/`)")).contains("could take requests"));
}

#[test]
fn forward_auth_never_chooses_between_projects() {
    let mut state = cluster();
    let both =
        |project| put(project, &format!("{{services: {{check: {{image: a, networks: [sso]}}}}, {SHARED}}}"), false);
    for project in ["one", "two"] {
        say(&mut state, None, both(project));
    }
    let mut ask = |name: &str| {
        let route = format!("{{host: wiki.test, port: 1, forward_auth: {{url: 'http://{name}/'}}}}");
        let manifest =
            format!("{{services: {{web: {{image: a, networks: [sso], x-wherry: {{http: {route}}}}}}}, {SHARED}}}");
        format!("{:?}", say(&mut state, None, put("wiki", &manifest, false)))
    };
    assert!(ask("check").contains("as in `check.one`"));
    assert!(ask("check.two").starts_with("Project"));
    let table = endpoints(&state);
    let served = table.gateway.routes.iter().find(|served| served.service.project.as_str() == "wiki").expect("a route");
    assert_eq!(Vec::from_iter(served.auth_services.values().map(ToString::to_string)), ["two/check"]);
}

#[test]
fn a_one_off_cannot_take_the_name_of_an_outside_host() {
    let mut state = cluster();
    say(&mut state, Some(TENANT), of_tenant("x", &["networks: [sso]"], true));
    let mut run = |name: &str| {
        let service = ServiceKey { project: TENANT.parse().expect("a name"), service: "x".parse().expect("a name") };
        let command = Command::Run { service, name: name.parse().expect("a name"), options: Box::default() };
        format!("{:?}", say(&mut state, Some(TENANT), command))
    };
    assert!(run("pay.example.com").contains("would reach the service as pay.example.com"));
    assert!(run("x-run-1").starts_with("Done"));
}

#[test]
fn named_middlewares_count_towards_the_size_of_the_routes() {
    let define = |state: &mut State, bytes| {
        let response = [("x-large".to_owned(), "x".repeat(bytes))].into();
        let middlewares =
            [("large".to_owned(), vec![Middleware::Headers(HeaderChanges { response, ..Default::default() })])];
        let change = GatewayChange::PutMiddlewares { middlewares: middlewares.into(), replace: true };
        format!("{:?}", say(state, None, Command::ChangeGateway { change }))
    };
    let using = |count| {
        let routes =
            Vec::from_iter((0..count).map(|n| format!("{{host: h{n}.own.test, port: 1, middlewares: large}}")));
        of_tenant("x", &[&format!("x-wherry: {{http: [{}]}}", routes.join(", "))], true)
    };
    let mut state = cluster();
    assert!(define(&mut state, 20_000).starts_with("Done"));
    assert!(format!("{:?}", say(&mut state, Some(TENANT), using(60))).contains("larger than 1 MiB"));
    assert!(format!("{:?}", say(&mut state, Some(TENANT), using(30))).starts_with("Project"));
    assert!(define(&mut state, 40_000).contains("larger than 1 MiB"));
}

#[test]
fn an_automatic_rollback_cannot_make_the_name_of_a_login_ambiguous() {
    let mut state = cluster();
    let service = ServiceKey { project: TENANT.parse().expect("a name"), service: "sso".parse().expect("a name") };
    for image in ["image: old", "image: a"] {
        say(&mut state, Some(TENANT), of_tenant("sso", &[image, "networks: [sso]", "scale: 0"], true));
    }
    plan(&mut state, Change::FinishRollout { service: service.clone() });
    say(&mut state, Some(TENANT), of_tenant("sso", &["image: b"], true));
    let route = "x-wherry: {http: {host: wiki.test, port: 1, forward_auth: {url: 'http://sso/'}}}";
    for (project, name, keys) in [("idp", "sso", ""), ("wiki", "web", route)] {
        let manifest = format!("{{services: {{{name}: {{image: a, networks: [sso], {keys}}}}}, {SHARED}}}");
        say(&mut state, None, put(project, &manifest, false));
    }
    plan(&mut state, Change::RollBack { service });
    assert!(
        state
            .events()
            .any(|event| event.kind == EventKind::RolloutPaused && event.message.contains("`wiki/web` already uses"))
    );
}

#[test]
fn a_restricted_deployers_service_becomes_a_named_login_only_by_its_full_name() {
    let mut state = cluster();
    say(&mut state, Some(TENANT), of_tenant("sso", &["hostname: sso.idp"], true));
    let mut import = |host: &str| {
        let auth = ForwardAuth { url: format!("http://{host}/"), copy_headers: Vec::new(), copy_cookies: Vec::new() };
        let middlewares = [("staff".to_owned(), vec![Middleware::ForwardAuth(auth)])].into();
        let change = GatewayChange::PutMiddlewares { middlewares, replace: true };
        format!("{:?}", say(&mut state, None, Command::ChangeGateway { change }))
    };
    for host in ["sso", "sso.idp"] {
        assert!(import(host).contains("if that is your login service, write `sso.aaa`"), "{host}");
    }
    assert!(import("sso.aaa").starts_with("Done"));
}
