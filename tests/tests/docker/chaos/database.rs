//! PostgreSQL with a synchronous standby during the chaos run. A client on each node writes through every round.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tests::docker::commits::{Commits, Writer};
use tests::docker::netns::Netns;
use tests::docker::postgres::{self, ENVIRONMENT};
use tests::docker::quorum::eventually;
use tests::lab::Lab;

use crate::chaos::world::{ALL, World};

pub struct Database(Commits);

impl Database {
    pub fn start(world: &World) -> Database {
        let image = postgres::image(15);
        for node in &world.nodes {
            node.engine.resize(2048);
            node.engine.load_image(&image);
        }
        let manifest = format!(
            "name: orders
services:
  db: {{image: '{image}', environment: {ENVIRONMENT}, ports: ['5432:5432'], volumes: ['data:{}']}}
volumes:
  data: {{x-wherry: {{max_pause: 5s, standby: {{sync: postgres}}}}}}
",
            postgres::mount(15)
        );
        std::fs::write(world.lab.dir().join("orders.yaml"), manifest).expect("writes");
        world.lab.ctl(0, &["apply", "-f", "orders.yaml"]).expect(0);
        let (net, port) = client_on(world, 0);
        until_in_sync(&world.lab);
        Database(Commits::create(&net, port))
    }

    pub fn writers(&self, world: &World) -> [Writer; 3] {
        ALL.map(|at| client_on(world, at)).map(|(net, port)| self.0.writer(&net, port, Duration::from_secs(10)))
    }

    /// The writers still run. No person has to act after any fault, except in `keep_volume_in_doubt`.
    pub fn check(&self, world: &World) {
        until_in_sync(&world.lab);
        self.0.until_next();
        let (net, port) = client_on(world, 0);
        eprintln!("the database has all {} acknowledged commits", self.0.assert_kept(&net, port));
        self.0.assert_one_primary();
        // Each failover leaves one, and they would fill the nodes' disks.
        for volume in volumes(&world.lab).iter().filter(|volume| volume["state"] == "abandoned") {
            let remove =
                ["volume", "remove", "orders/data", "--yes", "--node", volume["node"].as_str().expect("a name")];
            eventually("the abandoned volume is removed", || world.lab.ctl(0, &remove).exit == 0);
        }
    }
}

/// A revert of the database's node makes its volume wait for an operator. Only the agent's directory has gone back.
pub fn keep_volume_in_doubt(lab: &Lab) {
    for volume in volumes(lab).iter().filter(|volume| volume["state"] == "reverted") {
        let node = volume["node"].as_str().expect("a name");
        lab.ctl(0, &["volume", "use", "orders/data", "--yes", "--node", node]).expect(0);
        eprintln!("the database's volume was in doubt, and is kept");
    }
}

fn client_on(world: &World, at: usize) -> (Netns, SocketAddr) {
    (Netns::named(world.nodes[at].engine.namespace()), (Lab::plugged_address(at), 5432).into())
}

/// Empty while the cluster does not answer.
fn volumes(lab: &Lab) -> Vec<Value> {
    let listed = lab.ctl(0, &["get", "volumes", "-p", "orders", "-o", "json"]).out;
    serde_json::from_str::<Value>(&listed).unwrap_or_default()["items"].as_array().cloned().unwrap_or_default()
}

#[track_caller]
fn until_in_sync(lab: &Lab) {
    let mut shown = String::new();
    eventually("the database's copy is in sync", || {
        let copies = Vec::from_iter(volumes(lab).iter().map(|volume| volume["standby"].clone()));
        let problems = String::from_iter(copies.iter().filter_map(|copy| copy["problem"].as_str()));
        if std::mem::replace(&mut shown, problems) != shown && !shown.is_empty() {
            eprintln!("the database's copy: {shown}");
        }
        copies.iter().any(|copy| copy["in_sync"] == true)
    });
}
