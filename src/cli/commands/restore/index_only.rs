//! `restore --index-only`: rebuilds a stopped node from a backup's index, for the file servers that still hold the
//! bytes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use crate::commands::backup::blocking;
use crate::commands::survey::{self, SurveyedFileServer};
use crate::error::CliError;
use crate::lost;
use crate::progress::ProgressReporter;
use crate::session::CliSession;
use ringmaster_backup::{BackupBlobPresence, BackupFileFault, BackupFolder, BackupIndex, list_faults};
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_client::blobs::{BlobError, ServerAddress};
use ringmaster_config::DirectoryConfig;
use ringmaster_consensus::recovery::{self, PreparedRecovery};
use ringmaster_domain::rows::{Server, WrappedKey};
use ringmaster_domain::{BlobId, ClusterId, Generation, WallTime, query};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api;
use ringmaster_protocol::blob::MAX_INVENTORY_ITEMS;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::sealed::{unwrap, wrap};
use ringmaster_trust::MemberIdentity;

#[derive(Serialize)]
struct IndexRestoreReport {
    cluster_id: ClusterId,
    generation: Generation,
    applied_index: u64,
    taken_at: String,
    /// An earlier run had restored the index, so this run only compared it.
    restored_before: bool,
    warnings: Vec<String>,
    #[serde(flatten)]
    comparison: InventoryComparison,
}

/// The result of comparing the backup's index with the file servers' inventories.
#[derive(Default, Serialize)]
struct InventoryComparison {
    /// File servers whose inventory could not be read, and why.
    unreachable: BTreeMap<u64, String>,
    /// File servers whose inventory was read completely.
    compared_servers: usize,
    /// Number of files and old versions with an extent that is in no inventory.
    missing_files: u64,
    /// The first `MAX_LISTED_FAULTS` missing files.
    missing: Vec<BackupFileFault>,
    /// Number of copies that no file in the backup references.
    unnamed_copies: u64,
    unnamed_bytes: u64,
}

/// The node that receives the index.
struct IndexRestoreTarget<'a> {
    path: &'a Path,
    config: DirectoryConfig,
    ring: KeyRing,
}

/// `backup` is the folder and the path of the index in it; `config` is the path of the node's configuration.
pub(super) async fn run(
    (folder, backup): (BackupFolder, PathBuf),
    config: &Path,
    old: Option<KeyRing>,
    session: &CliSession,
    progress: &ProgressReporter,
) -> Result<(), CliError> {
    let (path, config) = (config, survey::load(config)?);
    let target = IndexRestoreTarget { path, ring: KeyRing::read(&config.cluster.secret_file)?, config };
    progress.begin(format!("reading {}", backup.display()), 0);
    let index = Arc::new(blocking(move || BackupIndex::open(&backup)).await?);
    folder.belongs(&index.head)?;
    let cluster_id = ClusterId::parse(&index.head.cluster_id)
        .ok_or_else(|| CliError::refused("the index has no valid cluster ID"))?;
    let servers = query::servers(&*index).map_err(anyhow::Error::from)?;
    let dir = target.config.node.data_dir.clone();
    let status = recovery::read_status(&dir)?;
    let mut warnings = Vec::new();
    let generation = match &status {
        None => {
            progress.begin("restoring the index", 0);
            restore(&target, (&index, cluster_id), &servers, old.as_ref(), session, &mut warnings).await?
        }
        Some(found) if found.restored_from == Some(index.sha256.to_string()) && found.superseded_by.is_none() => {
            if found.unfinished {
                blocking(move || recovery::finish(&dir)).await?;
            }
            found.generation
        }
        Some(found) => return Err(occupied_error(&dir, found.cluster_id, cluster_id)),
    };
    progress.begin("comparing the index with the file servers", 0);
    let report = IndexRestoreReport {
        cluster_id,
        generation,
        applied_index: index.head.applied_index,
        taken_at: api::format_time(WallTime(index.head.taken_at_wall_ms)),
        restored_before: status.is_some_and(|found| !found.unfinished),
        warnings,
        comparison: compare(&target, GenerationStamp::new(Some(cluster_id), generation), &index, &servers).await?,
    };
    session.out.result(&report, describe);
    Ok(())
}

