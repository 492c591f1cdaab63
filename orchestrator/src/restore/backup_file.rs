//! The format of a backup: a line that names it, then State in a frame of the log's codec.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};

use crate::engine::State;
use crate::raft::{self, CodecError};

const HEADER: &[u8] = b"wherry backup\n";

pub fn encode(state: &State) -> Result<Vec<u8>, CodecError> {
    Ok([HEADER, &raft::encode(state.version(), state)?].concat())
}

pub(super) fn read(path: &Path) -> anyhow::Result<State> {
    let read = || {
        let (mut file, mut bytes) = (std::fs::File::open(path)?, Vec::new());
        (&file).take(HEADER.len() as u64).read_to_end(&mut bytes)?;
        ensure!(bytes == HEADER, "it is not a file of `ctl server backup`");
        file.read_to_end(&mut bytes)?;
        Ok(raft::decode(&bytes[HEADER.len()..])?)
    };
    read().with_context(|| format!("cannot restore {}", path.display()))
}
