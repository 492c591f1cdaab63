//! WireGuard in user space, for kernels without it: gotatun on a TUN device, in a process that outlives the data plane.
//!
//! It reads packets from unauthenticated hosts, so it gives up all capabilities once it has its device. It writes no log, because
//! gotatun's would have a line for each packet to a peer that has not called yet.

use std::io::{self, Read};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use gotatun::device::DeviceBuilder;
use gotatun::device::uapi::UapiServer;
use gotatun::tun::tun;
use gotatun::tun::tun_async_device::TunDevice;
use gotatun::udp::socket::{UdpSocket, UdpSocketFactory};
use gotatun::udp::{UdpTransportFactory, UdpTransportFactoryParams};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::uapi::SOCKET;
use crate::network::routes;

/// For bursts; the kernel grants at most `net.core.rmem_max`.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
const ORPHANED_EVERY: Duration = Duration::from_millis(500);

/// Returns when the device and its control socket exist.
pub(super) fn start(program: &Path, called: &str, dir: &Path, device: &str) -> io::Result<()> {
    let mut command = Command::new(program);
    command.arg0(called).args(["--wireguard", device]).current_dir(dir).env_clear().process_group(0);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if child.stdout.take().is_some_and(|mut ready| ready.read_exact(&mut [0]).is_ok()) {
        std::thread::spawn(move || child.wait());
        return Ok(());
    }
    let said = child.wait_with_output()?.stderr;
    Err(io::Error::other(String::from_utf8_lossy(&said).trim().trim_start_matches("error: ")))
}

/// The process, in the data plane's directory. Ends when its device or its control socket is deleted.
pub fn run(name: &str) -> anyhow::Result<()> {
    let tun = tun::create(tun::Configuration::default().tun_name(name).mtu(super::DEVICE_MTU as u16));
    let tun =
        tun.context("the kernel does not support WireGuard, and /dev/net/tun cannot be used for user-space WireGuard")?;
    let index = routes::link_named(name)?.context("cannot start WireGuard: its new device was deleted")?.index;
    // Left by a process that has ended, if it is there.
    let _ = std::fs::remove_file(SOCKET);
    let control = UnixListener::bind(SOCKET)?;
    // Before there is a second thread: each has its own.
    let none = CapabilitySet::empty();
    rustix::thread::set_no_new_privs(true)?;
    rustix::thread::set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;

    let (client, server) = UapiServer::new();
    std::thread::spawn(move || control.incoming().flatten().for_each(|stream| client.clone().wrap_read_write(stream)));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let tun = TunDevice::from_tun_device(tun::AsyncDevice::new(tun)?)?;
        let mut device = DeviceBuilder::new().with_udp(KeptSocket(None)).with_ip(tun).with_uapi(server).build().await?;
        println!();
        while Path::new(SOCKET).exists() && !matches!(routes::link_at(index), Ok(None)) {
            anyhow::ensure!(
                tokio::time::timeout(ORPHANED_EVERY, device.wait()).await.is_err(),
                "the WireGuard device failed"
            );
        }
        Ok(())
    })
}

/// gotatun binds its port again for each new key, before it has closed the old socket. This hands it the same one.
struct KeptSocket(Option<(u16, UdpSocket)>);

impl UdpTransportFactory for KeptSocket {
    type Send = UdpSocket;
    type Recv = UdpSocket;

    async fn bind(&mut self, params: &UdpTransportFactoryParams) -> io::Result<(UdpSocket, UdpSocket)> {
        let size = Some(SOCKET_BUFFER_BYTES);
        let socket = match self.0.take() {
            Some((port, socket)) if port == params.port => socket,
            _ => UdpSocketFactory { recv_buffer_size: size, send_buffer_size: size }.bind(params).await?.0,
        };
        self.0 = Some((params.port, socket.clone()));
        Ok((socket.clone(), socket))
    }
}
