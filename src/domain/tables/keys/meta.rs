//! The keys of the table `Meta`, which holds the cluster's counters, cursors and flags. Keys that start with `raft.`
//! belong to the `consensus` crate.

pub(crate) const CLUSTER: &[u8] = b"cluster";
pub(crate) const CLUSTER_TIME: &[u8] = b"cluster_time";
pub(crate) const SCHEMA: &[u8] = b"schema_version";
pub(crate) const NEXT_FILE_ID: &[u8] = b"next_file_id";
pub(crate) const NEXT_USER_ID: &[u8] = b"next_user_id";
pub(crate) const NEXT_SERVER_ID: &[u8] = b"next_server_id";
/// The generation counter, as set by the latest disaster recovery. From schema 2 on.
pub(crate) const GENERATION: &[u8] = b"generation";
/// The last fencing number that was issued for a lock.
pub(crate) const FENCE: &[u8] = b"fence";
/// The last processed key of `Expiries`, for each class.
pub(crate) const LOCKS_EXPIRED_THROUGH: &[u8] = b"expired_through.locks";
pub(crate) const HOLDS_EXPIRED_THROUGH: &[u8] = b"expired_through.holds";
pub(crate) const SESSIONS_EXPIRED_THROUGH: &[u8] = b"expired_through.sessions";
pub(crate) const OPERATIONS_EXPIRED_THROUGH: &[u8] = b"expired_through.operations";
pub(crate) const RETRIES_EXPIRED_THROUGH: &[u8] = b"expired_through.retries";
pub(crate) const GARBAGE_EXPIRED_THROUGH: &[u8] = b"expired_through.garbage";
pub(crate) const VERSIONS_EXPIRED_THROUGH: &[u8] = b"expired_through.versions";
pub(crate) const TRASH_EXPIRED_THROUGH: &[u8] = b"expired_through.trash";
pub(crate) const UPLOADS_EXPIRED_THROUGH: &[u8] = b"expired_through.uploads";
pub(crate) const PINS_EXPIRED_THROUGH: &[u8] = b"expired_through.pins";
pub(crate) const INVITES_EXPIRED_THROUGH: &[u8] = b"expired_through.invites";
pub(crate) const KEYS_EXPIRED_THROUGH: &[u8] = b"expired_through.keys";
pub(crate) const ACCOUNTS_EXPIRED_THROUGH: &[u8] = b"expired_through.accounts";
pub(crate) const LEASES_EXPIRED_THROUGH: &[u8] = b"expired_through.leases";
pub(crate) const DRAFTS_EXPIRED_THROUGH: &[u8] = b"expired_through.drafts";
pub(crate) const FEEDS_EXPIRED_THROUGH: &[u8] = b"expired_through.feeds";
/// The state of the audit log.
pub(crate) const AUDIT: &[u8] = b"audit";
/// Incremented whenever copies may have become invalid.
pub(crate) const LOSSES: &[u8] = b"losses";
/// The key in `Names` up to which the `Reap` command has removed permanently deleted entries.
pub(crate) const REAPED_THROUGH: &[u8] = b"reaped_through";
/// A lower bound of the keys in `Dead`.
pub(crate) const DEAD_FROM: &[u8] = b"dead_from";
/// When a repair was last queued.
pub(crate) const NEWEST_REPAIR: &[u8] = b"newest_repair";
/// How many file servers can take new files.
pub(crate) const ELIGIBLE: &[u8] = b"eligible_servers";
/// The source and progress of a restore.
pub(crate) const RESTORE: &[u8] = b"restore";
pub(crate) const DATA_KEY: &[u8] = b"data_key";
/// Present while the cluster secret is being rotated.
pub(crate) const ROTATION: &[u8] = b"rotation";
/// Present while safe mode is on.
pub(crate) const SAFE_MODE: &[u8] = b"safe_mode";
/// The evidence that can turn safe mode on, and how much of it an operator has accepted.
pub(crate) const EVIDENCE: &[u8] = b"safe_mode.evidence";
/// The highest log position that each file server may have been sent. From schema 3 on.
pub(crate) const SENT_POSITIONS: &[u8] = b"safe_mode.sent_positions";
/// The value from which id allocation resumed after the latest recovery, restore or rollback. From schema 3 on.
pub(crate) const ID_FLOOR: &[u8] = b"id_floor";
/// When a backup last read the index. From schema 3 on.
pub(crate) const LAST_BACKUP: &[u8] = b"last_backup";
