//! A user's own sessions.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, SessionStat};
use ringmaster_domain::{Command, command};
use ringmaster_protocol::problem::Code;

/// The maximum age of a login that counts as recent.
const RECENT_LOGIN_MS: u64 = 15 * 60 * 1000;

/// The sessions to end.
#[derive(Clone, Copy, Debug)]
pub enum SessionSelector {
    One([u8; 16]),
    /// All except the current session.
    Others,
    All,
}

impl Caller {
    /// The caller's sessions, and the id of the current one.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn sessions(&self) -> ApiResult<(Vec<SessionStat>, [u8; 16])> {
        let min_time = self.node().handle().cluster_time();
        self.read_with_session(move |store, session| {
            Ok((query::sessions(store, session.user, min_time)?, session.mark))
        })
        .await
    }

    /// Ends the selected sessions of the caller.
    ///
    /// # Errors
    /// When there is no such session.
    pub async fn end_sessions(&self, which: SessionSelector) -> ApiResult<()> {
        let node = self.node();
        let command = match which {
            SessionSelector::One(mark) => {
                let min_time = node.handle().cluster_time();
                let found = self.read_with_session(move |store, session| {
                    query::session_by_id(store, session.user, &mark, min_time)
                });
                let found = found.await?;
                Command::CloseSession(command::CloseSession { token_hash: found.ok_or_else(no_session)? })
            }
            SessionSelector::Others | SessionSelector::All => {
                let session = self.session().await?;
                let keep = matches!(which, SessionSelector::Others).then_some(session.token_hash);
                Command::EndSessions(command::EndSessions { user: session.user, keep })
            }
        };
        self.change(|_| command).await.map(drop)
    }

    /// Guards changes that grant permanent access, since a stolen session is rarely fresh.
    ///
    /// # Errors
    /// When the session was opened more than a quarter of an hour ago.
    pub(super) async fn require_recent_login(&self) -> ApiResult<()> {
        let opened = self.read_with_session(|store, session| query::opened_at(store, &session.token_hash)).await?;
        let since = opened.map_or(u64::MAX, |at| self.node().clock.agreed_ms().saturating_sub(at.0));
        if since > RECENT_LOGIN_MS {
            let detail = "this action requires a login within the last 15 minutes: log out, log in again, and retry";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        Ok(())
    }

    /// Sets whether shares from unfamiliar users need the caller's acceptance.
    ///
    /// # Errors
    /// When the caller uses an access key.
    pub async fn set_asks_first(&self, asks_first: bool) -> ApiResult<()> {
        self.change(|user| command::SetAsksFirst { user, asks_first }.into()).await.map(drop)
    }

    /// Ends the current session.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn log_out(&self) -> ApiResult<()> {
        let token_hash = self.session().await?.token_hash;
        self.change(|_| command::CloseSession { token_hash }.into()).await.map(drop)
    }
}

pub fn no_session() -> ApiError {
    ApiError::new(Code::NotFound, "you have no such session: check the list of your sessions")
}
