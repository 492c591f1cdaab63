//! The names of previews and of their hosts. The simulation tests whole Compose files.

use std::sync::Arc;

use super::*;
use crate::route::{Middleware, Redirect};

fn terms() -> PreviewTerms {
    let (project, domain) = ("shop-pr-1".parse().unwrap(), "apps.test".to_owned());
    let port_suffixes = [String::new(), ":8443".to_owned()];
    PreviewTerms { project, id: Revision(7), domain, login: None, idle_ms: 60_000, port_suffixes }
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
