//! Accounts, sessions and idempotency records.

use super::cursor::{CursorKind, PageCursor};
use super::{LoginSession, MAX_PAGE, QueryResult, UsageStat};
use crate::record::Record;
use crate::rows::{IdempotencyRecord, Invite, OidcIdentity, SessionRow, User};
use crate::rule_error::{RuleError, split_rejection};
use crate::tables::keys;
use crate::terms::{Policy, SignupAdmission};
use crate::{
    ClusterTime, Command, CommandResult, Fault, ReadStore, Sha256, Table, UserId, WallTime, idempotency, rules, tables,
};

/// An account as its admin sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserStat {
    pub user_id: UserId,
    pub username: String,
    pub admin: bool,
    pub created_at: WallTime,
    pub usage: UsageStat,
    /// The user's own quota; `None` if the policy's default applies.
    pub max_bytes: Option<u64>,
    pub max_files: Option<u64>,
    pub disabled: bool,
    /// The name of the user who receives the files, if the account is being removed.
    pub heir: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserPage {
    /// The users in order of signup.
    pub users: Vec<UserStat>,
    pub next: Option<String>,
}

/// The session of a token, if it is still valid. `local_now` is this node's estimate of cluster time. The later of it
/// and the applied time decides, so that an isolated node stops honouring expired sessions.
///
/// # Errors
/// When the storage fails.
pub fn session(
    store: &dyn ReadStore,
    token_hash: &Sha256,
    local_now: ClusterTime,
) -> Result<Option<LoginSession>, Fault> {
    let Some(token) = tables::token(store, token_hash)? else { return Ok(None) };
    if token.expires_at <= local_now.max(tables::cluster_time(store)?) {
        return Ok(None);
    }
    Ok(tables::user(store, token.user)?.filter(|user| !user.disabled).map(|user| LoginSession {
        user: user.user_id,
        username: user.username,
        admin: user.admin,
        asks_first: user.asks_first,
        expires_at: token.expires_at,
        wall_expires_at: token.wall_expires_at,
        seen_at: token.seen_at,
        mark: session_id(token_hash),
        token_hash: *token_hash,
    }))
}

/// The prefix of a token's hash that identifies its session in listings and between nodes.
fn session_id(token_hash: &Sha256) -> [u8; 16] {
    std::array::from_fn(|at| token_hash.0[at])
}

/// The token hash of the user's session with this id, if it is still valid.
///
/// # Errors
/// When the storage fails.
pub fn session_by_id(
    store: &dyn ReadStore,
    user: UserId,
    id: &[u8; 16],
    local_now: ClusterTime,
) -> Result<Option<Sha256>, Fault> {
    for hash in tables::sessions_of(store, user, id, 1)? {
        if session(store, &hash, local_now)?.is_some() {
            return Ok(Some(hash));
        }
    }
    Ok(None)
}

/// A session as its user sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStat {
    pub mark: [u8; 16],
    pub token: SessionRow,
}

/// A user's valid sessions, most recently used first.
///
/// # Errors
/// When the storage fails.
pub fn sessions(store: &dyn ReadStore, user: UserId, local_now: ClusterTime) -> Result<Vec<SessionStat>, Fault> {
    let now = local_now.max(tables::cluster_time(store)?);
    let mut found = Vec::new();
    for hash in tables::sessions_of(store, user, &[], MAX_PAGE)? {
        if let Some(token) = tables::token(store, &hash)?.filter(|token| token.expires_at > now) {
            found.push(SessionStat { mark: session_id(&hash), token });
        }
    }
    found.sort_by_key(|session| std::cmp::Reverse((session.token.seen_at, session.token.wall_created_at.0)));
    Ok(found)
}

/// Whether `by` permits a signup now. This predicts the result of `apply`, except for the checks of the username.
///
/// # Errors
/// When the storage fails.
pub fn may_sign_up(store: &dyn ReadStore, by: &SignupAdmission, local_now: ClusterTime) -> QueryResult<()> {
    let now = local_now.max(tables::cluster_time(store)?);
    let admitted = rules::admit(store, &tables::policy(store)?, by).and_then(|()| match by {
        SignupAdmission::Invite(hash) => rules::valid_invite(store, hash, now).map(drop),
        SignupAdmission::Setup | SignupAdmission::Open => Ok(()),
    });
    split_rejection(admitted)
}

/// The pending invitations with their creators' names, earliest expiry first.
///
/// # Errors
/// When the storage fails.
pub fn invites(store: &dyn ReadStore) -> Result<Vec<(Sha256, Invite, String)>, Fault> {
    let mut found = Vec::new();
    for (hash, invite) in tables::invites(store, MAX_PAGE)? {
        let by = tables::user(store, invite.made_by)?.map(|user| user.username).unwrap_or_default();
        found.push((hash, invite, by));
    }
    found.sort_by_key(|(_, invite, _)| invite.expires_at);
    Ok(found)
}

