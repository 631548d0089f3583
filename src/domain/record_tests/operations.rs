//! Idempotency records.

use super::*;
use crate::rows::{
    IdempotencyRecord, StoredContentDetails, StoredResult, StoredResultContent, StoredResultEntry,
    StoredResultLocation, StoredResultLock,
};

pub(super) fn add(golden: &mut GoldenRecords) {
    let done = |stored| IdempotencyRecord { fingerprint: digest(2), expires_at: ClusterTime(5), kept: stored };
    golden.add("row.operation", &done(StoredResult::Whole(Ok(Outcome::Done))));
    let created = StoredResultEntry {
        file_id: FileId(12),
        access: AccessLevel::Owner,
        created_at: WallTime(1),
        modified_at: None,
        place: None,
        content: None,
        lock: None,
    };
    golden.add("row.operation.made", &done(StoredResult::Entry(Box::new(created.clone()))));
    let changed = StoredResultEntry {
        modified_at: Some(WallTime(2)),
        place: Some(StoredResultLocation { owner: UserId(1), path: path("/docs/plan") }),
        content: Some(StoredResultContent {
            version: Version(3),
            content_id: ContentId(5),
            servers: vec![ServerId(1), ServerId(4)],
            uncounted: vec![ServerId(4)],
            told: Some(StoredContentDetails {
                size: 77,
                sha256: Some(digest(1)),
                content_type: "text/plain".to_owned(),
                attributes: None,
            }),
            extents: None,
        }),
        lock: Some(StoredResultLock { fence: Fence(8), expires_at: WallTime(3) }),
        ..created
    };
    golden.add("row.operation.changed", &done(StoredResult::Entry(Box::new(changed))));
    golden.add(
        "operation.own",
        &Operation {
            user: UserId(1),
            id: "n:0".to_owned(),
            fingerprint: digest(3),
            from: String::new(),
            shown: Vec::new(),
            until: Some(ClusterTime(600_000)),
            keeps_parents: false,
        },
    );
    let (kind, detail) = (RejectionKind::OutcomeUnknown, "why".to_owned());
    golden.result("rejected.OutcomeUnknown", Err(Rejection { kind, detail }));
}
