//! Benchmark sizes from the environment.

/// The environment variable `name` as a number, or `default` if it is unset or invalid.
pub(crate) fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}
