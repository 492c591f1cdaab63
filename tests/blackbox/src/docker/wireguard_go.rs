//! wireguard-go in a network namespace, set up by `wg`: the device `wg0`, on UDP port 51820. Ends when it is dropped.

use std::process::{Child, Command, Stdio};

use super::netns::Netns;
use super::until_true;

#[derive(Debug)]
pub struct WireguardGo {
    process: Child,
    pub public_key: String,
}

impl WireguardGo {
    #[track_caller]
    pub fn start(net: &Netns, address: &str) -> WireguardGo {
        // Its control socket is in a /run of its own. Debian 12 calls the program `wireguard`.
        let script = "mount -t tmpfs run /run && exec $(command -v wireguard-go || echo wireguard) --foreground wg0";
        let start = || {
            Command::new("unshare")
                .args(["--mount", "sh", "-c", script])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
        };
        let mut go =
            WireguardGo { process: net.enter(start).expect("unshare is installed"), public_key: String::new() };
        until_true("wireguard-go listens", || net.sh("ss -Hlx").contains("wg0.sock"));
        go.public_key = go.sh(&format!(
            "wg genkey | wg set wg0 listen-port 51820 private-key /dev/stdin; wg show wg0 public-key
             ip addr add {address} dev wg0; ip link set wg0 up mtu 1440"
        ));
        go
    }

    /// The peer's key, and its settings as `wg set` takes them.
    #[track_caller]
    pub fn add_peer(&self, peer: &str) {
        self.sh(&format!("wg set wg0 peer {peer}"));
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let words = ["--target", &self.process.id().to_string(), "--mount", "--net", "sh", "-ec", script];
        let output = Command::new("nsenter").args(words).output().expect("nsenter is installed");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

impl Drop for WireguardGo {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
