//! Queries for clients that mount a tree as a drive: free space, the list of shares, and names in another Unicode
//! normal form.

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::terms::PathRef;
use ringmaster_domain::{FilePath, query};

/// The most shares of one receiver that are held in memory for a listing.
const MAX_SHARES: usize = 10_000;

/// The canonically equivalent spellings of a name, NFC first, without the name itself.
fn other_normal_forms(name: &str) -> Vec<String> {
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(name);
    let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(name);
    [composed, decomposed].into_iter().filter(|form| form != name).map(String::from).collect()
}

impl Caller {
    /// The path with each component that does not exist replaced by its NFC or NFD form, if that exists. A path without
    /// other forms, such as one in ASCII, costs no read.
    ///
    /// # Errors
    /// When the credentials are not valid.
    pub async fn stored_spelling(&self, at: PathRef) -> ApiResult<FilePath> {
        if at.path.components().iter().all(|name| name.is_ascii() || other_normal_forms(name).is_empty()) {
            return Ok(at.path);
        }
        self.read(move |store, principal| query::stored_spelling(store, principal.user, &at, other_normal_forms)).await
    }

    /// Everything that others have shared with the caller, as far as the caller's access key reaches.
    ///
    /// # Errors
    /// When there are more than 10,000 shares: a partial listing would look like deletions to a client that
    /// synchronizes.
    pub async fn reachable_shares(&self) -> ApiResult<Vec<Stat>> {
        let (mut shares, mut cursor) = (Vec::new(), None::<String>);
        loop {
            let from = cursor.take();
            let page =
                self.read_many(move |store, principal| query::reachable_shares(store, principal.user, from.as_deref()));
            let page = page.await??;
            shares.extend(page.stats);
            if shares.len() > MAX_SHARES {
                return Err(ApiError::invalid(
                    "more than 10,000 entries are shared with you, too many to browse: open a share by its full path",
                ));
            }
            cursor = page.next;
            if cursor.is_none() {
                return Ok(shares);
            }
        }
    }

    /// An estimate of the bytes of files that the cluster can still store with all their copies. `None` while no file
    /// server is up.
    ///
    /// # Errors
    /// When the credentials are not valid.
    pub async fn cluster_free_bytes(&self) -> ApiResult<Option<u64>> {
        let ring = self.read(|store, _| query::ring(store)).await?;
        let up: Vec<&Server> = ring.servers.iter().filter(|server| server.state == ServerState::Up).collect();
        let free = |server: &Server| match self.node().servers.last_heartbeat(server.server_id) {
            Some(heartbeat) => heartbeat.free,
            None => server.capacity.saturating_sub(server.bytes),
        };
        let total =
            up.iter().filter(|server| !server.full).fold(0, |sum: u64, server| sum.saturating_add(free(server)));
        Ok(total.checked_div(u64::from(ring.copies).min(up.len() as u64)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonically_equivalent_names_are_alternatives() {
        assert_eq!(other_normal_forms("caf\u{e9}"), ["cafe\u{301}"]);
        assert_eq!(other_normal_forms("cafe\u{301}"), ["caf\u{e9}"]);
        assert_eq!(other_normal_forms("\u{e9}e\u{301}"), ["\u{e9}\u{e9}", "e\u{301}e\u{301}"]);
        assert!(other_normal_forms("\u{fb01}le").is_empty(), "a ligature is a different name");
    }
}
