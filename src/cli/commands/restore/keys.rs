//! Re-encrypts a backup's access keys, whose secrets are sealed under the data key of the original cluster.

use std::fmt;

use serde::Serialize;

use crate::error::CliError;
use ringmaster_backup::Index;
use ringmaster_domain::rows::ProgramKey;
use ringmaster_domain::{AccessKey, Table, query, restored};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::restore::{DataKey, Status};
use ringmaster_protocol::sealed::{seal, unseal, unwrap};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_types::record::Record as _;

/// An access key that the new cluster cannot use.
#[derive(Clone, Debug, Serialize)]
pub(super) struct LeftKey {
    access_key: String,
    username: String,
    name: String,
}

impl fmt::Display for LeftKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} ({})", self.access_key, self.username, self.name)
    }
}

/// The data keys of both clusters.
pub(super) struct Secrets {
    new: ClusterSecret,
    /// The original cluster's data key, if an available secret decrypts it.
    old: Option<ClusterSecret>,
}

impl Secrets {
    /// `ring` is the new cluster's secret, and `old` the original cluster's, if given.
    ///
    /// # Errors
    /// When the new cluster reports no data key that `ring` decrypts, or the index cannot be read.
    pub(super) fn new(status: &Status, index: &Index, ring: &KeyRing, old: Option<&KeyRing>) -> Result<Self, CliError> {
        let new = status.data_key.as_ref().and_then(DataKey::read).and_then(|wrapped| unwrap(ring, &wrapped));
        let new = new.ok_or_else(|| {
            CliError::refused("the new cluster has no data key that this secret decrypts").hint("try again in a moment")
        })?;
        let wrapped = query::data_key(index).map_err(anyhow::Error::from)?;
        let old = wrapped.and_then(|wrapped| old.into_iter().chain([ring]).find_map(|ring| unwrap(ring, &wrapped)));
        Ok(Self { new, old })
    }

    /// Returns the key's row sealed for the new cluster, or `None` if its secret cannot be decrypted.
    pub(super) fn for_new(&self, key: AccessKey, row: &ProgramKey) -> Option<Vec<u8>> {
        let secret = unseal(self.old.as_ref()?, key, &row.sealed)?;
        let sealed = seal(&self.new, key, &secret, SharedClock::system().random());
        Some(ProgramKey { sealed, ..row.clone() }.to_bytes())
    }

    /// Lists the access keys that the new cluster cannot use.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub(super) fn left_out(&self, index: &Index) -> anyhow::Result<Vec<LeftKey>> {
        let mut left = Vec::new();
        index.each(Table::AccessKeys, |key, value| {
            if let restored::Piece::Key(key, row) = restored::piece(Table::AccessKeys, key, value)?
                && self.for_new(key, &row).is_none()
            {
                let user = query::user_by_id(index, row.user)?;
                let username = user.map_or_else(|| "?".to_owned(), |user| user.username);
                left.push(LeftKey { access_key: key.to_string(), username, name: row.name });
            }
            Ok(())
        })?;
        Ok(left)
    }
}
