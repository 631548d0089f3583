use std::collections::BTreeSet;
use std::io::{ErrorKind, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::*;
use ringmaster_platform::fs::{self, File};
use ringmaster_rocks::model::{ModelBatch, SimulatedDb};

fn process<T>(disk: &SimDisk, work: impl FnOnce() -> T) -> T {
    bare_host::within(disk.mount(Box::new(|| {})), work)
}

/// The different results of `observe` after `work` and a power cut, over many seeds.
fn outcomes<T: Ord>(work: impl Fn(&SimDisk) -> io::Result<()>, observe: impl Fn() -> T) -> BTreeSet<T> {
    let outcome = |seed| {
        let disk = SimDisk::new("test", Rng::with_seed(seed));
        process(&disk, || work(&disk)).expect("the work succeeds");
        disk.cut_power();
        process(&disk, &observe)
    };
    (0..500).map(outcome).collect()
}

fn write_synced(path: &str, bytes: &[u8]) -> io::Result<File> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    Ok(file)
}

fn sync_root() -> io::Result<()> {
    fs::sync_folder(Path::new("/"))
}

#[test]
fn a_file_survives_only_if_its_data_and_all_its_names_are_synced() {
    for skipped in ["nothing", "/", "/dir", "/dir/file"] {
        let work = |_: &SimDisk| {
            fs::create_dir("/dir")?;
            fs::write("/dir/file", [7; 5000])?;
            let synced = ["/", "/dir", "/dir/file"].into_iter().filter(|path| *path != skipped);
            synced.map(File::open).try_for_each(|file| file?.sync_all())
        };
        let survived = outcomes(work, || fs::read("/dir/file").is_ok_and(|bytes| bytes == [7; 5000]));
        assert!(survived.contains(&true));
        assert_eq!(survived.contains(&false), skipped != "nothing", "{skipped}");
    }
}

#[test]
fn unsynced_sectors_survive_in_any_combination_but_are_never_torn() {
    let work = |_: &SimDisk| {
        write_synced("/file", &[1; 1024])?.write_all_at(&[2; 1024], 0)?;
        sync_root()
    };
    let expected = [[1, 1], [1, 2], [2, 1], [2, 2]].map(|sectors| sectors.map(|byte| [byte; 512]).concat());
    assert_eq!(outcomes(work, || fs::read("/file").unwrap()), expected.into());
}

#[test]
fn an_unsynced_append_leaves_any_length_and_may_leave_zeros() {
    let work = |_: &SimDisk| {
        write_synced("/file", &[1; 100])?.write_all(&[2; 1000])?;
        sync_root()
    };
    let found = outcomes(work, || fs::read("/file").unwrap());
    assert!(found.iter().all(|bytes| bytes[..100] == [1; 100] && bytes.len() <= 1100));
    assert!(found.iter().any(|bytes| bytes.len() == 1100 && bytes[100] == 0 && bytes[1099] == 2));
    assert!(found.iter().map(Vec::len).collect::<BTreeSet<_>>().len() > 20);
}

#[test]
fn a_rename_is_atomic() {
    let work = |_: &SimDisk| {
        write_synced("/old", b"old")?;
        write_synced("/new", b"new")?;
        sync_root()?;
        fs::rename("/new", "/old")
    };
    let found = outcomes(work, || (fs::read_to_string("/old").unwrap(), fs::exists("/new")));
    assert_eq!(found, [("old".to_owned(), true), ("new".to_owned(), false)].into());
}

#[test]
fn changes_of_different_names_survive_in_any_order() {
    let work = |_: &SimDisk| fs::create_dir("/a").and_then(|()| fs::create_dir("/b"));
    assert_eq!(outcomes(work, || (fs::exists("/a"), fs::exists("/b"))).len(), 4);
}

#[test]
fn a_sync_after_a_failed_sync_does_not_save_the_data() {
    let work = |disk: &SimDisk| {
        let mut file = File::create("/file")?;
        file.write_all(b"data")?;
        disk.set_errors(DiskErrorRates { sync: 1.0, ..DiskErrorRates::default() });
        file.sync_all().expect_err("injected");
        disk.set_errors(DiskErrorRates::default());
        file.sync_all()?;
        assert_eq!(fs::read("/file")?, b"data");
        sync_root()
    };
    assert!(outcomes(work, || fs::read("/file").unwrap()).contains(&vec![0; 4]));
}

#[repr(align(4096))]
struct Page([u8; 4096]);

#[test]
fn a_direct_write_may_be_refused_and_needs_a_sync() {
    let work = |_: &SimDisk| {
        let written = write_synced("/file", b"")?.write_direct_at(&Page([7; 4096]).0, 0);
        write_synced("/outcome", if written.is_ok() { b"written" } else { b"refused" })?;
        sync_root()
    };
    let found =
        outcomes(work, || (fs::read("/outcome").unwrap() == b"written", fs::read("/file").unwrap() == [7; 4096]));
    assert_eq!(found, [(false, false), (true, false), (true, true)].into());
}

