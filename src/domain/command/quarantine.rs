use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{GarbageRow, Server};
use crate::rule_error::{RuleError, require};
use crate::safe_mode::{self, OrphanCount, SafeModeReason};
use crate::terms::MAX_COPIES_LISTED;
use crate::{BlobId, CopyId, Fault, Outcome, RejectionKind, ServerId, tables};
use ringmaster_types::simulation::tuned;

const WINDOW_MS: u64 = 24 * 60 * 60 * 1000;
/// Within [`WINDOW_MS`], a server's orphans may amount to its copies or bytes divided by this number.
const ORPHAN_DIVISOR: u64 = 100;
/// Tolerated on any server: a directory node that crashes leaves one orphan for each upload in flight.
const TOLERATED_COPIES: u64 = 64;
/// Sixteen extents of the default size.
const TOLERATED_BYTES: u64 = 1 << 30;

record! {
    /// An unreferenced copy that an inventory has found.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OrphanCopy as "orphan" {
        pub blob_id: BlobId = 1,
        pub copy_id: CopyId = 2,
        pub size: u64 = 3,
    }
}

record! {
    /// Marks copies of unreferenced blobs as garbage that is retained for the policy's quarantine period. Too many of
    /// them suggest that the index has lost records, and turn safe mode on.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Quarantine as "quarantine of orphans" {
        pub server_id: ServerId = 1,
        /// 1 to `MAX_COPIES_LISTED`.
        pub orphans: Vec<OrphanCopy> = 2,
        /// Keeps the orphans until an admin confirms the index. It is set if the proposing node has not run
        /// continuously since they were stored, so that they may stem from an unnoticed rollback.
        pub needs_confirmation: bool = 3 since Schema::THIRD,
    }
}

impl CommandHandler for Quarantine {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = (1..=MAX_COPIES_LISTED).contains(&self.orphans.len());
        require(bounded, RejectionKind::InvalidRequest, "the command lists no orphans, or too many")?;
        let Some(server) = tables::server(change.store, self.server_id)? else {
            return Ok(Outcome::Progress { rows: 0, more: false });
        };
        let servers = tables::servers(change.store)?;
        let (mut rows, mut bytes) = (0, 0_u64);
        for &OrphanCopy { blob_id, copy_id, size } in &self.orphans {
            let listed = tables::garbage(change.store, self.server_id, blob_id, copy_id)?.is_some();
            if !listed && tables::extent_of_blob(change.store, &servers, blob_id)?.is_none() {
                let row = GarbageRow {
                    since: change.now,
                    deleted_at: None,
                    orphan_bytes: Some(size),
                    replaced: None,
                    needs_confirmation: self.needs_confirmation,
                };
                tables::put_garbage(change.store, self.server_id, blob_id, copy_id, &row)?;
                rows += 1;
                bytes = bytes.saturating_add(size);
            }
        }
        if rows > 0 {
            count(change, &server, rows.into(), bytes)?;
        }
        Ok(Outcome::Progress { rows, more: false })
    }
}

/// Adds new orphans to the server's count, and turns safe mode on if they are too many.
fn count(change: &mut StateChange<'_>, server: &Server, copies: u64, bytes: u64) -> Result<(), Fault> {
    let (server_id, now) = (server.server_id, change.now);
    let mut evidence = safe_mode::evidence(change.store)?;
    evidence.orphans.retain(|count| count.since.plus_ms(WINDOW_MS) > now);
    let earlier = evidence.orphans.iter().position(|count| count.server_id == server_id);
    let mut count = match earlier {
        Some(position) => evidence.orphans.remove(position),
        None => OrphanCount { server_id, since: now, copies: 0, bytes: 0 },
    };
    count.copies = count.copies.saturating_add(copies);
    count.bytes = count.bytes.saturating_add(bytes);
    evidence.orphans.push(count);
    safe_mode::put_evidence(change.store, &evidence)?;

    let expected = server.expected_tally();
    let tolerated = tuned("tolerated orphans", TOLERATED_COPIES, 2..=32);
    if count.copies > tolerated.max(expected.total() / ORPHAN_DIVISOR)
        || count.bytes > TOLERATED_BYTES.max(expected.bytes / ORPHAN_DIVISOR)
    {
        let detail = format!(
            "file server {server_id} holds at least {} copies ({} bytes) that belong to no file in the index",
            count.copies, count.bytes
        );
        safe_mode::enter(change.store, SafeModeReason::TooManyOrphans, &detail)?;
    }
    Ok(())
}
