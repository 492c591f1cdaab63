//! The pages for Prometheus, read by curl as Prometheus would.

use serde_json::Value;

use tests_blackbox::docker::laptop::Laptop;

const IN_USE: [&str; 2] = [
    include_str!("../../../../../packaging/prometheus/dashboard.json"),
    include_str!("../../../../../packaging/prometheus/wherry-rules.yml"),
];

pub fn need_a_token_and_have_the_names_in_use(laptop: &Laptop) {
    let made = laptop.sh("ctl token create program --ca-file ca.pem | tee program").expect(0);
    let get = |token: &str, path: &str| {
        format!("curl -fsS --cacert ca.pem -H 'Authorization: Bearer {token}' https://10.88.0.1:7420{path}")
    };
    let targets: Vec<Value> = serde_json::from_str(&laptop.ok(&get(&made.out, "/metrics/targets"))).expect("JSON");
    assert_eq!(targets.len(), 4, "a server, two nodes and the cluster");
    let mut pages = String::new();
    for path in targets.iter().map(|target| target["labels"]["__metrics_path__"].as_str().expect("a path")) {
        pages += &(laptop.ok(&get(&made.out, path)) + "\n");
        laptop.fails(&get("", path), 22, "401");
    }
    let words = IN_USE.iter().flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'));
    for name in words.filter(|word| word.contains('_') && *word != "clamp_min") {
        assert!(pages.contains(&format!("\n{name}{{")), "{name} is not in\n{pages}");
    }
    assert!(pages.contains("wherry_service_replicas_ready{project=\"p\",service=\"db\"} 1\n"), "{pages}");

    let mut mistyped: proto::join_token::JoinToken = made.out.parse().expect("a token");
    mistyped.secret[0] ^= 1;
    for token in [mistyped.reveal(), laptop.ok("ctl token create agent")] {
        laptop.fails(&get(&token, "/metrics/cluster"), 22, "401");
    }
    laptop.fails(&get(&made.out, "/metrics/node/nonesuch"), 22, "404");
    laptop.fails("ctl context add other --server 10.88.0.1 --token-file program", 1, "is for a program");
    laptop.ok(&format!("ctl token revoke {:016x}", mistyped.id));
    laptop.fails(&get(&made.out, "/metrics/cluster"), 22, "401");
}
