//! Times as s3s has them.

use s3s::dto::{Timestamp, TimestampFormat};

use ringmaster_domain::WallTime;

pub(super) fn stamp(at: WallTime) -> Timestamp {
    let text = format!("{}.{:03}", at.0 / 1000, at.0 % 1000);
    Timestamp::parse(TimestampFormat::EpochSeconds, &text).unwrap_or_default()
}

/// Since the Unix epoch.
pub(super) fn seconds(stamp: &Timestamp) -> i64 {
    let mut text = Vec::new();
    let written = stamp.format(TimestampFormat::EpochSeconds, &mut text);
    let text = String::from_utf8(text).unwrap_or_default();
    let whole = text.split('.').next().unwrap_or_default();
    written.ok().and_then(|()| whole.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_milliseconds_on_the_way_out() {
        let at = stamp(WallTime(1_577_836_800_042));
        let mut text = Vec::new();
        at.format(TimestampFormat::DateTime, &mut text).expect("it is written");
        assert_eq!(text, b"2020-01-01T00:00:00.042Z");
        assert_eq!(seconds(&at), 1_577_836_800);
    }
}
