//! The names of previews and of their hosts. The simulation tests whole Compose files.

use std::sync::Arc;

use super::*;
use crate::route::{Middleware, Redirect};
use crate::web_ports::tests::publishing;

fn terms() -> PreviewTerms {
    let (project, domain) = ("shop-pr-1".parse().unwrap(), "apps.test".to_owned());
    let port_suffixes = [String::new(), ":8443".to_owned()];
    PreviewTerms { project, id: Revision(7), domain, login: None, idle_ms: 60_000, port_suffixes, link: None }
}

/// A project with a route for each pair of a service and a rule.
fn project(routes: &[(&str, &str)]) -> ProjectSpec {
    let (services, volumes, networks, directories, copies) = Default::default();
    let mut spec = ProjectSpec { name: terms().project, services, volumes, networks, directories, copies };
    for (service, rule) in routes {
        let route = Route { name: "a".to_owned(), rule: (*rule).to_owned(), port: 80, ..Route::default() };
        spec.services.entry(service.parse().unwrap()).or_default().routes.push(route);
    }
    spec
}

fn adapted(mut spec: ProjectSpec) -> ProjectSpec {
    adapt(&mut spec, &terms());
    assert_eq!(violations(&spec, &terms()), []);
    let mut again = spec.clone();
    assert_eq!((adapt(&mut again, &terms()), &again), (Adaptation::default(), &spec));
    spec
}

fn rules(routes: &[(&str, &str)]) -> Vec<String> {
    let routes = adapted(project(routes)).services.into_values().flat_map(|service| service.routes);
    routes.map(|route| route.rule.replace("--shop-pr-1.apps.test", "")).collect()
}

#[test]
fn routes_that_share_a_host_go_on_sharing_one() {
    let routes = [
        ("api", "Host(`shop.test`) && PathPrefix(`/api`)"),
        ("docs", "Host(`automatic.invalid`)"),
        ("web", "Host(`www.shop.test`) || (host(\"shop.test\") && !Header(`host`, `Host(x)`))"),
    ];
    let expected = [
        "Host(`web`) && PathPrefix(`/api`)",
        "Host(`docs`)",
        "Host(`web-2`) || (Host(`web`) && !Header(`host`, `Host(x)`))",
    ];
    assert_eq!(rules(&routes), expected);
    let spec = adapted(project(&routes));
    let urls = Vec::from_iter(urls(&spec, &terms()).into_iter().map(|(name, url)| format!("{name} {url}")));
    assert_eq!(urls[0], "web https://web--shop-pr-1.apps.test:8443");
    assert_eq!(urls[2], "api https://web--shop-pr-1.apps.test:8443/api");
}

#[test]
fn wildcards_patterns_and_rules_without_a_host_get_one_name() {
    assert_eq!(rules(&[("web", "Host(`*.shop.test`)"), ("web", "HostRegexp(`.+`)")]), ["Host(`web-2`)", "Host(`web`)"]);
    assert_eq!(rules(&[("web", "Host(`a.test`) || Path(`/x`)")]), ["Host(`web-2`) && (Host(`web`) || Path(`/x`))"]);
    assert_eq!(rules(&[("web", "!Host(`a.test`)")]), ["Host(`web`) && (!Host(`a.test`))"]);
    assert_eq!(rules(&[("web", "Host(`a.test`, `b.test`)"), ("web-2", "Host(`c.test`)")])[1], "Host(`web-2-2`)");
}

#[test]
fn a_renamed_host_is_also_renamed_in_variables_and_redirects() {
    let mut spec = project(&[("web", "Host(`shop.test`, `www.shop.test`, `localhost`)")]);
    let web = spec.services.values_mut().next().unwrap();
    let (pattern, replacement) = (r"^https://www\.shop\.test/(.*)".to_owned(), "https://shop.test/${1}".to_owned());
    web.routes[0].middlewares.push(Middleware::Redirect(Redirect { pattern, replacement, permanent: true }));
    let values = ["https://Shop.test:8/é,shop.test", "ada@shop.test", "db.shop.test", "localhost", "x://a:b@shop.test"];
    Arc::make_mut(&mut web.container).environment.extend((0..).map(|n| format!("V{n}")).zip(values.map(String::from)));
    let web = adapted(spec).services.into_values().next().unwrap();
    let short = |text: &String| text.replace("--shop-pr-1.apps.test", "");
    let expected = ["https://web-2:8/é,web-2", "ada@shop.test", "db.shop.test", "localhost", "x://a:b@web-2"];
    assert_eq!(Vec::from_iter(web.container.environment.values().map(short)), expected);
    let Middleware::Redirect(redirect) = &web.routes[0].middlewares[0] else { panic!("{web:?}") };
    assert_eq!([&redirect.pattern, &redirect.replacement].map(short), ["^https://web-3/(.*)", "https://web-2/${1}"]);
}