fn occupied_error(dir: &Path, found: Option<ClusterId>, expected: ClusterId) -> CliError {
    let shown = ringmaster_platform::shell::quote_path(dir);
    let error = match found {
        Some(found) if found == expected => CliError::refused(format!("{shown} still holds an index of this cluster"))
            .hint(format!("it may be newer than the backup: see `ringmaster cluster recover {shown}`")),
        Some(found) => {
            CliError::refused(format!("the backup is from another cluster ({expected}); {shown} holds {found}"))
                .hint("a node that starts without its index creates a new cluster")
        }
        None => CliError::refused(format!("{shown} belongs to a node that is waiting to join a cluster")),
    };
    error.hint("nothing was changed; to restore the backup here, stop the node and move that folder aside")
}

fn foreign_backup_error(evidence: &str) -> CliError {
    CliError::refused(format!("the backup is from another cluster: {evidence}"))
        .hint("nothing was changed; give the configuration and the secret of the cluster that was backed up")
}

async fn restore(
    target: &IndexRestoreTarget<'_>,
    (index, cluster_id): (&Arc<BackupIndex>, ClusterId),
    servers: &[Server],
    old: Option<&KeyRing>,
    session: &CliSession,
    warnings: &mut Vec<String>,
) -> Result<Generation, CliError> {
    let IndexRestoreTarget { path, config, ring } = target;
    if index.head.cluster_name != config.cluster.name {
        return Err(foreign_backup_error(&format!(
            "its name is {:?}, not {:?}",
            index.head.cluster_name, config.cluster.name
        )));
    }
    let rewrapped = data_key(index, ring, old)?;
    let surveyed = survey::file_servers(path, ring, servers).await?;
    let local = survey::local_file_servers(path).into_iter().filter_map(|(_, stamp)| stamp.cluster_id);
    let mut owners = surveyed.iter().filter_map(|server| server.cluster_id).chain(local);
    if let Some(other) = owners.find(|owner| *owner != cluster_id) {
        return Err(foreign_backup_error(&format!("it is from {cluster_id}, but a file server belongs to {other}")));
    }
    if rewrapped.is_some() && !surveyed.iter().any(|server| server.cluster_id.is_some()) {
        return Err(foreign_backup_error(
            "it has another secret, and none of its file servers accepts the current one",
        )
        .hint("if the secret was changed since the backup, start the file servers first"));
    }
    let peers = config.cluster.members.iter().map(|member| member.peer.as_str());
    survey::ensure_no_leader(session, ring, cluster_id, &surveyed, peers).await?;
    let (dir, own, rows) = (config.node.data_dir.clone(), survey::member(config), index.clone());
    let loading = move || PreparedRecovery::from_index(&dir, own.id, &*rows, (rows.head.applied_index, rows.sha256));
    let mut recovery = blocking(loading).await?;
    if let Some(key) = rewrapped {
        recovery.rewrap_data_key(key);
    }
    warnings.clone_from(&recovery.summary().warnings);
    let unknown = surveyed.iter().filter(|server| server.generation.is_none());
    warnings.extend(unknown.map(SurveyedFileServer::line).map(|line| line.trim_end().to_owned()));
    let generation = survey::next_generation(recovery.summary().counter, cluster_id, &surveyed)?;
    let (own, now) = (survey::member(config), WallTime(SharedClock::system().wall_ms()));
    Ok(blocking(move || recovery.commit(generation, own, now)).await?.generation)
}

/// Checks that the node's secret decrypts the backup's data key, which encrypts the secrets of access keys. If only the
/// earlier secret `old` does, returns the data key re-encrypted with the node's secret.
fn data_key(index: &BackupIndex, ring: &KeyRing, old: Option<&KeyRing>) -> Result<Option<WrappedKey>, CliError> {
    let wrapped = query::data_key(index).map_err(anyhow::Error::from)?;
    let Some(wrapped) = wrapped.filter(|wrapped| unwrap(ring, wrapped).is_none()) else { return Ok(None) };
    let key = old.and_then(|old| unwrap(old, &wrapped)).ok_or_else(|| {
        foreign_backup_error("this node's cluster secret does not decrypt it")
            .hint("if the secret was changed since the backup, give the earlier one with --old-secret-file")
    })?;
    Ok(Some(wrap(ring.first(), &key, SharedClock::system().random())))
}

