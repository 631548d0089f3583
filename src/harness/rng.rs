//! Random choices that differ between runs, but are reproducible from a seed.

/// xorshift (Marsaglia, "Xorshift RNGs", Journal of Statistical Software 2003).
pub struct TestRng(u64);

impl TestRng {
    pub fn new(seed: u64) -> Self {
        // Mix the seed so that similar seeds diverge. A state of zero would stay zero.
        let mixed = (seed ^ seed >> 30).wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Self((mixed ^ mixed >> 27).max(1))
    }

    /// Takes the seed from `RINGMASTER_TEST_SEED`, or else the process id, and prints it. `salt` names the generator's
    /// purpose and distinguishes the generators of one run.
    pub fn for_this_run(salt: &str) -> Self {
        let seed = match std::env::var("RINGMASTER_TEST_SEED") {
            Ok(given) => given.parse().unwrap_or_else(|_| panic!("RINGMASTER_TEST_SEED is a number, not {given:?}")),
            Err(_) => u64::from(std::process::id()),
        };
        println!("RINGMASTER_TEST_SEED={seed} for {salt}");
        Self::new(salt.bytes().fold(seed, |mixed, byte| mixed.rotate_left(8) ^ u64::from(byte)))
    }

    /// A number in `0..bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }
    /// An index in `0..len`.
    pub fn pick(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }
}
