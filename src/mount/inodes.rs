//! The inodes that the kernel knows, and a bounded cache of attributes.
//!
//! An inode represents one entry and one `origin`, which changes when the file's content is replaced rather than
//! patched. A replaced file thus gets a new inode, so that the page cache never mixes the two. The inode number is the
//! file id unless the kernel still uses that number for something else.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use fuser::Errno;
use quick_cache::unsync::Cache;
use tokio::time::Instant;

use crate::Result;
use crate::attributes::{InodeAttributes, TTL};

pub(crate) const ROOT: u64 = 1;
/// Capacity of the attribute cache, about 10 MiB. A larger cache would not help, because the first entries expire
/// before this many can be fetched.
const CACHED_ATTRIBUTES: usize = 50_000;

/// A name in a directory. Only its hash is kept, because the kernel may know millions of inodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DentryKey {
    pub parent: u64,
    pub hash: u64,
}

impl DentryKey {
    pub(crate) fn new(parent: u64, name: &str) -> Self {
        Self { parent, hash: BuildHasherDefault::<DefaultHasher>::new().hash_one((parent, name)) }
    }
}

pub(crate) struct KernelInode {
    /// 0 once the entry was removed or replaced.
    file_id: u64,
    origin: u64,
    lookups: u64,
    pub dentry: DentryKey,
    /// The version that the kernel's cached pages belong to, as of the last close.
    pub paged_version: u64,
}

#[derive(Clone, Copy)]
struct CachedAttributes {
    attributes: InodeAttributes,
    /// Invalidated attributes stay cached, so that an older response cannot take their place.
    is_valid: bool,
    /// When this version was first received.
    since: Instant,
    /// When the file was seen to revert to an earlier version. Responses from before this time may describe the deleted
    /// version.
    reverted_at: Option<Instant>,
}

pub(crate) struct InodeTable {
    /// The inodes by number. This is a B-tree, because a hash table needs three times its size while it grows.
    nodes: BTreeMap<u64, KernelInode>,
    /// Inode numbers by file id, where they differ.
    aliases: HashMap<u64, u64>,
    last_alias: u64,
    /// By inode number: entries that this mount removed, which `fstat` must still describe.
    removed: HashMap<u64, InodeAttributes>,
    /// By file id.
    attributes: Cache<u64, CachedAttributes>,
    valid_since: Instant,
    /// See `CacheContentKey::epoch`.
    pub epoch: u64,
}

impl InodeTable {
    pub(crate) fn new(root: &InodeAttributes) -> Self {
        let node = KernelInode {
            file_id: root.file_id,
            origin: root.origin,
            lookups: 1,
            dentry: DentryKey::new(ROOT, ""),
            paged_version: 0,
        };
        Self {
            nodes: [(ROOT, node)].into(),
            aliases: [(root.file_id, ROOT)].into(),
            last_alias: ringmaster_types::MAX_ID,
            removed: HashMap::new(),
            attributes: Cache::new(CACHED_ATTRIBUTES),
            valid_since: root.as_of,
            epoch: 0,
        }
    }

    pub(crate) fn node(&mut self, ino: u64) -> Result<&mut KernelInode> {
        self.nodes.get_mut(&ino).ok_or(Errno::ESTALE)
    }

    /// The file id and the origin.
    pub(crate) fn identity(&self, ino: u64) -> Result<(u64, u64)> {
        let node = self.nodes.get(&ino).filter(|node| node.file_id != 0).ok_or(Errno::ESTALE)?;
        Ok((node.file_id, node.origin))
    }

    pub(crate) fn find(&self, file_id: u64) -> Option<u64> {
        let ino = self.aliases.get(&file_id).copied().unwrap_or(file_id);
        (self.nodes.get(&ino)?.file_id == file_id).then_some(ino)
    }

    /// Counts a reference by the kernel, and returns the inode number.
    pub(crate) fn reference(&mut self, dentry: DentryKey, attributes: InodeAttributes) -> u64 {
        let InodeAttributes { file_id, origin, .. } = self.cache_attributes(attributes);
        if let Some(ino) = self.find(file_id)
            && let Ok(node) = self.node(ino)
            && node.origin == origin
        {
            (node.lookups, node.dentry) = (node.lookups + 1, dentry);
            return ino;
        }
        self.detach(file_id);
        let mut ino = file_id;
        if self.nodes.contains_key(&ino) {
            self.last_alias += 1;
            ino = self.last_alias;
            self.aliases.insert(file_id, ino);
        }
        self.nodes.insert(ino, KernelInode { file_id, origin, lookups: 1, dentry, paged_version: 0 });
        ino
    }

    pub(crate) fn forget(&mut self, ino: u64, lookups: u64) {
        let Some(node) = self.nodes.get_mut(&ino) else { return };
        node.lookups = node.lookups.saturating_sub(lookups);
        if node.lookups == 0 && ino != ROOT {
            self.aliases.remove(&node.file_id);
            self.removed.remove(&ino);
            self.nodes.remove(&ino);
        }
    }

    fn detach(&mut self, file_id: u64) -> Option<u64> {
        let ino = self.find(file_id)?;
        self.aliases.remove(&file_id);
        self.nodes.get_mut(&ino)?.file_id = 0;
        Some(ino)
    }

    pub(crate) fn remove(&mut self, last: InodeAttributes) {
        if let Some(ino) = self.detach(last.file_id) {
            self.removed.insert(ino, InodeAttributes { linked: false, ..last });
        }
    }

