//! Re-encrypts a backup's access keys for the new cluster. Their secrets are encrypted (sealed) with a cluster's data
//! key, which is itself stored encrypted with the cluster secret.

use std::fmt;

use serde::Serialize;

use crate::error::CliError;
use ringmaster_backup::BackupIndex;
use ringmaster_domain::rows::AccessKeyRow;
use ringmaster_domain::{AccessKey, Table, query, restored};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::restore::{RestoreStatusResponse, WrappedKeyInfo};
use ringmaster_protocol::sealed::{seal, unseal, unwrap};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_types::record::Record as _;

/// An access key that the new cluster cannot use.
#[derive(Clone, Debug, Serialize)]
pub(super) struct SkippedAccessKey {
    access_key: String,
    username: String,
    name: String,
}

impl fmt::Display for SkippedAccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} ({})", self.access_key, self.username, self.name)
    }
}

/// The data keys of both clusters.
pub(super) struct RestoreDataKeys {
    new: ClusterSecret,
    /// The original cluster's data key, if an available secret decrypts it.
    old: Option<ClusterSecret>,
}

impl RestoreDataKeys {
    /// `ring` is the new cluster's secret, and `old` the original cluster's, if given.
    ///
    /// # Errors
    /// When the new cluster reports no data key that `ring` decrypts, or the index cannot be read.
    pub(super) fn new(
        status: &RestoreStatusResponse,
        index: &BackupIndex,
        ring: &KeyRing,
        old: Option<&KeyRing>,
    ) -> Result<Self, CliError> {
        let new = status.data_key.as_ref().and_then(WrappedKeyInfo::read).and_then(|wrapped| unwrap(ring, &wrapped));
        let new = new.ok_or_else(|| {
            CliError::refused("the new cluster has no data key that this secret decrypts").hint("try again in a moment")
        })?;
        let wrapped = query::data_key(index).map_err(anyhow::Error::from)?;
        let old = wrapped.and_then(|wrapped| old.into_iter().chain([ring]).find_map(|ring| unwrap(ring, &wrapped)));
        Ok(Self { new, old })
    }

    /// Returns the key's row sealed for the new cluster, or `None` if its secret cannot be decrypted.
    pub(super) fn reseal(&self, key: AccessKey, row: &AccessKeyRow) -> Option<Vec<u8>> {
        let secret = unseal(self.old.as_ref()?, key, &row.sealed)?;
        let sealed = seal(&self.new, key, &secret, SharedClock::system().random());
        Some(AccessKeyRow { sealed, ..row.clone() }.to_bytes())
    }

    /// Lists the access keys that the new cluster cannot use.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub(super) fn skipped_keys(&self, index: &BackupIndex) -> anyhow::Result<Vec<SkippedAccessKey>> {
        let mut skipped = Vec::new();
        index.each(Table::AccessKeys, |key, value| {
            if let restored::BackupRow::Key(key, row) = restored::decode_row(Table::AccessKeys, key, value)?
                && self.reseal(key, &row).is_none()
            {
                let user = query::user_by_id(index, row.user)?;
                let username = user.map_or_else(|| "?".to_owned(), |user| user.username);
                skipped.push(SkippedAccessKey { access_key: key.to_string(), username, name: row.name });
            }
            Ok(())
        })?;
        Ok(skipped)
    }
}
