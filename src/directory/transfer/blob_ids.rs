//! Generates blob ids. Small blobs that are written consecutively get ascending ids, in *runs*.
//!
//! ```text
//! small:  the run, random 54 bits | index in the run 10 | random 64
//! others: random 128
//! ```
//!
//! Repairs and moves process blobs in id order, while packs store small blobs in arrival order. Runs make the two
//! orders agree for megabytes at a time, so disks read sequentially instead of seeking; index rows benefit likewise.
//! Time-ordered ids would do the same, but would all fall into one file server shard and one inventory range.
//!
//! Runs start short and grow, because rebalancing treats the first blobs by id as a fair sample. With a few long runs,
//! a new server would get only small files or only large ones.

use parking_lot::Mutex;

use ringmaster_domain::BlobId;
use ringmaster_protocol::batch::MAX_COPY_BYTES;

/// The most blobs in a run. It is about the number of blobs that an inventory compares with one checksum.
const MAX_RUN_LENGTH: u64 = 1 << 10;
/// A run's length is the number of ids issued so far divided by this, which ensures at least this many runs. Each start
/// of a node thus produces about 500 short runs, each of which costs a later repair one seek.
const MIN_RUNS: u64 = 64;

#[derive(Debug, Default)]
pub(crate) struct BlobIdGenerator(Mutex<BlobIdRunState>);

#[derive(Debug, Default)]
struct BlobIdRunState {
    /// The upper half of the next id.
    next: u64,
    /// Ids that the current run has left.
    remaining: u64,
    issued: u64,
}

impl BlobIdGenerator {
    /// Builds an id from fresh `random` bits. `max_size` bounds the blob's size in bytes, if known.
    pub(crate) fn next(&self, max_size: Option<u64>, random: u128) -> BlobId {
        if max_size.is_none_or(|bytes| bytes > MAX_COPY_BYTES) {
            return BlobId(random);
        }
        let mut runs = self.0.lock();
        if runs.remaining == 0 {
            (runs.next, runs.remaining) = (
                (random >> 64) as u64 / MAX_RUN_LENGTH * MAX_RUN_LENGTH,
                (runs.issued / MIN_RUNS).clamp(1, MAX_RUN_LENGTH),
            );
        }
        let upper = runs.next;
        *runs = BlobIdRunState { next: upper.wrapping_add(1), remaining: runs.remaining - 1, issued: runs.issued + 1 };
        BlobId(u128::from(upper) << 64 | u128::from(random as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn random(number: u64) -> u128 {
        u128::from_be_bytes(
            *ringmaster_platform::hashing::sha256(number.to_be_bytes()).0.first_chunk().expect("32 bytes"),
        )
    }

    #[test]
    fn small_blob_ids_spread_evenly() {
        for blobs in [200, 1_000, 5_000, 50_000] {
            let (ids, mut quarters) = (BlobIdGenerator::default(), [0; 4]);
            (0..blobs).for_each(|number| quarters[(ids.next(Some(1), random(number)).0 >> 126) as usize] += 1);
            assert!(quarters.iter().all(|some| (15..=35).contains(&(100 * some / blobs))), "{quarters:?}");
        }
    }

    #[test]
    fn only_small_blobs_get_sequential_ids() {
        let ids = BlobIdGenerator::default();
        let small: Vec<_> = (0..100_000).map(|number| ids.next(Some(4096), random(number)).0).collect();
        let runs: Vec<_> = small.chunk_by(|one, next| (one >> 64) + 1 == next >> 64).map(<[_]>::len).collect();
        assert!(runs.len() < 600 && runs.iter().max() == Some(&(MAX_RUN_LENGTH as usize)), "{runs:?}");
        assert!((0..).zip(small).all(|(number, id)| id as u64 == random(number) as u64), "none can be guessed");
        for max_size in [None, Some(MAX_COPY_BYTES + 1)] {
            assert_eq!(ids.next(max_size, random(7)), BlobId(random(7)));
        }
    }
}
