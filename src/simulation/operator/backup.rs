//! Full backups during the faults, and their restore into a new cluster after the run.
//!
//! The folder, the index format, the client and the servers are the production code. `take` and `restore` make the
//! calls of the `backup` and `restore` commands, which cannot run here because they need threads and a terminal.

mod restore;
mod settings;
mod take;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fastrand::Rng;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::take::{FOLDER, SimBackupError, SimBackupOptions};
use crate::checks;
use crate::cluster::SimCluster;
use crate::machine::SimMachine;
use crate::world::{self, CounterGroup, millis};
use ringmaster_backup::{BackupFolder, BackupIndex, BackupScanProgress, VerifiedBlobIds, verify_index};
use ringmaster_domain::{ContentId, FileId, Sha256, Table, Version, query, restored};
use ringmaster_platform::fs;
use ringmaster_platform::hashing::sha256;

/// How long a backup may take after the faults have stopped. It may have to wait for the administrator's repairs.
const LIMIT: Duration = Duration::from_secs(240);

pub(crate) struct BackupDriver {
    cluster: Arc<SimCluster>,
    random: Mutex<Rng>,
    /// Set when the last backup has ended.
    site: Mutex<Option<BackupSite>>,
}

/// The machine that takes the backups.
struct BackupSite {
    machine: Arc<SimMachine>,
    /// The log index of the newest backup that reported success.
    newest: Option<u64>,
}

impl BackupSite {
    fn new(cluster: &SimCluster, random: &mut Rng) -> Self {
        let address = Ipv4Addr::new(10, 0, 4, 1).into();
        Self { machine: SimMachine::new("backup".to_owned(), address, &cluster.network, random.fork()), newest: None }
    }

    /// Runs the command once, and cuts the power as soon as it has ended.
    async fn back_up(&mut self, cluster: &SimCluster, options: SimBackupOptions) -> Result<u64, SimBackupError> {
        let urls = cluster.nodes().iter().map(|node| node.url().parse().expect("a URL")).collect();
        let outcome = self.machine.launch().run(take::take(urls, cluster.admin_token(), options)).await;
        self.machine.cut_power();
        let applied_index = outcome.context("the machine has lost power")??;
        self.newest = Some(applied_index);
        Ok(applied_index)
    }

    /// Checks that the newest successful backup is there, and that every backup in the folder is complete.
    fn verify(&self, has_sound_index: bool) -> anyhow::Result<()> {
        self.machine.disk.inspect(|| {
            let folder = match BackupFolder::open(Path::new(FOLDER)) {
                Err(_) if self.newest.is_none() => return Ok(()),
                opened => opened?,
            };
            if let Some(newest) = self.newest {
                // A later run may have completed a backup and pruned this one without reporting success.
                let latest = BackupIndex::open(&folder.latest()?)?.head.applied_index;
                ensure!(latest >= newest, "the backup of entry {newest} is gone; the latest is of entry {latest}");
            }
            let mut known = VerifiedBlobIds::default();
            for path in folder.list()? {
                let verified =
                    verify_index(&folder, &BackupIndex::open(&path)?, &mut known, &BackupScanProgress::default())?;
                ensure!(verified.faults.is_empty(), "{}: {:?}", path.display(), verified.faults);
                ensure!(!has_sound_index || verified.violations.is_empty(), "{:?}", verified.violations);
            }
            Ok(())
        })
    }

    /// The path and the digest of every version of every file in the newest backup.
    fn files(&self) -> anyhow::Result<BTreeMap<(FileId, Version), (String, Sha256)>> {
        self.machine.disk.inspect(|| {
            let folder = BackupFolder::open(Path::new(FOLDER))?;
            let index = BackupIndex::open(&folder.latest()?)?;
            let mut sources = BTreeMap::new();
            index.each(Table::Contents, |key, value| {
                if let Some((content_id, blobs)) = restored::blobs(&index, key, value)? {
                    let parts = blobs.into_iter().map(|blob| fs::read(folder.blob_path(blob)));
                    sources.insert(content_id, parts.collect::<Result<Vec<_>, _>>()?.concat());
                }
                Ok(())
            })?;
            let mut files = BTreeMap::new();
            index.each_version(|file_id, version, _| {
                let path = query::full_path(&index, file_id)?;
                let digest = sha256(assemble(&index, &sources, version.content_id).with_context(|| path.clone())?);
                ensure!(version.sha256.is_none_or(|recorded| recorded == digest), "{path} has the wrong bytes");
                files.insert((file_id, version.version), (path, digest));
                Ok(())
            })?;
            Ok(files)
        })
    }
}

