//! The layout of the tables' keys. The comments list each key's parts, with their lengths in bytes in parentheses.
//! Integers are big-endian, so that byte order is numeric order and every scan reads one contiguous range.
//!
//! Parts before the last have a fixed length, so no separator is needed and none can be forged by a name: in
//! `parent/name` as text the children of `1` and of `10` would mingle, and a name could reach into another directory.

mod credentials;
mod expiries;
pub(crate) mod meta;

pub(crate) use credentials::*;
pub(crate) use expiries::*;

use crate::rows::SweepKind;
use crate::{
    BlobId, ClusterTime, ContentId, CopyId, ExtentAt, Fault, Fence, FileId, GroupId, HoldId, ServerId, ServerUuid,
    Sha256, Table, UserId, Version,
};

/// The key of a table that has a single row.
pub(crate) const SINGLETON: &[u8] = b"only";

pub(crate) fn entry(id: FileId) -> [u8; 8] {
    id.0.to_be_bytes()
}

/// `Names`: parent (8), name. A directory's children are contiguous, in the byte order of their names.
pub(crate) fn name(parent: FileId, name: &str) -> Vec<u8> {
    [&parent.0.to_be_bytes()[..], name.as_bytes()].concat()
}

/// The name of a permanently deleted entry whose rows still await removal. It is unique, because an entry is
/// permanently deleted only once.
pub(crate) fn reap_name(id: FileId) -> String {
    format!("{:016x}", id.0)
}

/// The name of an entry in the trash: its deletion time and its id.
pub(crate) fn trash_name(deleted_at: ClusterTime, id: FileId) -> String {
    format!("{:016x}{:016x}", deleted_at.0, id.0)
}

/// The deletion time in a trash name; `None` if `name` is not a valid trash name for `id`.
pub(crate) fn read_trash_name(name: &str, id: FileId) -> Option<ClusterTime> {
    let deleted_at = ClusterTime(u64::from_str_radix(name.get(..16)?, 16).ok()?);
    (trash_name(deleted_at, id) == name).then_some(deleted_at)
}

/// `Contents`: content (16).
pub(crate) fn content(id: ContentId) -> [u8; 16] {
    id.0.to_be_bytes()
}

pub(crate) fn read_content(key: &[u8]) -> Result<ContentId, Fault> {
    key.try_into().map(|id| ContentId(u128::from_be_bytes(id))).map_err(|_| damaged_key(Table::Contents))
}

/// `Extents` and `Pieces`: content (16), offset (8). A content's rows are contiguous and sorted by offset.
pub(crate) fn extent(at: ExtentAt) -> Vec<u8> {
    [&content(at.content_id)[..], &at.offset.to_be_bytes()].concat()
}

pub(crate) fn read_extent(key: &[u8], table: Table) -> Result<ExtentAt, Fault> {
    let (id, offset) = key.split_first_chunk::<16>().ok_or_else(|| damaged_key(table))?;
    Ok(ExtentAt { content_id: ContentId(u128::from_be_bytes(*id)), offset: read_u64(offset, table)? })
}

/// `MemberKeys`: UUID (16).
pub(crate) fn member_key(uuid: ServerUuid) -> [u8; 16] {
    uuid.0.to_be_bytes()
}

pub(crate) fn read_member_key(key: &[u8]) -> Result<ServerUuid, Fault> {
    key.try_into().map(u128::from_be_bytes).map(ServerUuid).map_err(|_| damaged_key(Table::MemberKeys))
}

/// `Parts`: upload (16), number (4). An upload's parts are contiguous and sorted by number.
pub(crate) fn part(upload: ContentId, number: u32) -> Vec<u8> {
    [&content(upload)[..], &number.to_be_bytes()].concat()
}

pub(crate) fn read_part(key: &[u8]) -> Result<(ContentId, u32), Fault> {
    let (id, number) = key.split_first_chunk::<16>().ok_or_else(|| damaged_key(Table::Parts))?;
    let number = number.try_into().map(u32::from_be_bytes).map_err(|_| damaged_key(Table::Parts))?;
    Ok((ContentId(u128::from_be_bytes(*id)), number))
}

/// `Dead`: due time (8), content (16).
pub(crate) fn dead(due: ClusterTime, id: ContentId) -> Vec<u8> {
    [&due.0.to_be_bytes()[..], &content(id)].concat()
}

