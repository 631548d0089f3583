//! Holds and restores.

use super::*;

pub(super) fn records(golden: &mut GoldenRecords) {
    let (hold_id, backup) = (HoldId(1 << 100), digest(5));
    golden.command("hold", Command::Hold(command::Hold { hold_id, ttl_ms: 60_000, renew: false }));
    golden.command("hold.renew", Command::Hold(command::Hold { hold_id, ttl_ms: 60_000, renew: true }));
    golden.command("release", Command::Release(command::Release { hold_id }));
    let row = RestoredRow { table: Table::Users, key: vec![1, 2], value: vec![3] };
    golden.command("restore", Command::Restore(command::Restore { backup, rows: vec![row], taken_at: ClusterTime(5) }));
    golden.command(
        "restore_content",
        Command::RestoreContent(command::RestoreContent {
            backup,
            content_id: ContentId(6),
            row: vec![1, 4],
            content: new_content(),
        }),
    );
    golden.command("recount", Command::Recount(command::Recount { server_id: ServerId(1) }));
    golden.command(
        "restore_done",
        Command::RestoreDone(command::RestoreDone {
            backup,
            entries: 1,
            users: 2,
            grants: 3,
            contents: 4,
            versions: 5,
            trash: 6,
            retentions: 0,
            properties: 0,
            keys: 0,
            groups: 0,
        }),
    );
}
