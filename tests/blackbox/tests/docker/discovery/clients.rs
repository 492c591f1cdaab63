//! Asks the real clients what they have found, and compares that with what the engines run.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::host::{Host, RunningTask};
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::wire;

use super::setup::{SHARED, addresses, apply, items, mounts, on, with};

const PATIENCE: Duration = Duration::from_secs(120);

type Found = BTreeSet<String>;

pub struct Clients {
    prometheus: RunningTask,
    traefik: RunningTask,
    /// One on each host.
    pub python: Vec<RunningTask>,
    python_service: IpAddr,
}

impl Clients {
    pub fn of(cluster: &Cluster) -> Clients {
        let python = |host: &Host| host.task(&host.engine.docker(&["ps", "-aq", "--filter", "name=shop-python"]));
        Clients {
            prometheus: cluster.hosts[0].task("shop-prometheus-1"),
            traefik: cluster.hosts[1].task("shop-traefik-1"),
            python: cluster.hosts.iter().map(python).collect(),
            python_service: cluster.hosts[0].service_address("shop/python"),
        }
    }

    /// Waits until these hosts run so many tasks of `web`, and all their clients know exactly those. Returns them.
    #[track_caller]
    pub fn follow(&self, hosts: &[Host], replicas: usize) -> Found {
        let begun = Instant::now();
        loop {
            let web = addresses(hosts, "web");
            let mut wrong = self.findings(hosts, &web);
            wrong.retain(|(_, found, expected)| found != expected);
            if web.len() == replicas && wrong.is_empty() {
                eventually("Traefik forwards a request", || get(&self.traefik, 80, "/").is_ok());
                return web;
            }
            assert!(
                begun.elapsed() < PATIENCE,
                "web is {web:?}; client, found and expected: {wrong:?}\n{}",
                hosts[0].sh("ctl logs shop --tail 20").out
            );
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// For each client and name: what it has found, and what it should have.
    fn findings(&self, hosts: &[Host], web: &Found) -> Vec<(String, Found, Found)> {
        let service = json(&self.traefik, 8080, "/api/http/services/web@consulcatalog");
        let mut all = vec![(
            "Traefik".to_owned(),
            texts(items(&service["loadBalancer"]["servers"]).map(|one| &one["url"])),
            web.clone(),
        )];
        let targets = json(&self.prometheus, 9090, "/api/v1/targets");
        for job in ["consul_sd", "eureka_sd"] {
            let of_job = items(&targets["data"]["activeTargets"]).filter(|target| target["scrapePool"] == job);
            all.push((
                job.to_owned(),
                texts(of_job.map(|target| &target["discoveredLabels"]["__address__"])),
                web.clone(),
            ));
        }
        let (registered, merged) = (addresses(hosts, "python"), Found::from([format!("{}:8080", self.python_service)]));
        for (at, task) in self.python[..hosts.len()].iter().enumerate() {
            for (path, expected) in [
                ("/py-consul/web", web),
                ("/py_eureka_client/web", web),
                ("/boto3/web", web),
                ("/dnspython/web", web),
                ("/py-consul/orders", &registered),
                ("/py_eureka_client/orders", &merged),
            ] {
                all.push((format!("{path} on host {at}"), texts(items(&json(task, 8080, path))), expected.clone()));
            }
        }
        all
    }

    /// Returns how many answers were compared.
    pub fn compare_with_consul(&self, first: &Host) -> String {
        let script = "exec /program/consul agent -dev -client 0.0.0.0 -hcl disable_update_check=true";
        apply(first, &(project("real", &[with("server", script, &[&on(0), &mounts("consul")])]) + SHARED));
        let (real, caller) = (first.task("real-server-1"), &self.python[0]);
        eventually("Consul leads", || items(&json(&real, 8500, "/v1/health/service/consul")).count() == 1);
        let [own, real] = [caller.address, real.address].map(|address| address.to_string());
        first.engine.docker(&["exec", &caller.container, "/usr/bin/python3", "/tests/beside_consul.py", &own, &real])
    }
}

fn get(task: &RunningTask, port: u16, path: &str) -> Result<String, String> {
    task.net.enter(|| wire::get((Ipv4Addr::LOCALHOST, port), path))
}

/// Null while the program starts.
fn json(task: &RunningTask, port: u16, path: &str) -> Value {
    serde_json::from_str(&get(task, port, path).unwrap_or_default()).unwrap_or_default()
}

fn texts<'a>(values: impl Iterator<Item = &'a Value>) -> Found {
    values.filter_map(Value::as_str).map(|text| text.replace("http://", "")).collect()
}
