//! What admins and deployers store beside the specs of projects.

use std::net::TcpListener;

use agent::link::ServerAddress;
use proto::v1;
use tests::site::until;

use super::{KIB, apply, assert_refused, fills, holds, middlewares, names, project, server, service};

#[tokio::test(flavor = "multi_thread")]
async fn named_middlewares_in_one_import() {
    let (site, client) = server().await;
    holds(1_000, "at most 1000 named middlewares", async |count| client.call(middlewares(count, 600)).await).await;
    assert_eq!(client.gateway("", "").await.expect("listed").middlewares.len(), 1_000);
    client.call(v1::RemoveMiddlewaresRequest { request: None, names: names("m", 1_000) }).await.expect("removed");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn named_middlewares_in_all() {
    let (site, client) = server().await;
    let steps = v1::MiddlewareSteps { steps: vec![super::headers(10, 900)] };
    let import = async |round| {
        let middlewares = names(&format!("m{round}-"), 110).into_iter().map(|name| (name, steps.clone())).collect();
        client.call(v1::PutMiddlewaresRequest { middlewares, ..Default::default() }).await
    };
    fills(8, "larger than 8 MiB", import).await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_of_a_node() {
    let (site, client) = server().await;
    let agent = site.run_agent("node", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    let node = until("the node joins", async || site.snapshot().await.nodes.pop()?.info).await.id;
    let label = async |count: usize, key_bytes: usize, value_bytes: usize| {
        let set = (0..count).map(|number| (format!("{number:k>key_bytes$}"), "v".repeat(value_bytes))).collect();
        client.call(v1::LabelNodeRequest { node: node.clone(), set, ..Default::default() }).await
    };
    holds(128, "1 to 128", async |bytes| label(1, bytes, 1).await).await;
    holds(256, "at most 256", async |bytes| label(1, 128, bytes).await).await;
    holds(64, "at most 64", async |count| label(count, 128, 256).await).await;
    agent.stop().await.expect("ends in order");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alert_channels() {
    let (site, client) = server().await;
    let receiver = TcpListener::bind("127.0.0.1:0").expect("binds");
    let url = format!("http://{}/", receiver.local_addr().expect("an address"));
    fills(100, "at most 100 channels", async |number| {
        client.call(v1::PutChannelRequest { name: format!("c{number}"), url: url.clone(), ..Default::default() }).await
    })
    .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silences() {
    let (site, client) = server().await;
    fills(1_000, "at most 1000 silences", async |number| {
        // A silence outlasts its subject. A debug build checks all of State after each change, so it is kept small.
        if number % 20 == 0 {
            let services = (number..number + 20).map(|next| (format!("s{next}"), service(0))).collect();
            apply(&client, v1::ProjectSpec { services, ..project("shop", Vec::new()) }).await?;
        }
        client.call(v1::SilenceRequest { request: None, subject: format!("shop/s{number}"), for_ms: 3_600_000 }).await
    })
    .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_and_secrets() {
    let (site, client) = server().await;
    let secret = async |project: &str, number: usize, bytes: usize| {
        let request = v1::PutSecretRequest {
            project: project.into(),
            name: format!("s{number}"),
            content: vec![b'x'; bytes],
            ..Default::default()
        };
        client.call(request).await
    };
    fills(500, "at most 500 secrets", async |number| secret("shop", number, 1).await).await;
    holds(500 * KIB, "at most 512000", async |bytes| secret("blog", 0, bytes).await).await;
    holds(500 * KIB, "at most 512000", async |bytes| {
        client.put_blob("blog", v1::BlobKind::Config, vec![0xff; bytes]).await
    })
    .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_logins() {
    let (site, client) = server().await;
    let login = async |number: usize, bytes: usize| {
        let login =
            v1::Login { registry: format!("r{number}.invalid"), username: "ada".into(), password: "x".repeat(bytes) };
        client.call(v1::PutLoginRequest { login: Some(login), ..Default::default() }).await
    };
    holds(16 * KIB, "1 to 16384 bytes", async |bytes| login(0, bytes).await).await;
    fills(500, "the same number of registry logins", async |number| login(number, 1).await).await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn variables() {
    let (site, client) = server().await;
    let set = async |project: &str, names: Vec<String>, bytes: usize| {
        let set =
            names.into_iter().map(|name| v1::NewVariable { name, value: "x".repeat(bytes), plain: true }).collect();
        client.call(v1::ChangeVariablesRequest { project: project.into(), set, ..Default::default() }).await
    };
    holds(500, "at most 500 variables", async |count| set("count", names("V", count), 500).await).await;
    holds(32 * KIB, "32768", async |bytes| set("value", names("V", 1), bytes).await).await;
    holds(255, "not the name of a variable", async |bytes| set("long", vec!["V".repeat(bytes)], 1).await).await;
    holds(256 * KIB / 8, "262144 bytes in total", async |each| set("sum", names("V", 8), each - "V0".len()).await)
        .await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn previews() {
    let (site, client) = server().await;
    let enable = async |number: usize, max: usize| {
        let settings = Some(v1::PreviewSettings { domain: "apps.test".into(), max: max as u32, ..Default::default() });
        client.call(v1::EnablePreviewsRequest { project: format!("p{number}"), settings, ..Default::default() }).await
    };
    holds(100, "at most 100", async |max| enable(0, max).await).await;
    fills(100, "at most 100 projects with previews", async |number| enable(number, 100).await).await;
    let name = |number: usize| format!("{number:a>40}");
    holds(40, "at most 40", async |bytes| client.open_preview("p0", &format!("{:a>bytes$}", 0)).await).await;
    for parent in names("p", 3) {
        fills(100, "at most 100 previews", async |number| client.open_preview(&parent, &name(number)).await).await;
    }
    assert_refused(client.open_preview("p3", "pr-1").await, "at most 300 previews");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_links_and_their_roles() {
    let (site, client) = server().await;
    let publish = v1::PublishRequest { host: "console.localhost".into(), ..Default::default() };
    until("the server has announced its address", async || client.call(publish.clone()).await.ok()).await;
    let link = async |roles: usize, days: usize| {
        let request = v1::CreateLinkRequest {
            name: "ada".into(),
            role: "viewer".into(),
            project: "shop".into(),
            more_roles: names("viewer:p", roles - 1),
            valid_ms: days as u64 * 86_400_000,
        };
        client.call(request).await
    };
    holds(32, "at most 32 roles", async |roles| link(roles, 1).await).await;
    holds(7, "at most 7 days", async |days| link(1, days).await).await;
    // Those were the first two.
    fills(1_000 - 2, "1000 sign-in links", async |_| link(1, 1).await).await;
    site.shutdown().await;
}
