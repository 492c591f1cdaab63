//! Decides when registries are asked for newer images, and when one is installed. The leader carries that out.
//!
//! # Guarantees
//! - An image is current only by a recent, successful check that knew of the digest that the services have now.
//! - Projects share a lookup only if they have the same credentials for it.
//! - An automatic update installs only the digest that the tag points to, once that has been so for `min_age`. It never
//!   installs one that a rollback or an undo has left.
//! - The waiting time is in State, so neither another leader nor another check restarts it.
//!
//! # Caveats
//! A tag that leaves a digest and returns between two checks counts as unchanged. An image name is assumed to mean the
//! same registry on every node.

mod checks;
mod hold;
mod timing;
mod used;

pub use checks::{CHECK_EVERY_MS, Question, Questions, pause_after_failures_ms, questions};
pub use hold::{Hold, anonymous_volume, hold};
pub use timing::{Due, UPDATE_WINDOW_MS, due, is_old_enough, is_rejected, spared_snapshots, update_at};
pub use used::{NAME_MAX_BYTES, PINS_MAX, Standing, UsedImage, credentials, used_by};
