//! A user's credentials: sessions and access keys.

use super::StateChange;
use crate::rows::SessionRow;
use crate::rule_error::{RuleError, require};
use crate::{Fault, Outcome, RejectionKind, Sha256, UserId, rules, tables};

/// Maximum sessions ended per command. It exceeds the per-user limit, because older state may hold more.
const BATCH: usize = 2 * rules::MAX_SESSIONS;

/// The user, token and client of a new session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionLogin<'a> {
    pub(crate) user: UserId,
    /// SHA-256 of the token, which is fresh for each login.
    pub(crate) token_hash: Sha256,
    pub(crate) from: &'a str,
    pub(crate) agent: &'a str,
}

impl StateChange<'_> {
    /// Returns the session that an earlier attempt at this login opened, in case its response was lost.
    pub(crate) fn existing_session(&self, login: SessionLogin<'_>) -> Result<Option<Outcome>, RuleError> {
        let Some(token) = tables::token(self.store, &login.token_hash)? else { return Ok(None) };
        require(token.user == login.user, RejectionKind::StaleState, "this token is already in use: log in again")?;
        Ok(Some(Outcome::Session { expires_at: token.wall_expires_at }))
    }

    /// Opens a session for an authenticated user.
    pub(crate) fn open_session(&mut self, login: SessionLogin<'_>) -> Result<Outcome, RuleError> {
        self.evict_idle_sessions(login.user)?;
        let ttl_ms = self.policy.session_ttl_ms;
        let token = SessionRow {
            user: login.user,
            expires_at: self.now.plus_ms(ttl_ms),
            wall_expires_at: self.wall_in(ttl_ms),
            wall_created_at: self.wall,
            seen_at: self.now,
            wall_seen_at: self.wall,
            from: login.from.to_owned(),
            agent: login.agent.to_owned(),
        };
        tables::put_token(self.store, &login.token_hash, &token)?;
        Ok(Outcome::Session { expires_at: token.wall_expires_at })
    }

    /// Ends all sessions of a user except `keep`.
    pub(crate) fn end_sessions(&mut self, user: UserId, keep: Option<&Sha256>) -> Result<(), Fault> {
        for hash in tables::sessions_of(self.store, user, &[], BATCH)? {
            if Some(&hash) != keep {
                self.end_session(&hash)?;
            }
        }
        Ok(())
    }

    /// Ends the least recently used sessions until a new one fits within the limit.
    fn evict_idle_sessions(&mut self, user: UserId) -> Result<(), Fault> {
        let open = tables::sessions_of(self.store, user, &[], BATCH)?;
        let Some(excess) = (open.len() + 1).checked_sub(rules::MAX_SESSIONS).filter(|excess| *excess > 0) else {
            return Ok(());
        };
        let mut idle = Vec::with_capacity(open.len());
        for hash in open {
            let seen_at = tables::token(self.store, &hash)?.map(|token| token.seen_at);
            idle.push((seen_at, hash));
        }
        idle.sort_unstable_by_key(|(seen_at, hash)| (*seen_at, hash.0));
        for (_, hash) in idle.iter().take(excess) {
            self.end_session(hash)?;
        }
        Ok(())
    }

    /// Ends all sessions and access keys of a user.
    pub(crate) fn end_access(&mut self, user: UserId) -> Result<(), Fault> {
        self.end_sessions(user, None)?;
        for key in tables::keys_of(self.store, user, rules::MAX_KEYS)? {
            if let Some(row) = tables::access_key(self.store, key)? {
                tables::delete_access_key(self.store, key, &row)?;
            }
        }
        Ok(())
    }

    fn end_session(&mut self, hash: &Sha256) -> Result<(), Fault> {
        match tables::token(self.store, hash)? {
            Some(token) => tables::delete_token(self.store, hash, &token),
            None => Ok(()),
        }
    }
}
