//! Promise: a route in a manifest is served on every node, under HTTPS, and no request is lost.
//!
//! `three_hosts` runs the whole product with Pebble as the ACME authority. The others run the proxy in this process, from
//! a manifest. All of it happens in network namespaces of the tests' own.

mod backend;
mod clients;
mod from_traefik;
mod http2;
mod labels;
mod malformed;
mod memory;
mod own_proxy;
mod pebble;
mod protection;
mod routing;
mod site;
mod streams;
mod three_hosts;
