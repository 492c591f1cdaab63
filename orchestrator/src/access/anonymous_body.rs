//! Limits the memory that all request bodies of unauthenticated callers take together while they are buffered.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tonic::Status;

/// A body up to this size is never refused, so large ones cannot keep anybody from signing in or joining.
const FREE_BYTES: usize = 16 << 10;
const SUM_MAX_BYTES: usize = 32 << 20;

static BUFFERED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// One body's part of the sum, until it is dropped.
#[derive(Debug, Default)]
pub struct AnonymousBody(usize);

impl AnonymousBody {
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), Status> {
        let more = bytes.saturating_sub(FREE_BYTES + self.0);
        let add = |sum: usize| Some(sum + more).filter(|sum| *sum <= SUM_MAX_BYTES);
        BUFFERED_BYTES.try_update(Relaxed, Relaxed, add).map_err(|_| {
            Status::resource_exhausted("the server is reading too many large requests without a token; try again later")
        })?;
        self.0 += more;
        Ok(())
    }
}

impl Drop for AnonymousBody {
    fn drop(&mut self) {
        BUFFERED_BYTES.fetch_sub(self.0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_share_one_limit_and_small_ones_always_fit() {
        let (mut large, mut other) = (AnonymousBody::default(), AnonymousBody::default());
        large.grow_to(FREE_BYTES + 1).and_then(|()| large.grow_to(FREE_BYTES + SUM_MAX_BYTES)).unwrap();
        other.grow_to(FREE_BYTES).unwrap();
        other.grow_to(FREE_BYTES + 1).unwrap_err();
        drop(large);
        other.grow_to(FREE_BYTES + 1).unwrap();
    }
}
