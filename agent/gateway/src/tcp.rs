//! The options of every socket, towards clients and towards tasks.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

/// Sends small writes at once, and notices within two minutes a peer that has vanished.
pub fn tune(socket: &SockRef<'_>) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10)),
    )
}
