//! Tickets: signed URL parameters that replace the `Authorization` header where a client cannot send one.
//!
//! A follower puts an *upload* ticket into the `Location` of a 307 to the leader, because curl, reqwest,
//! python-requests and browsers all drop the header when the host or port changes. The ticket fixes the user, method,
//! path, query, length and some headers. It is valid for thirty seconds, plus the tolerance for the unknown clock
//! difference between the two nodes. It serves as the idempotency key of a request that has none, so reuse has no
//! further effect, and the signed query carries the digests of the body.
//!
//! A *read* ticket is for URLs that a browser fetches by itself: downloads, images, audio and video. It is valid at any
//! node, for one version of one file or the archive of one directory. It lasts as long as its session, because a video
//! may be fetched in ranges for hours.
//!
//! Its text is base64url (no padding) of
//!
//! | bytes | field |
//! |---|---|
//! | 1 | format version, 2 |
//! | 8 | user id, big-endian |
//! | 16 | id of the session that issued the ticket |
//! | 8 | session expiry, milliseconds since the Unix epoch, big-endian |
//! | 8 | ticket expiry, in the same encoding |
//! | 32 | HMAC-SHA-256 of the preceding fields and the scope |
//!
//! The MAC covers the query as its decoded pairs, in the order sent, and not as raw text: an HTTP client may re-encode
//! the `Location` (`%7E` as `~`), and the leader acts on the decoded pairs. Header values are covered verbatim, and are
//! not stored in the ticket.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::secret::ClusterSecret;
use ringmaster_types::UserId;

/// The lifetime of an upload ticket, in milliseconds.
pub const LIFETIME_MS: u64 = 30_000;
/// The tolerated clock difference between the issuing and the verifying node, in either direction. A ticket that
/// expires later than this allows is refused, because no node can have issued it.
pub const CLOCK_TOLERANCE_MS: u64 = 5 * 60 * 1000;
/// The query parameter that carries a ticket.
pub const PARAMETER: &str = "ticket";

const LABEL: &str = "ticket";
const FORMAT_VERSION: u8 = 2;
const SESSION_ID_BYTES: usize = 16;
const PAYLOAD_BYTES: usize = 1 + 8 + SESSION_ID_BYTES + 2 * 8;
const LENGTH: usize = PAYLOAD_BYTES + 32;

/// The request for which a ticket is valid. Header values are as sent, one item per header line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TicketScope<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// The query as sent. A `ticket` parameter in it is ignored.
    pub query: &'a str,
    /// `None` for a chunked body.
    pub content_length: Option<u64>,
    pub idempotency_key: Vec<&'a [u8]>,
    pub lock_token: Vec<&'a [u8]>,
    pub if_match: Vec<&'a [u8]>,
    pub if_none_match: Vec<&'a [u8]>,
}

/// The user and session that a ticket stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TicketHolder {
    pub user_id: UserId,
    /// The id of the issuing session. The node that accepts the ticket checks that the session is still valid.
    pub session: [u8; SESSION_ID_BYTES],
    /// When that session expires, in milliseconds since the Unix epoch. The ticket does not outlive it.
    pub session_ends_ms: u64,
}

/// Why a ticket is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    #[error("this request does not accept a ticket: log in and send it with an Authorization header")]
    NotAllowed,
    #[error("the ticket is not valid: repeat the request to the node that issued it")]
    Malformed,
    #[error(
        "the ticket has expired, or the clocks of the two nodes differ: request a new ticket from the node that issued \
         it; if that fails, ask an admin to check the clocks (`ringmaster cluster status`)"
    )]
    Expired,
    #[error("the ticket is for another request: send this one with an Authorization header")]
    Mismatch,
}

/// A ticket's text. `Debug` does not show it, since a ticket never reaches a log.
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket(String);

impl Ticket {
    /// Issues a ticket that lets `holder` send the request in `scope`. `now_ms` is the cluster's agreed time.
    ///
    /// # Errors
    /// When this kind of request does not accept tickets.
    pub fn mint(
        secret: &ClusterSecret,
        holder: TicketHolder,
        scope: &TicketScope<'_>,
        now_ms: u64,
    ) -> Result<Self, TicketError> {
        let expires_ms = now_ms.saturating_add(scope.lifetime_ms()?).min(holder.session_ends_ms);
        let mut bytes = Vec::with_capacity(LENGTH);
        bytes.push(FORMAT_VERSION);
        bytes.extend_from_slice(&holder.user_id.0.to_be_bytes());
        bytes.extend_from_slice(&holder.session);
        for number in [holder.session_ends_ms, expires_ms] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        let mac = scope.with_parts(&bytes, |parts| secret.mac(LABEL, parts));
        bytes.extend_from_slice(&mac);
        Ok(Self(URL_SAFE_NO_PAD.encode(bytes)))
    }

