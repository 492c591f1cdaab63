//! Remembers how the hosts of a cluster were reached over SSH, so that `cluster upgrade` needs no arguments.
//!
//! One file for each cluster, beside the contexts. It holds no secret.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::exit::{Failure, cannot};
use crate::paths::Places;
use crate::private_file;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// As `ssh` takes it.
    pub destination: String,
    /// The host's `--dir`.
    pub dir: Option<String>,
}

#[derive(Debug)]
pub struct AddressBook {
    path: PathBuf,
}

impl AddressBook {
    pub fn of(places: &Places, cluster: &str) -> AddressBook {
        let name: String = cluster.chars().filter(char::is_ascii_alphanumeric).collect();
        AddressBook { path: places.config.join("hosts").join(name).with_extension("json") }
    }

    #[cfg(target_os = "linux")]
    pub fn any_exists(places: &Places) -> bool {
        places.config.join("hosts").is_dir()
    }

    /// By the id of the host's node, or of its server if it has no node.
    pub fn read(&self) -> Result<BTreeMap<String, Address>, Failure> {
        let entries = match std::fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        entries.map_err(|error| {
            Failure::refused(format!("cannot read {}: {error}", self.path.display()))
                .hint("delete this file of saved SSH addresses; next time, use `ctl cluster upgrade USER@HOST...`")
        })
    }

    pub fn add(&self, id: &str, address: &Address) -> Result<(), Failure> {
        let mut entries = self.read()?;
        entries.retain(|_, known| known != address);
        entries.insert(id.to_owned(), address.clone());
        let json = serde_json::to_vec_pretty(&entries).map_err(io::Error::from);
        json.and_then(|json| private_file::write_with_directory(&self.path, &json)).map_err(cannot("write", &self.path))
    }
}
