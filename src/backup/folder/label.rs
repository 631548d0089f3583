//! `backup.json`: which cluster a folder belongs to, and whether its backups include the files' bytes.

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};

use super::{BackupFolder, read_text};
use crate::damaged;
use crate::format::BackupIndexHeader;
use crate::index::BackupIndex;
use ringmaster_platform::fs;

/// The format of a folder of index-only backups. A folder of full backups names no format.
const INDEX_ONLY_FORMAT: u32 = 2;

/// The contents of `backup.json`. Every index names the cluster too, so a damaged or replaced file is noticed.
#[derive(Serialize, Deserialize)]
struct BackupFolderLabel {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<u32>,
    cluster_id: String,
    cluster_name: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    index_only: bool,
}

impl BackupFolder {
    /// Reserves the folder for full backups of this cluster.
    ///
    /// # Errors
    /// When it holds another cluster's backups, or index-only ones.
    pub fn claim(&self, head: &BackupIndexHeader) -> anyhow::Result<()> {
        self.claim_for(head, false)
    }

    /// Reserves the folder for index-only backups of this cluster.
    ///
    /// # Errors
    /// When it holds another cluster's backups, or full ones.
    pub fn claim_index_only(&self, head: &BackupIndexHeader) -> anyhow::Result<()> {
        self.claim_for(head, true)
    }

    /// Reserves the folder for one kind of backup. Full and index-only backups never share a folder, so that pruning
    /// after frequent index-only backups cannot remove the full ones.
    fn claim_for(&self, head: &BackupIndexHeader, index_only: bool) -> anyhow::Result<()> {
        let (path, root) = (self.label_path(), self.root.display());
        if fs::exists(&path) {
            self.belongs(head)?;
            let kind = if index_only { "full" } else { "index-only" };
            ensure!(self.is_index_only()? == index_only, "{root} holds {kind} backups: use one folder for each kind");
            return Ok(());
        }
        // `backup.json` is missing. If the folder has backups, it must not be claimed for another cluster or another
        // kind of backup, because pruning would then remove them.
        if let Some(newest) = self.list()?.pop() {
            let is_same = !index_only && BackupIndex::open(&newest)?.head.cluster_id == head.cluster_id;
            ensure!(is_same, "{root} holds backups but no backup.json: restore that file, or use another folder");
        }
        let label = BackupFolderLabel {
            format: index_only.then_some(INDEX_ONLY_FORMAT),
            cluster_id: head.cluster_id.clone(),
            cluster_name: head.cluster_name.clone(),
            index_only,
        };
        self.write_atomically(&path, serde_json::to_string(&label)?.as_bytes())
    }

    /// Whether the folder's backups consist of their indexes alone.
    ///
    /// # Errors
    /// When `backup.json` cannot be read.
    pub fn is_index_only(&self) -> anyhow::Result<bool> {
        Ok(self.label()?.index_only)
    }

    fn label(&self) -> anyhow::Result<BackupFolderLabel> {
        let path = self.label_path();
        let text = read_text(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let label: BackupFolderLabel = serde_json::from_str(&text).map_err(|error| damaged(&path, error))?;
        if let Some(format) = label.format.filter(|format| *format > INDEX_ONLY_FORMAT) {
            bail!("{} has format {format}: use the release that wrote it, or a newer one", path.display());
        }
        Ok(label)
    }

    /// # Errors
    /// If the folder and the index belong to different clusters.
    pub fn belongs(&self, head: &BackupIndexHeader) -> anyhow::Result<()> {
        let (path, label) = (self.label_path(), self.label()?);
        if label.cluster_id != head.cluster_id || label.cluster_name != head.cluster_name {
            bail!(
                "{} assigns the folder to cluster {} ({}), but this is cluster {} ({}): use a separate folder for \
                 each cluster. If it is the same cluster, the file is damaged",
                path.display(),
                label.cluster_name,
                label.cluster_id,
                head.cluster_name,
                head.cluster_id
            );
        }
        Ok(())
    }
}
