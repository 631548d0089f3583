//! MD5 (RFC 1321), for S3's entity tags.
//!
//! Every step of MD5 waits for the one before, so most of the processor is idle. This implementation exists so that
//! other hashes can run in those gaps: see [`update_together`](super::update_together).

use std::hint::black_box;

const BLOCK: usize = 64;

/// The integer part of 2^32 × |sin(i + 1)|.
static SINES: [u32; 64] = [
    0xd76a_a478,
    0xe8c7_b756,
    0x2420_70db,
    0xc1bd_ceee,
    0xf57c_0faf,
    0x4787_c62a,
    0xa830_4613,
    0xfd46_9501,
    0x6980_98d8,
    0x8b44_f7af,
    0xffff_5bb1,
    0x895c_d7be,
    0x6b90_1122,
    0xfd98_7193,
    0xa679_438e,
    0x49b4_0821,
    0xf61e_2562,
    0xc040_b340,
    0x265e_5a51,
    0xe9b6_c7aa,
    0xd62f_105d,
    0x0244_1453,
    0xd8a1_e681,
    0xe7d3_fbc8,
    0x21e1_cde6,
    0xc337_07d6,
    0xf4d5_0d87,
    0x455a_14ed,
    0xa9e3_e905,
    0xfcef_a3f8,
    0x676f_02d9,
    0x8d2a_4c8a,
    0xfffa_3942,
    0x8771_f681,
    0x6d9d_6122,
    0xfde5_380c,
    0xa4be_ea44,
    0x4bde_cfa9,
    0xf6bb_4b60,
    0xbebf_bc70,
    0x289b_7ec6,
    0xeaa1_27fa,
    0xd4ef_3085,
    0x0488_1d05,
    0xd9d4_d039,
    0xe6db_99e5,
    0x1fa2_7cf8,
    0xc4ac_5665,
    0xf429_2244,
    0x432a_ff97,
    0xab94_23a7,
    0xfc93_a039,
    0x655b_59c3,
    0x8f0c_cc92,
    0xffef_f47d,
    0x8584_5dd1,
    0x6fa8_7e4f,
    0xfe2c_e6e0,
    0xa301_4314,
    0x4e08_11a1,
    0xf753_7e82,
    0xbd3a_f235,
    0x2ad7_d2bb,
    0xeb86_d391,
];
const ROTATIONS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// An MD5 hash in progress.
#[derive(Clone)]
pub struct Md5Hasher {
    state: [u32; 4],
    /// Holds the last `length % BLOCK` bytes.
    partial: [u8; BLOCK],
    length: u64,
}

impl Md5Hasher {
    pub const fn new() -> Self {
        Self { state: [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476], partial: [0; BLOCK], length: 0 }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.update_with(bytes, |_| {}, |_| {});
    }

    /// Hashes `bytes`, and also passes all of them, in order, to both callbacks. `first` gets each block halfway
    /// through its MD5 rounds, and `second` after them.
    #[inline(always)]
    pub(super) fn update_with(&mut self, bytes: &[u8], mut first: impl FnMut(&[u8]), mut second: impl FnMut(&[u8])) {
        let buffered = self.buffered();
        self.length = self.length.wrapping_add(bytes.len() as u64);
        let (head, rest) = bytes.split_at(bytes.len().min((BLOCK - buffered) % BLOCK));
        self.partial[buffered..buffered + head.len()].copy_from_slice(head);
        if buffered + head.len() == BLOCK {
            self.state = compress(self.state, &self.partial, || {});
        }
        first(head);
        second(head);
        let (blocks, tail) = rest.as_chunks::<BLOCK>();
        let mut state = self.state;
        for block in blocks {
            state = compress(state, block, || first(block));
            second(block);
        }
        self.state = state;
        self.partial[..tail.len()].copy_from_slice(tail);
        first(tail);
        second(tail);
    }

    pub fn finish(mut self) -> [u8; 16] {
        let bits = self.length.wrapping_mul(8).to_le_bytes();
        self.update(&[0x80]);
        let zeros = (2 * BLOCK - bits.len() - self.buffered()) % BLOCK;
        self.update(&[0; BLOCK][..zeros]);
        self.update(&bits);
        std::array::from_fn(|at| self.state[at / 4].to_le_bytes()[at % 4])
    }

    const fn buffered(&self) -> usize {
        (self.length % BLOCK as u64) as usize
    }
}

impl Default for Md5Hasher {
    fn default() -> Self {
        Self::new()
    }
}

#[inline(always)]
fn compress(state: [u32; 4], block: &[u8; BLOCK], halfway: impl FnOnce()) -> [u32; 4] {
    // Hide the constants from the compiler. It would otherwise add each one last, which lengthens the chain of
    // dependent instructions by a tenth.
    let sines = black_box(&SINES);
    let words = block.as_chunks::<4>().0;
    let words = std::array::from_fn(|at| u32::from_le_bytes(words[at]));
    let mixed = round::<1>(round::<0>(state, &words, sines), &words, sines);
    halfway();
    let mixed = round::<3>(round::<2>(mixed, &words, sines), &words, sines);
    std::array::from_fn(|at| state[at].wrapping_add(mixed[at]))
}

/// `b` is the result of the previous step, so each function uses it as late as possible.
#[inline(always)]
fn round<const ROUND: usize>([mut a, mut b, mut c, mut d]: [u32; 4], words: &[u32; 16], sines: &[u32; 64]) -> [u32; 4] {
    for group in 0..4 {
        for (member, rotation) in ROTATIONS[ROUND].into_iter().enumerate() {
            let step = 4 * group + member;
            let word = words[[step, 5 * step + 1, 3 * step + 5, 7 * step][ROUND] % 16];
            let sum = a.wrapping_add(word).wrapping_add(sines[16 * ROUND + step]);
            let sum = match ROUND {
                0 => sum.wrapping_add(d ^ (b & (c ^ d))),
                1 => sum.wrapping_add(c & !d).wrapping_add(b & d),
                2 => sum.wrapping_add(b ^ (c ^ d)),
                _ => sum.wrapping_add(c ^ (b | !d)),
            };
            (a, b, c, d) = (d, sum.rotate_left(rotation).wrapping_add(b), b, c);
        }
    }
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_test_suite_of_rfc_1321() {
        for (text, digest) in [
            ("", 0xd41d_8cd9_8f00_b204_e980_0998_ecf8_427e),
            ("abc", 0x9001_5098_3cd2_4fb0_d696_3f7d_28e1_7f72),
            ("message digest", 0xf96b_697d_7cb7_938d_525a_2f31_aaf1_61d0),
            (
                "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789",
                0xd174_ab98_d277_d9f5_a561_1c2c_9f41_9d9f,
            ),
            ("1234567890".repeat(8).as_str(), 0x57ed_f4a2_2be3_c955_ac49_da2e_2107_b67a),
        ] {
            let mut md5 = Md5Hasher::new();
            md5.update(text.as_bytes());
            assert_eq!(u128::from_be_bytes(md5.finish()), digest, "{text}");
        }
    }
}
