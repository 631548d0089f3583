//! The bytes of the files. Each content is generated from its number, so any range of it can be verified.

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;

use ringmaster_history::operation::Content;
use ringmaster_platform::hashing::sha256;

/// The size and the SHA-256 by which a response identifies a content. A multipart file has no digest.
type ContentDescription = (u64, Option<[u8; 32]>);

/// All contents that were ever offered to the cluster. No two have the same description.
#[derive(Default)]
pub(super) struct GeneratedContents {
    bytes: Vec<Bytes>,
    by_description: BTreeMap<ContentDescription, Content>,
}

impl GeneratedContents {
    /// New bytes, unless the size is so small that they equal an earlier content.
    pub(super) fn generate(&mut self, size: u64) -> Content {
        let bytes = self.next_bytes(size);
        self.add((size, Some(sha256(&bytes).0)), bytes)
    }

    /// New bytes for a multipart file. Only its size identifies it, so that may be a little larger than `size`.
    pub(super) fn generate_multipart(&mut self, mut size: u64) -> Content {
        while self.by_description.contains_key(&(size, None)) {
            size += 1;
        }
        self.add((size, None), self.next_bytes(size))
    }

    pub(super) fn bytes(&self, content: Content) -> Bytes {
        self.bytes[content.0 as usize].clone()
    }

    pub(super) fn find(&self, size: u64, digest: Option<[u8; 32]>) -> Option<Content> {
        self.by_description.get(&(size, digest)).copied()
    }

    /// Compares `received` with the bytes of `content` at `offset`. The error says where the wrong bytes come from.
    pub(super) fn verify(&self, content: Content, offset: usize, received: &[u8]) -> Result<(), String> {
        let expected = self.bytes[content.0 as usize].get(offset..).unwrap_or_default();
        if expected.starts_with(received) {
            return Ok(());
        }
        let same = expected.iter().zip(received).take_while(|(expected, received)| expected == received).count();
        let wrong = &received[same..received.len().min(same + 16)];
        let origin = self.bytes.iter().zip(0..).find_map(|(bytes, number)| {
            let at = bytes.windows(wrong.len()).position(|window| window == wrong)?;
            Some(format!("{:?} at byte {at}", Content(number)))
        });
        let origin = origin.unwrap_or_else(|| "no content".to_owned());
        Err(format!("byte {} is not that of {content:?}: {} is from {origin}", offset + same, hex::encode(wrong)))
    }

    fn next_bytes(&self, size: u64) -> Bytes {
        let mut bytes = vec![0; size as usize];
        Rng::with_seed(self.bytes.len() as u64).fill(&mut bytes);
        bytes.into()
    }

    fn add(&mut self, description: ContentDescription, bytes: Bytes) -> Content {
        *self.by_description.entry(description).or_insert_with(|| {
            self.bytes.push(bytes);
            Content(self.bytes.len() as u32 - 1)
        })
    }
}
