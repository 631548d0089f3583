//! A checksum over a set of copies, so that two sets can be compared in one step.

use sha2::{Digest as _, Sha256};

use crate::{BlobId, CopyId};

/// The number of copies and the sum of their hashes. It is independent of the order of additions and removals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopySum {
    pub copies: u64,
    pub sum: u128,
}

impl CopySum {
    pub fn add(&mut self, blob_id: BlobId, copy_id: CopyId) {
        self.copies = self.copies.wrapping_add(1);
        self.sum = self.sum.wrapping_add(hash(blob_id, copy_id));
    }

    /// Removes a copy that was added.
    pub fn take_off(&mut self, blob_id: BlobId, copy_id: CopyId) {
        self.copies = self.copies.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(hash(blob_id, copy_id));
    }

    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self { copies: self.copies.wrapping_add(other.copies), sum: self.sum.wrapping_add(other.sum) }
    }
}

fn hash(blob_id: BlobId, copy_id: CopyId) -> u128 {
    let mut hash = Sha256::new();
    hash.update(blob_id.0.to_be_bytes());
    hash.update(copy_id.0.to_be_bytes());
    let digest: [u8; 32] = hash.finalize().into();
    digest.iter().take(16).fold(0, |sum, byte| sum << 8 | u128::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_depends_on_every_copy_but_not_on_order() {
        let of = |copies: &[(u128, u128)]| {
            let mut sum = CopySum::default();
            copies.iter().for_each(|(blob, copy)| sum.add(BlobId(*blob), CopyId(*copy)));
            sum
        };
        assert_eq!(of(&[(1, 7), (2, 8)]), of(&[(2, 8), (1, 7)]));
        assert_eq!(of(&[(1, 7)]).plus(of(&[(2, 8)])), of(&[(2, 8), (1, 7)]));
        for other in [&[(1, 8), (2, 7)][..], &[(1, 7)], &[(1, 7), (2, 9)], &[(7, 1), (2, 8)]] {
            assert_ne!(of(&[(1, 7), (2, 8)]), of(other), "{other:?}");
        }
        let mut gone = of(&[(1, 7), (2, 8)]);
        gone.take_off(BlobId(1), CopyId(7));
        assert_eq!(gone, of(&[(2, 8)]));
    }
}
