//! In the data plane: runs the gateway from the plan. A node without routes has neither its threads nor its ports.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use gateway::{Endpoints, Entrypoint, Gateway, GatewayConfig, Listening, RouteConfig, Split, TraceExport, WakeSignal};
use proto::command;
use proto::compat::causes::UNNAMED_HOLDER;
use proto::endpoint::EndpointTable;
use proto::export::Signal;
use proto::gateway::{CONSOLE_SERVICE, ServiceRoute};
use proto::id::ServiceKey;
use proto::route::{CERTIFICATE_PROBLEM, LabelRoutes};
use proto::spec::Protocol;

use crate::demand::{Demand, WAKE_WITHIN};
use crate::dns::zone::Zone;
use crate::network::forwarder::{GIVE_UP_AFTER, READY_WITHIN, bind};
use crate::network::plan::NetworkPlan;
use crate::network::port_holder;
use crate::sockets::{Registration, Sockets};

/// Another program's port is taken only when it was free at two looks this far apart: it may just be restarting.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A certificate is fetched after it is announced. Only a longer wait is a problem.
const FETCHED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Ingress {
    pub gateway: Arc<OnceLock<Gateway>>,
    pub demand: Arc<Demand>,
    access_log: PathBuf,
    sockets: Sockets,
    /// By entrypoint.
    ports: [Option<(u16, Port)>; 2],
    applied: Option<Arc<NetworkPlan>>,
    config: GatewayConfig,
    problems: Vec<String>,
    incomplete_since: Option<Instant>,
}

#[derive(Debug)]
enum Port {
    Open { _listeners: Vec<Listening>, _registration: Registration },
    Failed { problem: String, look_at: Instant, was_free: bool },
}

impl Ingress {
    pub fn new(access_log: PathBuf, sockets: Sockets) -> Ingress {
        let (gateway, demand, ports, config, problems) = Default::default();
        Ingress { gateway, demand, access_log, sockets, ports, applied: None, config, problems, incomplete_since: None }
    }

    /// Returns what is wrong, a line for each.
    pub fn follow(&mut self, plan: &Arc<NetworkPlan>, zone: &Zone) -> String {
        let table = &plan.table.gateway;
        let gateway = match self.gateway.get() {
            Some(gateway) => gateway.clone(),
            None if table.is_empty() => return String::new(),
            None => match Gateway::start(self.access_log.clone()) {
                Ok(gateway) => self.gateway.get_or_init(|| gateway).clone(),
                Err(error) => return format!("the gateway cannot start: {error}"),
            },
        };
        self.update(&gateway, plan, zone);
        let gives_way = table.settings.labels == LabelRoutes::Auto && table.routes.iter().all(|r| r.route.from_labels);
        let numbers = [table.settings.http_port, table.settings.https_port].map(|n| n.filter(|_| !table.is_empty()));
        self.keep_ports(&gateway, numbers, gives_way);
        let mut problems = Vec::from_iter(self.ports.iter().filter_map(problem).map(str::to_owned));
        let missing = table.certificates.iter().find(|source| !plan.certificates.contains_key(&source.name));
        self.incomplete_since = missing.map(|_| self.incomplete_since.unwrap_or_else(Instant::now));
        let overdue = missing.filter(|_| self.incomplete_since.is_some_and(|since| since.elapsed() > FETCHED_WITHIN));
        problems.extend(overdue.map(|source| {
            format!(
                "{CERTIFICATE_PROBLEM}{}` could not be fetched from a server; check this node's connection",
                source.name
            )
        }));
        problems.extend(self.problems.iter().take(20).cloned());
        problems.join("\n")
    }

    fn update(&mut self, gateway: &Gateway, plan: &Arc<NetworkPlan>, zone: &Zone) {
        let (before, table) = (self.applied.replace(Arc::clone(plan)), &plan.table.gateway);
        if before.as_ref().is_some_and(|before| Arc::ptr_eq(before, plan)) {
            return;
        }
        let is_unchanged = before.is_some_and(|before| {
            before.table.gateway == *table
                && before.table.exports == plan.table.exports
                && before.certificates == plan.certificates
        });
        if !is_unchanged {
            self.config = GatewayConfig {
                settings: table.settings.clone(),
                routes: table.routes.iter().map(route_config).collect(),
                certificates: plan.certificates.clone().into_iter().collect(),
                challenges: table.challenges.clone(),
                traces: trace_exports(&plan.table),
            };
        }
        let services = table.routes.iter().flat_map(|route| route.auth_services.values().chain([&route.service]));
        let keys: BTreeMap<String, &ServiceKey> = services.map(|key| (key.to_string(), key)).collect();
        self.problems = gateway.update(&self.config, |name| match name {
            CONSOLE_SERVICE if !table.console_ca.is_empty() => console_servers(plan),
            _ => keys.get(name).and_then(|key| endpoints(plan, zone, key, &self.demand)).unwrap_or_default(),
        });
    }

