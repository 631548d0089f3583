//! Queries for the data key and the rotation of the cluster secret.

use crate::command::MAX_REVOKED_USERS;
use crate::rows::{SecretRotation, WrappedKey};
use crate::{Fault, ReadStore, UserId, tables};

/// The wrapped data key; `None` in a new cluster.
///
/// # Errors
/// When the storage fails.
pub fn data_key(store: &dyn ReadStore) -> Result<Option<WrappedKey>, Fault> {
    tables::data_key(store)
}

/// The rotation of the cluster secret that is in progress, if any.
///
/// # Errors
/// When the storage fails.
pub fn rotation(store: &dyn ReadStore) -> Result<Option<SecretRotation>, Fault> {
    tables::rotation(store)
}

/// The accounts starting at the id `from`, as many as one [`EndCredentials`](crate::command::EndCredentials) accepts.
///
/// # Errors
/// When the storage fails.
pub fn users_from(store: &dyn ReadStore, from: UserId) -> Result<Vec<UserId>, Fault> {
    tables::users_from(store, from, MAX_REVOKED_USERS)
}
