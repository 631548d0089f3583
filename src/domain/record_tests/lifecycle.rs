//! Lifecycle rules and their scan.

use super::*;
use crate::attributes::NamedText;
use crate::rows::{
    BucketDocument, ClockSteps, ExpiredItem, Lifecycle, LifecycleCursor, LifecycleDay, LifecycleRule,
    LifecycleScanPosition, ScanLevel,
};

pub(super) fn records(golden: &mut GoldenRecords) {
    let rule = LifecycleRule {
        id: "logs".to_owned(),
        enabled: true,
        prefix: Some(String::new()),
        bare_prefix: true,
        tags: vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }],
        larger_than: Some(0),
        smaller_than: Some(7),
        expire_days: Some(8),
        expire_date: Some(WallTime(86_400_000)),
        expire_markers: Some(false),
        noncurrent_days: Some(11),
        newer_noncurrent: Some(12),
        abort_upload_days: Some(13),
    };
    golden.add("row.lifecycle", &BucketDocument::Lifecycle(Lifecycle { rules: vec![rule], ..Default::default() }));
    let varying = Lifecycle { rules: Vec::new(), transition_minimum_varies: true };
    golden.add("row.lifecycle.transition_minimum", &BucketDocument::Lifecycle(varying));

    let (bucket, file_id, version, successor) = (FileId(3), FileId(12), Version(4), Version(6));
    let cursor = LifecycleCursor {
        levels: vec![ScanLevel { directory: bucket, from: b"name".to_vec() }],
        within: Some(LifecycleScanPosition { file_id, below: version, successor }),
        upload: b"upload".to_vec(),
    };
    golden.add("row.lifecycle_cursor", &cursor);
    let mut steps = ClockSteps::default();
    steps.note(ClusterTime(5), WallTime(1_800_000_000_000));
    golden.add("row.clock_steps", &steps);

    let due = vec![
        ExpiredItem::Current { file_id, version },
        ExpiredItem::Noncurrent { file_id, version, successor },
        ExpiredItem::Folder { file_id },
        ExpiredItem::Upload { user: UserId(1), upload_id: ContentId(6) },
    ];
    let step = command::ApplyLifecycle { bucket, revision: 9, day: LifecycleDay::REAL, due, next: Some(cursor) };
    golden.command("apply_lifecycle", step.into());
    golden.command("note_clock", command::NoteClock {}.into());
}
