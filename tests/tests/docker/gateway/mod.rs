//! Promise: a route in a manifest is served on every node, under HTTPS, and no request is lost.
//!
//! `three_hosts` runs the whole product with Pebble as the ACME authority. Most others run the proxy in this process, from
//! a manifest. All of it happens in network namespaces of the tests' own.

pub mod backend;
mod beside_traefik;
mod clients;
mod from_traefik;
mod http2;
mod labels;
mod load;
mod malformed;
mod memory;
mod named;
mod own_proxy;
pub mod pebble;
mod protection;
mod routing;
pub mod site;
mod streams;
mod three_hosts;
