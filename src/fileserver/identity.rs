//! Whose data directory this is. `server.json` binds it to a file server and a cluster; a lock keeps a second process
//! away.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::hooks::FileReliedOn;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File, TryLockError};
use ringmaster_platform::host;
use ringmaster_protocol::generation::Stamp;
use ringmaster_types::simulation::observe;
use ringmaster_types::{ClusterId, Generation, Incarnation, ServerId, ServerUuid};

const IDENTITY: &str = "server.json";
const LOCK: &str = "lock";
/// What a directory node keeps in its data directory.
const DIRECTORY_IDENTITY: &str = "node.json";
const FORMAT: u32 = 3;
/// Written only after a recovery, so that an upgrade can be rolled back until then. A release that knows no generations
/// must refuse the folder, or it would obey the directory that the recovery has replaced.
const FORMAT_WITH_GENERATION: u32 = 4;

/// A data directory that belongs to this process alone for as long as this value lives.
#[derive(Debug)]
pub(super) struct Identity {
    dir: PathBuf,
    record: Record,
    _lock: File,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    format: u32,
    /// Some of its files may still be where an earlier format had them.
    #[serde(default)]
    migrating: bool,
    uuid: ServerUuid,
    cluster_id: Option<ClusterId>,
    server_id: Option<ServerId>,
    /// The one that was admitted last.
    #[serde(default)]
    incarnation: Option<Incarnation>,
    /// The one that is to be admitted. It may have been, where the answer was lost.
    #[serde(default)]
    pending: Option<Incarnation>,
    /// The boot of this machine in which it was admitted last.
    #[serde(default)]
    boot: Option<String>,
    /// It has ended in good order since.
    #[serde(default)]
    closed: bool,
    /// What it does not vouch for.
    #[serde(default)]
    doubt: Option<Doubt>,
    /// The newest generation of its cluster that it has met.
    #[serde(default, skip_serializing_if = "Generation::is_original")]
    generation: Generation,
    /// The generation that admitted it last.
    #[serde(default, skip_serializing_if = "Generation::is_original")]
    admitted_in: Generation,
}

/// This machine went down while the file server ran. All that was acknowledged was synced, but disks have lied about that: until
/// what was written last is looked at, nothing that was there counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Doubt {
    /// When it was admitted after that, for the first time since it vouched for all, in milliseconds since 1970 by agreed time.
    pub(super) first_ms: u64,
    /// The first file with small copies that may lack something.
    pub(super) pack: u32,
}

/// The file server that a data directory is; nothing where it was never started.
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
pub fn stamp_of(dir: &Path) -> anyhow::Result<Option<Stamp>> {
    Ok(read(dir)?.map(|record| Stamp::new(record.cluster_id, record.generation)))
}

/// Whether opening `dir` would migrate it, after which its earlier release refuses it.
pub(super) fn is_outdated(dir: &Path) -> anyhow::Result<bool> {
    Ok(read(dir)?.is_some_and(|record| record.format < FORMAT))
}

/// Fails if `dir` certainly no longer leads to the data directory of `uuid`, as after a lazy unmount.
pub(super) fn check_in_place(dir: &Path, uuid: ServerUuid) -> anyhow::Result<()> {
    let is_elsewhere = match read(dir) {
        Ok(Some(record)) => record.uuid != uuid,
        Ok(None) => matches!(fs::try_exists(dir.join(LOCK)), Ok(false)),
        Err(_) => false,
    };
    if is_elsewhere {
        bail!("the disk at {} was unmounted or exchanged while it was in use", dir.display());
    }
    Ok(())
}

/// A panic leaves the record as it is on disk, because memory is changed after the write.
pub(super) fn held(identity: &Mutex<Identity>) -> MutexGuard<'_, Identity> {
    identity.lock()
}

/// What a registration says of this data directory's past and future. All requests for one admission say the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Coming {
    pub(super) last: Option<Incarnation>,
    pub(super) next: Incarnation,
    /// It does not vouch for what it holds.
    pub(super) doubts: bool,
}

/// Why an admission could not be kept.
#[derive(Debug)]
pub(super) enum AdmitError {
    /// This data directory is not for the cluster that admitted it. Trying again mends nothing.
    Foreign(anyhow::Error),
    /// It could not be written.
    Disk(anyhow::Error),
}