/// Compares the index with each file server's list of copies. The requests carry the restored node's identity and new
/// generation, so the file servers also adopt that generation.
async fn compare(
    target: &IndexRestoreTarget<'_>,
    stamp: GenerationStamp,
    index: &Arc<BackupIndex>,
    servers: &[Server],
) -> Result<InventoryComparison, CliError> {
    let credentials = survey::credentials(&target.ring, MemberIdentity::Directory(target.config.node.node_id()))?;
    let blobs = HttpBlobs::new(credentials, None, move || stamp.cluster_id, SharedClock::system());
    let blobs = blobs.with_generation(move || stamp);
    let (mut comparison, mut absent) = (InventoryComparison::default(), BTreeMap::new());
    for range in BackupBlobPresence::ranges(index) {
        let shared_index = index.clone();
        let mut presence = blocking(move || BackupBlobPresence::of(&shared_index, range)).await?;
        for server in servers {
            if !comparison.unreachable.contains_key(&server.server_id.0)
                && let Err(error) = scan_inventory(&blobs, server, &mut presence, &mut comparison).await
            {
                comparison.unreachable.insert(server.server_id.0, error.to_string());
            }
        }
        comparison.compared_servers = servers.len() - comparison.unreachable.len();
        if comparison.compared_servers == 0 {
            // No file server could be read, so no file is reported as missing.
            return Ok(comparison);
        }
        presence.collect_absent("no copy was found", &mut absent);
    }
    let shared_index = index.clone();
    (comparison.missing, comparison.missing_files) = blocking(move || list_faults(&shared_index, &absent)).await?;
    Ok(comparison)
}

async fn scan_inventory(
    blobs: &HttpBlobs,
    server: &Server,
    presence: &mut BackupBlobPresence,
    comparison: &mut InventoryComparison,
) -> Result<(), BlobError> {
    let address =
        ServerAddress { server_id: server.server_id, epoch: server.epoch, uuid: server.uuid, url: server.url.clone() };
    let (mut after, end) = (presence.range.start().0.checked_sub(1).map(BlobId), *presence.range.end());
    loop {
        let page = blobs.inventory(&address, after, MAX_INVENTORY_ITEMS).await?;
        for item in page.items.iter().filter(|item| item.blob_id <= end) {
            if !presence.record_copy(item.blob_id, item.copy.is_some()) {
                comparison.unnamed_copies += 1;
                comparison.unnamed_bytes = comparison.unnamed_bytes.saturating_add(item.size);
            }
        }
        match page.next {
            Some(next) if next < end && Some(next) > after => after = Some(next),
            _ => return Ok(()),
        }
    }
}

fn describe(report: &IndexRestoreReport) -> String {
    let IndexRestoreReport { cluster_id, generation, applied_index, taken_at, comparison, .. } = report;
    let verb = if report.restored_before { "Already restored" } else { "Restored" };
    let mut text = format!(
        "{verb}: the index of cluster {cluster_id} as of {taken_at} (log entry {applied_index}), in generation {generation}\n"
    );
    text.extend(report.warnings.iter().map(|warning| format!("warning: {warning}\n")));
    if comparison.compared_servers > 0 {
        text += &format!("files without a copy: {}\n", comparison.missing_files);
        let missing = lost::lines(&comparison.missing, comparison.missing_files, "--json lists them");
        text.extend(missing.map(|line| format!("  {line}\n")));
        text += &format!("unreferenced copies: {} ({} bytes)\n", comparison.unnamed_copies, comparison.unnamed_bytes);
    }
    text.extend(
        comparison.unreachable.iter().map(|(id, reason)| format!("file server {id} was not compared: {reason}\n")),
    );
    if !comparison.unreachable.is_empty() {
        text +=
            "The comparison is incomplete. Run this command again when the node and those file servers are running.\n";
    }
    text + "Nothing was deleted. Start the node and check your files. Safe mode is on until you run `ringmaster safe-mode off`.\n"
}
