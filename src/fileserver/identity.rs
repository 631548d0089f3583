//! The identity of a data directory. `server.json` binds it to a file server and a cluster; a lock excludes other
//! processes.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::hooks::FileReliedOn;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File, TryLockError};
use ringmaster_platform::host;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_types::simulation::observe;
use ringmaster_types::{ClusterId, Generation, Incarnation, ServerId, ServerUuid};

const IDENTITY_FILE: &str = "server.json";
const LOCK_FILE: &str = "lock";
/// Marks the data directory of a directory node.
const NODE_IDENTITY_FILE: &str = "node.json";
const FORMAT: u32 = 3;
/// Written only after a recovery, so that an upgrade can be rolled back until then. A release that knows no generations
/// must refuse the folder, or it would obey the directory that the recovery has replaced.
const FORMAT_WITH_GENERATION: u32 = 4;

/// A data directory that belongs to this process alone for as long as this value lives.
#[derive(Debug)]
pub(super) struct FileServerIdentity {
    dir: PathBuf,
    record: ServerIdentityRecord,
    _lock: File,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ServerIdentityRecord {
    format: u32,
    /// Some files may still be in the layout of an earlier format.
    #[serde(default)]
    migrating: bool,
    uuid: ServerUuid,
    cluster_id: Option<ClusterId>,
    server_id: Option<ServerId>,
    /// The incarnation that the directory admitted last. An incarnation is a random id that the server generates for
    /// each registration.
    #[serde(default)]
    incarnation: Option<Incarnation>,
    /// The incarnation being registered. It may already be admitted if the response was lost.
    #[serde(default)]
    pending: Option<Incarnation>,
    /// The machine's boot id at the last admission.
    #[serde(default)]
    boot: Option<String>,
    /// The server has shut down cleanly since the last admission.
    #[serde(default)]
    closed: bool,
    /// Set while crash verification is pending.
    #[serde(default)]
    doubt: Option<UnverifiedWrites>,
    /// The newest cluster generation that the server has seen.
    #[serde(default, skip_serializing_if = "Generation::is_original")]
    generation: Generation,
    /// The generation that admitted the server last.
    #[serde(default, skip_serializing_if = "Generation::is_original")]
    admitted_in: Generation,
}

/// The writes to verify after a machine crash. Every acknowledged write was synced, but some disks lose synced data, so
/// no earlier copy counts until the latest writes are verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UnverifiedWrites {
    /// The time of the first admission after an unverified crash, in Unix milliseconds of the cluster's agreed time.
    pub(super) first_ms: u64,
    /// The first pack segment that may have lost data.
    pub(super) pack: u32,
}

/// The UUID of a data directory's file server; `None` if it was never started.
///
/// # Errors
/// When its record cannot be read.
pub fn uuid_of(dir: &Path) -> anyhow::Result<Option<ServerUuid>> {
    Ok(read(dir)?.map(|record| record.uuid))
}

/// The cluster and generation that a data directory belongs to; `None` if it was never started.
///
/// # Errors
/// When its record cannot be read.
pub fn stamp_of(dir: &Path) -> anyhow::Result<Option<GenerationStamp>> {
    Ok(read(dir)?.map(|record| GenerationStamp::new(record.cluster_id, record.generation)))
}

/// Whether opening `dir` would migrate it, after which its earlier release refuses it.
pub(super) fn is_outdated(dir: &Path) -> anyhow::Result<bool> {
    Ok(read(dir)?.is_some_and(|record| record.format < FORMAT))
}

/// Fails if `dir` certainly no longer leads to the data directory of `uuid`, as after a lazy unmount.
pub(super) fn check_in_place(dir: &Path, uuid: ServerUuid) -> anyhow::Result<()> {
    let is_elsewhere = match read(dir) {
        Ok(Some(record)) => record.uuid != uuid,
        Ok(None) => matches!(fs::try_exists(dir.join(LOCK_FILE)), Ok(false)),
        Err(_) => false,
    };
    if is_elsewhere {
        bail!("the disk at {} was unmounted or exchanged while it was in use", dir.display());
    }
    Ok(())
}

/// Locks the identity. Even after a panic under the lock, the record matches the file, because it is changed in memory
/// only after it has been written.
pub(super) fn lock_identity(identity: &Mutex<FileServerIdentity>) -> MutexGuard<'_, FileServerIdentity> {
    identity.lock()
}

