//! Reads and writes the rows of `Meta` that hold the data key and the progress of a rotation of the cluster secret.

use super::{keys, read, write};
use crate::rows::{SecretRotation, WrappedKey};
use crate::{Fault, ReadStore, Store, Table, UserId};

/// The key that encrypts stored secrets, itself encrypted with the cluster secret. `None` in a new cluster.
pub(crate) fn data_key(store: &dyn ReadStore) -> Result<Option<WrappedKey>, Fault> {
    read(store, Table::Meta, keys::meta::DATA_KEY)
}

pub(crate) fn put_data_key(store: &mut dyn Store, key: &WrappedKey) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::DATA_KEY, key)
}

/// The rotation of the cluster secret that is in progress, if any.
pub(crate) fn rotation(store: &dyn ReadStore) -> Result<Option<SecretRotation>, Fault> {
    read(store, Table::Meta, keys::meta::ROTATION)
}

pub(crate) fn put_rotation(store: &mut dyn Store, rotation: Option<&SecretRotation>) -> Result<(), Fault> {
    match rotation {
        Some(rotation) => write(store, Table::Meta, keys::meta::ROTATION, rotation),
        None => store.delete(Table::Meta, keys::meta::ROTATION),
    }
}

/// At most `limit` accounts, from an id on.
pub(crate) fn users_from(store: &dyn ReadStore, from: UserId, limit: usize) -> Result<Vec<UserId>, Fault> {
    let rows = store.scan(Table::Users, &keys::user(from), None, limit)?;
    rows.iter().map(|(key, _)| Ok(UserId(keys::read_u64(key, Table::Users)?))).collect()
}
