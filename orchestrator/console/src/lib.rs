//! The web console's files, and the emulator behind its terminal. No I/O: the server sends both.

pub mod files;
pub mod screen;
