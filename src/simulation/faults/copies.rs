//! Faults that damage, hide or destroy the copies on a file server.
//!
//! An ordinary fault asks the checks, immediately before it acts, whether every affected blob keeps a good copy
//! elsewhere.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fastrand::Rng;
use futures_util::future::join_all;

use super::mix::{Kind, Special};
use super::{FaultInjector, Incident};
use crate::checks;
use crate::cluster::{DATA_DIR, SimFileServer, SimMember};
use crate::disk::DiskErrorRates;
use crate::scenario::one_of;
use crate::world::millis;
use ringmaster_fileserver::simulation::CopyOnDisk;
use ringmaster_platform::fs;
use ringmaster_types::BlobId;

/// The directory that holds hidden files, on the same disk.
const HIDDEN_DIR: &str = "/simulated/aside";
/// A large copy has one checksum for each chunk of this size.
const CHUNK_BYTES: u64 = 64 << 10;

impl FaultInjector {
    /// Flips a bit in one copy, and sometimes in several.
    pub(super) fn rot(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.try_lock().ok()?;
        let server = random.choice(self.cluster.servers())?;
        let mut copies = checks::copies_on(&server.machine);
        copies.retain(|copy| copy.is_intact && !copy.range.is_empty());
        random.shuffle(&mut copies);
        copies.truncate(one_of(random, [1, 3, 50]));
        copies.retain(|copy| checks::may_destroy(&server.machine, Some(&[copy.blob_id])));
        self.begin_damage(Kind::Rot.name(), &server, &[copies.first()?.path.clone()]);
        for copy in &copies {
            // A blob file ends with its checksums and its record, which can rot as well.
            let length = server.machine.disk.inspect(|| fs::metadata(&copy.path)).map_or(0, |file| file.len());
            let in_trailer = !copy.is_packed && length > copy.range.end && random.u32(..4) == 0;
            flip(
                &server,
                copy,
                random.u64(if in_trailer { copy.range.end..length } else { copy.range.clone() }),
                random,
            );
        }
        checks::disk_corrupted(&server.machine);
        Some(())
    }

    /// Deletes a blob file or a segment, or cuts it short.
    pub(super) async fn remove_file(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.try_lock().ok()?;
        let server = random.choice(self.cluster.servers())?;
        let member = SimMember::from(&server);
        let off = if random.u32(..4) == 0 { Some(self.switch_off(&member, random).await?) } else { None };
        let copies = checks::copies_on(&server.machine);
        let is_cut = random.u32(..3) == 0;
        // A running server notices that its newest segment was unlinked, but would append to one that was cut short.
        let newest = segments(&server).pop().filter(|_| is_cut && off.is_none());
        let wants_segment =
            random.u32(..4) > 0 && copies.iter().any(|copy| copy.is_packed && Some(&copy.path) != newest.as_ref());
        let fits = |copy: &&CopyOnDisk| copy.is_packed == wants_segment && Some(&copy.path) != newest.as_ref();
        let chosen = random.choice(copies.iter().filter(fits).collect::<Vec<_>>())?;
        let paths = [chosen.path.clone()];
        checks::may_destroy(&server.machine, Some(&blobs_in(&copies, &paths))).then_some(())?;
        self.begin_damage(Kind::VanishedFile.name(), &server, &paths);
        let removed = server.machine.disk.inspect(|| match is_cut {
            true => fs::File::options().write(true).open(&chosen.path)?.set_len(random.u64(0..=chosen.range.end)),
            false => fs::remove_file(&chosen.path),
        });
        removed.expect("the file was just read");
        // An inventory compares the length of a segment, but only the name and inode of a blob file.
        match is_cut && !chosen.is_packed {
            true => checks::disk_corrupted(&server.machine),
            false => checks::disk_changed(&server.machine),
        }
        Some(())
    }

    pub(super) async fn hide_redundant_files(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.try_lock().ok()?;
        let server = random.choice(self.cluster.servers())?;
        self.hide_files(&server, false, random.fork()).await
    }

    pub(super) async fn hide_last_copies(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.lock().await;
        let servers = self.cluster.servers();
        join_all(servers.iter().map(|server| self.hide_files(server, true, random.fork())).collect::<Vec<_>>()).await;
        Some(())
    }

