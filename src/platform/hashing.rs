//! SHA-256 and MD5 of file data.
//!
//! SHA-256 comes from `ring`. On processors without SHA instructions, its assembly takes three fifths of the time of
//! the crate `sha2`; where those instructions exist, both use them. `sha2` is still used for hashes whose state is
//! stored so that another node can resume them, and in `domain`, which cannot depend on this crate.

mod md5;

use std::fmt;

use ring::digest::{Context, SHA256};
use sha2::Digest as _;

pub use self::md5::Md5Hasher;
use ringmaster_types::Sha256;

/// An incremental SHA-256 computation.
#[derive(Clone)]
pub struct Sha256Hasher(Context);

impl Sha256Hasher {
    pub fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    /// Returns the digest of all added bytes.
    pub fn finish(self) -> Sha256 {
        let digest = self.0.finish();
        Sha256(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl Default for Sha256Hasher {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Sha256Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sha256Hasher(…)")
    }
}

/// The digest of some bytes.
pub fn sha256(bytes: impl AsRef<[u8]>) -> Sha256 {
    let mut hasher = Sha256Hasher::new();
    hasher.update(bytes);
    hasher.finish()
}

/// Adds `bytes` to each hash that is given.
///
/// Each hash is a chain of dependent instructions, so a processor runs several at once if they alternate block by
/// block. With SHA instructions, all three take 2.0 s per GiB this way and 3.0 s one after another; MD5 alone takes 1.6
/// s.
#[inline(never)]
pub fn update_together(
    md5: Option<&mut Md5Hasher>,
    sha256: Option<&mut Sha256Hasher>,
    resumable: Option<&mut sha2::Sha256>,
    bytes: &[u8],
) {
    match (md5, sha256, resumable) {
        (None, None, None) => {}
        (Some(md5), None, None) => md5.update(bytes),
        (None, Some(sha256), None) => sha256.0.update(bytes),
        (None, None, Some(resumable)) => resumable.update(bytes),
        (None, Some(sha256), Some(resumable)) => {
            for block in bytes.chunks(64) {
                sha256.0.update(block);
                resumable.update(block);
            }
        }
        (Some(md5), Some(sha256), None) => md5.update_with(bytes, |block| sha256.0.update(block), |_| {}),
        (Some(md5), None, Some(resumable)) => md5.update_with(bytes, |block| resumable.update(block), |_| {}),
        (Some(md5), Some(sha256), Some(resumable)) => {
            md5.update_with(bytes, |block| sha256.0.update(block), |block| resumable.update(block));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sha256_is_independent_of_chunking() {
        let of_abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(sha256("abc").to_string(), of_abc);
        let mut hasher = Sha256Hasher::default();
        hasher.update("a");
        let half = hasher.clone();
        hasher.update(b"bc");
        assert_eq!(hasher.finish().to_string(), of_abc);
        assert_eq!(half.finish(), sha256("a"));
    }

    #[test]
    fn hashes_that_are_computed_together_equal_those_computed_alone() {
        let bytes: Vec<u8> = (0..1000_u32).map(|at| (at * 31 % 251) as u8).collect();
        let mut alone = Md5Hasher::new();
        alone.update(&bytes);
        let alone = alone.finish();
        for (chosen, piece) in (0..8).flat_map(|chosen| [1, 7, 63, 64, 65, 200, 1000].map(|piece| (chosen, piece))) {
            let mut md5 = (chosen & 1 != 0).then(Md5Hasher::new);
            let mut plain = (chosen & 2 != 0).then(Sha256Hasher::new);
            let mut resumable = (chosen & 4 != 0).then(sha2::Sha256::new);
            for piece in bytes.chunks(piece) {
                update_together(md5.as_mut(), plain.as_mut(), resumable.as_mut(), piece);
            }
            assert!(md5.is_none_or(|md5| md5.finish() == alone), "{chosen} {piece}");
            assert!(plain.is_none_or(|plain| plain.finish() == sha256(&bytes)), "{chosen} {piece}");
            assert!(resumable.is_none_or(|it| Sha256(it.finalize().into()) == sha256(&bytes)), "{chosen} {piece}");
        }
    }
}
