//! Commands of a restricted deployer and what else keeps projects apart, known since version 11, under the names of their
//! fixtures.

use std::sync::Arc;

use orchestrator_engine::Command;
use orchestrator_engine::model::Asker;
use orchestrator_engine::model::gateway::GatewayChange;
use proto::node::NodeInfo;
use proto::route::{ForwardAuth, HeaderChanges, Middleware, Route};
use proto::spec::{BlobKind, Connectivity, ContainerSpec, NetworkAttachment, ProjectSpec, ServiceSpec};

use super::sample::{asker, digest, node, sealed};

pub(super) fn deployer() -> Asker {
    Asker { project: "wiki".parse().ok(), ..asker() }
}

/// None is refused by a State of version 11 without nodes.
pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let settings = [("memory", "1g"), ("trusted-headers", "X-Forwarded-User")];
    let change = GatewayChange::Configure(settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    let info = NodeInfo { other_addresses: vec![[192, 0, 2, 8].into()], ..node() };
    let key = digest(9).0;
    let of_servers = [
        ("https-entrypoints", "public"),
        ("local-dns", "off"),
        ("local-dns-hosts", "a.test"),
        ("acme-eab-kid", "7"),
        ("acme-eab-key", &key),
    ];
    let of_servers = of_servers.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut named = spec();
    let routes = named.services.values_mut().flat_map(|service| &mut service.routes);
    for route in routes {
        route.middlewares.push(Middleware::Named("login".to_owned()));
        route.entrypoints.push("public".to_owned());
    }
    vec![
        ("gateway-memory-11", Command::ChangeGateway { change }),
        ("node-addresses-11", Command::RegisterNode { info }),
        ("put-blob-restricted-11", Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() }),
        ("put-project-shared-11", Command::PutProject { spec: Box::new(spec()), expected_release: None, prune: false }),
        ("gateway-local-dns-11", Command::ChangeGateway { change: GatewayChange::Configure(of_servers.into()) }),
        ("put-middlewares-11", Command::ChangeGateway { change: middlewares() }),
        (
            "remove-middlewares-11",
            Command::ChangeGateway { change: GatewayChange::RemoveMiddlewares(["old".to_owned()].into()) },
        ),
        ("put-project-named-11", Command::PutProject { spec: Box::new(named), expected_release: None, prune: false }),
    ]
}

fn middlewares() -> GatewayChange {
    let auth = ForwardAuth { url: "http://web.wiki/".to_owned(), copy_headers: Vec::new(), copy_cookies: Vec::new() };
    let hsts = HeaderChanges { hsts_https_only: true, ..HeaderChanges::default() };
    let login = vec![Middleware::ForwardAuth(auth), Middleware::Headers(hsts)];
    let middlewares = [("login".to_owned(), login), ("old".to_owned(), Vec::new())].into();
    GatewayChange::PutMiddlewares { middlewares, replace: false }
}

fn spec() -> ProjectSpec {
    let (url, copy_cookies) = ("http://login/".to_owned(), vec!["session".to_owned()]);
    let route = Route {
        name: "web".to_owned(),
        rule: "Host(`wiki.test`)".to_owned(),
        port: 443,
        backend_tls: true,
        middlewares: vec![Middleware::ForwardAuth(ForwardAuth { url, copy_headers: Vec::new(), copy_cookies })],
        ..Route::default()
    };
    let shared = NetworkAttachment { name: Some("sso".to_owned()), external: true, ..NetworkAttachment::default() };
    let service = ServiceSpec {
        container: Arc::new(ContainerSpec { image: "wiki:1".to_owned(), ..ContainerSpec::default() }),
        networks: ["sso".to_owned()].into(),
        connectivity: Some(Connectivity {
            networks: [("sso".to_owned(), shared)].into(),
            endpoint_mode: Default::default(),
        }),
        routes: vec![route],
        ..ServiceSpec::default()
    };
    ProjectSpec {
        name: "wiki".parse().expect("a name"),
        services: [("web".parse().expect("a name"), service)].into(),
        volumes: Default::default(),
        networks: ["sso".to_owned()].into(),
        directories: Default::default(),
        copies: Default::default(),
    }
}
