//! The preparation of `ringmaster restore --index-only`, and the check that it loses only changes since the backup.

use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::checks;
use crate::cluster::{DATA_DIR, SimCluster, SimNode};
use crate::world::{self, CounterGroup};
use ringmaster_backup::BackupIndex;
use ringmaster_consensus::recovery::PreparedRecovery;
use ringmaster_domain::rows::Entry;
use ringmaster_domain::{BlobId, ContentId, NodeId, ReadStore as _, Table, query, restored};
use ringmaster_platform::fs;
use ringmaster_types::record::Record as _;

/// Where the backup is put on the node's disk.
const BACKUP: &str = "/simulated/index-backup";

/// Replaces the data directory of a stopped node by the backup's file.
pub(super) fn install(cluster: &SimCluster, node: &SimNode, backup: &[u8]) {
    node.machine.cut_power();
    let blobs = node.machine.disk.inspect(|| {
        fs::remove_dir_all(DATA_DIR)?;
        fs::write(BACKUP, backup)?;
        blobs_of_unchanged_files(&BackupIndex::open(Path::new(BACKUP))?)
    });
    if let Err(error) = blobs.and_then(|blobs| check_stored(cluster, &blobs)) {
        world::fail("index backup lacks unchanged files", format_args!("{error:#}"));
    }
}

/// To be called within a process on the node's machine, after [`install`].
pub(super) fn load(node: &SimNode) -> anyhow::Result<PreparedRecovery> {
    let index = BackupIndex::open(Path::new(BACKUP))?;
    PreparedRecovery::from_index(Path::new(DATA_DIR), NodeId(node.id), &index, (index.head.applied_index, index.sha256))
}

fn check_stored(cluster: &SimCluster, blobs: &[BlobId]) -> anyhow::Result<()> {
    world::count(CounterGroup::Check, "index backup has unchanged files");
    let copies: Vec<_> = cluster.servers().iter().flat_map(|server| checks::copies_on(&server.machine)).collect();
    for blob in blobs {
        ensure!(copies.iter().any(|copy| copy.blob_id == *blob && copy.is_intact), "blob {blob} is on no disk");
    }
    Ok(())
}

/// The blobs that the backup names for the files whose current version is still the same.
fn blobs_of_unchanged_files(index: &BackupIndex) -> anyhow::Result<Vec<BlobId>> {
    let current = |row: &[u8]| {
        let entry = Some(Entry::from_bytes(row).ok()?).filter(|entry| !entry.deleted)?;
        entry.file().map(|file| file.current.clone()).filter(|current| !current.marker)
    };
    let mut blobs = Vec::new();
    index.each(Table::Entries, |key, row| {
        let latest = checks::with_committed(|rows| rows.get(Table::Entries, key))?;
        if let (Some(saved), Some(latest)) = (current(row), latest.as_deref().and_then(current))
            && saved.version == latest.version
        {
            collect_blobs(index, saved.content_id, &mut blobs)?;
        }
        Ok(())
    })?;
    Ok(blobs)
}

fn collect_blobs(index: &BackupIndex, id: ContentId, blobs: &mut Vec<BlobId>) -> anyhow::Result<()> {
    if let Some(root) = query::content(index, id)?.filter(|content| content.is_patched()) {
        let slices = query::slices(index, id, &(0..root.size()), usize::MAX)?.ok().context("a tree is incomplete")?;
        return slices.iter().try_for_each(|slice| collect_blobs(index, slice.content_id, blobs));
    }
    let key = id.0.to_be_bytes();
    let row = index.get(Table::Contents, &key)?.context("a content is missing")?;
    blobs.extend(restored::blobs(index, &key, &row)?.into_iter().flat_map(|(_, blobs)| blobs));
    Ok(())
}
