//! The reverse proxy on ports 80 and 443 of every node. The data plane gives it sockets, routes and endpoints; it knows
//! nothing of Docker or the cluster.
//!
//! # Flow
//! `server` accepts, `connection` finds out what is spoken, `exchange` takes one request through `request` (checks),
//! `table` (which route), `middleware` and `forward` (which task, retries).
//!
//! # Layers
//! From the top down. A module imports only those that are named after it.
//! 1. Serving: `server`, `exposition`, `connection`, `client_stream`, `tls`, `exchange`, `response_body`, `record`.
//! 2. Routes: `table`, `certificate`, `middleware`, `basic_auth`, `rate_limit`, `cors`, `compress`, `rewrite`,
//!    `monitor`, `own_response`, `visitor_page`.
//! 3. Tasks: `forward`, `wait`, `content`, `upstream`, `direct`, `backend_tls`, `request_body`, `client_body`.
//! 4. Counting: `clients`, `access_log`, `trace`, `metrics`, `paths`, `load`.
//! 5. Protocols: `http1_codec`, `request`, `error_page`, `headers`, `proxy_protocol`, `tcp`.
//! 6. Basics: `limits`, `memory`, `stall`, `workers`, `config`, `lock`.
//!
//! # Guarantees
//! A change of routes closes no client's connection. Once [`Gateway::update`] returns, no request begins at an endpoint
//! that was taken out. A request that may have reached a task is sent again only if it is idempotent and has no body.

mod access_log;
mod backend_tls;
mod basic_auth;
mod certificate;
mod client_body;
mod client_stream;
mod clients;
mod compress;
mod config;
mod connection;
mod content;
mod cors;
mod direct;
mod error_page;
mod exchange;
mod exposition;
mod forward;
#[cfg(test)]
mod fuzz;
mod headers;
mod http1_codec;
mod limits;
mod load;
mod lock;
mod memory;
mod metrics;
mod middleware;
mod monitor;
mod own_response;
mod paths;
mod proxy_protocol;
mod rate_limit;
mod record;
mod request;
mod request_body;
mod response_body;
mod rewrite;
mod server;
mod stall;
mod table;
mod tcp;
mod tls;
mod trace;
mod upstream;
mod visitor_page;
mod wait;
mod workers;

pub use config::{CertificatePem, Endpoints, Entrypoint, GatewayConfig, RouteConfig, Split, TraceExport, WakeSignal};
pub use load::RequestLoad;
pub use metrics::ServiceTraffic;
pub use paths::RouteReading;
pub use server::{Gateway, Listening};
pub use trace::{RequestSpan, SPANS_PER_BATCH_MAX};
pub use workers::THREAD_NAME;
