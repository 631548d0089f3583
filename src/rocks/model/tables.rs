//! The rows of a database, and changes to them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

/// Changes that are applied in order, and atomically.
#[derive(Clone, Debug, Default)]
pub struct ModelBatch(pub(super) Vec<ModelChange>);

#[derive(Clone, Debug)]
pub(super) struct ModelChange {
    pub(super) action: ModelAction,
    pub(super) table: Bytes,
    pub(super) key: Bytes,
    /// The value to put, or the end of the range to delete.
    pub(super) operand: Bytes,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum ModelAction {
    Put,
    Delete,
    DeleteRange,
}

impl ModelBatch {
    pub fn put(&mut self, table: &str, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.push(ModelAction::Put, table, key.as_ref(), value.as_ref());
    }

    pub fn delete(&mut self, table: &str, key: impl AsRef<[u8]>) {
        self.push(ModelAction::Delete, table, key.as_ref(), &[]);
    }

    /// Deletes the keys from `start` up to, but not including, `end`.
    pub fn delete_range(&mut self, table: &str, start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) {
        self.push(ModelAction::DeleteRange, table, start.as_ref(), end.as_ref());
    }

    fn push(&mut self, action: ModelAction, table: &str, key: &[u8], operand: &[u8]) {
        let mut all = Bytes::from([table.as_bytes(), key, operand].concat());
        self.0.push(ModelChange {
            action,
            table: all.split_to(table.len()),
            key: all.split_to(key.len()),
            operand: all,
        });
    }
}

type Table = BTreeMap<Bytes, Bytes>;

/// All rows at one moment. A table is copied when it is first changed while a snapshot shares it.
#[derive(Clone, Debug, Default)]
pub struct ModelSnapshot(Arc<BTreeMap<Bytes, Arc<Table>>>);

impl ModelSnapshot {
    pub fn get(&self, table: &str, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.0.get(table.as_bytes())?.get(key.as_ref()).cloned()
    }

    /// The rows of a table in the order of their keys.
    pub fn rows<'a>(&'a self, table: &str) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
        self.range(table, Bound::Unbounded, Bound::Unbounded)
    }

    /// The rows between two keys; none if the bounds are reversed.
    pub fn range<'a>(
        &'a self,
        table: &str,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
        let is_empty = match (start, end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => {
                start >= end
            }
            _ => false,
        };
        let table = self.0.get(table.as_bytes()).filter(|_| !is_empty);
        table.map(|table| table.range::<[u8], _>((start, end))).unwrap_or_default()
    }

    pub(super) fn apply(&mut self, batch: ModelBatch) {
        let tables = Arc::make_mut(&mut self.0);
        for ModelChange { action, table, key, operand } in batch.0 {
            let table = Arc::make_mut(tables.entry(table).or_default());
            match action {
                ModelAction::Put => _ = table.insert(key, operand),
                ModelAction::Delete => _ = table.remove(&key),
                ModelAction::DeleteRange => table.retain(|other, _| *other < key || *other >= operand),
            }
        }
    }

    /// The batch that creates these rows in an empty database.
    pub(super) fn to_batch(&self) -> ModelBatch {
        let put = |table: &Bytes, (key, value): (&Bytes, &Bytes)| ModelChange {
            action: ModelAction::Put,
            table: table.clone(),
            key: key.clone(),
            operand: value.clone(),
        };
        ModelBatch(self.0.iter().flat_map(|(name, table)| table.iter().map(move |row| put(name, row))).collect())
    }
}