    /// With `gives_way`, a port is left alone while the other one cannot be had: it must not be a way around the proxy for
    /// which the labels were written. Only binding tells whether a port can be had, so this repeats until that is known.
    fn keep_ports(&mut self, gateway: &Gateway, numbers: [Option<u16>; 2], gives_way: bool) {
        loop {
            let failed_before = self.failed_ports();
            for (entrypoint, number) in Entrypoint::ALL.into_iter().zip(numbers) {
                let failed = self.failed_ports();
                let is_left = gives_way && failed.contains(&true) && !failed[entrypoint as usize];
                self.keep_port(gateway, entrypoint, number.filter(|_| !is_left), gives_way);
            }
            if self.failed_ports() == failed_before {
                return;
            }
        }
    }

    /// Whether a port that routes need is not served. Routes from labels alone may be meant for the program that has it.
    pub fn lacks_port(&self) -> bool {
        let is_meant =
            self.config.settings.labels == LabelRoutes::On || self.config.routes.iter().any(|r| !r.route.from_labels);
        is_meant && self.failed_ports().contains(&true)
    }

    /// Whether it listens, and on every port that it should.
    pub fn has_all_ports(&self) -> bool {
        self.ports.iter().any(Option::is_some) && !self.failed_ports().contains(&true)
    }

    /// By entrypoint.
    fn failed_ports(&self) -> [bool; 2] {
        self.ports.each_ref().map(|port| problem(port).is_some())
    }

    /// With `gives_way`, a port that another program has kept is never taken, not even after a reboot: that may be the
    /// proxy for which the labels were written, with a login in its own configuration.
    fn keep_port(&mut self, gateway: &Gateway, entrypoint: Entrypoint, wanted: Option<u16>, gives_way: bool) {
        let current = self.ports[entrypoint as usize].take().filter(|(number, _)| Some(*number) == wanted);
        let Some(number) = wanted else { return };
        let now = Instant::now();
        let failed = |problem, was_free| Port::Failed { problem, look_at: now + LOOK_EVERY, was_free };
        let port = match current.map(|(_, port)| port) {
            Some(Port::Failed { problem, look_at, was_free: false }) if now >= look_at => {
                let is_free = port_holder::socket(number).is_none();
                if !is_free && let Err(error) = std::fs::write(self.holder_mark(number), "") {
                    tracing::warn!(%error, "cannot record that another program uses port {number}; \
                        after a reboot, the gateway may take the port before that program starts");
                }
                failed(problem, is_free)
            }
            Some(port) if !matches!(port, Port::Failed { look_at, .. } if now >= look_at) => port,
            _ if gives_way && self.holder_mark(number).exists() => failed(
                format!(
                    "port {number} was last used by {UNNAMED_HOLDER}. In case that is your own proxy, Wherry's gateway \
                    leaves the port free and serves no routes on this node. To let the gateway serve the routes in \
                    your Compose labels, stop that program and run `ctl gateway settings labels=on`"
                ),
                true,
            ),
            _ => self
                .open(gateway, entrypoint, number)
                .unwrap_or_else(|error| failed(port_problem(entrypoint, number, &error), false)),
        };
        self.ports[entrypoint as usize] = Some((number, port));
    }

    /// An empty file that says that another program was the last to use the port.
    fn holder_mark(&self, number: u16) -> PathBuf {
        self.access_log.with_file_name(format!("port-{number}-in-use"))
    }

    fn open(&self, gateway: &Gateway, entrypoint: Entrypoint, number: u16) -> io::Result<Port> {
        let (sockets, _registration) =
            self.sockets.open(format!("gateway {number}"), || bind(Protocol::Tcp, None, number..=number))?;
        let _ = std::fs::remove_file(self.holder_mark(number));
        let listeners = sockets.into_iter().map(|socket| gateway.listen(entrypoint, socket.into()));
        Ok(Port::Open { _listeners: listeners.collect::<io::Result<_>>()?, _registration })
    }

