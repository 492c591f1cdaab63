//! The top-level `x-wherry`: discovery APIs and OpenTelemetry's variables.

use proto_model::discovery::DiscoveryApi::{CloudMap, Consul, Eureka};

use super::{NoticeKind, loaded, noticed, service, shown, world};

fn manifest(extension: &str, web: &str) -> String {
    format!("x-wherry: {{{extension}}}\nservices:\n  web: {{image: nginx, {web}}}\n")
}

#[test]
fn only_cloud_map_changes_containers() {
    let [none, two, aws] = ["", "discovery: [consul, eureka]", "discovery: '${API:-cloud-map}'"]
        .map(|extension| service(&loaded(&manifest(extension, "")), "web").clone());
    assert_eq!((two.discovery, two.container), ([Consul, Eureka].into(), none.container));
    assert_eq!(aws.discovery, [CloudMap].into());
    assert_eq!(aws.container.environment["AWS_ENDPOINT_URL_SERVICEDISCOVERY"], "http://cloud-map:8550");
}

#[test]
fn the_own_variables_of_a_service_win() {
    let all = "service.namespace=shop,service.instance.id=web.{{.Task.Slot}}";
    for (own, name, attributes) in [
        ("", Some("web"), all),
        ("OTEL_SERVICE_NAME: front", Some("front"), all),
        (
            "OTEL_RESOURCE_ATTRIBUTES: 'service.name=a, service.instance.id=b'",
            None,
            "service.namespace=shop,service.name=a, service.instance.id=b",
        ),
    ] {
        let loaded = loaded(&manifest("otel: true", &format!("environment: {{{own}}}")));
        let environment = &service(&loaded, "web").container.environment;
        assert_eq!(environment.get("OTEL_SERVICE_NAME").map(String::as_str), name);
        assert_eq!(environment["OTEL_RESOURCE_ATTRIBUTES"], attributes);
    }
}

#[test]
fn mistakes_are_refused() {
    let long = format!("labels: {{a: {}}}", "x".repeat(17_000));
    for (extension, web, expected) in [
        ("discovery: [zookeeper]", "", "write `consul`, `eureka` or `cloud-map`"),
        ("discovery: [consul]", "networks: {default: {aliases: [Consul]}}", "uses the host name `consul`"),
        ("discovery: [eureka]", &long, "the labels of `web` are too long"),
    ] {
        let problems = shown(&world().load(manifest(extension, web)).unwrap_err());
        assert!(problems.contains(expected), "{problems}");
    }
}

#[test]
fn an_included_file_switches_nothing_on_and_says_so() {
    let loaded = world().file("part.yaml", manifest("discovery: consul", "")).load("include: [part.yaml]").unwrap();
    assert!(service(&loaded, "web").discovery.is_empty());
    assert_eq!(noticed(&loaded, NoticeKind::MisplacedSetting).len(), 1);
}
