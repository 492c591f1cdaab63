//! What a node knows about PostgreSQL: the files of a data directory, the settings that Wherry adds, the SQL that it
//! runs, and when a follower is in sync. The agent connects these to containers.

pub mod data_dir;
mod dir;
mod lsn;
mod reading;
pub mod settings;
pub mod sql;
pub mod wal;
mod watch;

pub use data_dir::data_dirs;
pub use dir::Dir;
pub use lsn::Lsn;
pub use reading::{ARCHIVE_SLOT, FollowerReading, Link, Reading, Slot, follower_name};
pub use settings::commits_wait;
pub use sql::literal;
pub use watch::{FollowerWatch, Watch};
