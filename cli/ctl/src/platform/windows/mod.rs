//! Windows 10 and later.

pub mod environment;
pub mod files;
pub mod signals;
pub mod terminal;
