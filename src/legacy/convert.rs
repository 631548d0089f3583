//! Converts rows. The result depends only on the old rows, not on the order in which they are added or removed.
//!
//! Idempotency records are dropped, because later releases compute the fingerprints of requests differently. The
//! cursors of background jobs are dropped too, so those jobs restart from the beginning.

use std::collections::BTreeSet;

use ringmaster_domain::path::MAX_COMPONENTS;
use ringmaster_domain::rows::{self as new, NO_PARENT, REAP_PARENT};
use ringmaster_domain::{ContentId, Fault, FileId, LockSeed, ReadStore, Store, Table};
use ringmaster_types::record::Record as NewRecord;
use ringmaster_types::record::declare::record;

use crate::machine::record::{Nothing, Number, Record, RingOrder};
use crate::machine::tables::keys::{self, meta};
use crate::machine::{Policy, rows as old, tables};

/// The tables of release 279eb89.
pub(crate) const TABLES: [Table; 20] = {
    use Table::*;
    [
        Entries,
        Names,
        Placements,
        Servers,
        Ring,
        Repairs,
        Sweeps,
        Garbage,
        Users,
        Usernames,
        Tokens,
        Grants,
        GrantsByFile,
        Locks,
        LocksByOwner,
        Operations,
        Expiries,
        Policy,
        Meta,
        Holds,
    ]
};

/// Rows that are read at once.
const PAGE: usize = 1024;

