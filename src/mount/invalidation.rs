//! Invalidates the kernel's caches. Errors are ignored: they mean that the kernel has already dropped the item.
//!
//! If an inode is invalidated while the kernel is requesting its attributes, the kernel discards the reply, and a
//! `read` that was waiting for it stops at the old file size. An open file is therefore invalidated only when
//! necessary: its attributes are never cached, and its pages are dropped once per version, at the latest before `open`
//! or a lock request returns.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, OnceLock};

use fuser::{INodeNo, Notifier};
use parking_lot::Mutex;
use ringmaster_platform::task::{self, BlockingTask};
use tokio::time::Instant;

use crate::attributes::TTL;

#[derive(PartialEq, Eq, Hash)]
pub(crate) enum KernelCacheItem {
    Attributes(u64),
    /// The pages and the attributes of an inode.
    Pages(u64),
    /// Like `Pages`, for an open file. Skipped if the pages were already dropped for this version and `force` is false.
    Version {
        ino: u64,
        version: u64,
        force: bool,
    },
    /// The page that contains an offset.
    Tail {
        ino: u64,
        offset: u64,
    },
    Name {
        parent: u64,
        name: String,
        is_directory: bool,
    },
}

/// For each open inode, the version for which its pages were last dropped. The inner lock is held while they are being
/// dropped.
type InvalidatedVersions = Mutex<HashMap<u64, Arc<Mutex<u64>>>>;

#[derive(Default)]
pub(crate) struct KernelCacheInvalidator {
    pub notifier: OnceLock<Notifier>,
    /// The names and attributes that the kernel may still use without asking.
    granted: Mutex<VecDeque<(Instant, KernelCacheItem)>>,
    revoking: tokio::sync::Mutex<()>,
    dropped: Arc<InvalidatedVersions>,
}

impl KernelCacheInvalidator {
    pub(crate) fn opened(&self, ino: u64) {
        self.dropped.lock().entry(ino).or_default();
    }

    pub(crate) fn closed(&self, ino: u64) {
        self.dropped.lock().remove(&ino);
    }

    pub(crate) fn grant(&self, item: KernelCacheItem) {
        let (mut granted, now) = (self.granted.lock(), Instant::now());
        while granted.front().is_some_and(|(at, _)| now - *at > TTL + TTL / 10) {
            granted.pop_front();
        }
        granted.push_back((now, item));
    }

    /// Makes the kernel ask again for every name and attribute.
    pub(crate) async fn revoke_all(&self) {
        let _revoking = self.revoking.lock().await;
        let items: HashSet<KernelCacheItem> = self.granted.lock().drain(..).map(|(_, item)| item).collect();
        if !items.is_empty() {
            self.invalidate(items).await.ok();
        }
    }

    /// Invalidates an inode's attributes. Unlike [`Self::invalidate`], this never waits for another request.
    pub(crate) fn invalidate_attributes(&self, ino: u64) {
        if let Some(notifier) = self.notifier.get() {
            notifier.inval_inode(INodeNo(ino), -1, 0).ok();
        }
    }

    pub(crate) fn invalidate(
        &self,
        items: impl IntoIterator<Item = KernelCacheItem> + Send + 'static,
    ) -> BlockingTask<()> {
        let (notifier, dropped) = (self.notifier.get().cloned(), self.dropped.clone());
        task::spawn_blocking(move || {
            if let Some(notifier) = notifier {
                items.into_iter().for_each(|item| send(&notifier, &dropped, item));
            }
        })
    }
}

fn send(notifier: &Notifier, dropped: &InvalidatedVersions, item: KernelCacheItem) {
    let drop_pages = |ino: u64, version: u64, force: bool| {
        let last = dropped.lock().get(&ino).cloned().unwrap_or_default();
        let mut last = last.lock();
        if !force && *last >= version {
            return Ok(());
        }
        *last = version;
        notifier.inval_inode(INodeNo(ino), 0, 0)
    };
    let sent = match item {
        KernelCacheItem::Attributes(ino) => {
            let open = dropped.lock();
            if open.contains_key(&ino) { Ok(()) } else { notifier.inval_inode(INodeNo(ino), -1, 0) }
        }
        KernelCacheItem::Pages(ino) => drop_pages(ino, 0, true),
        KernelCacheItem::Version { ino, version, force } => drop_pages(ino, version, force),
        KernelCacheItem::Tail { ino, offset } => notifier.inval_inode(INodeNo(ino), offset.cast_signed(), 1),
        KernelCacheItem::Name { parent, name, is_directory } => {
            match notifier.expire_entry(INodeNo(parent), name.as_ref()) {
                // Before Linux 6.2 a name can only be dropped, which for a directory breaks `getcwd` and detaches
                // mounts.
                Err(_) if !is_directory => notifier.inval_entry(INodeNo(parent), name.as_ref()),
                sent => sent,
            }
        }
    };
    sent.ok();
}