impl Identity {
    /// Takes hold of a data directory, and makes it where there is none.
    ///
    /// # Errors
    /// When it belongs to a directory node, is in use, or cannot be read or written.
    pub(super) fn open(dir: &Path, clock: &SharedClock) -> anyhow::Result<Self> {
        fs::make_folders(dir, 0o777).with_context(|| format!("cannot create the data directory {}", dir.display()))?;
        fs::close_folder(dir)?;
        if fs::exists(dir.join(DIRECTORY_IDENTITY)) {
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
                        "{} holds blobs but no {IDENTITY}, so their owner is unknown: restore the file, or move the \
                         folder aside and let this machine join as a new file server",
                        dir.display()
                    );
                }
                // An operator or a killed process may have created the folder and those above it without syncing their names.
                for parent in dir.ancestors().filter(|folder| folder.file_name().is_some()).map(fs::folder_of) {
                    fs::sync_folder(parent).with_context(|| format!("cannot sync {}", parent.display()))?;
                }
                let uuid = ServerUuid(clock.random_u128());
                let record = Record {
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

    /// Has `migrate` run where the directory is of an earlier format, or where that was cut short. The new format is written first,
    /// so that the release before does not start on what is half migrated.
    ///
    /// # Errors
    /// That of `migrate`, and when the record cannot be written.
    pub(super) fn migrate(&mut self, migrate: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
        if self.record.format >= FORMAT && !self.record.migrating {
            return Ok(());
        }
        tracing::info!("migrating the data directory from an earlier release, which can no longer use it afterwards");
        self.save(Record { format: FORMAT.max(self.record.format), migrating: true, ..self.record.clone() })?;
        migrate(&self.dir).with_context(|| {
            format!(
                "the migration of {} is incomplete, and no data is lost: fix the cause, then start this release again",
                self.dir.display()
            )
        })?;
        self.save(Record { migrating: false, ..self.record.clone() })
    }

    pub(super) const fn uuid(&self) -> ServerUuid {
        self.record.uuid
    }

    /// The server's id and its cluster, once it was admitted.
    pub(super) fn bound(&self) -> Option<(ClusterId, ServerId)> {
        Some((self.record.cluster_id?, self.record.server_id?))
    }

    pub(super) const fn stamp(&self) -> Stamp {
        Stamp::new(self.record.cluster_id, self.record.generation)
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
        self.save(Record { format: FORMAT_WITH_GENERATION, generation, ..self.record.clone() })
    }

    /// A coming with a fresh incarnation, which is on the disk before anybody is told of it. One that was begun and not
    /// seen to end, by this process or the one before, is gone on with: the directory may have admitted it, and knows the
    /// same request when it comes again.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(super) fn begin_coming(&mut self, clock: &SharedClock) -> anyhow::Result<Coming> {
        let next = match self.record.pending {
            Some(pending) => pending,
            None => {
                let next = Incarnation(clock.random_u128());
                self.save(Record { pending: Some(next), ..self.record.clone() })?;
                next
            }
        };
        let doubts = self.went_down();
        if doubts {
            tracing::warn!(
                "the machine crashed while the file server was running: its copies do not count until they are \
                 compared with the directory and the latest writes are verified"
            );
        }
        Ok(Coming { last: self.record.incarnation, next, doubts })
    }

    /// Whether the machine went down since the last admission, and the file server with it.
    fn went_down(&self) -> bool {
        self.was_interrupted() && (self.record.boot.is_none() || self.record.boot != boot())
    }

    /// Whether the last run did not record its end, as after a kill or when the disk refused writes.
    pub(super) const fn was_interrupted(&self) -> bool {
        self.record.incarnation.is_some() && !self.record.closed
    }

    /// Makes the next registration one after a crash of the machine.
    ///
    /// # Errors
    /// When that cannot be written.
    pub(super) fn distrust(&mut self) -> anyhow::Result<()> {
        tracing::warn!("this disk was not closed cleanly, and is now treated as after a crash of the machine");
        self.save(Record { boot: None, closed: false, ..self.record.clone() })
    }

    /// What it does not vouch for yet.
    pub(super) const fn doubt(&self) -> Option<Doubt> {
        self.record.doubt
    }

    /// It vouches for all that it holds.
    ///
    /// # Errors
    /// When that cannot be written.
    pub(super) fn vouch(&mut self) -> anyhow::Result<()> {
        self.save(Record { doubt: None, ..self.record.clone() })
    }

