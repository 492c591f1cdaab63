//! What a client sends to Git sources, backups, the console, the network and searches in logs.
//!
//! The numbers of sources, backup targets and open terminals are left out. Adding one takes a real node, which runs
//! ctl, restic or a container.

use std::fmt::Debug;
use std::time::Duration;

use agent::link::Link;
use proto::v1;
use proto::v1::console_client::ConsoleClient;
use tests::site::{channel_as, until};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::projects::with_volumes;
use super::{apply, assert_refused, headers, holds, names, project, server, service};

/// Like `holds`, for a call that cannot succeed here: with `max`, it gets as far as the `later` refusal.
async fn passes<T, E: Debug>(max: usize, words: &str, later: &str, send: impl AsyncFn(usize) -> Result<T, E>) {
    assert_refused(Box::pin(send(max + 1)).await, words);
    assert_refused(Box::pin(send(max)).await, later);
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_names_of_a_source() {
    const NO_NODE: &str = "no node that may build";
    const HOST_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAA";
    type Change = fn(&mut v1::SourceOptions, usize);

    let (site, client) = server().await;
    let forge = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = forge.local_addr().expect("an address");
    let plain = v1::SourceOptions {
        url: format!("ssh://git@{address}/team/shop"),
        branch: "main".into(),
        forge: "gitea".into(),
        api_url: format!("https://{address}/api/v1"),
        ..Default::default()
    };
    let put = async |options: v1::SourceOptions, host_keys: usize| {
        let request = v1::PutSourceRequest {
            project: "shop".into(),
            options: Some(options),
            status_token: "token".into(),
            host_keys: (0..host_keys).map(|number| format!("{HOST_KEY}{number:04}\n")).collect(),
            ..Default::default()
        };
        client.call(request).await
    };
    let limits: [(usize, &str, Change); 9] = [
        (20, "at most 20 items", |options, count| options.files = names("f", count)),
        (20, "at most 20 items", |options, count| options.profiles = names("p", count)),
        (20, "at most 20 items", |options, count| options.directory_modes = vec!["data=send".into(); count]),
        (20, "at most 20 items", |options, count| options.checks = names("c", count)),
        (20, "at most 20 items", |options, count| options.hosts = names("web=shop.test", count)),
        (500, "relative paths", |options, bytes| options.files = vec!["f".repeat(bytes)]),
        (500, "names of profiles", |options, bytes| options.profiles = vec!["p".repeat(bytes)]),
        (500, "name of a branch", |options, bytes| options.branch = "b".repeat(bytes)),
        (500, "must have a path", |options, bytes| options.url = format!("{:p<bytes$}", options.url)),
    ];
    for (max, words, change) in limits {
        passes(max, words, NO_NODE, async |count| {
            let mut options = plain.clone();
            change(&mut options, count);
            put(options, 1).await
        })
        .await;
    }
    passes(20, "at most 20 keys", NO_NODE, async |count| put(plain.clone(), count).await).await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_that_a_backup_excludes() {
    let (site, client) = server().await;
    let exclude = async |count: usize, bytes: usize| {
        let backup = Some(v1::BackupPolicy {
            schedule: Some(v1::Cron { expression: "0 3 * * *".into(), timezone: String::new() }),
            target: "far".into(),
            keep: Some(v1::Retention { last: 1, ..Default::default() }),
            exclude: (0..count).map(|number| format!("{number:p>bytes$}")).collect(),
            ..Default::default()
        });
        let copies = [("v0".to_owned(), v1::CopyPolicy { backup, ..Default::default() })].into();
        apply(&client, v1::ProjectSpec { copies, ..with_volumes("shop", 1) }).await
    };
    holds(1_024, "can exclude at most", async |bytes| exclude(1, bytes).await).await;
    holds(64, "at most 64 paths", async |count| exclude(count, 1_024).await).await;
    site.shutdown().await;
}

fn publish(provider: Option<v1::OpenIdProvider>) -> v1::PublishRequest {
    v1::PublishRequest { request: None, host: "console.localhost".into(), provider }
}

/// Answers each request with the metadata of an OpenID provider.
async fn serve_metadata(listener: TcpListener, issuer: String) {
    let body =
        serde_json::json!({ "issuer": issuer, "authorization_endpoint": issuer, "token_endpoint": issuer }).to_string();
    let answer = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut head = BufReader::new(&mut stream).lines();
        while head.next_line().await.expect("reads").is_some_and(|line| !line.is_empty()) {}
        stream.write_all(answer.as_bytes()).await.expect("writes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scopes_of_a_provider() {
    let (site, client) = server().await;
    until("the server has announced its address", async || client.call(publish(None)).await.ok()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let issuer = format!("http://{}", listener.local_addr().expect("an address"));
    let serving = tokio::spawn(serve_metadata(listener, issuer.clone()));
    holds(1_000, "at most 1000 bytes", async |bytes| {
        let provider = v1::OpenIdProvider {
            issuer: issuer.clone(),
            client_id: "wherry".into(),
            groups: vec![v1::GroupRole { group: "staff".into(), role: "viewer".into(), project: String::new() }],
            scopes: vec!["openid".into(), "s".repeat(bytes - "openid,".len())],
            ..Default::default()
        };
        client.call(publish(Some(provider))).await
    })
    .await;
    serving.abort();
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_too_many_ends_the_oldest_of_its_user() {
    let (site, client) = server().await;
    until("the server has announced its address", async || client.call(publish(None)).await.ok()).await;
    // The unix socket ignores tokens. Over TLS, a token takes precedence over the certificate.
    let console = ConsoleClient::new(channel_as(&site.operator("root", "admin", "").await, site.operators()));
    let sign_in = async |name: &str| {
        let link = v1::CreateLinkRequest { name: name.into(), role: "viewer".into(), ..Default::default() };
        let url = client.call(link).await.expect("a link").url;
        let code = url.split_once("#code=").expect("a code").1.to_owned();
        let session = console.clone().sign_in(v1::SignInRequest { code, verifier: String::new() }).await;
        session.expect("signed in").into_inner().token
    };
    let caller = async |token: &str| {
        let mut request = tonic::Request::new(v1::GetCallerRequest {});
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("a header"));
        console.clone().get_caller(request).await
    };
    let mut kept = vec![sign_in("bob").await];
    let oldest = sign_in("ada").await;
    // The age of a session is in milliseconds.
    tokio::time::sleep(Duration::from_millis(2)).await;
    for _ in 1..20 {
        kept.push(sign_in("ada").await);
    }
    caller(&oldest).await.expect("one of 20");
    kept.push(sign_in("ada").await);
    assert_refused(caller(&oldest).await, "unknown or was revoked");
    for token in kept {
        caller(&token).await.expect("still signed in");
    }
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_of_a_terminal() {
    let (site, _) = server().await;
    let console = ConsoleClient::new(Link::Unix(site.dir.path().join("api.sock")).channel());
    let open = async |columns: usize, rows: usize| {
        let service = Some(v1::ServiceKey { project: "shop".into(), service: "absent".into() });
        let size = Some(v1::TerminalSize { columns: columns as u32, rows: rows as u32 });
        console.clone().open_terminal(v1::OpenTerminalRequest { service, size, ..Default::default() }).await
    };
    passes(400, "400 columns", "does not exist", async |columns| open(columns, 150).await).await;
    passes(150, "150 rows", "does not exist", async |rows| open(400, rows).await).await;
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_of_the_cluster() {
    let (site, client) = server().await;
    let routed = async |owner: &str, count: usize| {
        let routes = Vec::from_iter(names("r", count).into_iter().map(|name| v1::Route {
            rule: format!("Host(`{name}.{owner}.localhost`)"),
            name,
            scheme: v1::RouteScheme::Http.into(),
            // With this it weighs about as much as an HTTPS route, but no certificate is issued.
            middlewares: vec![headers(1, 170)],
            port: 80,
            ..Default::default()
        }));
        let services = routes.chunks(100).map(|routes| v1::ServiceSpec { routes: routes.to_vec(), ..service(0) });
        apply(&client, project(owner, services.collect())).await
    };
    routed("shop", 2_500).await.expect("they fit");
    assert_refused(routed("blog", 500).await, "routes would be larger than 1 MiB");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_the_zone() {
    // The server asks no name server about a local zone.
    const LOCAL: &str = ".internal";
    let (site, client) = server().await;
    let zone = async |labels: String| {
        let settings = [("zone".to_owned(), labels + LOCAL)].into();
        client.call(v1::ConfigureGatewayRequest { request: None, settings }).await
    };
    holds(58, "use a subdomain", async |bytes| zone("a".repeat(bytes)).await).await;
    let start = format!("{0}.{0}.", "a".repeat(58));
    holds(170, "longer than 170", async |bytes| zone(format!("{start:a<0$}", bytes - LOCAL.len())).await).await;
    site.shutdown().await;
}

/// Only the reader of Compose files refuses more.
#[tokio::test(flavor = "multi_thread")]
async fn ports_of_a_service() {
    let (site, client) = server().await;
    let ports = (20_000..21_000).map(|port| v1::PortSpec { target: port, published: port, ..Default::default() });
    apply(&client, project("shop", vec![v1::ServiceSpec { ports: ports.collect(), ..service(0) }]))
        .await
        .expect("applied");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_pattern_of_a_log_search() {
    let (site, client) = server().await;
    apply(&client, project("shop", vec![service(0); 257])).await.expect("applied");
    let search = async |count: usize, bytes: usize| {
        let target = |service| v1::LogTarget { project: "shop".into(), service, slot: None };
        let targets = names("s", count).into_iter().map(target).collect();
        let search = Some(v1::LogSearch { until_unix_ms: None, pattern: "x".repeat(bytes) });
        site.control().logs(v1::LogsRequest { targets, search, ..Default::default() }).await
    };
    holds(256, "between 1 and 256", async |count| search(count, 1).await).await;
    holds(4_096, "at most 4096 bytes", async |bytes| search(256, bytes).await).await;
    site.shutdown().await;
}
