//! Pseudorandom test data. It is generated here because this crate is optimised in test builds, unlike most tests,
//! which would otherwise spend more time on generating large files than on transferring them.

use std::ops::Range;

/// Pseudo-random, poorly compressible bytes that are determined by `seed`.
pub fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// A range of an endless pseudorandom file, so that a test need not hold the whole file. It differs from [`noise`].
pub fn noise_range(seed: u64, range: Range<u64>) -> Vec<u8> {
    let length = usize::try_from(range.end - range.start).expect("the range fits into memory");
    let mut bytes = Vec::with_capacity(length + 16);
    for word in range.start / 8..range.end.div_ceil(8) {
        bytes.extend_from_slice(&mix(seed ^ word.wrapping_mul(0x2545_f491_4f6c_dd1d)).to_le_bytes());
    }
    bytes.drain(..(range.start % 8) as usize);
    bytes.truncate(length);
    bytes
}

/// The output function of the SplitMix64 generator.
pub fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
