//! Promise: the site stays up when a host that DNS names is lost, and each new app has a name and a certificate at once.
//!
//! `internet` is a DNS hierarchy of the test's own, with Knot and Unbound. Pebble is the certificate authority.

mod beside_knot;
mod cloudflare;
mod failover;
pub mod internet;
mod visitor;

use tests_blackbox::docker::dev::{project, service};

const ZONE: &str = "apps.example.test";

/// A project whose service `web` has these routes.
fn app(name: &str, replicas: u32, routes: &str) -> String {
    let keys = format!(
        "    deploy: {{replicas: {replicas}, update_config: {{monitor: 500ms}}}}
    x-wherry: {{drain: 200ms, http: {routes}, health: {{http: {{port: 8080, path: /healthz}}}}}}\n"
    );
    project(name, &[service("web", "exec /shop hello", &keys)])
}
