//! The format of a backup: a line that names it, then State in a frame of the log's codec.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};
use tonic::Status;

use crate::engine::State;
use crate::engine::model::RotationPhase;
use crate::raft::codec::{self, CodecError};

const HEADER: &[u8] = b"wherry backup\n";

pub fn encode(state: &State) -> Result<Vec<u8>, CodecError> {
    Ok([HEADER, &codec::seal_state(state)?].concat())
}

pub fn of_running_cluster(state: &State) -> Result<Vec<u8>, Status> {
    // Neither the key file from before a rotation nor the one from after it would open this backup.
    if state.sealing().rotation.as_ref().is_some_and(|rotation| rotation.phase == RotationPhase::Resealing) {
        return Err(Status::failed_precondition(
            "cannot create a backup while secrets are being re-encrypted with a new key; try again in a moment",
        ));
    }
    encode(state).map_err(|e| Status::internal(e.to_string()))
}

pub(super) fn read(path: &Path) -> anyhow::Result<State> {
    let read = || {
        let (mut file, mut bytes) = (std::fs::File::open(path)?, Vec::new());
        (&file).take(HEADER.len() as u64).read_to_end(&mut bytes)?;
        ensure!(bytes == HEADER, "the file was not created by `ctl server backup`");
        file.read_to_end(&mut bytes)?;
        Ok(codec::open_state(&bytes[HEADER.len()..])?)
    };
    read().with_context(|| format!("cannot restore {}", path.display()))
}