    /// Starts a server without some of its files, as during a restore that is not finished, and puts them back later.
    async fn hide_files(&self, server: &Arc<SimFileServer>, includes_last_copies: bool, mut random: Rng) -> Option<()> {
        let (random, member, disk) = (&mut random, SimMember::from(server), &server.machine.disk);
        let off = self.switch_off(&member, random).await?;
        let copies = checks::copies_on(&server.machine);
        let mut paths: Vec<_> =
            copies.iter().map(|copy| copy.path.clone()).collect::<BTreeSet<_>>().into_iter().collect();
        let fraction = one_of(random, [0.3, 1.0]);
        paths.retain(|_| random.f64() < fraction);
        let is_redundant =
            |path: &PathBuf| checks::may_destroy(&server.machine, Some(&blobs_in(&copies, std::slice::from_ref(path))));
        paths.retain(|path| includes_last_copies || is_redundant(path));
        // Without its newest record a copy is gone for the index, but the ledger would count the older one, which
        // compaction is free to unlink. Only a rebuilt index falls back to that.
        let loses_index = random.bool();
        paths.retain(|path| loses_index || !copies.iter().any(|copy| copy.path == *path && copy.has_older_record));
        paths.first()?;
        let excused = if includes_last_copies { blobs_in(&copies, &paths) } else { Vec::new() };
        self.cluster.waivers.make_unreadable(&excused);
        let name = if includes_last_copies { Special::AbsentCopies.name() } else { Kind::AbsentFiles.name() };
        self.begin_damage(name, server, &paths);
        let aside = |path: &Path| Path::new(HIDDEN_DIR).join(path.file_name().unwrap_or_default());
        let hidden = disk.inspect(|| {
            if loses_index {
                remove_index();
            }
            fs::create_dir_all(HIDDEN_DIR)?;
            paths.iter().try_for_each(|path| fs::rename(path, aside(path)))
        });
        hidden.expect("the files were just read");
        checks::disk_changed(&server.machine);
        self.restart(&member, off);

        self.wait(millis(random, 200..=4000).min(self.cluster.scenario.duration / 3)).await;
        let _off = if random.bool() { self.switch_off(&member, random).await } else { None };
        note!(server.machine.name, "gets its files back");
        // A file that has taken the name meanwhile is a repaired copy, or a new segment after a failed write of
        // `packs/newest`.
        let is_back = |path: &&PathBuf| !fs::exists(path) && fs::rename(aside(path), path).is_ok();
        let replaced: Vec<_> = disk.inspect(|| paths.iter().filter(|path| !is_back(path)).cloned().collect());
        for path in paths.iter().filter(|path| !replaced.contains(path)) {
            // Only segments are synced by the server that finds them.
            if copies.iter().any(|copy| copy.is_packed && copy.path == *path) {
                disk.rewrite(path).expect("the file was just put back");
            }
        }
        if includes_last_copies {
            let packed: Vec<_> = copies.iter().filter(|copy| copy.is_packed).cloned().collect();
            self.cluster.waivers.lose(&blobs_in(&packed, &replaced));
        }
        checks::disk_changed(&server.machine);
        self.cluster.waivers.make_readable(&excused);
        Some(())
    }

    /// Removes the pack index, which is only a cache. A segment may be unreadable while the index is rebuilt.
    pub(super) async fn remove_pack_index(&self, random: &mut Rng) -> Option<()> {
        let server = random.choice(self.cluster.servers())?;
        let member = SimMember::from(&server);
        let off = self.switch_off(&member, random).await?;
        let unreadable =
            random.choice(segments(&server)).filter(|_| random.bool() && self.claim_disk(&member).is_some());
        self.begin(Kind::LostPackIndex.name(), format_args!("{}; unreadable: {unreadable:?}", server.machine.name));
        self.cluster.waivers.begin_disk_faults();
        let disk = &server.machine.disk;
        let index = random.choice(disk.files(Path::new(DATA_DIR).join("packs/index")));
        match index.filter(|(_, length)| *length > 0 && random.u32(..3) == 0) {
            Some((path, length)) => disk.corrupt(&path, random.u64(..length), 1).expect("the file was just listed"),
            None => disk.inspect(remove_index),
        }
        if let Some(under) = unreadable.clone() {
            disk.set_errors(DiskErrorRates { read: 1.0, under, ..DiskErrorRates::default() });
        }
        self.restart(&member, off);
        if unreadable.is_some() {
            self.wait(millis(random, 200..=4000)).await;
            self.release_disk(&member);
        }
        Some(())
    }