pub(crate) fn read_dead(key: &[u8]) -> Result<(ClusterTime, ContentId), Fault> {
    let (due, id) = split_u64(key, Table::Dead)?;
    Ok((ClusterTime(due), read_content(id)?))
}

/// `Uploads`: user (8), content (16). A user's uploads are contiguous.
pub(crate) fn upload(user: UserId, id: ContentId) -> Vec<u8> {
    [&user.0.to_be_bytes()[..], &content(id)].concat()
}

pub(crate) fn read_upload(key: &[u8], table: Table) -> Result<(UserId, ContentId), Fault> {
    let (user, id) = split_u64(key, table)?;
    let id = id.try_into().map(u128::from_be_bytes).map_err(|_| damaged_key(table))?;
    Ok((UserId(user), ContentId(id)))
}

/// `Pins`: content (16), user (8).
pub(crate) fn pin(id: ContentId, user: UserId) -> Vec<u8> {
    [&content(id)[..], &user.0.to_be_bytes()].concat()
}

pub(crate) fn read_pin(key: &[u8], table: Table) -> Result<(ContentId, UserId), Fault> {
    let (id, user) = key.split_first_chunk::<16>().ok_or_else(|| damaged_key(table))?;
    Ok((ContentId(u128::from_be_bytes(*id)), UserId(read_u64(user, table)?)))
}

/// `Versions`: file (8), version (8) in descending order, because the newest are read first.
pub(crate) fn version(file: FileId, version: Version) -> [u8; 16] {
    pair(file.0, u64::MAX - version.0)
}

pub(crate) fn read_version(key: &[u8]) -> Result<(FileId, Version), Fault> {
    let (file, version) = read_pair(key, Table::Versions)?;
    Ok((FileId(file), Version(u64::MAX - version)))
}

/// `Properties`: file (8), name.
pub(crate) fn property(file: FileId, name: &str) -> Vec<u8> {
    [&entry(file)[..], name.as_bytes()].concat()
}

pub(crate) fn read_property(key: &[u8]) -> Result<(FileId, String), Fault> {
    let (file, name) = split_u64(key, Table::Properties)?;
    let name = String::from_utf8(name.to_vec()).map_err(|_| damaged_key(Table::Properties))?;
    Ok((FileId(file), name))
}

/// `Trash`: owner (8), deletion time (8), file (8).
pub(crate) fn trashed(owner: UserId, deleted_at: ClusterTime, file: FileId) -> Vec<u8> {
    [owner.0.to_be_bytes(), deleted_at.0.to_be_bytes(), file.0.to_be_bytes()].concat()
}

pub(crate) fn read_trashed(key: &[u8]) -> Result<(UserId, ClusterTime, FileId), Fault> {
    let (owner, rest) = split_u64(key, Table::Trash)?;
    let (deleted_at, file) = read_pair(rest, Table::Trash)?;
    Ok((UserId(owner), ClusterTime(deleted_at), FileId(file)))
}

pub(crate) fn pair(first: u64, second: u64) -> [u8; 16] {
    (u128::from(first) << 64 | u128::from(second)).to_be_bytes()
}

pub(crate) fn read_name(key: &[u8]) -> Result<(FileId, String), Fault> {
    let (parent, name) = split_u64(key, Table::Names)?;
    let name = String::from_utf8(name.to_vec()).map_err(|_| damaged_key(Table::Names))?;
    Ok((FileId(parent), name))
}

/// `Placements`: server (8), blob (16). By server first, because a sweep works through one server at a time.
pub(crate) fn placement(server: ServerId, blob: BlobId) -> Vec<u8> {
    [&server.0.to_be_bytes()[..], &blob.0.to_be_bytes()].concat()
}

pub(crate) fn read_placement(key: &[u8]) -> Result<(ServerId, BlobId), Fault> {
    let (server, blob) = split_u64(key, Table::Placements)?;
    let blob = blob.try_into().map(u128::from_be_bytes).map_err(|_| damaged_key(Table::Placements))?;
    Ok((ServerId(server), BlobId(blob)))
}

/// `Garbage`: server (8), blob (16), copy (16).
pub(crate) fn garbage(server: ServerId, blob: BlobId, copy: CopyId) -> Vec<u8> {
    [&server.0.to_be_bytes()[..], &blob.0.to_be_bytes(), &copy.0.to_be_bytes()].concat()
}

