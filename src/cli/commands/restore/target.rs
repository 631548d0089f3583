//! Decides which cluster a restore goes to.

use url::Url;

use super::super::secret::DEFAULT_MEMBERS;
use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_protocol::key_ring::KeyRing;

/// The peer URLs to call: those of `--config` or `--members`, or else that of the node which `--url` names.
pub(super) async fn members(session: &CliSession, ring: &KeyRing, given: Vec<Url>) -> Result<Vec<Url>, CliError> {
    let is_default = DEFAULT_MEMBERS.split(',').map(|url| url.parse::<Url>().ok()).eq(given.iter().cloned().map(Some));
    if !is_default || !session.names_other_cluster() {
        return Ok(given);
    }
    let found = session.anonymous()?.member_url(ring.first()).await?;
    found.map(|url| vec![url]).ok_or_else(|| {
        CliError::refused("the node at --url has a different cluster secret, or runs an older release")
            .hint("give the new cluster's secret, or name the nodes' peer URLs with --members")
    })
}