    /// Stops accepting, and waits for the open connections.
    pub async fn close(self) {
        drop(self.ports);
        if let Some(gateway) = self.gateway.get() {
            gateway.drain().await;
        }
    }
}

fn problem(port: &Option<(u16, Port)>) -> Option<&str> {
    if let Some((_, Port::Failed { problem, .. })) = port { Some(problem) } else { None }
}

fn route_config(ServiceRoute { service, route, auth_services }: &ServiceRoute) -> RouteConfig {
    RouteConfig {
        project: service.project.to_string(),
        service: service.to_string(),
        route: route.clone(),
        auth_services: auth_services.iter().map(|(url, key)| (url.clone(), key.to_string())).collect(),
    }
}

/// The console's route belongs to no user's service, and is never traced.
fn trace_exports(table: &EndpointTable) -> BTreeMap<String, TraceExport> {
    let exports = table.exports.iter().filter(|(_, export)| export.signals.contains(&Signal::Traces));
    let exports = exports.map(|(name, export)| {
        let covered = table.gateway.routes.iter().filter(|route| export.covers(Signal::Traces, &route.service));
        let services = covered.map(|route| route.service.to_string()).filter(|name| name != CONSOLE_SERVICE).collect();
        (name.clone(), TraceExport { sample_ppm: export.sample_ppm, services })
    });
    exports.collect()
}

/// Requests wait as long as clients of a published port do.
fn endpoints(plan: &NetworkPlan, zone: &Zone, key: &ServiceKey, demand: &Arc<Demand>) -> Option<Endpoints> {
    let (service, entry) = (zone.service(key)?, plan.table.services.get(key)?);
    let (network, policy) = (&entry.network, entry.network.load.as_deref());
    let split = policy.and_then(|policy| policy.split.as_ref()).map(|split| {
        let new = entry.endpoints.iter().filter(|endpoint| split.new_tasks.contains(&endpoint.task));
        Split { round: split.round, percent: split.percent, new: new.flat_map(|e| e.addresses.clone()).collect() }
    });
    let wake = policy.filter(|policy| policy.is_asleep).map(|_| {
        let (demand, key) = (Arc::clone(demand), key.clone());
        WakeSignal(Arc::new(move || demand.note(&key)))
    });
    let wait = match (service.is_changing, network.expects_endpoint) {
        _ if service.may_be_waking => WAKE_WITHIN,
        (false, false) => Duration::ZERO,
        (true, _) => GIVE_UP_AFTER,
        (false, true) => READY_WITHIN,
    };
    Some(Endpoints {
        ready: service.targets().into_iter().flatten().chain(&service.gateway_only).copied().collect(),
        lost: network.on_lost_nodes.iter().map(|a| (*a).into()).collect(),
        wait,
        ca: None,
        is_metered: policy.is_some(),
        split,
        wake,
        maintenance: (!network.maintenance.is_empty()).then(|| network.maintenance.as_str().into()),
    })
}

/// A server on a lost host is asked only if there is no other.
fn console_servers(plan: &NetworkPlan) -> Endpoints {
    let table = &plan.table.gateway;
    let is_lost = |address: &IpAddr| {
        plan.table.nodes.iter().any(|node| !node.up && node.address.is_some_and(|own| own == *address))
    };
    let (lost, up): (Vec<IpAddr>, _) =
        table.console_servers.iter().filter_map(|address| address.parse().ok()).partition(is_lost);
    let ready = if up.is_empty() { lost.clone() } else { up };
    Endpoints { ready, lost, ca: Some(table.console_ca.as_str().into()), ..Endpoints::default() }
}

fn port_problem(entrypoint: Entrypoint, number: u16, error: &io::Error) -> String {
    if error.kind() != io::ErrorKind::AddrInUse {
        return format!("port {number} cannot be bound: {error}");
    }
    let setting = if entrypoint == Entrypoint::Http { "http-port" } else { "https-port" };
    format!(
        "port {number} is used by {UNNAMED_HOLDER}; stop that program, or move the gateway to another port with `{}`",
        command!("ctl gateway settings {}=PORT", setting)
    )
}
