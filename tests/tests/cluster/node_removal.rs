//! Promise: a host that is permanently gone is taken out: what it held is free, also what was being deleted. If it comes back it
//! stops what it still runs, and joins again by a token only. Its connection, given up at last, is no heartbeat.

use std::net::SocketAddr;
use std::time::Duration;

use agent::identity::Join;
use agent::link::ServerAddress;
use agent::runtime::ContainerState;
use agent::runtime::fake::FakeRuntime;
use proto::v1;
use tests::site::{LONG, Site, client_id, shop, until};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tonic::Code;

/// A wire to a server that can be cut: from then on it carries nothing, and neither end learns of it.
async fn wire(to: SocketAddr) -> (String, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (cut, is_cut) = watch::channel(false);
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut is_cut = is_cut.clone();
            tokio::spawn(async move {
                let Ok(mut far) = TcpStream::connect(to).await else { return };
                tokio::select! {
                    _ = copy_bidirectional(&mut near, &mut far) => return,
                    () = until_it_is(&mut is_cut, true) => {}
                }
                // Both ends stay open until somebody gives them up.
                until_it_is(&mut is_cut, false).await;
            });
        }
    });
    (address, cut)
}

async fn until_it_is(is_cut: &mut watch::Receiver<bool>, wanted: bool) {
    let _ = is_cut.wait_for(|cut| *cut == wanted).await;
}

fn request() -> Option<v1::RequestId> {
    Some(v1::RequestId { client: client_id(), sequence: 1 })
}

async fn node(site: &Site, name: &str) -> Option<v1::Node> {
    let is_called = |info: &v1::NodeInfo| info.labels.get("name").is_some_and(|value| value == name);
    site.snapshot().await.nodes.into_iter().find(|node| node.info.as_ref().is_some_and(is_called))
}

async fn until_node(site: &Site, name: &str, state: &str) -> v1::Node {
    let what = format!("{name} is {state}");
    until(&what, async || node(site, name).await.filter(|node| node.state == state)).await
}

/// How many containers run.
fn running(engine: &FakeRuntime) -> usize {
    engine.containers().iter().filter(|container| matches!(container.state, ContainerState::Running { .. })).count()
}

/// Where the ready tasks are.
async fn ready_on(site: &Site) -> Vec<String> {
    site.snapshot().await.tasks.into_iter().filter(|task| task.state == "ready").map(|task| task.node).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_host_is_taken_out_and_told_so_when_it_comes_back() {
    let site = Site::new(LONG).await;
    let (address, cut) = wire(site.ports[1]).await;
    let token = site.token_file("token", &site.agent_token(1).await);
    let api = ServerAddress::Join(Join { servers: vec![address], token_file: Some(token.clone()) });
    let second = site.run_agent("second", api);
    let lost = until_node(&site, "second", "ready").await.info.expect("it says who it is").id;
    let apply = v1::ApplyProjectRequest { request: request(), project: Some(shop(Vec::new())), ..Default::default() };
    site.control().apply_project(apply).await.expect("is applied");
    until("it runs there", async || (ready_on(&site).await == [lost.clone()]).then_some(())).await;
    let remove = v1::RemoveNodeRequest { request: request(), node: lost.clone() };
    let refused = site.control().remove_node(remove.clone()).await.expect_err("it is heard and has a task");
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(refused.message().contains("has 1 task: run `ctl node drain"), "{refused}");
    let check = v1::CheckNodeRemovalRequest { node: lost.clone() };
    let foreseen = site.control().check_node_removal(check.clone()).await.expect_err("the check agrees");
    assert_eq!((foreseen.code(), foreseen.message()), (refused.code(), refused.message()));

    // The host is gone from one moment to the next, and with it the only node: the deletion waits for it.
    cut.send_replace(true);
    let engine = second.engine.clone();
    second.stop().await.expect("ends in order");
    until_node(&site, "second", "down").await;
    let delete =
        v1::DeleteProjectRequest { request: request(), project: "shop".into(), volumes: true, expected_release: None };
    site.control().delete_project(delete).await.expect("is taken");
    let waits = format!("ctl node remove {}", site.snapshot().await.nodes[0].info.clone().unwrap_or_default().hostname);
    until("it is said what it waits for", async || {
        site.snapshot().await.services.first().filter(|service| service.reason.contains(&waits)).map(|_| ())
    })
    .await;
    // Somebody gives its connection up.
    cut.send_replace(false);
    drop(cut);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(node(&site, "second").await.expect("is known").state, "down", "a closed connection is no word of its");

    site.control().check_node_removal(check).await.expect("a lost node may be removed");
    assert!(node(&site, "second").await.is_some(), "the check has removed nothing");
    let gone = v1::RemoveNodeRequest { request: request(), ..remove };
    let removed = site.control().remove_node(gone).await.expect("is removed").into_inner();
    assert_eq!(removed.tasks, 1);
    until("the project is gone", async || site.snapshot().await.projects.is_empty().then_some(())).await;
    assert!(node(&site, "second").await.is_none());

    // It comes back with all that it had.
    assert_eq!(running(&engine), 1);
    let back = site.run_agent_on(engine.clone(), "second", site.api(&token));
    until("it stops what it ran", async || (running(&engine) == 0).then_some(())).await;
    assert!(node(&site, "second").await.is_none(), "it is not let in");
    back.stop().await.expect("ends in order");
    site.token_file("token", &site.agent_token(1).await);
    let again = site.run_agent_on(engine, "second", site.api(&token));
    let id = until_node(&site, "second", "ready").await.info.expect("it says who it is").id;
    assert_eq!(id, lost, "a fresh token lets it in under its name");
    again.stop().await.expect("ends in order");
    site.shutdown().await;
}
