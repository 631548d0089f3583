//! The state and row operations shared by the steps of a salvage, which makes the index consistent again after rows
//! were lost.

use std::collections::BTreeMap;

use crate::path::MAX_COMPONENTS;
use crate::rows::{Entry, EntryKind, NO_PARENT, REAP_PARENT, SubtreeSpan, TRASH_PARENT};
use crate::tables::{self, IdCounter, keys};
use crate::{ClusterTime, Fault, FileId, Store, Table, UserId, WallTime};

/// Rows that are read at once.
const PAGE: usize = 1024;
/// Maximum number of losses that the report lists, which amounts to about 10 MB of text.
const MAX_LOSSES: usize = 100_000;
/// Bytes of a name that are kept in `lost+found`, which leaves room for an id.
const KEPT_NAME_BYTES: usize = 200;

pub(super) struct Salvage<'a> {
    pub store: &'a mut dyn Store,
    pub now: ClusterTime,
    pub wall: WallTime,
    /// The parent and name of each entry that is gone.
    pub lost_names: BTreeMap<FileId, (FileId, String)>,
    lost_and_found: BTreeMap<UserId, FileId>,
    losses: Vec<String>,
    unlisted: u64,
}

impl<'a> Salvage<'a> {
    pub(super) fn new(store: &'a mut dyn Store, wall: WallTime) -> Result<Self, Fault> {
        let now = tables::cluster_time(store)?;
        let (lost_names, lost_and_found, losses) = Default::default();
        Ok(Self { store, now, wall, lost_names, lost_and_found, losses, unlisted: 0 })
    }

    /// Deletes the rows for which `keep` returns false, and returns their number. `keep` may change any row.
    pub(super) fn retain(
        &mut self,
        table: Table,
        mut keep: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<bool, Fault>,
    ) -> Result<u64, Fault> {
        let (mut from, mut removed) = (Vec::new(), 0);
        loop {
            let page = self.store.scan(table, &from, None, PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(removed) };
            from = keys::after(last);
            for (key, _) in &page {
                if let Some(value) = self.store.get(table, key)?
                    && !keep(self, key, &value)?
                {
                    self.store.delete(table, key)?;
                    removed += 1;
                }
            }
        }
    }

    pub(super) fn each(
        &mut self,
        table: Table,
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.retain(table, |salvage, key, value| visit(salvage, key, value).map(|()| true)).map(drop)
    }

    pub(super) fn report(&mut self, loss: String) {
        if self.losses.len() < MAX_LOSSES {
            self.losses.push(loss);
        } else {
            self.unlisted += 1;
        }
    }

    /// Reports a loss with the owner and path of an entry.
    pub(super) fn report_at(&mut self, id: FileId, loss: &str) -> Result<(), Fault> {
        let (owner, path) = self.locate(id)?;
        let owner = owner.map_or_else(|| Ok("an unknown user".to_owned()), |owner| self.username(owner))?;
        self.report(format!("{path} of {owner}: {loss}"));
        Ok(())
    }

    pub(super) fn take_losses(&mut self) -> Vec<String> {
        self.losses.extend((self.unlisted > 0).then(|| format!("{} more losses are not listed", self.unlisted)));
        std::mem::take(&mut self.losses)
    }

    pub(super) fn username(&self, id: UserId) -> Result<String, Fault> {
        Ok(tables::user(self.store, id)?.map_or_else(|| format!("user {id}"), |user| user.username))
    }

    /// The owner and path of an entry, as far as they are known.
    pub(super) fn locate(&self, mut id: FileId) -> Result<(Option<UserId>, String), Fault> {
        let (mut owner, mut path) = (None, String::new());
        for _ in 0..=MAX_COMPONENTS {
            let entry = tables::entry(self.store, id)?;
            owner = owner.or(entry.as_ref().map(|entry| entry.owner));
            match entry.map(|entry| (entry.parent, entry.name)).or_else(|| self.lost_names.get(&id).cloned()) {
                Some((NO_PARENT, _)) => return Ok((owner, if path.is_empty() { "/".to_owned() } else { path })),
                Some((TRASH_PARENT | REAP_PARENT, _)) => return Ok((owner, format!("(deleted entry {id}){path}"))),
                Some((parent, name)) if parent != id => (id, path) = (parent, format!("/{name}{path}")),
                _ => break,
            }
        }
        Ok((owner, format!("(entry {id}){path}")))
    }

    pub(super) fn new_id(&mut self) -> Result<FileId, Fault> {
        let id = IdCounter::File.peek(self.store)?;
        IdCounter::File.set(self.store, id.saturating_add(1)).map(|()| FileId(id))
    }

    pub(super) fn directory(&self, file_id: FileId, (parent, name): (FileId, String), owner: UserId) -> Entry {
        Entry {
            file_id,
            parent,
            name,
            owner,
            created_at: self.wall,
            modified_at: self.wall,
            kind: EntryKind::Directory(SubtreeSpan::default()),
            properties: None,
            implicit: false,
            stays: false,
            folder: None,
            deleted: false,
            deletions: 0,
            posix: None,
            moved_at: None,
        }
    }

    /// The user whose usage includes the files of `owner`.
    pub(super) fn payer(&self, owner: UserId) -> Result<UserId, Fault> {
        Ok(tables::removal(self.store, owner)?.map_or(owner, |removal| removal.heir))
    }

    /// Writes `entry` into its owner's `lost+found` folder, without linking it. An entry of a removed user is deleted.
    pub(super) fn move_to_lost_and_found(&mut self, entry: &mut Entry) -> Result<(), Fault> {
        let Some(user) = tables::user(self.store, self.payer(entry.owner)?)? else {
            (entry.parent, entry.name) = (REAP_PARENT, keys::reap_name(entry.file_id));
            return tables::put_entry(self.store, entry);
        };
        entry.parent = match self.lost_and_found.get(&user.user_id) {
            Some(id) => *id,
            None => {
                let id = self.new_id()?;
                let folder = self.directory(id, (user.root, format!("lost+found-{id}")), user.user_id);
                tables::put_entry(self.store, &folder)?;
                self.lost_and_found.insert(user.user_id, id);
                id
            }
        };
        entry.name = format!("{}-{}", entry.file_id, &entry.name[..entry.name.floor_char_boundary(KEPT_NAME_BYTES)]);
        entry.owner = user.user_id;
        tables::put_entry(self.store, entry)
    }
}
