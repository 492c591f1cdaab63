//! A node with a few services. Task N has the address 10.0.0.N, and all tasks are local.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::discovery::{DiscoveryApi, ServiceDiscovery};
use proto_model::endpoint::{Endpoint, EndpointState, ServiceEndpoints};
use proto_model::id::{NodeId, ServiceKey, Slot, TaskId};
use proto_model::spec::EndpointMode;
use serde_json::Value;

use crate::directory::{Caller, Directory};
use crate::message::{Answer, Request};
use crate::registry::Registry;
use crate::{Catalog, LocalTask, connection, dns};

pub const REGISTER: &str = "PUT /v1/agent/service/register";

pub fn address(task: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, task)
}

pub fn catalog() -> Catalog {
    let (nodes, services, tasks) = Default::default();
    let mut catalog = Catalog { node: NodeId(1), nodes, services, tasks, address: Ipv4Addr::new(10, 1, 0, 0) };
    add(&mut catalog, "shop/web", "shared", &[1, 2]);
    add(&mut catalog, "shop/client", "shared", &[3]);
    add(&mut catalog, "shop/db", "back", &[4]);
    add(&mut catalog, "blog/web", "shared", &[5]);
    catalog
}

/// Its service address is 10.1.0.N, after its first task.
pub fn add(catalog: &mut Catalog, name: &str, network: &str, tasks: &[u8]) {
    let (key, mut service): (ServiceKey, _) = (name.parse().unwrap(), ServiceEndpoints::default());
    let labels = [("SERVICE_TAGS", "a, b"), ("owner", key.project.as_str())].map(|(k, v)| (k.into(), v.into())).into();
    service.network.discovery =
        Some(Arc::new(ServiceDiscovery { apis: DiscoveryApi::ALL.into(), labels, port: Some(80), one_off: false }));
    service.network.aliases.insert(network.to_owned(), Default::default());
    (service.network.address, service.network.mode) = (Some(Ipv4Addr::new(10, 1, 0, tasks[0])), EndpointMode::Vip);
    for (slot, task) in (1..).zip(tasks) {
        let (id, address) = (TaskId((*task).into()), address(*task));
        catalog.tasks.insert(id, LocalTask { service: key.clone(), address, incarnation: 1 });
        service.endpoints.push(Endpoint {
            task: id,
            slot: Slot(slot),
            node: NodeId(1),
            addresses: vec![address.into()],
            state: EndpointState::Ready,
            incarnation: 1,
            sequence: 1,
            registrations: Vec::new(),
        });
    }
    catalog.services.insert(key, Arc::new(service));
}

pub fn service<'a>(catalog: &'a mut Catalog, name: &str) -> &'a mut ServiceEndpoints {
    Arc::make_mut(catalog.services.get_mut(&name.parse::<ServiceKey>().unwrap()).unwrap())
}

pub struct Node {
    pub catalog: Catalog,
    pub registry: Registry,
    pub now: Instant,
    pub unix_ms: u64,
    pub uptime: Duration,
    pub accept: &'static str,
    directory: Directory,
}

impl Node {
    pub fn new() -> Node {
        let (registry, directory) = Default::default();
        Node {
            catalog: catalog(),
            registry,
            now: Instant::now(),
            unix_ms: 0,
            uptime: Duration::from_secs(600),
            accept: "application/json",
            directory,
        }
    }

    pub fn web(&mut self) -> &mut ServiceEndpoints {
        service(&mut self.catalog, "shop/web")
    }

    pub fn caller(&mut self, task: u8) -> Arc<Caller> {
        self.catalog.prune(&mut self.registry);
        self.directory = self.directory.next(&self.catalog, &self.registry, self.unix_ms);
        self.directory.caller(address(task)).unwrap()
    }

    /// `line` is a method and a path, or an operation of Cloud Map.
    pub fn call(&mut self, task: u8, line: &str, body: impl AsRef<[u8]>) -> Answer {
        let (api, (method, path)) = match line.split_once(' ') {
            Some(parts) if parts.1.starts_with("/eureka") => (DiscoveryApi::Eureka, parts),
            Some(parts) => (DiscoveryApi::Consul, parts),
            None => (DiscoveryApi::CloudMap, ("POST", "/")),
        };
        let head = http::Request::builder().method(method).uri(path).header("accept", self.accept);
        let head = head.header("x-amz-target", format!("Route53AutoNaming_v20170314.{line}")).body(()).unwrap();
        let (caller, request) =
            (self.caller(task), Request::new(&head.into_parts().0, body.as_ref().to_vec().into(), 0, self.uptime));
        let mut answer = connection::answer(api, &caller, &request);
        match answer.change.take().map(|change| self.catalog.change(&mut self.registry, &caller, change, self.now)) {
            Some(Err(refusal)) => refusal.into(),
            _ => answer,
        }
    }

    #[track_caller]
    pub fn ok(&mut self, task: u8, line: &str, body: &str) -> String {
        let answer = self.call(task, line, body);
        assert!(answer.status.is_success(), "{line}: {answer:?}");
        answer.body
    }

    /// As `shop/client`.
    #[track_caller]
    pub fn get(&mut self, path: &str) -> Value {
        serde_json::from_str(&self.ok(3, &format!("GET {path}"), "")).unwrap()
    }

    /// The addresses under a name in Consul, which may be followed by options.
    #[track_caller]
    pub fn listed(&mut self, name: &str) -> String {
        column(&self.get(&format!("/v1/health/service/{name}")), "/Service/Address")
    }

    pub fn resolve(&mut self, name: &str) -> Option<dns::Found> {
        dns::resolve(&self.caller(3), &Vec::from_iter(name.split('.').map(str::as_bytes)))
    }
}

/// One field of each item, separated by spaces.
#[track_caller]
pub fn column(list: &Value, pointer: &str) -> String {
    let fields = list.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().to_string());
    Vec::from_iter(fields).join(" ").replace('"', "")
}
