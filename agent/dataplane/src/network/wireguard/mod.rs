//! The node's WireGuard device, which carries the VXLAN packets of encrypted tunnels. All calls block.
//!
//! The device is the kernel's (`in_kernel`), or else a TUN device with gotatun in a `process` of its own, set up through
//! `uapi`. Either outlives the data plane. `config` says what to change, and `keys` has the private key.

pub mod config;
mod in_kernel;
pub mod keys;
pub mod process;
mod uapi;

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;

use proto::id::NodeId;
use proto::overlay::{WireguardInfo, WireguardKey};
use proto::ranges::Cidr;

use super::routes::{self, NetDevice};
use config::{Change, DeviceState, Peers};
use keys::Keys;

/// IP, UDP and WireGuard's own header and tag.
const OVERHEAD_BYTES: u32 = 60;
const DEVICE_MTU: u32 = 1440;

/// Where keys and the control socket are, and how to start the process.
#[derive(Debug, Clone)]
pub struct Launcher {
    pub dir: PathBuf,
    pub program: PathBuf,
    /// Its `argv[0]`.
    pub called: &'static str,
}

#[derive(Debug, Clone)]
pub struct Wanted {
    pub node: NodeId,
    pub own: WireguardInfo,
    pub gateway: Ipv4Addr,
    pub containers: Cidr,
    pub peers: Peers,
}

#[derive(Debug)]
pub struct Wireguard {
    launcher: Launcher,
    /// The peers of the last `reconcile`.
    written: Peers,
    state: DeviceState,
}

pub fn device_name(node: NodeId) -> String {
    format!("ww-{:012x}", node.0 >> 16)
}

/// A node's address inside WireGuard: the one with the subnet 10.210.3.0/24 has 247.10.210.3. That block is reserved and
/// routed nowhere, so it takes nothing from tasks or the host.
pub fn inner_address(in_subnet: Ipv4Addr) -> Ipv4Addr {
    (247 << 24 | u32::from(in_subnet) >> 8).into()
}

/// What fits into WireGuard on a path of this MTU. It pads to multiples of 16.
pub(super) fn inner_mtu(path_mtu: u32) -> u32 {
    (path_mtu.saturating_sub(OVERHEAD_BYTES) / 16 * 16).min(DEVICE_MTU)
}

/// The process, if there is one, ends with its device.
pub fn remove(node: NodeId) -> io::Result<()> {
    routes::link_named(&device_name(node))?.map_or(Ok(()), |link| routes::delete_link(link.index))
}

impl Wireguard {
    pub fn new(launcher: Launcher) -> Wireguard {
        Wireguard { launcher, written: Peers::new(), state: DeviceState::default() }
    }

    /// Makes the device what is wanted, and returns its index. Sessions of peers that are right already go on.
    pub fn reconcile(&mut self, wanted: &Wanted) -> io::Result<u32> {
        let name = device_name(wanted.node);
        let link = match routes::link_named(&name)? {
            Some(link) => link,
            None => self.create(&name, wanted.own.port)?,
        };
        // A device that hangs or took half a change is made anew by the next call.
        let give_up = |_: &io::Error| drop(routes::delete_link(link.index));
        let state = if link.is_tun { uapi::get(&self.launcher.dir) } else { in_kernel::get(link.index) };
        self.state = state.inspect_err(give_up)?;
        let mut change = Change::between(&self.state, &self.written, &wanted.peers);
        change.port = Some(wanted.own.port).filter(|port| *port != self.state.port);
        if self.state.public_key != Some(wanted.own.public_key) {
            change.private_key = Some(Keys::in_dir(self.launcher.dir.clone()).private_for(wanted.own.public_key)?);
        }
        if !change.is_empty() {
            let set =
                if link.is_tun { uapi::set(&self.launcher.dir, &change) } else { in_kernel::set(link.index, &change) };
            set.inspect_err(give_up)?;
        }
        self.written.clone_from(&wanted.peers);
        routes::add_address(link.index, inner_address(wanted.gateway), (wanted.containers.prefix() + 8).min(32))?;
        routes::set_up(link.index, DEVICE_MTU)?;
        Ok(link.index)
    }

    fn create(&self, name: &str, port: u16) -> io::Result<NetDevice> {
        // gotatun would not say why it cannot listen.
        drop(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?);
        if !in_kernel::create(name)? {
            process::start(&self.launcher.program, self.launcher.called, &self.launcher.dir, name)?;
        }
        Ok(routes::link_named(name)?.ok_or(rustix::io::Errno::NODEV)?)
    }

    /// Whether there has ever been a handshake with this peer.
    pub fn has_met(&self, peer: WireguardKey) -> bool {
        self.state.met.contains(&peer)
    }
}
