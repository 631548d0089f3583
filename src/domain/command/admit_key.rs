use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{MemberKey, UsedToken};
use crate::rule_error::{RuleError, reject, require};
use crate::tables::{self, MAX_MEMBER_KEYS};
use crate::{Outcome, PublicKey, RejectionKind, ServerUuid, TokenId};

/// Maximum unexpired join tokens that one file server may have used.
const MAX_TOKENS: usize = 16;
/// Maximum remaining lifetime of a join token.
const MAX_TTL_MS: u64 = 366 * 24 * 3600 * 1000;

record! {
    /// Registers a file server's key with a join token. The first server and key that present the token consume it.
    /// Only the same pair may present it again, in case the response was lost.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AdmitKey as "admission of a key" {
        pub token: TokenId = 1,
        /// The token's remaining lifetime.
        pub ttl_ms: u64 = 2,
        pub uuid: ServerUuid = 3,
        pub key: PublicKey = 4,
        /// Whether the token was issued to replace this server's key.
        pub replaces: bool = 5,
    }
}

impl CommandHandler for AdmitKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = (1..=MAX_TTL_MS).contains(&self.ttl_ms);
        require(
            bounded,
            RejectionKind::InvalidRequest,
            "a join token can be valid for at most one year: create another one",
        )?;
        let mut existing = None;
        let rows = tables::member_keys(change.store)?;
        let count = rows.len();
        for (uuid, mut row) in rows {
            row.used.retain(|used| used.ends_at > change.now);
            if row.removed && row.used.is_empty() {
                tables::delete_member_key(change.store, uuid)?;
                continue;
            }
            let is_used = row.used.iter().any(|used| used.token == self.token);
            if is_used && !row.removed && (uuid, row.key) == (self.uuid, self.key) {
                return Ok(Outcome::Done);
            }
            if is_used {
                let detail = "this join token was already used by another or a removed file server: create another one with \
                     `ringmaster join-token`";
                return Err(reject(RejectionKind::Forbidden, detail.to_owned()));
            }
            if uuid == self.uuid {
                existing = Some(row);
            }
        }
        let used = match existing {
            Some(row) if !row.removed && row.key != self.key => {
                require(
                    self.replaces,
                    RejectionKind::Forbidden,
                    "a file server with this UUID is registered with a different key: if its key is lost, create a \
                     join token with --replace UUID; if the disk is a copy of another, move its data directory aside",
                )?;
                row.used
            }
            Some(row) => row.used,
            None if count >= MAX_MEMBER_KEYS => {
                let detail = "the cluster has reached the maximum number of file servers: remove those that are no longer in \
                     use";
                return Err(reject(RejectionKind::TooManyRequests, detail.to_owned()));
            }
            None => Vec::new(),
        };
        let mut row = MemberKey { key: self.key, used, removed: false };
        let below_limit = row.used.len() < MAX_TOKENS;
        require(
            below_limit,
            RejectionKind::TooManyRequests,
            "this file server has used too many join tokens: wait until they expire",
        )?;
        row.used.push(UsedToken { token: self.token, ends_at: change.now.plus_ms(self.ttl_ms) });
        tables::put_member_key(change.store, self.uuid, &row)?;
        Ok(Outcome::Done)
    }
}
