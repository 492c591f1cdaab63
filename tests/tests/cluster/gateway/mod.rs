//! Promise: the gateway routes, protects and passes on requests as a manifest's routes say.
//!
//! The proxy runs in this process, in a network namespace of the test's own.

mod from_traefik;
mod http2;
mod labels;
mod load;
mod malformed;
mod memory;
mod protection;
mod routing;
mod stalls;
mod streams;
mod traces;
mod visitors;