/// # Errors
/// When the storage fails.
pub fn user_by_name(store: &dyn ReadStore, username: &str) -> Result<Option<User>, Fault> {
    match tables::user_id(store, username)? {
        Some(id) => tables::user(store, id),
        None => Ok(None),
    }
}

/// # Errors
/// When the storage fails.
pub fn user_by_id(store: &dyn ReadStore, user: UserId) -> Result<Option<User>, Fault> {
    tables::user(store, user)
}

/// The account that is linked to an external identity.
///
/// # Errors
/// When the storage fails.
pub fn user_by_identity(store: &dyn ReadStore, identity: &OidcIdentity) -> Result<Option<User>, Fault> {
    match tables::user_id_by_identity(store, identity)? {
        Some(id) => tables::user(store, id),
        None => Ok(None),
    }
}

/// The effect that an identity provider's claims would have on an account.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimsPreview {
    /// Whether `HeedIssuer` would change anything.
    pub is_change: bool,
    /// The claimed groups of which the user would be a member.
    pub groups: Vec<String>,
    /// Claimed groups that do not exist in this cluster.
    pub unknown: Vec<String>,
    /// Claimed groups that the user cannot join, because the group or the user is at its limit.
    pub full: Vec<String>,
}

/// # Errors
/// When the storage fails.
pub fn claims_preview(
    store: &dyn ReadStore,
    user: &User,
    claims_admin: bool,
    groups: &[String],
) -> Result<ClaimsPreview, Fault> {
    let claims_preview = rules::group_changes_from_claims(store, user.user_id, groups)?;
    let is_change = claims_preview.is_change() || rules::admin_change_from_claims(user, claims_admin).is_some();
    Ok(ClaimsPreview {
        is_change,
        groups: claims_preview.member_of,
        unknown: claims_preview.unknown,
        full: claims_preview.full,
    })
}

/// When a token's session was opened, by the wall-clock time in the log.
///
/// # Errors
/// When the storage fails.
pub fn opened_at(store: &dyn ReadStore, token_hash: &Sha256) -> Result<Option<WallTime>, Fault> {
    Ok(tables::token(store, token_hash)?.map(|token| token.wall_created_at))
}

/// The idempotency record for a client-supplied key, if it still exists.
///
/// # Errors
/// When the storage fails.
pub fn operation(store: &dyn ReadStore, user: UserId, id: &str) -> Result<Option<IdempotencyRecord>, Fault> {
    tables::operation(store, user, &idempotency::record_key(store.scope().map(|scope| scope.key), id))
}

/// The result for a retry of `command` whose fingerprint matches `record`.
///
/// # Errors
/// When the storage fails.
pub fn original_result(
    store: &dyn ReadStore,
    user: UserId,
    record: &IdempotencyRecord,
    command: &Command,
) -> Result<CommandResult, Fault> {
    idempotency::original_result(store, user, record, command)
}

/// A page of all accounts, with their usage.
///
/// # Errors
/// When the storage fails.
pub fn users(store: &dyn ReadStore, cursor: Option<&str>, limit: usize) -> QueryResult<UserPage> {
    split_rejection(user_page(store, cursor, limit.clamp(1, MAX_PAGE)))
}

fn user_page(store: &dyn ReadStore, cursor: Option<&str>, limit: usize) -> Result<UserPage, RuleError> {
    let after = PageCursor::read(CursorKind::Users, cursor)?.from;
    let policy = tables::policy(store)?;
    let from = keys::user(UserId(after.saturating_add(1)));
    let rows = store.scan(Table::Users, &from, None, limit + 1)?;
    let mut page = UserPage::default();
    for (_, row) in &rows {
        if page.users.len() == limit {
            let last = page.users.last().map_or(0, |last| last.user_id.0);
            page.next = Some(PageCursor::new(CursorKind::Users, last, Vec::new()).write());
            break;
        }
        page.users.push(describe_user(store, User::from_bytes(row)?, &policy)?);
    }
    Ok(page)
}

/// One account, by its name.
///
/// # Errors
/// When the storage fails.
pub fn user_stat(store: &dyn ReadStore, username: &str) -> Result<Option<UserStat>, Fault> {
    let Some(user) = user_by_name(store, username)? else { return Ok(None) };
    describe_user(store, user, &tables::policy(store)?).map(Some)
}

fn describe_user(store: &dyn ReadStore, user: User, policy: &Policy) -> Result<UserStat, Fault> {
    let usage = tables::usage(store, user.user_id)?;
    let heir = match tables::removal(store, user.user_id)? {
        Some(removal) => Some(tables::user(store, removal.heir)?.map_or_else(String::new, |heir| heir.username)),
        None => None,
    };
    Ok(UserStat {
        user_id: user.user_id,
        username: user.username,
        admin: user.admin,
        created_at: user.created_at,
        usage: UsageStat::of(&usage, policy),
        max_bytes: usage.max_bytes,
        max_files: usage.max_files,
        disabled: user.disabled,
        heir,
    })
}
