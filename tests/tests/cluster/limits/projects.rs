//! What one project can hold.

use proto::v1;

use super::{KIB, apply, assert_refused, container, fills, headers, holds, names, project, server, service};

#[tokio::test(flavor = "multi_thread")]
async fn services_and_replicas() {
    let (site, client) = server().await;
    let shop = async |services| apply(&client, project("shop", services)).await;
    holds(500, "501 services", async |count| shop(vec![service(0); count]).await).await;
    holds(10_000, "10000", async |count| shop(vec![service(count)]).await).await;
    holds(20_000, "at most 20000", async |count| {
        shop(vec![service(9_000), service(9_000), service(count - 18_000)]).await
    })
    .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stored_size() {
    let (site, client) = server().await;
    let of_kib = |kib| {
        let labels = names("l", kib).into_iter().map(|name| (name, "x".repeat(KIB))).collect();
        project("shop", vec![v1::ServiceSpec { labels, ..service(0) }])
    };
    assert_refused(apply(&client, of_kib(1_024)).await, "split it into smaller projects");
    apply(&client, of_kib(1_000)).await.expect("it fits");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_off_containers() {
    let (site, client) = server().await;
    apply(&client, project("shop", vec![service(0)])).await.expect("applied");
    let service = Some(v1::ServiceKey { project: "shop".into(), service: "s0".into() });
    fills(100, "100 one-off containers", async |number| {
        client
            .call(v1::RunRequest { service: service.clone(), name: format!("run-{number}"), ..Default::default() })
            .await
    })
    .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_with_their_steps_and_headers() {
    let (site, client) = server().await;
    let routed = async |count, middlewares: Vec<v1::Middleware>| {
        let route = |name: String| v1::Route {
            rule: format!("Host(`{name}.localhost`)"),
            name,
            scheme: v1::RouteScheme::Http.into(),
            port: 80,
            middlewares: middlewares.clone(),
            ..Default::default()
        };
        let routes = names("r", count).into_iter().map(route).collect();
        apply(&client, project("shop", vec![v1::ServiceSpec { routes, ..service(0) }])).await
    };
    holds(100, "at most 100 routes", async |count| routed(count, Vec::new()).await).await;
    holds(32, "too many middlewares", async |count| routed(1, vec![headers(1, 1); count]).await).await;
    holds(256, "at most 256 headers", async |count| routed(1, vec![headers(count, 1)]).await).await;
    holds(64 * KIB, "64 KiB", async |bytes| routed(1, vec![headers(1, bytes - "x0".len())]).await).await;
    site.shutdown().await;
}

pub(super) fn with_volumes(name: &str, count: usize) -> v1::ProjectSpec {
    let volumes = names("v", count);
    let mount = |name: &String| v1::Mount {
        target: format!("/{name}"),
        source: Some(v1::mount::Source::Volume(name.clone())),
        ..Default::default()
    };
    let container = Some(v1::ContainerSpec { mounts: volumes.iter().map(mount).collect(), ..container() });
    let volumes = volumes.into_iter().map(|name| (name, v1::VolumeSpec::default())).collect();
    v1::ProjectSpec { volumes, ..project(name, vec![v1::ServiceSpec { container, ..service(0) }]) }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_and_their_other_users() {
    let (site, client) = server().await;
    apply(&client, with_volumes("shop", 1)).await.expect("applied");
    fills(100, "already allows 100", async |number| {
        let request = v1::ChangeVolumeRequest {
            project: "shop".into(),
            name: "v0".into(),
            action: v1::VolumeAction::AllowWriter.into(),
            grantee: format!("writer{number}"),
            ..Default::default()
        };
        client.call(request).await
    })
    .await;
    assert_refused(apply(&client, with_volumes("large", 1_300)).await, "about 1000 are allowed");
    fills(3, "about 3000 are allowed", async |number| apply(&client, with_volumes(&format!("p{number}"), 1_000)).await)
        .await;
    site.shutdown().await;
}
