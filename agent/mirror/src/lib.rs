//! Consistent, incremental copies of a group of directories, such as the volumes of a running database, on file
//! systems without snapshots. Everything here blocks, and needs root and `/proc`.
//!
//! # Flow
//!
//! Both ends have an *index* of the copy: its paths, its inodes, and a hash for each block that is not all zeros.
//!
//! 1. [`receive`] checks its copy and announces the digest of its index. If [`send`] has another index or none, it
//!    fetches the receiver's.
//! 2. The sender sends changed blocks while the writers run, in rounds, until little is left.
//! 3. It pauses the writers, reads the last changes of all sources into a local spool, and resumes them. It neither
//!    syncs nor uses the link in the pause. A pause that reaches its limit ends at once, and step 2 is repeated.
//!    If a walk takes too long for that, the pause covers only the directories in which step 2 saw writes. The others
//!    are walked afterwards, and the pause counts only if nothing in them has changed since before it.
//! 4. The receiver stages new files as files, and the changed blocks of the others in a journal.
//!    It hashes the blocks itself, and must arrive at the sender's digest.
//! 5. It reserves the space for the apply, syncs, writes the commit mark, applies, syncs, and acknowledges.
//!
//! # Guarantees
//!
//! - A consistent copy is what killing all writers at one instant would have left.
//! - After [`settle`], the mirror is the previous copy or the new one, whatever was killed when or lost power.
//! - Owners, modes, mtimes, hard links within a source, holes, extended attributes, symlinks, FIFOs and device nodes
//!   are kept. No symlink in a source or copy is followed, and only regular files are opened for reading.
//! - Neither end stores data in the reserve of [`spare_bytes`].
//!
//! # Assumptions
//!
//! - [`Writers::pause`] stops every writer. A writer that it misses is noticed only by chance.
//! - An unchanged ctime means unchanged content, under the conditions in `sender/trust.rs`.
//! - The link is private and authenticated. The hash is XXH3-128 with a random secret for each mirror. It is not
//!   cryptographic, so writers must not see the secret or the hashes.
//! - Disks honour syncs, and one call at a time works on a mirror or on a sender's state.
//!
//! # Caveats
//!
//! - The pause grows with the number of files in active directories and the size of the files touched, not with the size of the change.
//!   Except on ext4, XFS and Btrfs, every file counts as touched.
//! - Sockets, atimes, `chattr` flags and SELinux labels are not copied. Blocks of zeros become holes.
//! - A change to the mirror from outside goes unnoticed if it keeps the file's size and mtime. So does bit rot.
//! - The space for the apply is released just before it is used. If another process takes it in that moment, and
//!   the whole reserve too, [`settle`] fails until space is freed. Nothing is lost.
//! - The receiver syncs its whole file system, so other writers there slow a pass down.
//! - An interrupted pass is dropped, even the first. A silent link is waited for until the caller closes it.
//! - A mirror holds at most 2 000 000 paths, each at most 128 levels deep and 4 096 bytes long, and 60 000 hard links
//!   to one file. Its paths may take 256 MiB, and so may its attributes and block hashes, unless it had more before.
//! - Each end holds its index in memory, packed, for the length of a pass. [`Size`] tells beforehand if that is much.

mod arena;
mod codec;
mod error;
mod index;
mod inode;
mod link;
mod pass;
mod paths;
mod receiver;
mod removal;
mod sender;
mod size;
mod space;
#[cfg(test)]
mod tests;
mod walk;

pub use pass::{Mode, Report, Source, Stamp, Writers};
pub use receiver::{data_dir, generation, is_complete, receive, settle};
pub use removal::remove_tree;
pub use sender::{boot_id, send};
pub use size::Size;
pub use space::spare_bytes;