/// Whether release 279eb89 wrote these rows: its policy has only that release's fields, and no later table has a row.
///
/// # Errors
/// When the store fails.
pub fn has_old_rows(store: &dyn ReadStore) -> Result<bool, Fault> {
    let Some(policy) = store.get(Table::Policy, keys::ONLY)? else { return Ok(false) };
    // The old decoder skips unknown fields, so re-encoding gives the same bytes only if the policy has no newer field.
    if !Policy::from_bytes(&policy).is_ok_and(|known| known.to_bytes() == policy) {
        return Ok(false);
    }
    for table in Table::KNOWN.into_iter().filter(|table| !TABLES.contains(table)) {
        if !store.scan(table, &[], None, 1)?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Writes the converted form of all rows of `old` to the empty store `new`.
///
/// # Errors
/// When a row cannot be decoded or a store fails.
pub fn convert_rows(old: &dyn ReadStore, new: &mut dyn Store) -> Result<(), Fault> {
    for table in TABLES {
        each(old, table, |key, value| Converter { old, new: &mut *new, add: true }.row(table, key, value))?;
    }
    Ok(())
}

/// Writes `changes` to `old`, and keeps `new` equal to the converted form of `old`.
#[cfg_attr(not(feature = "server"), expect(dead_code, reason = "a backup has no log"))]
pub(crate) fn convert_changes(
    old: &mut dyn Store,
    new: &mut dyn Store,
    changes: Vec<(Table, Vec<u8>, Option<Vec<u8>>)>,
) -> Result<(), Fault> {
    // A row of `Repairs` is converted as part of its file's entry, so a change to it counts as a change to that entry.
    let affected: BTreeSet<(Table, Vec<u8>)> = changes
        .iter()
        .map(|(table, key, _)| match table {
            Table::Repairs => (Table::Entries, key.get(1..).unwrap_or_default().to_vec()),
            _ => (*table, key.clone()),
        })
        .collect();
    let mut convert = |old: &dyn ReadStore, add| {
        affected.iter().try_for_each(|(table, key)| match old.get(*table, key)? {
            Some(value) => Converter { old, new: &mut *new, add }.row(*table, key, &value),
            None => Ok(()),
        })
    };
    convert(&*old, false)?;
    for (table, key, value) in changes {
        match value {
            Some(value) => old.put(table, &key, &value)?,
            None => old.delete(table, &key)?,
        }
    }
    convert(&*old, true)
}

/// Visits every row of a table.
pub(crate) fn each(
    store: &dyn ReadStore,
    table: Table,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut from = Vec::new();
    loop {
        let page = store.scan(table, &from, None, PAGE)?;
        page.iter().try_for_each(|(key, value)| visit(key, value))?;
        match page.last() {
            Some((last, _)) if page.len() == PAGE => from = keys::after(last),
            _ => return Ok(()),
        }
    }
}

/// Changes an `http` URL to `https`, because all releases after 279eb89 use TLS between machines.
pub(crate) fn with_tls(url: &str) -> String {
    url.strip_prefix("http://").map_or_else(|| url.to_owned(), |address| format!("https://{address}"))
}

record! {
    /// A row of `Table::Children`.
    #[derive(Debug, Default, PartialEq, Eq)]
    struct Children as "number of children" {
        all: u64 = 1,
        /// The children that are files or have a file below them.
        filled: u64 = 2,
    }
}

/// Adds or removes the new rows that stand for one old row.
struct Converter<'a> {
    old: &'a dyn ReadStore,
    new: &'a mut dyn Store,
    add: bool,
}

impl Converter<'_> {
    fn row(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        match table {
            Table::Entries => self.entry(old::Entry::from_bytes(value)?),
            // Names, placements and repairs are rebuilt from the entries. Operations (idempotency records) are dropped.
            Table::Names | Table::Placements | Table::Repairs | Table::Operations => Ok(()),
            Table::Locks => self.lock(key, old::Lock::from_bytes(value)?),
            Table::Expiries => self.expiry(key),
            Table::Meta => self.meta(key, value),
            Table::Tokens => {
                let user = old::Token::from_bytes(value)?.user;
                self.set(Table::Sessions, &[&keys::user(user)[..], key].concat(), &Nothing.to_bytes())?;
                self.set(table, key, value)
            }
            Table::Servers => {
                let server = old::Server::from_bytes(value)?;
                self.set(table, key, &old::Server { url: with_tls(&server.url), ..server }.to_bytes())
            }
            Table::Ring => {
                let mut ring = RingOrder::from_bytes(value)?;
                ring.0.sort_unstable();
                self.set(table, key, &ring.to_bytes())
            }
            // A sweep (a background scan) now proceeds by content id instead of file id, so its position is reset.
            Table::Sweeps => {
                self.set(table, key, &old::Sweep { through: None, ..old::Sweep::from_bytes(value)? }.to_bytes())
            }
            // The other tables are unchanged. The old policy means no versions, no trash and open signups, as before.
            _ => self.set(table, key, value),
        }
    }

    fn set(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        if self.add { self.new.put(table, key, value) } else { self.new.delete(table, key) }
    }

    fn read<R: NewRecord>(&self, table: Table, key: &[u8]) -> Result<Option<R>, Fault> {
        self.new.get(table, key)?.map(|bytes| R::from_bytes(&bytes)).transpose()
    }

    /// Changes a row of counters, which is absent while all of them are zero.
    fn count<R>(&mut self, table: Table, key: &[u8], change: impl FnOnce(&mut R)) -> Result<R, Fault>
    where
        R: NewRecord + Default + PartialEq,
    {
        let mut row: R = self.read(table, key)?.unwrap_or_default();
        change(&mut row);
        if row == R::default() { self.new.delete(table, key) } else { self.new.put(table, key, &row.to_bytes()) }?;
        Ok(row)
    }

    fn meta(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        if key.starts_with(b"raft.") || key == meta::EXPIRED_THROUGH || key == meta::REAPED_THROUGH {
            return Ok(());
        }
        if key == meta::CLUSTER_TIME {
            // Use the cluster time as the time at which a repair was last queued, because no repair can be newer.
            self.set(Table::Meta, b"newest_repair", value)?;
        }
        self.set(Table::Meta, key, value)
    }

    /// Converts a row of `Expiries`. The old key consists of the expiry time, the kind of the expiring item and its id.
    /// The new key starts with the kind, which is renumbered as `class`, followed by the time and the id.
    fn expiry(&mut self, key: &[u8]) -> Result<(), Fault> {
        let class = match keys::read_expiry(key)?.1 {
            keys::LegacyExpiry::Lock(_) => 1,
            keys::LegacyExpiry::Hold(_) => 2,
            keys::LegacyExpiry::Session(_) => 3,
            keys::LegacyExpiry::Garbage(..) => 5,
            keys::LegacyExpiry::Operation(..) => return Ok(()),
        };
        self.set(Table::Expiries, &[&[class], &key[..8], &key[9..]].concat(), &Nothing.to_bytes())
    }

    fn lock(&mut self, key: &[u8], lock: old::Lock) -> Result<(), Fault> {
        let old::Lock { owner, mac_hash, fence, ttl_ms, expires_at, wall_expires_at } = lock;
        let tree = tables::known_entry(self.old, FileId(keys::read_u64(key, Table::Locks)?))?.owner;
        // The old lock has no seed, and 0 suffices. The seed is needed only to show a lock's token again, and the
        // holder's token still matches `mac_hash`.
        let (seed, depth, note) = (LockSeed(0), None, String::new());
        let lock = new::Lock {
            owner,
            mac_hash,
            fence,
            ttl_ms,
            expires_at,
            wall_expires_at,
            tree,
            seed,
            depth,
            note,
            shared: false,
            others: Vec::new(),
        };
        self.set(Table::LocksByTree, &[&keys::user(tree)[..], key].concat(), &Nothing.to_bytes())?;
        self.set(Table::Locks, key, &lock.to_bytes())
    }

    fn entry(&mut self, entry: old::Entry) -> Result<(), Fault> {
        let old::Entry { file_id, parent, name, owner, created_at, modified_at, kind } = entry;
        let kind = match kind {
            old::EntryKind::Directory(old::LongestPath { components, bytes }) => {
                new::EntryKind::Directory(new::SubtreeSpan { components, bytes })
            }
            old::EntryKind::File(content) => {
                self.content(file_id, &content)?;
                let add = self.add;
                self.count(Table::Usage, &keys::user(owner), |usage: &mut new::Usage| {
                    step(&mut usage.bytes, content.size, add);
                    step(&mut usage.files, 1, add);
                })?;
                let current = new::FileVersion {
                    version: content.version,
                    content_id: ContentId::of(content.blob_id),
                    size: content.size,
                    sha256: Some(content.sha256),
                    content_type: content.content_type,
                    // The release did not record who wrote a version.
                    made_by: owner,
                    attributes: None,
                    marker: false,
                    lineage: None,
                    shared: 0,
                };
                let file = new::File { last_fence: content.last_fence, ..new::File::new(current) };
                new::EntryKind::File(Box::new(file))
            }
        };
        let entry = new::Entry {
            file_id,
            parent,
            name,
            owner,
            created_at,
            modified_at,
            kind,
            properties: None,
            implicit: false,
            stays: false,
            folder: None,
            deleted: false,
            deletions: 0,
            posix: None,
            moved_at: None,
        };
        self.set(Table::Entries, &keys::entry(file_id), &entry.to_bytes())?;
        if parent == NO_PARENT { Ok(()) } else { self.link(&entry) }
    }

    /// Converts a file's blob to a row of `Contents` with a single extent, however large the blob is.
    fn content(&mut self, file: FileId, content: &old::Content) -> Result<(), Fault> {
        let id = ContentId::of(content.blob_id);
        let key = id.0.to_be_bytes();
        let repair = tables::repair(self.old, file)?;
        if let Some((copies, repair)) = repair {
            self.set(Table::Repairs, &[&[copies][..], &key, &0_u64.to_be_bytes()].concat(), &repair.to_bytes())?;
        }
        for replica in &content.replicas {
            let placement = new::Placement { at: id.start(), copy_id: replica.copy_id };
            self.set(Table::Placements, &keys::placement(replica.server_id, content.blob_id), &placement.to_bytes())?;
        }
        let layout = new::ContentLayout::One(new::Extent {
            blob_id: content.blob_id,
            size: content.size,
            sha256: content.sha256,
            replicas: content.replicas.clone(),
            placement_rev: content.placement_rev,
            lost: false,
            owed: repair.map(|(copies, _)| copies.into()),
        });
        let content = new::Content {
            made_for: file,
            refs: 1,
            state: new::ContentState::Sealed,
            layout,
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        self.set(Table::Contents, &key, &content.to_bytes())
    }

    /// Adds or removes an entry's name, and updates the child counts of its ancestors. A directory's name is in `Names`
    /// while a file is below it, and in `Bare` otherwise. If an ancestor is not converted yet, its table is chosen from
    /// these counts when it is converted.
    fn link(&mut self, entry: &new::Entry) -> Result<(), Fault> {
        let add = self.add;
        let children: Option<Children> = self.read(Table::Children, &keys::entry(entry.file_id))?;
        let filled = !entry.is_directory() || children.is_some_and(|children| children.filled > 0);
        let (table, key, value) = name_row(entry, filled);
        self.set(table, &key, &value)?;
        self.count(Table::Children, &keys::entry(entry.parent), |row: &mut Children| step(&mut row.all, 1, add))?;
        if !filled {
            return Ok(());
        }
        let mut directory = entry.parent;
        for _ in 0..=MAX_COMPONENTS {
            if directory == NO_PARENT || directory == REAP_PARENT {
                break;
            }
            let key = keys::entry(directory);
            let children = self.count(Table::Children, &key, |row: &mut Children| step(&mut row.filled, 1, add))?;
            // Higher directories change only when the first file below this one is added, or the last one is removed.
            if children.filled != u64::from(add) {
                break;
            }
            let Some(above) = self.read::<new::Entry>(Table::Entries, &key)? else { break };
            if above.parent != NO_PARENT {
                let ((before, key, _), (after, _, value)) = (name_row(&above, !add), name_row(&above, add));
                self.new.delete(before, &key)?;
                self.new.put(after, &key, &value)?;
            }
            directory = above.parent;
        }
        Ok(())
    }
}

fn name_row(entry: &new::Entry, filled: bool) -> (Table, Vec<u8>, Vec<u8>) {
    let table = if filled || entry.parent == REAP_PARENT { Table::Names } else { Table::Bare };
    (table, keys::name(entry.parent, &entry.name), Number(entry.file_id.0).to_bytes())
}

fn step(counter: &mut u64, by: u64, add: bool) {
    *counter = if add { counter.saturating_add(by) } else { counter.saturating_sub(by) };
}