/// The previous and next incarnation that a registration reports. All requests for one admission carry the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingRegistration {
    pub(super) last: Option<Incarnation>,
    pub(super) next: Incarnation,
    /// The machine crashed, so the stored copies are unverified.
    pub(super) needs_verification: bool,
}

/// The reason why an admission could not be recorded.
#[derive(Debug)]
pub(super) enum AdmitError {
    /// The data directory is bound to another cluster or server id. A retry cannot succeed.
    Foreign(anyhow::Error),
    /// The record could not be written.
    Disk(anyhow::Error),
}

impl FileServerIdentity {
    /// Locks a data directory, creating it if needed.
    ///
    /// # Errors
    /// When it belongs to a directory node, is in use, or cannot be read or written.
    pub(super) fn open(dir: &Path, clock: &SharedClock) -> anyhow::Result<Self> {
        fs::make_folders(dir, 0o777).with_context(|| format!("cannot create the data directory {}", dir.display()))?;
        fs::make_folder_private(dir)?;
        if fs::exists(dir.join(NODE_IDENTITY_FILE)) {
            bail!(
                "{} is the data directory of a directory node: give the file server its own `server.data_dir`",
                dir.display()
            );
        }
        let lock = lock(dir)?;
        let record = match read(dir)? {
            Some(record) => record,
            None => {
                if fs::exists(dir.join("blobs")) {
                    bail!(
                        "{} holds blobs but no {IDENTITY_FILE}, so their owner is unknown: restore the file, or move the \
                         folder aside and let this machine join as a new file server",
                        dir.display()
                    );
                }
                // An operator or a killed process may have created the folder and those above it without syncing their
                // names.
                for parent in dir.ancestors().filter(|folder| folder.file_name().is_some()).map(fs::folder_of) {
                    fs::sync_folder(parent).with_context(|| format!("cannot sync {}", parent.display()))?;
                }
                let uuid = ServerUuid(clock.random_u128());
                let record = ServerIdentityRecord {
                    format: FORMAT,
                    migrating: false,
                    uuid,
                    cluster_id: None,
                    server_id: None,
                    incarnation: None,
                    pending: None,
                    boot: None,
                    closed: false,
                    doubt: None,
                    generation: Generation::ORIGINAL,
                    admitted_in: Generation::ORIGINAL,
                };
                write(dir, &record)?;
                record
            }
        };
        Ok(Self { dir: dir.to_owned(), record, _lock: lock })
    }

    /// Runs `migrate` if the directory has an earlier format or its migration was interrupted. The new format is
    /// written first, so that the previous release refuses a half-migrated directory.
    ///
    /// # Errors
    /// If `migrate` fails, or the record cannot be written.
    pub(super) fn migrate(&mut self, migrate: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
        if self.record.format >= FORMAT && !self.record.migrating {
            return Ok(());
        }
        tracing::info!("migrating the data directory from an earlier release, which can no longer use it afterwards");
        self.save(ServerIdentityRecord {
            format: FORMAT.max(self.record.format),
            migrating: true,
            ..self.record.clone()
        })?;
        migrate(&self.dir).with_context(|| {
            format!(
                "the migration of {} is incomplete, and no data is lost: fix the cause, then start this release again",
                self.dir.display()
            )
        })?;
        self.save(ServerIdentityRecord { migrating: false, ..self.record.clone() })
    }

    pub(super) const fn uuid(&self) -> ServerUuid {
        self.record.uuid
    }

    /// The server's id and its cluster, once it was admitted.
    pub(super) fn bound(&self) -> Option<(ClusterId, ServerId)> {
        Some((self.record.cluster_id?, self.record.server_id?))
    }

    pub(super) const fn stamp(&self) -> GenerationStamp {
        GenerationStamp::new(self.record.cluster_id, self.record.generation)
    }

    /// The generation that admitted this server last.
    pub(super) const fn admitted_in(&self) -> Generation {
        self.record.admitted_in
    }

