//! Eureka's API.

use std::time::Duration;

use proto_model::endpoint::EndpointState;
use proto_model::id::TaskId;
use proto_model::spec::EndpointMode;

use super::fixture::{Node, column};

pub const IN_JSON: &str = r#"{"instance": {"instanceId": "h:1", "status": "UP", "port": {"$": 81, "@enabled": "true"},
    "vipAddress": "sales", "healthCheckUrl": "http://h:82/health", "metadata": {"@class": "x", "zone": "<a&b>"}}}"#;
pub const IN_XML: &str = r#"<instance><instanceId>h:1</instanceId><port enabled="true">81</port>
    <vipAddress>sales</vipAddress><healthCheckUrl>http://h:82/health</healthCheckUrl>
    <metadata class="x"><zone>&lt;a&amp;b></zone></metadata></instance>"#;
const REGISTER: &str = "POST /eureka/apps/ORDERS";

fn registered() -> Node {
    let mut node = Node::new();
    assert_eq!([node.call(1, REGISTER, IN_JSON).status, node.call(2, REGISTER, IN_XML).status], [204; 2]);
    node
}

fn orders(node: &mut Node, field: &str) -> String {
    column(&node.get("/eureka/apps/orders")["application"]["instance"], field)
}

#[test]
fn xml_and_json_mean_the_same() {
    let mut node = registered();
    assert_eq!(node.registry.of(TaskId(1)), node.registry.of(TaskId(2)));
    assert_eq!(orders(&mut node, "/metadata"), "{zone:<a&b>}");
    node.accept = "*/*";
    let text = node.ok(3, "GET /eureka/v2/vips/sales", "");
    let document = roxmltree::Document::parse(&text).unwrap();
    let text_of = |name: &str| document.descendants().find(|one| one.has_tag_name(name)).unwrap().text().unwrap();
    assert_eq!(
        ["apps__hashcode", "zone", "port", "healthCheckUrl"].map(text_of),
        ["UP_1_", "<a&b>", "81", "http://10.1.0.1:82/health"]
    );
}

#[test]
fn the_service_address_stands_for_tasks_that_are_alike() {
    let mut node = registered();
    assert_eq!(orders(&mut node, "/ipAddr"), "10.1.0.1");
    node.ok(2, "GET /eureka/apps/ORDERS/h:1", "");
    node.ok(2, "PUT /eureka/apps/ORDERS/h%3A1/status?value=OUT_OF_SERVICE", "");
    node.ok(2, REGISTER, IN_JSON);
    assert_eq!(
        [orders(&mut node, "/ipAddr"), orders(&mut node, "/status")],
        ["10.0.0.1 10.0.0.2", "UP OUT_OF_SERVICE"]
    );
    node.ok(2, "DELETE /eureka/apps/ORDERS/h:1/status", "");
    assert_eq!(orders(&mut node, "/ipAddr"), "10.1.0.1");
    node.web().network.mode = EndpointMode::Dnsrr;
    assert_eq!(orders(&mut node, "/ipAddr"), "10.0.0.1 10.0.0.2");
}

#[test]
fn a_name_stays_while_its_task_drains_and_the_next_has_not_registered() {
    let mut node = Node::new();
    node.ok(1, REGISTER, IN_JSON);
    node.web().endpoints[0].state = EndpointState::Draining;
    node.web().endpoints[1].state = EndpointState::Starting;
    assert_eq!([orders(&mut node, "/ipAddr"), orders(&mut node, "/status")], ["10.1.0.1", "UP"]);
}

#[test]
fn a_heartbeat_changes_nothing_and_a_delta_never_matches() {
    let (mut node, heartbeat) = (registered(), "PUT /eureka/apps/ORDERS/h:1?status=UP&lastDirtyTimestamp=7");
    let delta = node.get("/eureka/apps/delta");
    assert_ne!(delta["applications"]["apps__hashcode"], node.get("/eureka/apps/")["applications"]["apps__hashcode"]);
    node.ok(1, heartbeat, "");
    assert_eq!(node.get("/eureka/apps/delta"), delta);
    node.ok(1, "DELETE /eureka/apps/ORDERS/h:1", "");
    assert_ne!(node.get("/eureka/apps/delta"), delta);
    assert_eq!(node.call(1, heartbeat, "").status, 404);
}

#[test]
fn after_a_restart_a_delta_adds_every_instance_and_needs_no_second_request() {
    let mut node = registered();
    node.uptime = Duration::from_secs(31);
    assert_eq!(node.get("/eureka/apps/delta"), node.get("/eureka/apps/"));
    assert_eq!(orders(&mut node, "/actionType"), "ADDED");
}

#[test]
fn entities_and_deep_nesting_are_refused() {
    let entity = r#"<!DOCTYPE a [<!ENTITY b "c">]><instance><hostName>&b;</hostName></instance>"#;
    let deepest = "<a>".repeat(100) + &"</a>".repeat(100);
    for body in [
        entity.to_owned(),
        deepest,
        "<a><!--</a>-->".repeat(1_000),
        "<a>".repeat(400),
        "<a>".repeat(5_000),
        "[".repeat(5_000),
    ] {
        assert_eq!(Node::new().call(1, REGISTER, body).status, 400);
    }
}
