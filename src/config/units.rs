//! The grammars of sizes and durations, shared by configuration files, the environment and the command line.

use std::time::Duration;

use humantime_serde::re::humantime::{self, DurationError};

/// Enough to name every byte of an exabyte, and few enough for the arithmetic to fit into 128 bits.
const MAX_DECIMALS: usize = 18;

/// Parses a size in bytes: a number, with an optional fraction, and an optional unit in any case.
///
/// `kB`, `MB`, … `EB` are powers of 1,000. `KiB`, `Ki` and `K`, and so on, are powers of 1,024. The result is rounded
/// down.
///
/// # Errors
/// A sentence with the cause, also for a number whose separator is ambiguous (`1,5GB`, `1.500GB`).
pub fn parse_size(text: &str) -> Result<u64, String> {
    let invalid =
        |why: &str| format!("\"{text}\" {why}; write a size as \"1.5GB\", \"10GiB\", \"10G\" or a number of bytes");
    let too_large = || invalid("is too large");
    let trimmed = text.trim();
    let end = trimmed.find(|char: char| !char.is_ascii_digit() && char != '.').unwrap_or(trimmed.len());
    let (number, unit) = trimmed.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if !number.ends_with(|char: char| char.is_ascii_digit()) || fraction.contains('.') {
        return Err(invalid("does not start with a number"));
    }
    if unit.starts_with(',') {
        return Err(invalid("is ambiguous: a comma separates either decimals or thousands"));
    }
    if fraction.len() == 3 && (1..=3).contains(&whole.len()) && !whole.starts_with('0') {
        return Err(invalid(&format!(
            "is ambiguous: the point may separate decimals ({number}0) or thousands ({whole}{fraction})"
        )));
    }
    let unit = size_unit(unit.trim()).ok_or_else(|| invalid("has an unknown unit"))?;
    if !fraction.is_empty() && unit == 1 {
        return Err(invalid("has a fraction, but no unit larger than a byte"));
    }
    if fraction.len() > MAX_DECIMALS {
        return Err(invalid("has too many decimals"));
    }
    let digits: u128 = format!("{whole}{fraction}").parse().map_err(|_| too_large())?;
    let bytes = digits.checked_mul(unit).ok_or_else(too_large)? / 10_u128.pow(fraction.len() as u32);
    // Do not round down to zero, which often means "no limit".
    if bytes == 0 && digits > 0 {
        return Err(invalid("is less than one byte"));
    }
    u64::try_from(bytes).map_err(|_| too_large())
}

fn size_unit(unit: &str) -> Option<u128> {
    let unit = unit.to_ascii_lowercase();
    if matches!(unit.as_str(), "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    let (power, rest) =
        "kmgtpe".chars().zip(1_u32..).find_map(|(prefix, power)| Some((power, unit.strip_prefix(prefix)?)))?;
    match rest {
        "b" => Some(1000_u128.pow(power)),
        "" | "i" | "ib" => Some(1024_u128.pow(power)),
        _ => None,
    }
}

/// Parses a duration: one or more numbers, each with a unit, as in `90s`, `1.5h` or `2 days 12h`.
///
/// Units may be in any case, except that `m` is minutes and `M` is months.
///
/// # Errors
/// A sentence with the cause, also for an `M` among other capitals (`1H30M`), where it may mean either.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid =
        |why: &str| format!("\"{text}\" {why}; write a duration as \"500ms\", \"15m\", \"1.5h\" or \"7days\"");
    let trimmed = text.trim();
    let parsed = match humantime::parse_duration(trimmed) {
        Err(DurationError::UnknownUnit { unit, .. }) if unit.contains(char::is_uppercase) => {
            if has_capital_m(trimmed) {
                return Err(invalid("is ambiguous: M may mean minutes (min) or months (months)"));
            }
            humantime::parse_duration(&trimmed.to_ascii_lowercase())
        }
        parsed => parsed,
    };
    parsed.map_err(|error| match error {
        DurationError::UnknownUnit { unit, .. } if unit.is_empty() => invalid("has a number without a unit"),
        _ if trimmed.contains(',') => invalid("is ambiguous: a comma separates either decimals or thousands"),
        error => invalid(&format!("is not a duration ({error})")),
    })
}

/// Whether a duration uses the unit `M`, which means months and is easily mistaken for minutes.
pub fn has_capital_m(duration: &str) -> bool {
    duration.split(|char: char| !char.is_alphabetic()).any(|unit| unit == "M")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sizes() {
        for (text, bytes) in [
            ("0", 0),
            ("17", 17),
            ("3b", 3),
            ("12 bytes", 12),
            ("2kB", 2000),
            ("10gb", 10_000_000_000),
            ("1.5GB", 1_500_000_000),
            ("1.5G", 3 << 29),
            ("10g", 10 << 30),
            ("10Gi", 10 << 30),
            (" 10\u{a0}GiB ", 10 << 30),
            (".5TiB", 1 << 39),
            ("0.125K", 128),
            ("1.1K", 1126),
            ("1.1250kB", 1125),
            ("2P", 2 << 50),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn names_the_cause_of_a_bad_size() {
        for (text, cause) in [
            ("", "number"),
            ("GiB", "number"),
            ("-1", "number"),
            ("1.GB", "number"),
            ("1.000.000", "number"),
            ("1,5GB", "ambiguous"),
            ("1.500GB", "ambiguous"),
            ("1.5", "fraction"),
            ("1 parsec", "unknown unit"),
            ("1e9", "unknown unit"),
            ("0.0001K", "less than one byte"),
            ("99999999TiB", "too large"),
            ("99999999999999999999", "too large"),
            ("0.0000000000000000000000000000000000000001E", "decimals"),
        ] {
            let error = parse_size(text).expect_err(text);
            assert!(error.split("; write").next().is_some_and(|why| why.contains(cause)), "{error}");
        }
    }

    #[test]
    fn parses_durations() {
        for (text, seconds) in
            [("0", 0), ("30S", 30), ("5m", 300), ("1H", 3600), ("1.5h", 5400), ("1H30m", 5400), (" 2 Days ", 172_800)]
        {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("5M"), parse_duration("5months"));
        for (text, cause) in [("30", "without a unit"), ("1H30M", "ambiguous"), ("1,5h", "comma"), ("", "empty")] {
            assert!(parse_duration(text).expect_err(text).contains(cause), "{text}");
        }
    }
}
