//! Lists directories, with one page in memory per descriptor.

use std::time::Duration;

use fuser::{Errno, FopenFlags};
use ringmaster_protocol::fs::InodeList;
use tokio::time::Instant;

use super::{InodeReply, OpenReply, Volume, name_lock_index};
use crate::Result;
use crate::attributes::InodeAttributes;
use crate::inodes::DentryKey;

/// The size of `fuse_direntplus` without the name.
const ENTRY_BYTES: usize = 152;
/// The offsets 0 and 1 are `.` and `..`.
const FIRST_CHILD: u64 = 2;

pub(crate) struct ReaddirEntry {
    /// The offset of the following entry.
    pub next: u64,
    pub name: String,
    pub entry: InodeReply,
}

pub(super) type ReaddirState = Option<ReaddirPage>;

pub(super) struct ReaddirPage {
    start: u64,
    content: InodeList,
    requested_at: Instant,
}

impl ReaddirPage {
    const fn end(&self) -> u64 {
        self.start + self.content.inodes.len() as u64
    }
}

impl Volume {
    pub(crate) fn open_listing(&self) -> OpenReply {
        let handle = self.new_handle();
        self.listings.lock().entry(handle).or_default();
        OpenReply { handle, flags: FopenFlags::empty() }
    }

    pub(crate) fn close_listing(&self, handle: u64) {
        self.listings.lock().remove(&handle);
    }

    /// Returns the entries from `offset` on that fit into `capacity` bytes. A reply never spans two pages of the
    /// listing: the kernel asks again for entries that did not fit into the caller's buffer, so their page must still
    /// be in memory.
    pub(crate) async fn list(
        &self,
        ino: u64,
        handle: u64,
        offset: u64,
        mut capacity: usize,
    ) -> Result<Vec<ReaddirEntry>> {
        let listing = self.listings.lock().get(&handle).cloned().ok_or(Errno::EBADF)?;
        let (mut listing, file_id, first) = (listing.lock().await, self.file_id(ino)?, offset.max(FIRST_CHILD));
        let mut fits = |name: &str| {
            capacity
                .checked_sub((ENTRY_BYTES + name.len()).next_multiple_of(8))
                .inspect(|rest| capacity = *rest)
                .is_some()
        };
        let mut entries = Vec::new();
        for (next, name, target) in [(1, ".", ino), (2, "..", self.dentry(ino)?.parent)] {
            if offset < next && fits(name) {
                // The kernel uses only the number and the type of these two.
                let entry = InodeReply { ino: target, attributes: self.committed(ino).await?, ttl: Duration::ZERO };
                entries.push(ReaddirEntry { next, name: name.to_owned(), entry });
            }
        }
        let page = match &mut *listing {
            Some(page) if page.start <= offset => page,
            rewound => rewound.insert(self.page(file_id, FIRST_CHILD, None).await?),
        };
        while first >= page.end() && page.content.next.is_some() {
            *page = self.page(file_id, page.end(), page.content.next.as_deref()).await?;
        }
        for (inode, next) in page.content.inodes.iter().skip((first - page.start) as usize).zip(first + 1..) {
            if !fits(&inode.name) {
                break;
            }
            let mut entry = self.register_entry(ino, &inode.name, InodeAttributes::new(inode, page.requested_at));
            // Names that this mount has removed since the page was read must not return to the kernel's cache.
            let name_lock = self.name_locks[name_lock_index(DentryKey::new(ino, &inode.name))].try_read();
            if !name_lock.is_ok_and(|changed| *changed < Some(page.requested_at)) {
                entry.ttl = Duration::ZERO;
            }
            entries.push(ReaddirEntry { next, name: inode.name.clone(), entry });
        }
        Ok(entries)
    }

    async fn page(&self, file_id: u64, start: u64, after: Option<&str>) -> Result<ReaddirPage> {
        let requested_at = Instant::now();
        Ok(ReaddirPage {
            start,
            requested_at,
            content: self.remote.call(|it| async move { it.inodes(file_id, after).await }).await?,
        })
    }
}