/// The bytes of a content, which may be patched, from those of the unpatched contents.
fn assemble(index: &BackupIndex, sources: &BTreeMap<ContentId, Vec<u8>>, id: ContentId) -> anyhow::Result<Vec<u8>> {
    if let Some(bytes) = sources.get(&id) {
        return Ok(bytes.clone());
    }
    let size = query::content(index, id)?.filter(|root| root.is_patched()).context("its content is missing")?.size();
    let mut bytes = vec![0; size as usize];
    for slice in query::slices(index, id, &(0..size), usize::MAX)?.ok().context("its tree is incomplete")? {
        let source = sources.get(&slice.content_id).context("the source of a slice is missing")?;
        let part = source.get(slice.from as usize..(slice.from + slice.length) as usize);
        bytes[slice.offset as usize..slice.end() as usize].copy_from_slice(part.context("a source is too short")?);
    }
    Ok(bytes)
}

impl BackupDriver {
    pub(crate) fn new(cluster: &Arc<SimCluster>, random: Rng) -> Self {
        Self { cluster: Arc::clone(cluster), random: Mutex::new(random), site: Mutex::default() }
    }

    /// On some seeds, takes backups at random moments until the stop signal, and finishes the last one.
    pub(crate) async fn run(&self, stop: CancellationToken) {
        let (random, scenario) = (&mut self.random.lock().fork(), &self.cluster.scenario);
        if !scenario.has_faults || random.u8(..8) > 0 {
            return;
        }
        let mut site = BackupSite::new(&self.cluster, random);
        let working = async {
            let longest_ms = scenario.duration.as_millis() as u64;
            while stop.run_until_cancelled(sleep(millis(random, 0..=longest_ms))).await.is_some() {
                self.back_up(&mut site, random).await;
            }
        };
        if tokio::time::timeout(scenario.duration + LIMIT, working).await.is_err() {
            world::fail("administration does not finish: backup", "every attempt has failed");
        }
        *self.site.lock() = Some(site);
    }

    /// Repeats the command until it succeeds, or until a fault excuses its failure.
    async fn back_up(&self, site: &mut BackupSite, random: &mut Rng) {
        loop {
            if random.u8(..3) == 0 {
                site.machine.disk.cut_power_after(random.u64(..100));
            }
            note!("backup", "begins");
            let committed = checks::committed_index();
            let outcome = site.back_up(&self.cluster, SimBackupOptions::choose(random)).await;
            let has_sound_index = self.has_sound_index();
            if let Err(error) = site.verify(has_sound_index) {
                world::fail("backup is complete", format_args!("{error:#}"));
            }
            let is_excused = !has_sound_index || self.cluster.waivers.has_unreadable_blobs();
            match outcome {
                Ok(applied_index) => {
                    note!("backup", "has saved entry {applied_index}");
                    if has_sound_index && applied_index < committed {
                        let message =
                            format_args!("it has entry {applied_index}, but {committed} was committed before");
                        world::fail("backup is current", message);
                    }
                    return world::count(CounterGroup::Administration, "backup");
                }
                Err(SimBackupError::Vanished(blob)) if !is_excused => {
                    world::fail("backup hold keeps blobs", format_args!("no file server has blob {blob} any more"));
                }
                Err(SimBackupError::Vanished(_)) => {}
                Err(SimBackupError::LoggedOut) => drop(self.cluster.log_in().await),
                Err(SimBackupError::Other(error)) => note!("backup", "fails: {error:#}"),
            }
            if is_excused {
                return;
            }
            sleep(millis(random, 100..=1000)).await;
        }
    }

    /// On some seeds, stops the cluster and restores the newest backup into a new one.
    pub(crate) async fn verify(&self) {
        let mut random = self.random.lock().fork();
        let site = self.site.lock().take();
        let Some(site) = site.filter(|site| site.newest.is_some() && self.has_sound_index()) else { return };
        let outcome = async {
            let files = site.files()?;
            if random.bool() {
                return Ok(());
            }
            note!("run", "the backup is restored into a new cluster");
            self.cluster.machines().iter().for_each(|machine| machine.kill());
            let cluster = restore::restore(&self.cluster.scenario, &site.machine.disk, &mut random).await?;
            let mut second = BackupSite::new(&cluster, &mut random);
            second
                .back_up(&cluster, SimBackupOptions::choose(&mut random))
                .await
                .map_err(|error| anyhow::anyhow!("{error:?}"))?;
            second.verify(true)?;
            let restored = second.files()?;
            ensure!(restored == files, "the backup has {files:?}, but the new cluster has {restored:?}");
            let (saved, restored) = (settings::read(&site.machine.disk)?, settings::read(&second.machine.disk)?);
            ensure!(restored == saved, "the backup has {saved:?}, but the new cluster has {restored:?}");
            world::count(CounterGroup::Check, "backup restored");
            restore::complete(&cluster, &mut random).await?;
            checks::restored_cluster_heals(&cluster).await;
            anyhow::Ok(())
        };
        if let Err(error) = outcome.await {
            world::fail("backup restores", format_args!("{error:#}"));
        }
    }

    /// Whether no fault has rewound the index or removed rows from it.
    fn has_sound_index(&self) -> bool {
        self.cluster.waivers.rewinds().is_empty() && self.cluster.waivers.divergence().is_none()
    }
}
