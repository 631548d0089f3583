//! Ids for new blobs. Small ones that are written one after the other get ids that follow one another.
//!
//! ```text
//! small:  the run, random 54 bits | its place in the run 10 | random 64
//! others: random 128
//! ```
//!
//! Repairs and moves go through blobs in the order of their ids, and small blobs lie in packs in the order in which they came. With
//! runs the two orders agree for megabytes at a stretch, so a disk reads on where it would seek for each copy. The same holds for the
//! rows of the indexes. Ids in the order of time would do that too, but all would fall into one shard of a file server, and one
//! range of its inventory.

use std::sync::{Mutex, PoisonError};

use crate::domain::BlobId;
use crate::protocol::batch::MAX_COPY_BYTES;

/// Blobs in a run: about as many as one sum of an inventory covers.
const RUN: u64 = 1 << 10;

/// The upper half of the next small blob's id. A new run is due where its place is 0.
#[derive(Debug, Default)]
pub(crate) struct BlobIds(Mutex<u64>);

impl BlobIds {
    /// The id of a blob that has `at_most` so many bytes, where that is known, made of fresh `random` bits.
    pub(crate) fn next(&self, at_most: Option<u64>, random: u128) -> BlobId {
        if at_most.is_none_or(|bytes| bytes > MAX_COPY_BYTES) {
            return BlobId(random);
        }
        let mut next = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let upper = if next.is_multiple_of(RUN) { (random >> 64) as u64 / RUN * RUN } else { *next };
        *next = upper.wrapping_add(1);
        BlobId(u128::from(upper) << 64 | u128::from(random as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_blobs_come_in_runs_that_lie_apart_and_others_anywhere() {
        let ids = BlobIds::default();
        let random = |number: u64| u128::MAX - u128::from(number) * (1 << 112 | 1);
        let small: Vec<_> = (0..3 * RUN).map(|number| ids.next(Some(4096), random(number)).0).collect();
        let runs: Vec<_> = small.chunk_by(|one, next| (one >> 64) + 1 == next >> 64).map(<[_]>::len).collect();
        assert_eq!(runs, [RUN as usize; 3]);
        assert!((0..).zip(small).all(|(number, id)| id as u64 == random(number) as u64), "none can be guessed");
        for at_most in [None, Some(MAX_COPY_BYTES + 1)] {
            assert_eq!(ids.next(at_most, random(7)), BlobId(random(7)));
        }
    }
}