    /// Keeps that `next` was admitted, and at the first time binds the directory to the cluster, for good. Where the machine went
    /// down, it does not vouch for itself from `unsure` on.
    ///
    /// # Errors
    /// See [`AdmitError`].
    pub(super) fn admit(
        &mut self,
        (cluster_id, admitted_in): (ClusterId, Generation),
        (server_id, rejoins): (ServerId, bool),
        next: Incarnation,
        unsure: Doubt,
    ) -> Result<(), AdmitError> {
        self.check_bound(cluster_id, server_id, rejoins).map_err(AdmitError::Foreign)?;
        if self.record.pending != Some(next) {
            // Two nodes admitted the same coming, and this is the later of the two.
            return Ok(());
        }
        let doubt = if self.went_down() {
            let first = self.record.doubt.unwrap_or(unsure);
            Some(Doubt { first_ms: first.first_ms.min(unsure.first_ms), pack: first.pack.min(unsure.pack) })
        } else {
            self.record.doubt
        };
        let record = Record {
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

    /// Keeps that this process ends, and that all it has written is on the disk. What went down before, and was not admitted since,
    /// is as unsure as it was.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(super) fn end_in_order(&mut self) -> anyhow::Result<()> {
        self.save(Record { closed: !self.went_down(), ..self.record.clone() })
    }

    /// Only a server that `rejoins` an index which may not know it accepts another id.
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

    fn save(&mut self, record: Record) -> anyhow::Result<()> {
        // An empty mount point, or another disk, must not get this identity.
        check_in_place(&self.dir, self.record.uuid)?;
        write(&self.dir, &record)?;
        observe(|| FileReliedOn(self.dir.join(IDENTITY)));
        self.record = record;
        Ok(())
    }
}

/// Which boot of this machine it is; nothing where the kernel does not say.
fn boot() -> Option<String> {
    Some(host::boot_id()?.trim().to_owned())
}

fn lock(dir: &Path) -> anyhow::Result<File> {
    let path = dir.join(LOCK);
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

fn read(dir: &Path) -> anyhow::Result<Option<Record>> {
    let path = dir.join(IDENTITY);
    let text = match fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let record: Record = serde_json::from_slice(&text).with_context(|| {
        format!("{} is damaged: restore it from a backup, because it identifies the owner of the blobs", path.display())
    })?;
    if record.format > FORMAT_WITH_GENERATION {
        bail!("{} was written by a newer release (format {}): start that release", path.display(), record.format);
    }
    Ok(Some(record))
}

fn write(dir: &Path, record: &Record) -> anyhow::Result<()> {
    let path = dir.join(IDENTITY);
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
    use ringmaster_testkit::fuzz::try_bytes;

    #[test]
    fn a_second_power_cut_takes_nothing_from_what_the_first_has_put_in_doubt() {
        let (dir, clock) = (tempfile::TempDir::new().expect("a temporary directory"), SharedClock::system());
        let after_a_cut = |unsure: Doubt| {
            let mut identity = Identity::open(dir.path(), &clock).expect("it opens");
            identity.record.boot = Some("another".to_owned());
            let next = identity.begin_coming(&clock).expect("written").next;
            identity.admit((ClusterId(1), Generation::ORIGINAL), (ServerId(1), false), next, unsure).expect("admitted");
            identity
        };
        let (first, second) = (Doubt { first_ms: 5, pack: 2 }, Doubt { first_ms: 9, pack: 7 });
        assert_eq!(after_a_cut(first).doubt(), None, "it held nothing");
        assert_eq!(after_a_cut(first).doubt(), Some(first));
        assert_eq!(after_a_cut(second).doubt(), Some(first));
        after_a_cut(second).vouch().expect("written");
        assert_eq!(after_a_cut(second).doubt(), Some(second));
    }

    #[test]
    fn server_json_that_is_bent() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        drop(Identity::open(dir.path(), &SharedClock::system()).expect("a fresh one"));
        let path = dir.path().join(IDENTITY);
        let valid = std::fs::read(&path).expect("it was made");
        try_bytes(&[&valid], |bytes| {
            std::fs::write(&path, bytes).expect("written");
            if let Ok(Some(record)) = read(dir.path()) {
                write(dir.path(), &record).expect("written");
                let again = read(dir.path()).expect("what was written can be read").expect("it is there");
                assert_eq!(serde_json::to_vec(&again).ok(), serde_json::to_vec(&record).ok());
            }
        });
    }
}
