//! Invalidates the kernel's caches. Errors are ignored: they mean that the kernel has already dropped the item.

use std::collections::{HashSet, VecDeque};
use std::sync::{Mutex, OnceLock};

use fuser::{INodeNo, Notifier};
use ringmaster_platform::task;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::attributes::TTL;
use crate::locked;

#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Cached {
    Attributes(u64),
    /// The pages and the attributes of an inode.
    Pages(u64),
    Name {
        parent: u64,
        name: String,
        is_directory: bool,
    },
}

#[derive(Default)]
pub(crate) struct Notices {
    pub notifier: OnceLock<Notifier>,
    /// The names and attributes that the kernel may still use without asking.
    granted: Mutex<VecDeque<(Instant, Cached)>>,
    revoking: tokio::sync::Mutex<()>,
}

impl Notices {
    pub(crate) fn grant(&self, item: Cached) {
        let (mut granted, now) = (locked(&self.granted), Instant::now());
        while granted.front().is_some_and(|(at, _)| now - *at > TTL + TTL / 10) {
            granted.pop_front();
        }
        granted.push_back((now, item));
    }

    /// Makes the kernel ask again for every name and attribute.
    pub(crate) async fn revoke_all(&self) {
        let _revoking = self.revoking.lock().await;
        let items: HashSet<Cached> = locked(&self.granted).drain(..).map(|(_, item)| item).collect();
        if !items.is_empty() {
            self.invalidate(items).await.ok();
        }
    }

    /// Never waits for another request, unlike [`Self::invalidate`].
    pub(crate) fn invalidate_attributes(&self, ino: u64) {
        if let Some(notifier) = self.notifier.get() {
            send(notifier, Cached::Attributes(ino));
        }
    }

    pub(crate) fn invalidate(&self, items: impl IntoIterator<Item = Cached> + Send + 'static) -> JoinHandle<()> {
        let notifier = self.notifier.get().cloned();
        task::spawn_blocking(move || {
            if let Some(notifier) = notifier {
                items.into_iter().for_each(|item| send(&notifier, item));
            }
        })
    }
}

fn send(notifier: &Notifier, item: Cached) {
    let sent = match item {
        Cached::Attributes(ino) => notifier.inval_inode(INodeNo(ino), -1, 0),
        Cached::Pages(ino) => notifier.inval_inode(INodeNo(ino), 0, 0),
        Cached::Name { parent, name, is_directory } => match notifier.expire_entry(INodeNo(parent), name.as_ref()) {
            // Before Linux 6.2 a name can only be dropped, which for a directory breaks `getcwd` and detaches mounts.
            Err(_) if !is_directory => notifier.inval_entry(INodeNo(parent), name.as_ref()),
            sent => sent,
        },
    };
    sent.ok();
}
