//! Promise: data is never lost, written twice, or replaced by an empty directory.

mod anonymous;
mod archives;
mod compose_labels;
mod deleted;
mod edits;
mod location;
mod neighbours;
mod outsiders;
mod recovery;
pub mod setup;
mod take_over;
