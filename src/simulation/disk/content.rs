//! The bytes of a file. Pages are shared between clones until they change, and pages of zeros take no memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

pub(super) const PAGE_BYTES: u64 = 4096;

type Page = [u8; PAGE_BYTES as usize];

const ZEROS: &Page = &[0; _];

/// Bytes beyond the length are zero.
#[derive(Clone, Default)]
pub(super) struct SparseBytes {
    len: u64,
    pages: Arc<BTreeMap<u64, Arc<Page>>>,
}

/// Splits `length` bytes at `offset` into blocks of `size`. Yields the number of each block, the offset within it, and
/// the part of the bytes that falls into it.
pub(super) fn blocks(offset: u64, length: usize, size: u64) -> impl Iterator<Item = (u64, usize, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let part = done..length.min(done + (size - at % size) as usize);
        done = part.end;
        (!part.is_empty()).then_some((at / size, (at % size) as usize, part))
    })
}

impl SparseBytes {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the number of bytes read, which is short only at the end of the file.
    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        let length = self.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
        for (number, start, part) in blocks(offset, length, PAGE_BYTES) {
            let page = self.pages.get(&number).map_or(ZEROS, |page| page);
            buffer[part.clone()].copy_from_slice(&page[start..start + part.len()]);
        }
        length
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) {
        let pages = Arc::make_mut(&mut self.pages);
        for (number, start, part) in blocks(offset, bytes.len(), PAGE_BYTES) {
            let bytes = &bytes[part];
            if pages.contains_key(&number) || !is_zero(bytes) {
                let page = pages.entry(number).or_insert_with(|| Arc::new(*ZEROS));
                Arc::make_mut(page)[start..start + bytes.len()].copy_from_slice(bytes);
            }
        }
        self.len = self.len.max(offset + bytes.len() as u64);
    }

    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            let pages = Arc::make_mut(&mut self.pages);
            pages.split_off(&len.div_ceil(PAGE_BYTES));
            if let Some(last) = pages.get_mut(&(len / PAGE_BYTES)) {
                Arc::make_mut(last)[(len % PAGE_BYTES) as usize..].fill(0);
            }
        }
        self.len = len;
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes == &ZEROS[..bytes.len()]
}
