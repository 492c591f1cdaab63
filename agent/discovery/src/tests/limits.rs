//! The limits on registrations, answers and shared resources.

use std::sync::Arc;

use proto_model::id::TaskId;
use serde_json::json;

use super::fixture::{Node, REGISTER, add, service};
use crate::quota::{Limits, Quota};
use crate::registry::{CHANGE_EVERY, CHANGES_AT_ONCE};

fn register(node: &mut Node, task: u8, id: u32, port: u32) -> u16 {
    node.call(task, REGISTER, json!({"Name": "a", "ID": id.to_string(), "Port": port}).to_string()).status.as_u16()
}

#[test]
fn changes_are_limited_for_each_task_but_not_repetitions_or_removals() {
    let mut node = Node::new();
    (1..=CHANGES_AT_ONCE).for_each(|port| assert_eq!(register(&mut node, 1, 0, port), 200));
    assert_eq!(register(&mut node, 1, 0, 999), 429);
    assert_eq!([register(&mut node, 1, 0, CHANGES_AT_ONCE), register(&mut node, 2, 0, 999)], [200; 2]);
    node.now += CHANGE_EVERY;
    assert_eq!([register(&mut node, 1, 0, 999), register(&mut node, 1, 0, 998)], [200, 429]);
    node.ok(1, "PUT /v1/agent/service/deregister/0", "");
    assert_eq!(node.listed("a"), "10.0.0.2");
}

#[test]
fn registrations_are_bounded_and_a_restarted_process_replaces_them() {
    let mut node = Node::new();
    assert_eq!(node.call(1, REGISTER, json!({"Name": "a", "Tags": vec![""; 2_000]}).to_string()).status, 400);
    (0..8).for_each(|id| assert_eq!(register(&mut node, 1, id, 1), 200));
    assert_eq!(register(&mut node, 1, 8, 1), 400);
    node.catalog.tasks.get_mut(&TaskId(1)).unwrap().incarnation += 1;
    assert_eq!(register(&mut node, 1, 8, 1), 200);
    assert_eq!(node.listed("a"), "10.0.0.1");
}

#[test]
fn a_huge_answer_is_refused() {
    let mut node = Node::new();
    add(&mut node.catalog, "shop/big", "shared", &Vec::from_iter(10..=255));
    let discovery = service(&mut node.catalog, "shop/big").network.discovery.as_mut().unwrap();
    Arc::make_mut(discovery).labels.insert("a".to_owned(), "b".repeat(20_000));
    assert!(node.call(3, "GET /v1/health/service/big", "").body.starts_with("the response exceeds 8 MiB"));
}

#[test]
fn a_task_gets_its_guarantee_when_others_hold_everything() {
    let quota = Quota::new(Limits { guaranteed: 1, task: 4, project: 6, node: 8 });
    let take = |project: &str, task, amount| quota.take(&project.parse().unwrap(), TaskId(task), amount);
    let first = take("a", 1, 4).unwrap();
    assert!(take("a", 1, 1).is_none() && take("a", 2, 3).is_none());
    let _second = take("b", 3, 4).unwrap();
    assert!(take("c", 4, 2).is_none() && take("c", 4, 1).is_some());
    drop(first);
    assert!(take("a", 1, 4).is_some());
}

#[test]
fn registrations_are_bounded_for_a_project_and_for_the_node() {
    let (mut node, body) = (Node::new(), json!({"Name": "a", "Tags": ["t".repeat(4_080)]}).to_string());
    for project in 0..9_u8 {
        let tasks = Vec::from_iter((10..27).map(|task| task + 20 * project));
        add(&mut node.catalog, &format!("p{project}/web"), "apart", &tasks);
        let accepted = tasks.into_iter().filter(|task| node.call(*task, REGISTER, &body).status == 200).count();
        assert_eq!(accepted, if project < 8 { 16 } else { 0 });
    }
}
