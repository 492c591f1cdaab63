//! Promise: containers get the network that their Compose file describes. One file for each part of that.
//!
//! Each test has hosts and engines of its own: the machine's rules are not touched.

mod across_hosts;
mod agent_away;
mod calls;
mod clustered_software;
mod dead_answers;
mod demo;
mod docker_rules;
mod encryption;
mod home_lab;
mod many_services;
mod modes;
mod one_client_port;
mod port_matrix;
mod port_reuse;
mod published_ports;
mod reachability;
mod repair;
mod separation;
pub mod setup;
mod under_load;
mod updates;
mod upgrade;
