//! How servers encode what they store and send each other: MessagePack with named fields, in checksummed frames.
//!
//! The code for State and for commands is large, and each crate that calls a generic function can get its own copy. So
//! other crates use the functions here that are not generic. The generic ones are for the records of `raft`, which wrap
//! those two types: below optimisation level 2, they reuse the code that this crate has compiled.

mod frame;
mod shape;

use orchestrator_engine::{Command, STATE_VERSION, Stamped, State};

pub use frame::{CodecError, FORMAT, decode_body, encode_body, intact, open, seal};

/// State as a frame.
pub fn seal_state(state: &State) -> Result<Vec<u8>, CodecError> {
    seal(state.version(), state)
}

pub fn open_state(frame: &[u8]) -> Result<State, CodecError> {
    open(frame)
}

/// Commands as a frame.
pub fn seal_commands(commands: &[Stamped]) -> Result<Vec<u8>, CodecError> {
    seal(STATE_VERSION, &commands)
}

pub fn open_commands(frame: &[u8]) -> Result<Vec<Stamped>, CodecError> {
    open(frame)
}

/// The bytes that a command takes in a log entry.
pub fn size_of_command(command: &Command) -> Result<usize, CodecError> {
    Ok(encode_body(command)?.len())
}
