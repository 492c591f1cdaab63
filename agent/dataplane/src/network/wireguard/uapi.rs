//! Reads and changes a user-space WireGuard through the text protocol that all of them speak (wireguard.com/xplatform).

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use proto::digest::hex;
use proto::overlay::WireguardKey;

use super::config::{Change, DeviceState, KEEPALIVE_SECONDS};
use super::keys::public_of;

/// In the data plane's directory.
pub(super) const SOCKET: &str = "wireguard.sock";
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub(super) fn get(dir: &Path) -> io::Result<DeviceState> {
    let (mut state, mut peer) = (DeviceState::default(), None);
    for line in exchange(dir, "get=1\n")? {
        match (line.split_once('=').unwrap_or_default(), peer) {
            (("private_key", key), _) => state.public_key = from_hex(key).map(|key| public_of(&key.into())),
            (("listen_port", port), _) => state.port = port.parse().unwrap_or(0),
            (("public_key", key), _) => {
                peer = from_hex(key).map(WireguardKey);
                state.peers.extend(peer.map(|key| (key, Default::default())));
            }
            (("endpoint", at), Some(peer)) => state.peers.entry(peer).or_default().endpoint = at.parse().ok(),
            (("allowed_ip", net), Some(peer)) => {
                let address = net.split('/').next().and_then(|ip| ip.parse::<std::net::Ipv4Addr>().ok());
                state.peers.entry(peer).or_default().allowed.extend(address);
            }
            (("last_handshake_time_sec", at), _) if at != "0" => state.met.extend(peer),
            _ => {}
        }
    }
    Ok(state)
}

pub(super) fn set(dir: &Path, change: &Change) -> io::Result<()> {
    let mut text = "set=1\n".to_owned();
    text.extend(change.private_key.iter().map(|key| format!("private_key={}\n", hex(key.as_bytes()))));
    text.extend(change.port.map(|port| format!("listen_port={port}\n")));
    text.extend(change.remove.iter().map(|key| format!("public_key={}\nremove=true\n", hex(&key.0))));
    for (key, peer) in &change.put {
        text += &format!("public_key={}\nreplace_allowed_ips=true\n", hex(&key.0));
        text.extend(peer.allowed.iter().map(|ip| format!("allowed_ip={ip}/32\n")));
        text.extend(peer.endpoint.map(|endpoint| format!("endpoint={endpoint}\n")));
        text += &format!("persistent_keepalive_interval={KEEPALIVE_SECONDS}\n");
    }
    exchange(dir, &text).map(drop)
}

fn exchange(dir: &Path, request: &str) -> io::Result<Vec<String>> {
    // By way of the open directory, because a socket's path may have only 107 bytes.
    let dir = File::open(dir)?;
    let mut socket = UnixStream::connect(format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd()))?;
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    socket.set_write_timeout(Some(ANSWER_WITHIN))?;
    writeln!(socket, "{request}")?;
    let lines = BufReader::new(socket).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let lines: Vec<String> = lines.collect::<io::Result<_>>()?;
    match lines.last().and_then(|line| line.strip_prefix("errno=")?.parse::<i32>().ok()) {
        Some(0) => Ok(lines),
        Some(errno) => Err(io::Error::from_raw_os_error(errno.saturating_abs())),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn from_hex(text: &str) -> Option<[u8; 32]> {
    let bytes = (0..32).map(|at| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok());
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}