    /// Stores a newer generation.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(super) fn enter_generation(&mut self, generation: Generation) -> anyhow::Result<()> {
        self.save(ServerIdentityRecord { format: FORMAT_WITH_GENERATION, generation, ..self.record.clone() })
    }

    /// Starts a registration with a new incarnation, which is persisted before it is sent. An unfinished registration,
    /// even of an earlier process, is reused: the directory may have admitted it, and recognizes the retry.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub(super) fn begin_registration(&mut self, clock: &SharedClock) -> anyhow::Result<PendingRegistration> {
        let next = match self.record.pending {
            Some(pending) => pending,
            None => {
                let next = Incarnation(clock.random_u128());
                self.save(ServerIdentityRecord { pending: Some(next), ..self.record.clone() })?;
                next
            }
        };
        let needs_verification = self.machine_crashed();
        if needs_verification {
            tracing::warn!(
                "the machine crashed while the file server was running: its copies do not count until they are \
                 compared with the directory and the latest writes are verified"
            );
        }
        Ok(PendingRegistration { last: self.record.incarnation, next, needs_verification })
    }

    /// Whether the machine went down while the file server was running, since the last admission.
    fn machine_crashed(&self) -> bool {
        self.was_interrupted() && (self.record.boot.is_none() || self.record.boot != boot())
    }

    /// Whether the last run did not record its end, as after a kill or when the disk refused writes.
    pub(super) const fn was_interrupted(&self) -> bool {
        self.record.incarnation.is_some() && !self.record.closed
    }

    /// Makes the next registration report a machine crash.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub(super) fn mark_crashed(&mut self) -> anyhow::Result<()> {
        tracing::warn!("this disk was not closed cleanly, and is now treated as after a crash of the machine");
        self.save(ServerIdentityRecord { boot: None, closed: false, ..self.record.clone() })
    }

    /// The writes that still await crash verification.
    pub(super) const fn unverified_writes(&self) -> Option<UnverifiedWrites> {
        self.record.doubt
    }

    /// Records that crash verification is complete.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub(super) fn mark_verified(&mut self) -> anyhow::Result<()> {
        self.save(ServerIdentityRecord { doubt: None, ..self.record.clone() })
    }

    /// Records the admission of `next`. The first admission permanently binds the data directory to the cluster. After
    /// a machine crash, `unverified` is added to the writes to verify.
    ///
    /// # Errors
    /// See [`AdmitError`].
    pub(super) fn admit(
        &mut self,
        (cluster_id, admitted_in): (ClusterId, Generation),
        (server_id, rejoins): (ServerId, bool),
        next: Incarnation,
        unverified: UnverifiedWrites,
    ) -> Result<(), AdmitError> {
        self.check_bound(cluster_id, server_id, rejoins).map_err(AdmitError::Foreign)?;
        if self.record.pending != Some(next) {
            // Two nodes admitted the same registration, and this is the second response.
            return Ok(());
        }
        let doubt = if self.machine_crashed() {
            let first = self.record.doubt.unwrap_or(unverified);
            Some(UnverifiedWrites {
                first_ms: first.first_ms.min(unverified.first_ms),
                pack: first.pack.min(unverified.pack),
            })
        } else {
            self.record.doubt
        };
        let record = ServerIdentityRecord {
            doubt,
            admitted_in,
            cluster_id: Some(cluster_id),
            server_id: Some(server_id),
            incarnation: Some(next),
            pending: None,
            boot: boot(),
            closed: false,
            ..self.record.clone()
        };
        self.save(record).map_err(AdmitError::Disk)
    }

    /// Records that this process is stopping with all writes durable. An earlier crash with no admission since then
    /// stays recorded.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub(super) fn record_clean_shutdown(&mut self) -> anyhow::Result<()> {
        self.save(ServerIdentityRecord { closed: !self.machine_crashed(), ..self.record.clone() })
    }

    /// Fails if the data directory belongs to another cluster or server id. A new server id is accepted only with
    /// `rejoins`, which means that the index may no longer know this server, as after a recovery.
    fn check_bound(&self, cluster_id: ClusterId, server_id: ServerId, rejoins: bool) -> anyhow::Result<()> {
        match self.bound() {
            Some((own, _)) if own != cluster_id => bail!(
                "the data directory {} belongs to cluster {own}, but the directory nodes are those of cluster \
                 {cluster_id}: set `cluster.directory` to the nodes of its own cluster. If those have lost their \
                 index, this folder may hold the only copies: keep it, and see docs/operate/recovery.md",
                self.dir.display()
            ),
            Some((_, own)) if own != server_id && !rejoins => bail!(
                "the data directory {} belongs to file server {own}, but the directory knows it as {server_id}: the \
                 index was probably replaced by an older one. This folder may hold the only copies, so keep it. \
                 Restore the newer index, or readmit this server with `ringmaster join-token --replace {}` \
                 (docs/operate/recovery.md)",
                self.dir.display(),
                self.uuid()
            ),
            _ => Ok(()),
        }
    }

    fn save(&mut self, record: ServerIdentityRecord) -> anyhow::Result<()> {
        // An empty mount point, or another disk, must not get this identity.
        check_in_place(&self.dir, self.record.uuid)?;
        write(&self.dir, &record)?;
        observe(|| FileReliedOn(self.dir.join(IDENTITY_FILE)));
        self.record = record;
        Ok(())
    }
}

