//! Where the cluster's secrets stand.

use crate::command::MOST_ENDED;
use crate::rows::{Rotation, WrappedKey};
use crate::{Fault, ReadStore, UserId, tables};

/// The data key, as it is stored; nothing in a new cluster.
///
/// # Errors
/// When the storage fails.
pub fn data_key(store: &dyn ReadStore) -> Result<Option<WrappedKey>, Fault> {
    tables::data_key(store)
}

/// Nothing while the cluster secret is not being changed.
///
/// # Errors
/// When the storage fails.
pub fn rotation(store: &dyn ReadStore) -> Result<Option<Rotation>, Fault> {
    tables::rotation(store)
}

/// The next accounts, from an id on, as many as one [`EndCredentials`](crate::command::EndCredentials) takes.
///
/// # Errors
/// When the storage fails.
pub fn users_from(store: &dyn ReadStore, from: UserId) -> Result<Vec<UserId>, Fault> {
    tables::users_from(store, from, MOST_ENDED)
}
