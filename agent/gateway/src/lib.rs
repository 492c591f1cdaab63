//! The reverse proxy on ports 80 and 443 of every node. The data plane gives it sockets, routes and endpoints; it knows
//! nothing of Docker or the cluster.
//!
//! # Flow
//! `server` accepts, `connection` finds out what is spoken, `exchange` takes one request through `request` (checks),
//! `table` (which route), `middleware` and `forward` (which task, retries).
//!
//! # Guarantees
//! A change of routes closes no client's connection. Once [`Gateway::update`] returns, no request begins at an endpoint
//! that was taken out. A request that may have reached a task is sent again only if it is idempotent and has no body.

mod access_log;
mod basic_auth;
mod body;
mod client_stream;
mod compress;
mod config;
mod connection;
mod cors;
mod error_page;
mod exchange;
mod forward;
#[cfg(test)]
mod fuzz;
mod limits;
mod metrics;
mod middleware;
mod proxy_protocol;
mod rate_limit;
mod request;
mod server;
mod table;
mod tls;
mod upstream;
mod workers;

pub use config::{CertificatePem, Endpoints, Entrypoint, GatewayConfig, RouteConfig};
pub use server::{Gateway, Listening};

fn locked<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