/// The machine's boot id, if the kernel reports one.
fn boot() -> Option<String> {
    Some(host::boot_id()?.trim().to_owned())
}

fn lock(dir: &Path) -> anyhow::Result<File> {
    let path = dir.join(LOCK_FILE);
    let file = fs::private()
        .create(true)
        .truncate(false)
        .open(&path)
        .with_context(|| format!("cannot open {}: check who owns the data directory", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!(
            "the data directory {} is in use by another file server: stop that server, or give this one its own \
             `server.data_dir`",
            dir.display()
        ),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot lock {}: use a local disk", path.display()))
        }
    }
}

fn read(dir: &Path) -> anyhow::Result<Option<ServerIdentityRecord>> {
    let path = dir.join(IDENTITY_FILE);
    let text = match fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let record: ServerIdentityRecord = serde_json::from_slice(&text).with_context(|| {
        format!("{} is damaged: restore it from a backup, because it identifies the owner of the blobs", path.display())
    })?;
    if record.format > FORMAT_WITH_GENERATION {
        bail!("{} was written by a newer release (format {}): start that release", path.display(), record.format);
    }
    Ok(Some(record))
}

fn write(dir: &Path, record: &ServerIdentityRecord) -> anyhow::Result<()> {
    let path = dir.join(IDENTITY_FILE);
    let temporary = dir.join("server.json.tmp");
    let save = || -> std::io::Result<()> {
        let mut file = fs::private().create(true).truncate(true).open(&temporary)?;
        file.write_all(&serde_json::to_vec_pretty(record)?)?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };
    save().with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_file_contents;

    #[test]
    fn second_power_cut_does_not_shrink_unverified_range() {
        let (dir, clock) = (tempfile::TempDir::new().expect("a temporary directory"), SharedClock::system());
        let after_power_cut = |unverified: UnverifiedWrites| {
            let mut identity = FileServerIdentity::open(dir.path(), &clock).expect("it opens");
            identity.record.boot = Some("another".to_owned());
            let next = identity.begin_registration(&clock).expect("written").next;
            identity
                .admit((ClusterId(1), Generation::ORIGINAL), (ServerId(1), false), next, unverified)
                .expect("admitted");
            identity
        };
        let (first, second) = (UnverifiedWrites { first_ms: 5, pack: 2 }, UnverifiedWrites { first_ms: 9, pack: 7 });
        assert_eq!(after_power_cut(first).unverified_writes(), None, "it held nothing");
        assert_eq!(after_power_cut(first).unverified_writes(), Some(first));
        assert_eq!(after_power_cut(second).unverified_writes(), Some(first));
        after_power_cut(second).mark_verified().expect("written");
        assert_eq!(after_power_cut(second).unverified_writes(), Some(second));
    }

    #[test]
    fn fuzz_server_json() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        drop(FileServerIdentity::open(dir.path(), &SharedClock::system()).expect("a fresh one"));
        let path = dir.path().join(IDENTITY_FILE);
        let valid = std::fs::read(&path).expect("it was made");
        try_file_contents(&[&valid], |bytes| {
            std::fs::write(&path, bytes).expect("written");
            if let Ok(Some(record)) = read(dir.path()) {
                write(dir.path(), &record).expect("written");
                let again = read(dir.path()).expect("what was written can be read").expect("it is there");
                assert_eq!(serde_json::to_vec(&again).ok(), serde_json::to_vec(&record).ok());
            }
        });
    }
}