#[test]
#[should_panic(expected = "misaligned direct I/O")]
fn a_misaligned_direct_write_fails_the_run() {
    let disk = SimDisk::new("test", Rng::with_seed(1));
    process(&disk, || drop(File::create("/file").unwrap().write_direct_at(&Page([7; 4096]).0, 512)));
}

#[test]
fn a_scheduled_power_cut_closes_the_mount_and_releases_its_locks() {
    let (disk, was_cut) = (SimDisk::new("test", Rng::with_seed(1)), Arc::new(AtomicBool::new(false)));
    let flag = Arc::clone(&was_cut);
    let held = bare_host::within(disk.mount(Box::new(move || flag.store(true, Relaxed))), || {
        let held = File::open("/").unwrap();
        held.try_lock().unwrap();
        File::open("/").unwrap().try_lock_shared().unwrap_err();
        disk.cut_power_after(1);
        fs::create_dir("/first").unwrap();
        assert!(!was_cut.load(Relaxed));
        fs::create_dir("/second").unwrap_err();
        fs::create_dir("/third").unwrap_err();
        held
    });
    assert!(was_cut.load(Relaxed));
    process(&disk, || {
        assert!(!fs::exists("/third"));
        File::open("/").unwrap().try_lock().unwrap();
        held.sync_all().unwrap_err();
    });
}

#[test]
fn a_full_disk_accepts_writes_into_allocated_and_freed_space() {
    let disk = SimDisk::new("test", Rng::with_seed(1));
    process(&disk, || {
        let mut file = File::create("/reserve").unwrap();
        file.preallocate(0..8192).unwrap();
        disk.set_free_bytes(Some(0));
        assert_eq!(fs::write("/other", "x").unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(file.write(&[1; 10_000]).unwrap(), 8192);
        fs::remove_file("/reserve").unwrap();
        fs::write("/other", "x").unwrap();
        assert_eq!(fs::space("/").unwrap().free, 4096);
    });
}

#[test]
fn copies_and_images_are_independent_of_the_disk() {
    let disk = SimDisk::new("test", Rng::with_seed(1));
    disk.inspect(|| fs::write("/file", "one")).unwrap();
    let image = disk.image();
    process(&disk, || fs::write("/file", "two")).unwrap();
    let read = |disk: &SimDisk| disk.inspect(|| fs::read_to_string("/file")).unwrap();
    assert_eq!([read(&disk.durable_copy()), read(&disk.current_view())], ["one", "two"]);
    disk.corrupt(Path::new("/file"), 0, 0x20).unwrap();
    assert_eq!(read(&disk), "Two");
    disk.restore(&image);
    assert_eq!(read(&disk), "one");
    disk.wipe();
    assert_eq!(disk.files("/"), []);
}

#[test]
fn a_skipped_sync_has_no_effect() {
    let is_durable = || {
        let disk = SimDisk::new("test", Rng::with_seed(1));
        process(&disk, || fs::create_dir("/dir").and_then(|()| sync_root())).unwrap();
        disk.durable_copy().inspect(|| fs::exists("/dir"))
    };
    assert!(is_durable());
    sync_sites().iter().for_each(|site| skip_sync(site));
    assert!(!is_durable());
}

/// Writes ten rows, and syncs the first four.
fn fill_database() -> io::Result<()> {
    let database = SimulatedDb::open("/db")?;
    sync_root()?;
    for key in 0..10 {
        let mut batch = ModelBatch::default();
        batch.put("table", [key], [key; 300]);
        database.write(batch)?;
        if key == 3 {
            database.sync()?;
        }
    }
    Ok(())
}

#[test]
fn a_database_keeps_a_prefix_that_includes_the_synced_writes() {
    let keys = || SimulatedDb::open("/db").unwrap().snapshot().rows("table").map(|(key, _)| key[0]).collect::<Vec<_>>();
    let found = outcomes(|_| fill_database(), keys);
    assert!(found.len() > 3);
    assert!(found.iter().all(|keys| keys.len() >= 4 && keys.iter().copied().eq(0..keys.len() as u8)), "{found:?}");
}

#[test]
fn a_database_reports_damage_in_synced_writes() {
    let disk = SimDisk::new("test", Rng::with_seed(1));
    process(&disk, fill_database).unwrap();
    disk.corrupt(Path::new("/db/000001.log"), 500, 1).unwrap();
    assert_eq!(process(&disk, || SimulatedDb::open("/db").err()).unwrap().kind(), ErrorKind::InvalidData);
}
