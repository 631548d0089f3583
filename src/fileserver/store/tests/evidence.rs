//! The store removes nothing, and reports nothing as present, on missing or unreadable evidence.

use super::*;

fn first_segment(store: &BlobStore) -> std::path::PathBuf {
    let folders = recovery::files_of(&store.layout.packs).expect("listed");
    folders.iter().map(|dir| dir.path().join("00000001")).find(|path| path.exists()).expect("there is one")
}

#[test]
fn an_inventory_notices_a_segment_that_is_missing_or_too_short() {
    for (length, sound) in [(None, 0), (Some(2500), 2)] {
        let (_dir, store) = packing(1 << 20);
        (1..=5).for_each(|id| _ = put(&store, BlobId(id), COPY, &content(1000)).expect("stored"));
        let (before, segment) = (store.sum(0).expect("added up"), first_segment(&store));
        let complete = fs::read(&segment).expect("read");
        match length {
            Some(length) => resize(&segment, length),
            None => fs::remove_file(&segment).expect("removed"),
        }
        assert_ne!(store.sum(0).expect("added up"), before);
        let (listed, _) = store.list(None, 10).expect("listed");
        assert_eq!((listed.len(), listed.iter().filter(|blob| blob.record.is_some()).count()), (5, sound));
        assert_eq!(store.damaged_segments(), 1);
        assert!(!store.delete(BlobId(5), CopyId(1)).expect("answered"), "a deletion of another copy");

        fs::write(&segment, complete).expect("put back");
        assert_eq!(store.head(BlobId(5)).expect("it is back").copy_id, COPY);
        assert_eq!((store.sum(0).expect("added up"), store.damaged_segments()), (before, 0));
    }
}

#[test]
fn a_late_deletion_spares_another_copy_whose_record_is_unreadable() {
    let (_dir, store) = fresh();
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    resize(&store.layout.data(BLOB), 5);
    assert!(!store.delete(BLOB, CopyId(1)).expect("answered") && store.layout.data(BLOB).exists());
    assert!(store.delete(BLOB, COPY).expect("deleted"));
}

#[test]
fn a_copy_stays_when_its_replacement_fails() {
    let (_dir, store) = fresh();
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    let new = NewCopy { blob_id: BLOB, copy_id: CopyId(8), length: None, replaces: Some(COPY) };
    let mut writer = store.begin(new).expect("begun");
    writer.write(b"bytes").expect("written");
    fs::remove_file(recovery::files_of(&store.layout.tmp).expect("listed")[0].path()).expect("removed");
    writer.commit().expect_err("the rename fails");
    assert_eq!(read_all(&store, BLOB).expect("the old copy is there"), b"bytes");
}

#[test]
fn a_copy_is_replaced_in_and_out_of_packs() {
    let (_dir, store) = packing(10);
    store.count(|| false).expect("counted");
    for (number, size) in (1..).zip([5, 5, 50, 50, 5]) {
        let new = NewCopy { blob_id: BLOB, copy_id: CopyId(number), length: None, replaces: Some(CopyId(number - 1)) };
        let mut writer = store.begin(new).expect("begun");
        writer.write(&content(size)).expect("written");
        writer.commit().expect("stored");
        assert_eq!(store.head(BLOB).expect("it is there").copy_id, CopyId(number));
        assert_eq!(store.totals(), (size as u64, 1));
    }
}

#[test]
fn a_start_keeps_foreign_files_in_tmp() {
    let (dir, store) = fresh();
    let foreign = store.layout.tmp.join("notes.txt");
    fs::write(&foreign, "of somebody else").expect("written");
    drop(store);
    open(dir.path());
    assert!(foreign.exists());
}

#[test]
fn a_temporary_file_that_could_not_be_deleted_is_deleted_without_a_restart() {
    let (_dir, store) = fresh();
    let writer = store.begin(NewCopy { blob_id: BLOB, copy_id: COPY, length: None, replaces: None }).expect("begun");
    let path = recovery::files_of(&store.layout.tmp).expect("listed")[0].path();
    // Unlinking a directory fails even for root.
    fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).expect("replaced");
    drop(writer);
    store.probe();
    fs::remove_dir(&path).and_then(|()| fs::write(&path, "unfinished")).expect("replaced");
    store.probe();
    assert!(is_empty(&store.layout.tmp));
}

#[test]
fn a_used_folder_that_is_missing_or_empty_stops_the_start() {
    for (name, has_mount_point) in [("blobs", true), ("blobs", false), ("packs", true), ("packs", false)] {
        let (dir, store) = packing(10);
        put(&store, BlobId(1), COPY, b"small").expect("stored");
        put(&store, BlobId(2), COPY, &content(100)).expect("stored");
        drop(store);
        let (folder, marker) = (dir.path().join(name), dir.path().join(format!("{name}.used")));
        fs::rename(&folder, dir.path().join("unmounted")).expect("moved");
        if has_mount_point {
            fs::create_dir(&folder).expect("made");
        }
        let room = BlobStoreOptions { capacity: None, pack_below: 10 };
        let error = BlobStore::open(dir.path(), room, SharedClock::system()).expect_err("refused").to_string();
        assert!(error.contains(&format!("{}: it is missing", folder.display())), "{error}");
        assert!(if has_mount_point { is_empty(&folder) } else { !folder.exists() }, "{name} is unchanged");

        fs::remove_file(marker).expect("the operator gives the folder up");
        assert_eq!(open_packing(dir.path(), 10).list(None, 10).expect("listed").0.len(), 1);
    }
}

#[test]
fn a_start_syncs_the_folders_that_a_killed_process_may_have_created() {
    let (dir, store) = packing(1);
    drop((store, crate::store::fence::SYNCED.take()));
    let (store, synced) = (open_packing(dir.path(), 1), crate::store::fence::SYNCED.take());
    assert!(synced.contains(&store.layout.packs) && synced.contains(&store.layout.blobs), "{synced:?}");
}

#[test]
fn a_copy_that_was_found_in_place_is_synced_before_its_receipt() {
    let (dir, store) = fresh();
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    drop(store);
    let store = open(dir.path());
    crate::store::fence::SYNCED.take();
    assert_eq!(store.confirm(BLOB).expect("it is there").copy_id, COPY);
    let (shard, leaf) = position(BLOB);
    assert_eq!(crate::store::fence::SYNCED.take(), [store.layout.leaf(shard, leaf)]);
}

#[test]
fn a_file_that_cannot_be_examined_leaves_the_totals_when_it_is_removed() {
    let (_dir, store) = fresh();
    store.count(|| false).expect("counted");
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    let path = store.layout.data(BLOB);
    // A link to itself makes `stat` fail.
    fs::remove_file(&path).and_then(|()| std::os::unix::fs::symlink(&path, &path)).expect("replaced");
    store.remove_file(&mut store.shard(position(BLOB).0), BLOB).expect("removed");
    assert_eq!(store.totals(), (0, 0));
}
