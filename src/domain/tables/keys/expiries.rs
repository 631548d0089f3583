//! The keys of the table `Expiries`, which queues locks, sessions and other expiring items by kind and expiry time.

use super::{
    access_key, damaged_key, garbage, hold, lock, meta, operation, pair, pin, read_access_key, read_digest,
    read_garbage, read_pair, read_pin, read_trashed, read_u64, read_upload, read_version, split_u64, trashed, upload,
    user, version,
};
use crate::{
    AccessKey, BlobId, ClusterTime, ContentId, CopyId, Fault, FileId, HoldId, ServerId, Sha256, Table, UserId, Version,
};

/// An item that expires, identified by the key of its row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ExpiryTarget {
    Lock(FileId),
    Session(Sha256),
    Operation(UserId, String),
    /// An operation with a node-generated idempotency key. The expiry row itself holds the idempotency record.
    Retry(UserId, String),
    Garbage(ServerId, BlobId, CopyId),
    Hold(HoldId),
    Version(FileId, Version),
    Trash(UserId, ClusterTime, FileId),
    Upload(UserId, ContentId),
    Pin(ContentId, UserId),
    Invite(Sha256),
    Key(AccessKey),
    /// An account from an open signup, which is removed if it is still unused.
    Unused(UserId),
    Lease(UserId, u64),
    Draft(UserId, u64),
    Feed(UserId),
}

/// A kind of expiring item. Each has its own key range in `Expiries`, so that a million due idempotency records cannot
/// delay the expiry of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ExpiryClass {
    Locks,
    Holds,
    Sessions,
    Operations,
    Retries,
    Garbage,
    Versions,
    Trash,
    Uploads,
    Pins,
    Invites,
    Keys,
    Accounts,
    Leases,
    Drafts,
    Feeds,
}

impl ExpiryClass {
    /// All classes, the most urgent first. Locks and backup holds come early because they block other work until they
    /// expire.
    pub(crate) const ALL: [Self; 16] = [
        Self::Locks,
        Self::Leases,
        Self::Holds,
        Self::Pins,
        Self::Sessions,
        Self::Invites,
        Self::Keys,
        Self::Operations,
        Self::Retries,
        Self::Garbage,
        Self::Versions,
        Self::Trash,
        Self::Uploads,
        Self::Accounts,
        Self::Drafts,
        Self::Feeds,
    ];

    const fn tag(self) -> u8 {
        match self {
            Self::Locks => 1,
            Self::Holds => 2,
            Self::Sessions => 3,
            Self::Operations => 4,
            Self::Garbage => 5,
            Self::Versions => 6,
            Self::Trash => 7,
            Self::Uploads => 8,
            Self::Pins => 9,
            Self::Retries => 10,
            Self::Invites => 20,
            Self::Keys => 30,
            Self::Accounts => 40,
            Self::Leases => 50,
            Self::Drafts => 51,
            Self::Feeds => 52,
        }
    }

    /// The key in `Meta` of the last processed expiry of this class.
    pub(crate) const fn cursor_key(self) -> &'static [u8] {
        match self {
            Self::Locks => meta::LOCKS_EXPIRED_THROUGH,
            Self::Holds => meta::HOLDS_EXPIRED_THROUGH,
            Self::Sessions => meta::SESSIONS_EXPIRED_THROUGH,
            Self::Operations => meta::OPERATIONS_EXPIRED_THROUGH,
            Self::Retries => meta::RETRIES_EXPIRED_THROUGH,
            Self::Garbage => meta::GARBAGE_EXPIRED_THROUGH,
            Self::Versions => meta::VERSIONS_EXPIRED_THROUGH,
            Self::Trash => meta::TRASH_EXPIRED_THROUGH,
            Self::Uploads => meta::UPLOADS_EXPIRED_THROUGH,
            Self::Pins => meta::PINS_EXPIRED_THROUGH,
            Self::Invites => meta::INVITES_EXPIRED_THROUGH,
            Self::Keys => meta::KEYS_EXPIRED_THROUGH,
            Self::Accounts => meta::ACCOUNTS_EXPIRED_THROUGH,
            Self::Leases => meta::LEASES_EXPIRED_THROUGH,
            Self::Drafts => meta::DRAFTS_EXPIRED_THROUGH,
            Self::Feeds => meta::FEEDS_EXPIRED_THROUGH,
        }
    }
}

impl ExpiryTarget {
    pub(crate) const fn class(&self) -> ExpiryClass {
        match self {
            Self::Lock(_) => ExpiryClass::Locks,
            Self::Hold(_) => ExpiryClass::Holds,
            Self::Session(_) => ExpiryClass::Sessions,
            Self::Operation(..) => ExpiryClass::Operations,
            Self::Retry(..) => ExpiryClass::Retries,
            Self::Garbage(..) => ExpiryClass::Garbage,
            Self::Version(..) => ExpiryClass::Versions,
            Self::Trash(..) => ExpiryClass::Trash,
            Self::Upload(..) => ExpiryClass::Uploads,
            Self::Pin(..) => ExpiryClass::Pins,
            Self::Invite(_) => ExpiryClass::Invites,
            Self::Key(_) => ExpiryClass::Keys,
            Self::Unused(_) => ExpiryClass::Accounts,
            Self::Lease(..) => ExpiryClass::Leases,
            Self::Draft(..) => ExpiryClass::Drafts,
            Self::Feed(_) => ExpiryClass::Feeds,
        }
    }
}

