//! SHA-256 of what is moved and stored.
//!
//! By ring, whose assembly takes three fifths of the time of the crate `sha2` on processors without instructions for SHA:
//! `docs/operate/performance.md`. Where there are such instructions both use them. `sha2` stays where a hash is kept half done, for another node
//! to go on with, and in `domain`, which nothing else stands below.

use std::fmt;

use ring::digest::{Context, SHA256};

use ringmaster_types::Sha256;

/// A hash that bytes are still added to.
#[derive(Clone)]
pub struct Hasher(Context);

impl Hasher {
    pub fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    /// The digest of all that was added.
    pub fn finish(self) -> Sha256 {
        let digest = self.0.finish();
        Sha256(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl Default for Hasher {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hasher(…)")
    }
}

/// The digest of some bytes.
pub fn sha256(bytes: impl AsRef<[u8]>) -> Sha256 {
    let mut hasher = Hasher::new();
    hasher.update(bytes);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_sha_256_in_whatever_pieces_the_bytes_come() {
        let of_abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(sha256("abc").to_string(), of_abc);
        let mut hasher = Hasher::default();
        hasher.update("a");
        let half = hasher.clone();
        hasher.update(b"bc");
        assert_eq!(hasher.finish().to_string(), of_abc);
        assert_eq!(half.finish(), sha256("a"));
    }
}
