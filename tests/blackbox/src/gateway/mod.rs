//! For tests of the gateway: the proxy in this process, tasks for it to talk to, and clients.

pub mod backend;
pub mod clients;
pub mod site;