    pub(crate) fn removed(&self, ino: u64) -> Option<InodeAttributes> {
        self.removed.get(&ino).copied()
    }

    /// Moves the inode of the file id `source` to its new name and file id. The kernel keeps an inode through a rename,
    /// even in a versioned bucket, where a rename changes the file id.
    pub(crate) fn rename(&mut self, source: u64, dentry: DentryKey, moved: &InodeAttributes) {
        let Some(ino) = self.detach(source) else { return };
        self.detach(moved.file_id);
        if ino != moved.file_id {
            self.aliases.insert(moved.file_id, ino);
        }
        if let Ok(node) = self.node(ino) {
            let paged_version = if source == moved.file_id { node.paged_version } else { 0 };
            *node = KernelInode { file_id: moved.file_id, origin: moved.origin, dentry, paged_version, ..*node };
        }
    }

    /// Caches attributes unless newer ones are known, and returns the newest.
    pub(crate) fn cache_attributes(&mut self, attributes: InodeAttributes) -> InodeAttributes {
        let cached = self.attributes.peek(&attributes.file_id);
        let reverted_at = cached.and_then(|cached| cached.reverted_at);
        let since = match cached {
            Some(cached) if !attributes.is_newer_than(&cached.attributes) || Some(attributes.as_of) < reverted_at => {
                return cached.attributes;
            }
            Some(cached) if cached.attributes.version == attributes.version => cached.since,
            _ => Instant::now(),
        };
        self.attributes.insert(attributes.file_id, CachedAttributes { attributes, is_valid: true, since, reverted_at });
        attributes
    }

    /// Detaches the inode of a file if a response shows that it has reverted to an earlier version, as it does when S3
    /// deletes the current one. A response with a lower version is merely late if it was requested before the higher
    /// version was received.
    pub(crate) fn detach_if_reverted(&mut self, response: &InodeAttributes) -> bool {
        let cached = self.attributes.peek(&response.file_id);
        let is_reverted =
            cached.is_some_and(|it| response.version < it.attributes.version && response.as_of > it.since);
        if is_reverted {
            let (since, reverted_at) = (Instant::now(), Some(response.as_of));
            self.attributes.insert(
                response.file_id,
                CachedAttributes { attributes: *response, is_valid: true, since, reverted_at },
            );
            self.detach(response.file_id);
        }
        is_reverted
    }

    pub(crate) fn last_known(&self, file_id: u64) -> Option<InodeAttributes> {
        self.attributes.peek(&file_id).map(|cached| cached.attributes)
    }

    pub(crate) fn fresh(&self, ino: u64) -> Option<InodeAttributes> {
        let (file_id, origin) = self.identity(ino).ok()?;
        let CachedAttributes { attributes, is_valid, .. } = *self.attributes.get(&file_id)?;
        (is_valid && attributes.origin == origin && !self.ttl(attributes.as_of).is_zero()).then_some(attributes)
    }

    /// Returns how much longer a response dated `as_of` may be used.
    pub(crate) fn ttl(&self, as_of: Instant) -> Duration {
        if as_of < self.valid_since { Duration::ZERO } else { TTL.saturating_sub(as_of.elapsed()) }
    }

    pub(crate) fn expire(&mut self, file_id: u64) {
        if let Some(cached) = self.attributes.peek(&file_id).copied() {
            self.attributes.insert(file_id, CachedAttributes { is_valid: false, ..cached });
        }
    }

    /// Discards all cached state that assumes that version numbers only grow.
    pub(crate) fn begin_epoch(&mut self) {
        self.epoch += 1;
        self.attributes.clear();
        self.nodes.values_mut().for_each(|node| node.paged_version = 0);
        self.expire_all();
    }

    pub(crate) fn expire_all(&mut self) {
        self.valid_since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use ringmaster_protocol::fs::InodeInfo;

    use super::*;

    fn file(file_id: u64, origin: u64) -> InodeAttributes {
        InodeAttributes::new(&InodeInfo { file_id, origin, version: origin, ..InodeInfo::default() }, Instant::now())
    }

    #[test]
    fn inodes_survive_renames_but_not_replacement() {
        let (mut inodes, dentry) = (InodeTable::new(&file(5, 0)), DentryKey::new(ROOT, "a"));
        let (old, new) = (inodes.reference(dentry, file(7, 1)), inodes.reference(dentry, file(7, 2)));
        assert_eq!((inodes.identity(old), inodes.identity(new)), (Err(Errno::ESTALE), Ok((7, 2))));
        assert_eq!(inodes.reference(dentry, file(7, 1)), new, "a late response changes nothing");
        inodes.rename(7, dentry, &file(8, 1));
        assert_eq!((inodes.find(7), inodes.find(8)), (None, Some(new)));
        inodes.forget(old, 1);
        inodes.forget(new, 2);
        assert_eq!((inodes.nodes.len(), inodes.aliases.len()), (1, 1));
    }

    #[test]
    fn only_a_later_query_shows_that_a_version_was_deleted() {
        let (mut inodes, late) = (InodeTable::new(&file(5, 0)), file(7, 1));
        let deleted = file(7, 2);
        let ino = inodes.reference(DentryKey::new(ROOT, "a"), deleted);
        assert!(!inodes.detach_if_reverted(&late));
        let later = InodeAttributes { as_of: Instant::now() + Duration::from_millis(1), ..late };
        assert!(inodes.detach_if_reverted(&later));
        assert_eq!((inodes.identity(ino), inodes.cache_attributes(deleted).version), (Err(Errno::ESTALE), 1));
    }
}