/// `Expiries`: class (1), time (8), key. The due items of one class are contiguous. With the time first, all classes
/// would share one queue, and a lock would wait for every earlier expiry.
pub(crate) fn expiry(at: ClusterTime, target: &ExpiryTarget) -> Vec<u8> {
    let key = match target {
        ExpiryTarget::Lock(file) => lock(*file).to_vec(),
        ExpiryTarget::Session(hash) | ExpiryTarget::Invite(hash) => hash.0.to_vec(),
        ExpiryTarget::Operation(user, id) | ExpiryTarget::Retry(user, id) => operation(*user, id),
        ExpiryTarget::Garbage(server, blob, copy) => garbage(*server, *blob, *copy),
        ExpiryTarget::Hold(id) => hold(*id).to_vec(),
        ExpiryTarget::Version(file, at) => version(*file, *at).to_vec(),
        ExpiryTarget::Trash(owner, deleted_at, file) => trashed(*owner, *deleted_at, *file),
        ExpiryTarget::Upload(user, id) => upload(*user, *id),
        ExpiryTarget::Pin(id, user) => pin(*id, *user),
        ExpiryTarget::Key(key) => access_key(*key).to_vec(),
        ExpiryTarget::Unused(id) | ExpiryTarget::Feed(id) => user(*id).to_vec(),
        ExpiryTarget::Lease(user, id) | ExpiryTarget::Draft(user, id) => pair(user.0, *id).to_vec(),
    };
    [&expiries(target.class(), at)[..], &key].concat()
}

/// The key prefix of a class's expiries at time `at`.
pub(crate) fn expiries(class: ExpiryClass, at: ClusterTime) -> [u8; 9] {
    let mut key = [class.tag(); 9];
    key[1..].copy_from_slice(&at.0.to_be_bytes());
    key
}

/// The exclusive end of a class's key range.
pub(crate) const fn expiries_end(class: ExpiryClass) -> [u8; 1] {
    [class.tag() + 1]
}

pub(crate) fn read_expiry(key: &[u8]) -> Result<(ClusterTime, ExpiryTarget), Fault> {
    let fault = || damaged_key(Table::Expiries);
    let (tag, rest) = key.split_first().ok_or_else(fault)?;
    let class = ExpiryClass::ALL.into_iter().find(|class| class.tag() == *tag).ok_or_else(fault)?;
    let (at, rest) = split_u64(rest, Table::Expiries)?;
    let target = match class {
        ExpiryClass::Locks => ExpiryTarget::Lock(FileId(read_u64(rest, Table::Expiries)?)),
        ExpiryClass::Holds => {
            ExpiryTarget::Hold(HoldId(rest.try_into().map(u128::from_be_bytes).map_err(|_| fault())?))
        }
        ExpiryClass::Sessions => ExpiryTarget::Session(read_digest(rest, Table::Expiries)?),
        ExpiryClass::Invites => ExpiryTarget::Invite(read_digest(rest, Table::Expiries)?),
        ExpiryClass::Keys => ExpiryTarget::Key(read_access_key(rest, Table::Expiries)?),
        ExpiryClass::Accounts => ExpiryTarget::Unused(UserId(read_u64(rest, Table::Expiries)?)),
        ExpiryClass::Operations | ExpiryClass::Retries => {
            let (user, id) = split_u64(rest, Table::Expiries)?;
            let (user, id) = (UserId(user), String::from_utf8(id.to_vec()).map_err(|_| fault())?);
            if class == ExpiryClass::Retries {
                ExpiryTarget::Retry(user, id)
            } else {
                ExpiryTarget::Operation(user, id)
            }
        }
        ExpiryClass::Feeds => ExpiryTarget::Feed(UserId(read_u64(rest, Table::Expiries)?)),
        ExpiryClass::Leases => {
            read_pair(rest, Table::Expiries).map(|(user, id)| ExpiryTarget::Lease(UserId(user), id))?
        }
        ExpiryClass::Drafts => {
            read_pair(rest, Table::Expiries).map(|(user, id)| ExpiryTarget::Draft(UserId(user), id))?
        }
        ExpiryClass::Garbage => {
            let (server, blob, copy) = read_garbage(rest)?;
            ExpiryTarget::Garbage(server, blob, copy)
        }
        ExpiryClass::Versions => {
            let (file, version) = read_version(rest)?;
            ExpiryTarget::Version(file, version)
        }
        ExpiryClass::Trash => {
            let (owner, deleted_at, file) = read_trashed(rest)?;
            ExpiryTarget::Trash(owner, deleted_at, file)
        }
        ExpiryClass::Uploads => {
            let (user, id) = read_upload(rest, Table::Expiries)?;
            ExpiryTarget::Upload(user, id)
        }
        ExpiryClass::Pins => {
            let (id, user) = read_pin(rest, Table::Expiries)?;
            ExpiryTarget::Pin(id, user)
        }
    };
    Ok((ClusterTime(at), target))
}
