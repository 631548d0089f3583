//! The latency and the fault rates of the network.

use fastrand::Rng;

/// Fractions are probabilities for each head of a request or response, and for each later piece of a body. The default
/// is a perfect network without latency.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct NetworkConditions {
    /// The message takes up to `latency_ms`.
    pub delayed: f64,
    pub latency_ms: u64,
    /// The connection goes silent, until TCP gives up.
    pub lost: f64,
    /// The connection breaks at once.
    pub reset: f64,
    /// The message takes up to `late_ms`, and arrives even if its sender has given up or died.
    pub late: f64,
    pub late_ms: u64,
    /// A small, complete request of a server arrives twice.
    pub duplicated: f64,
    /// A piece of a body is cut in two, and each half is delayed or lost independently.
    pub split: f64,
}

impl NetworkConditions {
    /// A random subset of the faults, at random rates.
    pub(crate) fn random(random: &mut Rng) -> Self {
        let mut pick = |choices: &[f64]| choices[random.usize(..choices.len())];
        const RATES: &[f64] = &[0.0, 0.0, 0.0, 0.002, 0.01, 0.04];
        Self {
            delayed: pick(&[0.0, 0.0, 0.1, 0.5, 1.0]),
            latency_ms: pick(&[1.0, 2.0, 5.0, 20.0]) as u64,
            lost: pick(RATES),
            reset: pick(RATES),
            late: pick(RATES),
            late_ms: pick(&[100.0, 1000.0, 5000.0, 20_000.0]) as u64,
            duplicated: pick(&[0.0, 0.0, 0.01, 0.1]),
            split: pick(&[0.0, 0.0, 0.05, 0.4]),
        }
    }

    /// Keeps only latency and splitting, which a healthy network has too.
    pub(crate) fn without_faults(self) -> Self {
        Self { delayed: self.delayed, latency_ms: self.latency_ms, split: self.split, ..Self::default() }
    }
}
