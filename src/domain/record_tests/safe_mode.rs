//! Safe mode and the quarantine of orphans.

use super::*;
use crate::safe_mode::{OrphanCount, SafeModeEvidence, SafeModeReason, SafeModeTrigger, SentPosition, SentPositions};

pub(super) fn records(golden: &mut GoldenRecords) {
    let (server_id, reason, since) = (ServerId(1), SafeModeReason::TooManyOrphans, ClusterTime(2));
    golden.add(
        "row.garbage.orphan",
        &GarbageRow { since, deleted_at: None, orphan_bytes: Some(0), replaced: None, needs_confirmation: false },
    );
    golden.add("row.safe_mode.cause", &SafeModeTrigger { reason, detail: "why".to_owned() });
    let orphans = vec![OrphanCount { server_id, since, copies: 3, bytes: 4 }];
    golden.add(
        "row.safe_mode.evidence",
        &SafeModeEvidence { era: 5, highest_era_seen: 6, orphans, accepted_at: ClusterTime(7), confirmed_at: None },
    );
    golden.add(
        "row.safe_mode.evidence.confirmed",
        &SafeModeEvidence { confirmed_at: Some(since), ..SafeModeEvidence::default() },
    );
    golden.add(
        "row.garbage.unconfirmed",
        &GarbageRow { since, deleted_at: None, orphan_bytes: Some(0), replaced: None, needs_confirmation: true },
    );
    golden.add("row.policy.growing", &Policy { raises_copies: true, raises_min_copies: true, ..Policy::default() });
    golden.add(
        "row.directory.stays",
        &Entry { stays: true, ..entry(EntryKind::Directory(SubtreeSpan { components: 2, bytes: 30 })) },
    );
    let positions = vec![SentPosition { server_id, era: 2, index: 3 }];
    golden.add("row.safe_mode.sent_positions", &SentPositions { positions });
    let replaced = Some(crate::rows::ReplacedMarker { file_id: Some(FileId(3)), until: ClusterTime(4) });
    golden.add(
        "row.garbage.replaced",
        &GarbageRow { since, deleted_at: None, orphan_bytes: None, replaced, needs_confirmation: false },
    );
    golden.command("note_positions", command::NotePositions { era: 2, index: 3, servers: vec![server_id] }.into());
    golden.command("note_backup", command::NoteBackup {}.into());
    golden.command("check_state", command::CheckState {}.into());
    let enter = command::SetSafeMode { admin: Some(UserId(1)), ..command::SetSafeMode::on(reason, "why") };
    golden.command("set_safe_mode", enter.into());
    golden.command("leave_safe_mode", command::LeaveSafeMode { admin: UserId(1), accepted: vec![reason] }.into());
    let rewind = command::ReportRewind { server_id, era: 1, index: 2, seen_era: 3, seen_index: 4 };
    golden.command("report_rewind", rewind.into());
    let orphans = vec![command::OrphanCopy { blob_id: BlobId(2), copy_id: CopyId(3), size: 4 }];
    golden.command("quarantine", command::Quarantine { server_id, orphans, needs_confirmation: false }.into());
}
