//! Converts between wall time and s3s timestamps.

use s3s::dto::{Timestamp, TimestampFormat};

use ringmaster_domain::WallTime;

pub(super) fn timestamp(at: WallTime) -> Timestamp {
    let text = format!("{}.{:03}", at.0 / 1000, at.0 % 1000);
    Timestamp::parse(TimestampFormat::EpochSeconds, &text).unwrap_or_default()
}

/// Whole seconds since the Unix epoch.
pub(super) fn seconds(timestamp: &Timestamp) -> i64 {
    let mut text = Vec::new();
    let written = timestamp.format(TimestampFormat::EpochSeconds, &mut text);
    let text = String::from_utf8(text).unwrap_or_default();
    let whole = text.split('.').next().unwrap_or_default();
    written.ok().and_then(|()| whole.parse().ok()).unwrap_or_default()
}

/// The time in whole milliseconds, or `None` before 1970.
pub(super) fn wall_time(timestamp: &Timestamp) -> Option<WallTime> {
    let mut text = Vec::new();
    // The other formats of s3s drop the time zone.
    timestamp.format(TimestampFormat::EpochSeconds, &mut text).ok()?;
    let text = String::from_utf8(text).ok()?;
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    format!("{whole}{fraction:0<3.3}").parse().ok().map(WallTime)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_milliseconds_on_the_way_out() {
        let at = timestamp(WallTime(1_577_836_800_042));
        let mut text = Vec::new();
        at.format(TimestampFormat::DateTime, &mut text).expect("it is written");
        assert_eq!(text, b"2020-01-01T00:00:00.042Z");
        assert_eq!(seconds(&at), 1_577_836_800);
        let zoned = Timestamp::parse(TimestampFormat::DateTime, "2020-01-01T01:00:00.042999+01:00").expect("a time");
        assert_eq!(wall_time(&zoned), Some(WallTime(1_577_836_800_042)));
    }
}
