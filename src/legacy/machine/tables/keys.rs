use crate::machine::rows::SweepKind;
use crate::machine::{BlobId, ClusterTime, CopyId, Fault, Fence, FileId, HoldId, ServerId, Sha256, Table, UserId};
pub(crate) const ONLY: &[u8] = b"only";
pub(crate) mod meta {
    pub(crate) const CLUSTER: &[u8] = b"cluster";
    pub(crate) const CLUSTER_TIME: &[u8] = b"cluster_time";
    pub(crate) const SCHEMA_VERSION: &[u8] = b"schema_version";
    pub(crate) const NEXT_FILE_ID: &[u8] = b"next_file_id";
    pub(crate) const NEXT_USER_ID: &[u8] = b"next_user_id";
    pub(crate) const NEXT_SERVER_ID: &[u8] = b"next_server_id";
    pub(crate) const FENCE: &[u8] = b"fence";
    pub(crate) const EXPIRED_THROUGH: &[u8] = b"expired_through";
    pub(crate) const REAPED_THROUGH: &[u8] = b"reaped_through";
    pub(crate) const RESTORE: &[u8] = b"restore";
}

pub(crate) fn entry(id: FileId) -> [u8; 8] {
    id.0.to_be_bytes()
}

pub(crate) fn name(parent: FileId, name: &str) -> Vec<u8> {
    [&parent.0.to_be_bytes()[..], name.as_bytes()].concat()
}

pub(crate) fn trash_name(id: FileId) -> String {
    format!("{:016x}", id.0)
}

pub(crate) fn read_name(key: &[u8]) -> Result<(FileId, String), Fault> {
    let (parent, name) = split_u64(key, Table::Names)?;
    let name = String::from_utf8(name.to_vec()).map_err(|_| bad(Table::Names))?;
    Ok((FileId(parent), name))
}

pub(crate) fn placement(server: ServerId, blob: BlobId) -> Vec<u8> {
    [&server.0.to_be_bytes()[..], &blob.0.to_be_bytes()].concat()
}

pub(crate) fn garbage(server: ServerId, blob: BlobId, copy: CopyId) -> Vec<u8> {
    [&server.0.to_be_bytes()[..], &blob.0.to_be_bytes(), &copy.0.to_be_bytes()].concat()
}

pub(crate) fn read_garbage(key: &[u8]) -> Result<(ServerId, BlobId, CopyId), Fault> {
    let (server, rest) = split_u64(key, Table::Garbage)?;
    let (blob, copy) = rest.split_at_checked(16).ok_or_else(|| bad(Table::Garbage))?;
    let blob = blob.try_into().map(u128::from_be_bytes).map_err(|_| bad(Table::Garbage))?;
    let copy = copy.try_into().map(u128::from_be_bytes).map_err(|_| bad(Table::Garbage))?;
    Ok((ServerId(server), BlobId(blob), CopyId(copy)))
}

pub(crate) fn server(id: ServerId) -> [u8; 8] {
    id.0.to_be_bytes()
}

pub(crate) fn user(id: UserId) -> [u8; 8] {
    id.0.to_be_bytes()
}

pub(crate) fn grant(user: UserId, file: FileId) -> Vec<u8> {
    [user.0.to_be_bytes(), file.0.to_be_bytes()].concat()
}

pub(crate) fn grant_by_file(file: FileId, user: UserId) -> Vec<u8> {
    [file.0.to_be_bytes(), user.0.to_be_bytes()].concat()
}

pub(crate) fn lock(file: FileId) -> [u8; 8] {
    file.0.to_be_bytes()
}

pub(crate) fn lock_by_owner(user: UserId, fence: Fence) -> Vec<u8> {
    [user.0.to_be_bytes(), fence.0.to_be_bytes()].concat()
}

pub(crate) fn operation(user: UserId, id: &str) -> Vec<u8> {
    [&user.0.to_be_bytes()[..], id.as_bytes()].concat()
}

pub(crate) fn repair(copies: u8, file: FileId) -> Vec<u8> {
    [&[copies][..], &file.0.to_be_bytes()].concat()
}

pub(crate) const fn sweep(kind: SweepKind) -> [u8; 1] {
    match kind {
        SweepKind::Copies => [1],
        SweepKind::Balance => [2],
    }
}

pub(crate) fn read_pair(key: &[u8], table: Table) -> Result<(u64, u64), Fault> {
    let (first, rest) = split_u64(key, table)?;
    Ok((first, read_u64(rest, table)?))
}

pub(crate) fn read_u64(key: &[u8], table: Table) -> Result<u64, Fault> {
    key.try_into().map(u64::from_be_bytes).map_err(|_| bad(table))
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LegacyExpiry {
    Lock(FileId),
    Session(Sha256),
    Operation(UserId, String),
    Garbage(ServerId, BlobId, CopyId),
    Hold(HoldId),
}

pub(crate) fn hold(id: HoldId) -> [u8; 16] {
    id.0.to_be_bytes()
}

pub(crate) fn expiry(at: ClusterTime, ending: &LegacyExpiry) -> Vec<u8> {
    let (tag, key) = match ending {
        LegacyExpiry::Lock(file) => (1, lock(*file).to_vec()),
        LegacyExpiry::Session(token) => (2, token.0.to_vec()),
        LegacyExpiry::Operation(user, id) => (3, operation(*user, id)),
        LegacyExpiry::Garbage(server, blob, copy) => (4, garbage(*server, *blob, *copy)),
        LegacyExpiry::Hold(id) => (10, hold(*id).to_vec()),
    };
    [&at.0.to_be_bytes()[..], &[tag], &key].concat()
}

pub(crate) fn read_expiry(key: &[u8]) -> Result<(ClusterTime, LegacyExpiry), Fault> {
    let fault = || bad(Table::Expiries);
    let (at, rest) = split_u64(key, Table::Expiries)?;
    let ending = match rest.split_first().ok_or_else(fault)? {
        (1, file) => LegacyExpiry::Lock(FileId(read_u64(file, Table::Expiries)?)),
        (2, token) => LegacyExpiry::Session(Sha256(token.try_into().map_err(|_| fault())?)),
        (3, operation) => {
            let (user, id) = split_u64(operation, Table::Expiries)?;
            LegacyExpiry::Operation(UserId(user), String::from_utf8(id.to_vec()).map_err(|_| fault())?)
        }
        (4, copy) => {
            let (server, blob, copy) = read_garbage(copy)?;
            LegacyExpiry::Garbage(server, blob, copy)
        }
        (10, id) => LegacyExpiry::Hold(HoldId(id.try_into().map(u128::from_be_bytes).map_err(|_| fault())?)),
        _ => return Err(fault()),
    };
    Ok((ClusterTime(at), ending))
}

pub(crate) fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

pub(crate) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn split_u64(key: &[u8], table: Table) -> Result<(u64, &[u8]), Fault> {
    let (number, rest) = key.split_first_chunk::<8>().ok_or_else(|| bad(table))?;
    Ok((u64::from_be_bytes(*number), rest))
}

fn bad(table: Table) -> Fault {
    Fault(format!("a key of the table {} is damaged", table.name()))
}
