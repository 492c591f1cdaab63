//! Logs, events and metrics reach OTLP receivers, and what cannot reach them is counted.
//!
//! The long form is `WHERRY_LINES=1000000 WHERRY_OUTAGE_SECONDS=600`.

mod collector;
pub mod receiver;
mod signature;
mod site;
mod three_hosts;
mod throughput;
