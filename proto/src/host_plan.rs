//! What a host is checked for.

use std::path::Path;

use crate::overlay::WIREGUARD_PORT;
use crate::peer::{AGENTS_PORT, OPERATORS_PORT};

/// What the host is, or is to be.
#[derive(Debug, Clone, Copy)]
pub struct HostPlan<'a> {
    pub is_server: bool,
    /// Wherry is on this host already, and holds its ports.
    pub is_set_up: bool,
    /// A server is waiting for the answer.
    pub is_hurried: bool,
    pub data_dir: &'a Path,
    pub wireguard_port: Option<u16>,
}

impl HostPlan<'_> {
    pub fn tcp_ports(&self) -> Vec<u16> {
        if self.is_server { vec![OPERATORS_PORT, AGENTS_PORT] } else { Vec::new() }
    }

    pub fn wireguard_port(&self) -> u16 {
        self.wireguard_port.unwrap_or(WIREGUARD_PORT)
    }
}