/// The routes of the adapted project, as `SERVICE:PORT`.
fn linked(mut spec: ProjectSpec, link: Option<&str>) -> Vec<String> {
    let terms = PreviewTerms { link: link.map(|text| text.parse().unwrap()), ..terms() };
    adapt(&mut spec, &terms);
    assert_eq!(violations(&spec, &terms), []);
    assert_eq!(adapt(&mut spec.clone(), &terms), Adaptation::default());
    let routes = spec.services.iter().flat_map(|(name, service)| service.routes.iter().map(move |route| (name, route)));
    routes.map(|(name, route)| format!("{name}:{}", route.port)).collect()
}

#[test]
fn a_project_without_a_route_links_to_the_chosen_port_or_the_only_candidate() {
    let one = || publishing(&[("db", "postgres", &[5432]), ("mail", "mailpit", &[8025]), ("web", "a", &[3000, 9229])]);
    let two = || publishing(&[("api", "a", &[8000]), ("web", "a", &[3000, 9229]), ("worker", "a", &[])]);
    assert_eq!(urls(&adapted(one()), &terms())[0].1, "https://web--shop-pr-1.apps.test:8443");
    assert_eq!(linked(one(), None), ["web:3000"]);
    assert_eq!(linked(one(), Some("gone:80")), ["web:3000"]);
    assert_eq!(linked(one(), Some("mail")), ["mail:8025"]);
    assert_eq!(linked(two(), None), [""; 0]);
    assert_eq!(linked(two(), Some("web")), ["web:3000"]);
    assert_eq!(linked(two(), Some("api:81")), ["api:81"]);
    assert_eq!(linked(two(), Some("worker")), ["worker:0"]);
    assert_eq!(linked(project(&[("web", "Host(`shop.test`)")]), Some("web:81")), ["web:80"]);
    for wrong in ["", "web:", "web:0", "web:65536", "web:80:80", ":80"] {
        wrong.parse::<PreviewLink>().expect_err(wrong);
    }
}

#[test]
fn a_host_is_renamed_in_a_command_and_found_where_it_remains() {
    let mut spec = project(&[("web", "Host(`shop.test`)")]);
    let command = ["--url=https://shop.test", "--api https://shop.test/v1 --from ada@shop.test"];
    let web = spec.services.values_mut().next().unwrap();
    Arc::make_mut(&mut web.container).command = Some(command.map(String::from).into());
    let hosts = adapt(&mut spec, &terms()).hosts;
    let command = spec.services.values().next().unwrap().container.command.clone().unwrap().join(" ");
    let expected = "--url=https://web --api https://web/v1 --from ada@shop.test";
    assert_eq!(command.replace("--shop-pr-1.apps.test", ""), expected);
    let remaining = |text: &str| hosts.remaining_in(text, &terms(), &"shop".parse().unwrap());
    for name in ["shop.test", ".shop.test", "static.shop.test", "web--shop.apps.test"] {
        assert_eq!(remaining(&format!("é = '{name}.'")).as_deref(), Some(name));
    }
    for text in [command.as_str(), "workshop.test", "shop.test.example", "other.test"] {
        assert_eq!(remaining(text), None, "{text}");
    }
}

#[test]
fn names_are_told_apart() {
    let name = |text: &str| text.parse::<ProjectName>().unwrap();
    assert_eq!(project_of(&name("shop"), "pr-12"), Ok(name("shop-pr-12")));
    for wrong in ["", "previews", "PR", "a_b", "a--b", "-a", &"a".repeat(PREVIEW_NAME_MAX_BYTES + 1)] {
        project_of(&name("shop"), wrong).expect_err(wrong);
    }
    let parents = ["a-pr-1-pr-2", "a-pr-x", "apr-1"].map(|text| parent_of_pull_request(&name(text)));
    assert_eq!(parents, [Some(name("a-pr-1")), None, None]);
    let is_own = |volume| is_volume_of(&name("a"), Revision(7), volume);
    assert_eq!(
        ["a_db.7", "a_db.7.previous-1", "a_db.77", "a_7", "ab_db.7"].map(is_own),
        [true, true, false, false, false]
    );
}
