//! The node's private WireGuard key, in a file that never leaves it. The previous key is kept while a rotation lasts.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gotatun::x25519::{PublicKey, StaticSecret};
use proto::overlay::WireguardKey;

const CURRENT: &str = "wireguard.key";
const PREVIOUS: &str = "wireguard.key.previous";

#[derive(Debug, Clone)]
pub struct Keys(PathBuf);

pub(super) fn public_of(private: &StaticSecret) -> WireguardKey {
    WireguardKey(PublicKey::from(private).to_bytes())
}

fn read(path: &Path) -> Option<StaticSecret> {
    Some(<[u8; 32]>::try_from(fs::read(path).ok()?).ok()?.into())
}

impl Keys {
    pub fn in_dir(dir: PathBuf) -> Keys {
        Keys(dir)
    }

    /// The public key and its age; `None` if the file is missing or damaged.
    pub fn current(&self) -> Option<(WireguardKey, Duration)> {
        let path = self.0.join(CURRENT);
        Some((public_of(&read(&path)?), path.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_default()))
    }

    /// Makes a new key, which is on disk when this returns.
    pub fn rotate(&self) -> io::Result<WireguardKey> {
        let (mut secret, beside) = ([0; 32], self.0.join("wireguard.key.new"));
        getrandom::fill(&mut secret).map_err(|error| io::Error::other(error.to_string()))?;
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
        file.write_all(&secret).and_then(|()| file.sync_all())?;
        if self.current().is_some() {
            fs::rename(self.0.join(CURRENT), self.0.join(PREVIOUS))?;
        }
        fs::rename(beside, self.0.join(CURRENT))?;
        File::open(&self.0)?.sync_all()?;
        Ok(public_of(&secret.into()))
    }

    pub fn forget_previous(&self) {
        // Usually there is none.
        let _ = fs::remove_file(self.0.join(PREVIOUS));
    }

    pub(super) fn private_for(&self, public: WireguardKey) -> io::Result<StaticSecret> {
        let mut keys = [CURRENT, PREVIOUS].into_iter().filter_map(|name| read(&self.0.join(name)));
        let lost = || {
            io::Error::other(
                "the node's WireGuard private key is lost. The agent replaces the key automatically, and tunnels \
                 resume once it has told the servers",
            )
        };
        keys.find(|key| public_of(key) == public).ok_or_else(lost)
    }
}
