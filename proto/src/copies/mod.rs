//! What to choose, say and ask before a restore or a promotion. Pure.
//!
//! It works on the API's messages, so that ctl can run it against a server of any version. The server runs it for the
//! console.

pub mod choice;
pub mod moment;
mod names;
pub mod promotion;
pub mod restore;
pub mod wal;

pub use names::{is_lost, origin, short_id, title};
