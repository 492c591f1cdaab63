//! Reaches hosts over SSH, for `cluster init`, `add` and `upgrade`.
//!
//! ctl copies `wherry` to a host and runs the host commands there, so a host is changed by the same code as when it is
//! set up by hand. `ssh` runs commands, `programs` finds the file to copy, `host` is a host with that copy on it, and
//! `address_book` remembers how each host was reached.

pub mod address_book;
pub mod host;
pub mod programs;
mod ssh;
