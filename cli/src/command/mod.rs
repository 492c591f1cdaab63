//! One module per command. Each takes the session and its arguments, and returns an exit code or a failure.

pub mod adopt;
pub mod apply;
pub mod audit;
pub mod backup;
pub mod check;
pub mod cluster;
pub mod completion;
pub mod config;
pub mod context;
pub mod cp;
pub mod delete;
pub mod describe;
pub mod dev;
pub mod dns;
pub mod drain;
pub mod events;
pub mod exec;
pub mod gateway;
pub mod get;
pub mod leave;
pub mod lifecycle;
pub mod logs;
pub mod node;
pub mod operator;
pub mod plan;
pub mod port_forward;
mod previous_logs;
pub mod readiness;
pub mod report;
pub mod restore;
pub mod rollout;
pub mod rotate_key;
mod routes;
pub mod run;
pub mod scale;
pub mod server;
mod submit;
pub mod token;
pub mod top;
pub mod version;
pub mod volume;
mod volume_copy;
pub mod wait;
pub mod why;

#[cfg(test)]
mod audit_tests;
#[cfg(test)]
mod check_tests;
#[cfg(test)]
mod events_tests;
#[cfg(test)]
pub(crate) mod fake;
#[cfg(test)]
mod plan_tests;
#[cfg(test)]
mod readiness_tests;
#[cfg(test)]
mod tests;
