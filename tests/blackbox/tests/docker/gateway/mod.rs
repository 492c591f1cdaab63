//! Promise: a route in a manifest is served on every node, under HTTPS, and no request is lost.
//!
//! `three_hosts` runs the whole product with Pebble as the ACME authority. The tests of the proxy alone need no Docker,
//! and are in the program `cluster`.

mod beside_traefik;
mod failing_requests;
mod maintenance;
mod named;
mod own_proxy;
pub mod pebble;
mod three_hosts;
