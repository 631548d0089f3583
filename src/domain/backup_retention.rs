//! Retains the blobs that compaction replaces for as long as a backed-up index may reference them. Compaction here
//! means rewriting the data of a file that partial writes (patches) have split into many slices.
//!
//! Restoring an index-only backup needs the blobs that each file had when the backup was taken, but compaction replaces
//! blobs even if nobody changes the file. Compaction therefore marks the contents that it replaces, and the mark is
//! copied to the garbage rows of their copies. Those copies are ordinary garbage that is deleted later than usual: they
//! are not repaired, and a server that needs space erases them.

use crate::record::Record as _;
use crate::rows::{GarbageRow, NumberRow, ReplacedMarker, Slice};
use crate::tables::{self, keys};
use crate::{ClusterTime, ContentId, Fault, FileId, ReadStore, Store, Table};

/// How long after the latest backup replaced blobs are retained.
const RETENTION_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// The command `NoteBackup` records that a backup is starting, and covers all backups that read the index within this
/// time. It is reused only during the first half, which leaves far more than the deadline of a read.
const NOTE_MS: u64 = 60_000;

fn last_backup(store: &dyn ReadStore) -> Result<Option<ClusterTime>, Fault> {
    Ok(tables::read::<NumberRow>(store, Table::Meta, keys::meta::LAST_BACKUP)?.map(|row| ClusterTime(row.0)))
}

pub(crate) fn note_backup(store: &mut dyn Store, now: ClusterTime) -> Result<(), Fault> {
    store.put(Table::Meta, keys::meta::LAST_BACKUP, &NumberRow(now.0).to_bytes())
}

/// Whether the latest `NoteBackup` also covers a backup that starts at `now`.
///
/// # Errors
/// When the storage fails.
pub fn is_noted(store: &dyn ReadStore, now: ClusterTime) -> Result<bool, Fault> {
    Ok(last_backup(store)?.is_some_and(|at| now <= at.plus_ms(NOTE_MS / 2)))
}

/// Records when a patch or a compaction wrote a new content, so that its blob is not retained for backups that were
/// taken earlier.
pub(crate) fn date_content(store: &mut dyn Store, id: ContentId, now: ClusterTime) -> Result<(), Fault> {
    if last_backup(store)?.is_some()
        && let Some(mut content) = tables::content(store, id)?
    {
        content.written_at = now;
        tables::put_content(store, id, &content)?;
    }
    Ok(())
}

/// Marks the contents that `slices` reference for retention, because compaction is replacing these slices in `file`.
/// Contents written after the latest backup are skipped.
pub(crate) fn mark(store: &mut dyn Store, file: FileId, slices: &[Slice], now: ClusterTime) -> Result<(), Fault> {
    let Some(backup) = last_backup(store)?.filter(|at| now < at.plus_ms(RETENTION_MS)) else { return Ok(()) };
    for slice in slices {
        let source = tables::content(store, slice.content_id)?;
        let Some(mut source) = source.filter(|source| source.written_at <= backup.plus_ms(NOTE_MS)) else { continue };
        let file_id = source.replaced.is_none_or(|earlier| earlier.file_id == Some(file)).then_some(file);
        source.replaced = Some(ReplacedMarker { file_id, until: backup.plus_ms(RETENTION_MS) });
        tables::put_content(store, slice.content_id, &source)?;
    }
    Ok(())
}

/// The mark of a content, or of the multipart content that it is a part of.
pub(crate) fn mark_of(store: &dyn ReadStore, id: ContentId) -> Result<Option<ReplacedMarker>, Fault> {
    if last_backup(store)?.is_none() {
        return Ok(None);
    }
    let Some(content) = tables::content(store, id)? else { return Ok(None) };
    match (content.replaced, content.part_of) {
        (None, Some(parent)) => Ok(tables::content(store, parent)?.and_then(|parent| parent.replaced)),
        (mark, _) => Ok(mark),
    }
}

/// Until when a garbage row is retained; 0 if it is not, or if its file was permanently deleted.
pub(crate) fn retained_until(store: &dyn ReadStore, row: &GarbageRow) -> Result<ClusterTime, Fault> {
    Ok(match row.replaced {
        Some(ReplacedMarker { file_id: Some(file), .. }) if tables::entry(store, file)?.is_none() => ClusterTime(0),
        Some(ReplacedMarker { until, .. }) => until,
        None => ClusterTime(0),
    })
}