    /// Verifies a ticket and returns its holder. `now_ms` is the cluster's agreed time.
    ///
    /// # Errors
    /// When the ticket is malformed, has expired, or was issued for another request.
    pub fn verify(
        secret: &ClusterSecret,
        text: &str,
        scope: &TicketScope<'_>,
        now_ms: u64,
    ) -> Result<TicketHolder, TicketError> {
        let lifetime_ms = scope.lifetime_ms()?;
        if text.len() > LENGTH * 2 {
            return Err(TicketError::Malformed);
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| TicketError::Malformed)?;
        if bytes.len() != LENGTH || bytes[0] != FORMAT_VERSION {
            return Err(TicketError::Malformed);
        }
        let (payload, mac) = bytes.split_at(PAYLOAD_BYTES);
        if !scope.with_parts(payload, |parts| secret.verify(LABEL, parts, mac)) {
            return Err(TicketError::Mismatch);
        }
        let number =
            |at: usize| u64::from_be_bytes(payload[at..at + 8].try_into().expect("eight bytes were sliced out"));
        let (user_id, session_ends_ms, expires_ms) =
            (UserId(number(1)), number(9 + SESSION_ID_BYTES), number(17 + SESSION_ID_BYTES));
        let session = payload[9..9 + SESSION_ID_BYTES].try_into().expect("as many bytes were sliced out");
        let latest = now_ms.saturating_add(lifetime_ms).saturating_add(CLOCK_TOLERANCE_MS);
        if now_ms >= expires_ms.min(session_ends_ms).saturating_add(CLOCK_TOLERANCE_MS) || expires_ms > latest {
            return Err(TicketError::Expired);
        }
        Ok(TicketHolder { user_id, session, session_ends_ms })
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// `query` with this ticket at its end, for the `Location`. A `ticket` that was in it is taken out.
    pub fn append_to(&self, query: &str) -> String {
        let mut out: String =
            query.split('&').filter(|pair| !pair.is_empty() && !is_ticket(pair)).flat_map(|pair| [pair, "&"]).collect();
        out.push_str(PARAMETER);
        out.push('=');
        out.push_str(&self.0);
        out
    }

    /// The text of the ticket in a query as sent, not yet verified.
    pub fn find_in(query: &str) -> Option<&str> {
        query.split('&').find(|pair| is_ticket(pair)).map(|pair| pair.split_once('=').map_or("", |(_, text)| text))
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ticket(…)")
    }
}

fn is_ticket(pair: &str) -> bool {
    pair.split('=').next() == Some(PARAMETER)
}

impl<'a> TicketScope<'a> {
    /// The scope of a read. Its headers are unrestricted, because they only select among the bytes that the ticket
    /// covers.
    pub fn read(path: &'a str, query: &'a str) -> Self {
        Self { method: "GET", path, query, ..Self::default() }
    }

    /// The lifetime of a ticket for this request, before it is capped by the session's. Only uploads and reads accept
    /// tickets, which limits the use of a stolen one.
    fn lifetime_ms(&self) -> Result<u64, TicketError> {
        match (self.method, self.path) {
            ("PUT" | "POST", "/write" | "/update") => Ok(LIFETIME_MS),
            ("GET", "/read" | "/zip") => Ok(u64::MAX),
            _ => Err(TicketError::NotAllowed),
        }
    }

    /// Calls `run` with the inputs of the MAC. Each list is prefixed with its length, so that a value cannot move from
    /// one list into the next.
    fn with_parts<T>(&self, payload: &[u8], run: impl FnOnce(&[&[u8]]) -> T) -> T {
        let pairs: Vec<_> =
            url::form_urlencoded::parse(self.query.as_bytes()).filter(|(name, _)| name != PARAMETER).collect();
        let pairs: Vec<&[u8]> = pairs.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]).collect();
        let length = self.content_length.map(u64::to_be_bytes);
        let length: &[u8] = length.as_ref().map_or(&[], |bytes| bytes.as_slice());

        let lists = [&pairs, &self.idempotency_key, &self.lock_token, &self.if_match, &self.if_none_match];
        let counts = lists.map(|list| (list.len() as u64).to_be_bytes());
        let mut parts: Vec<&[u8]> = vec![payload, self.method.as_bytes(), self.path.as_bytes(), length];
        for (list, count) in lists.into_iter().zip(&counts) {
            parts.push(count);
            parts.extend_from_slice(list);
        }
        run(&parts)
    }
}

#[cfg(test)]
mod tests;