    pub(super) fn lose_server(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.try_lock().ok()?;
        let server = random.choice(self.cluster.servers())?;
        let id = server.id().filter(|_| checks::may_destroy(&server.machine, None))?;
        self.begin_damage(Kind::ServerDiskLost.name(), &server, &[]);
        self.destroy_disk(&server);
        self.report(Incident::ServerLost(id));
        Some(())
    }

    pub(super) fn destroy_disk(&self, server: &SimFileServer) {
        server.machine.eject();
        server.machine.disk.wipe();
        checks::disk_changed(&server.machine);
        self.cluster.retire(&server.machine);
    }

    pub(super) async fn roll_back_server(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.try_lock().ok()?;
        let server = random.choice(self.cluster.servers()).filter(|server| server.id().is_some())?;
        let (member, image) = (SimMember::from(&server), server.machine.disk.image());
        self.wait(millis(random, 100..=3000)).await;
        let off = self.switch_off(&member, random).await?;
        checks::may_destroy(&server.machine, None).then_some(())?;
        self.begin_damage(Kind::ServerRollback.name(), &server, &[]);
        server.machine.cut_power();
        server.machine.disk.restore(&image);
        checks::disk_changed(&server.machine);
        self.restart(&member, off);
        Some(())
    }

    /// Damages every copy of a blob. Copies of several chunks rot in different ones, so that they can be merged.
    pub(super) async fn rot_all_copies(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.files.lock().await;
        let on = |server: Arc<SimFileServer>| {
            checks::copies_on(&server.machine).into_iter().map(move |copy| (Arc::clone(&server), copy))
        };
        let mut copies: Vec<_> = self.cluster.servers().into_iter().flat_map(on).collect();
        copies.retain(|(_, copy)| copy.is_intact && !copy.range.is_empty());
        // The ledger would count the superseded record of a copy that was just moved.
        let moved: BTreeSet<BlobId> =
            copies.iter().filter(|(_, copy)| copy.has_older_record).map(|(_, copy)| copy.blob_id).collect();
        copies.retain(|(_, copy)| !moved.contains(&copy.blob_id));
        random.shuffle(&mut copies);
        let blob = copies.iter().map(|(_, copy)| copy).max_by_key(|copy| copy.size > CHUNK_BYTES)?.blob_id;
        self.cluster.waivers.lose(&[blob]);
        self.cluster.waivers.begin_disk_faults();
        self.begin(Special::RottenCopies.name(), blob);
        for (position, (server, copy)) in copies.iter().filter(|(_, copy)| copy.blob_id == blob).enumerate() {
            flip(server, copy, if position == 0 { copy.range.start } else { copy.range.end - 1 }, random);
            checks::disk_corrupted(&server.machine);
        }
        // The scrub is optional: reads find the damage too.
        let _ = self.cluster.as_admin(|client| async move { client.scrub(None).await }).await;
        Some(())
    }

    fn begin_damage(&self, name: &'static str, server: &SimFileServer, paths: &[PathBuf]) {
        self.begin(name, format_args!("{} {paths:?}", server.machine.name));
        self.cluster.waivers.begin_disk_faults();
    }
}

fn flip(server: &SimFileServer, copy: &CopyOnDisk, offset: u64, random: &mut Rng) {
    note!(server.machine.name, "has a flipped bit in blob {}", copy.blob_id);
    server.machine.disk.corrupt(&copy.path, offset, 1 << random.u32(..8)).expect("the file was just read");
}

fn blobs_in(copies: &[CopyOnDisk], paths: &[PathBuf]) -> Vec<BlobId> {
    copies.iter().filter(|copy| paths.contains(&copy.path)).map(|copy| copy.blob_id).collect()
}

/// The pack segments of a server, the newest last.
fn segments(server: &SimFileServer) -> Vec<PathBuf> {
    let packs = Path::new(DATA_DIR).join("packs");
    let is_segment = |path: &PathBuf| {
        path.parent().is_some_and(|folder| folder != packs && !folder.starts_with(packs.join("index")))
    };
    let is_numbered =
        |path: &PathBuf| path.file_name().is_some_and(|name| name.len() == 8 && path.extension().is_none());
    server.machine.disk.files(&packs).into_iter().map(|(path, _)| path).filter(is_segment).filter(is_numbered).collect()
}

fn remove_index() {
    // A server that packs nothing has none.
    let _ = fs::remove_dir_all(Path::new(DATA_DIR).join("packs/index"));
}