pub(crate) fn read_garbage(key: &[u8]) -> Result<(ServerId, BlobId, CopyId), Fault> {
    let (server, rest) = split_u64(key, Table::Garbage)?;
    let (blob, copy) = rest.split_at_checked(16).ok_or_else(|| damaged_key(Table::Garbage))?;
    let blob = blob.try_into().map(u128::from_be_bytes).map_err(|_| damaged_key(Table::Garbage))?;
    let copy = copy.try_into().map(u128::from_be_bytes).map_err(|_| damaged_key(Table::Garbage))?;
    Ok((ServerId(server), BlobId(blob), CopyId(copy)))
}

pub(crate) fn server(id: ServerId) -> [u8; 8] {
    id.0.to_be_bytes()
}

pub(crate) fn user(id: UserId) -> [u8; 8] {
    id.0.to_be_bytes()
}

/// `Groups`: group (8).
pub(crate) fn group(id: GroupId) -> [u8; 8] {
    id.0.to_be_bytes()
}

/// `Audit`: number (8).
pub(crate) fn audit(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

/// `Grants`: user (8), file (8). A user's grants are contiguous.
pub(crate) fn grant(user: UserId, file: FileId) -> Vec<u8> {
    [user.0.to_be_bytes(), file.0.to_be_bytes()].concat()
}

/// `GrantsByFile`: file (8), user (8). It finds the grants to delete with an entry.
pub(crate) fn grant_by_file(file: FileId, user: UserId) -> Vec<u8> {
    [file.0.to_be_bytes(), user.0.to_be_bytes()].concat()
}

pub(crate) fn lock(file: FileId) -> [u8; 8] {
    file.0.to_be_bytes()
}

/// `LocksByOwner`: user (8), fence (8). The fence is a lock's unique number. A lock token contains the fence but not
/// the file id, so this table finds the file.
pub(crate) fn lock_by_owner(user: UserId, fence: Fence) -> Vec<u8> {
    [user.0.to_be_bytes(), fence.0.to_be_bytes()].concat()
}

/// `LocksByTree`: user (8), file (8). Deleting a directory scans the tree's locks instead of walking the subtree.
pub(crate) fn lock_by_tree(tree: UserId, file: FileId) -> [u8; 16] {
    pair(tree.0, file.0)
}

/// `Operations`: user (8), operation id.
pub(crate) fn operation(user: UserId, id: &str) -> Vec<u8> {
    [&user.0.to_be_bytes()[..], id.as_bytes()].concat()
}

/// `Repairs`: priority (1), content (16), offset (8). The priority is the number of valid copies, so the most
/// endangered extents come first.
pub(crate) fn repair(copies: u8, at: ExtentAt) -> Vec<u8> {
    [&[copies][..], &extent(at)].concat()
}

/// `Sweeps`: kind (1).
pub(crate) const fn sweep(kind: SweepKind) -> [u8; 1] {
    match kind {
        SweepKind::Copies => [1],
        SweepKind::Balance => [2],
    }
}

/// Both parts of a key of two numbers.
pub(crate) fn read_pair(key: &[u8], table: Table) -> Result<(u64, u64), Fault> {
    let (first, rest) = split_u64(key, table)?;
    Ok((first, read_u64(rest, table)?))
}

pub(crate) fn read_digest(key: &[u8], table: Table) -> Result<Sha256, Fault> {
    key.try_into().map(Sha256).map_err(|_| damaged_key(table))
}

pub(crate) fn read_u64(key: &[u8], table: Table) -> Result<u64, Fault> {
    key.try_into().map(u64::from_be_bytes).map_err(|_| damaged_key(table))
}

pub(crate) fn hold(id: HoldId) -> [u8; 16] {
    id.0.to_be_bytes()
}

/// The first key above all that start with `prefix`, if there is one.
pub(crate) fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

/// The least key above `key`.
pub(crate) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn split_u64(key: &[u8], table: Table) -> Result<(u64, &[u8]), Fault> {
    let (number, rest) = key.split_first_chunk::<8>().ok_or_else(|| damaged_key(table))?;
    Ok((u64::from_be_bytes(*number), rest))
}

fn damaged_key(table: Table) -> Fault {
    Fault(format!("a key in the table {} is damaged", table.name()))
}
