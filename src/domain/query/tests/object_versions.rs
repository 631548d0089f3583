//! Listings and lookups of versions: compared with a naive model, and their cost in rows read.

use std::collections::BTreeMap;

use super::cost::{ADA, BOB, Fixture};
use crate::query::*;
use crate::rows::{BucketChange, Entry, VersionId, Versioning};
use crate::terms::{Etag, FileRef};
use crate::{Outcome, Permission, RejectionKind, Schema, command, tables};

impl Fixture {
    fn set_versioning(&mut self, versioning: Versioning) {
        let (bucket, change) = (FileRef::Path(Self::path("/b")), BucketChange::Versioning(versioning));
        self.run(command::SetBucket { user: ADA, bucket, change }.into());
    }

    /// Ada has the versioned bucket `b`.
    fn versioned() -> Self {
        let mut fixture = Self::new();
        fixture.run(command::RaiseSchema { to: command::TargetSchema(Schema::SECOND) }.into());
        fixture.mkdir("/b");
        fixture.set_versioning(Versioning::Enabled);
        fixture
    }

    /// Writes a version and returns its id.
    fn put(&mut self, key: &str) -> VersionId {
        let path = format!("/b/{}", stored_key(key));
        self.write(&path);
        self.query(|store| object_version(store, ADA, &Self::path(&path), None)).0.id
    }

    /// Returns the id of the new delete marker, or of the deleted version.
    fn delete(&mut self, key: &str, version: Option<VersionId>) -> VersionId {
        let at = Self::path(&format!("/b/{}", stored_key(key)));
        match self.run(
            command::DeleteObject {
                user: ADA,
                at,
                version,
                precondition: None,
                bypass_governance: false,
                without_marker: false,
                origin: None,
            }
            .into(),
        ) {
            Outcome::Version { id: Some(id), .. } => id,
            other => panic!("a deletion was answered {other:?}"),
        }
    }

    fn page(&self, request: &ObjectListQuery, after: Option<VersionId>) -> (ObjectVersionPage, usize) {
        self.query(|store| object_versions(store, ADA, &Self::path("/b"), request, after))
    }

    /// The entries of all pages. A common prefix has no version.
    fn list(&self, mut request: ObjectListQuery) -> Vec<(String, Option<ListedVersion>)> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let (page, _) = self.page(&request, after);
            let listed =
                |it: ObjectVersion| ListedVersion { id: it.id, is_marker: it.is_marker, is_latest: it.is_latest };
            let versions = page.versions.into_iter().map(|(key, version)| (key, Some(listed(version))));
            let mut entries: Vec<_> = versions.collect();
            assert!(entries.is_sorted_by_key(|(key, _)| key.clone()));
            entries.extend(page.groups.into_iter().map(|group| (group, None)));
            entries.sort_by_key(|(key, _)| key.clone());
            assert!(entries.len() <= request.limit);
            found.extend(entries);
            let Some((key, version)) = page.next else { return found };
            (request.after, after) = (key, Some(version));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ListedVersion {
    id: VersionId,
    is_marker: bool,
    is_latest: bool,
}

/// The versions of each key, the newest first, and whether they are delete markers.
type Model = BTreeMap<String, Vec<(VersionId, bool)>>;

fn expected(model: &Model, request: &ObjectListQuery) -> Vec<(String, Option<ListedVersion>)> {
    let (prefix, mut found) = (request.prefix.len(), Vec::new());
    for (key, versions) in model.iter().filter(|(key, _)| key.starts_with(&request.prefix) && **key > request.after) {
        match request.delimiter.as_ref().and_then(|text| Some(key[prefix..].find(text)? + prefix + text.len())) {
            Some(end) if key[..end] > *request.after => found.push((key[..end].to_owned(), None)),
            Some(_) => {}
            None => found.extend(versions.iter().enumerate().map(|(age, &(id, is_marker))| {
                (key.clone(), Some(ListedVersion { id, is_marker, is_latest: age == 0 }))
            })),
        }
    }
    found.dedup();
    found
}

fn request(prefix: &str, after: &str, limit: usize) -> ObjectListQuery {
    ObjectListQuery { prefix: prefix.to_owned(), delimiter: None, after: after.to_owned(), limit }
}

#[test]
fn pages_equal_a_sorted_list_of_all_versions() {
    let (mut fixture, mut model) = (Fixture::versioned(), Model::new());
    // `p` writes and `d` deletes. Files and directories share names, in every combination of live and deleted.
    for (key, steps) in [
        ("a", "ppd"),
        ("a/a", "pp"),
        ("a/a-b/c", "pd"),
        ("a/b", "d"),
        ("a-", "pdp"),
        ("a-b/a/a", "pdd"),
        ("a-b/a-", "pd"),
        ("a-b", "p"),
        ("a.", "pd"),
        ("a./x", "pd"),
        ("a0", "pppp"),
        ("b//c", "pd"),
        ("/a", "pp"),
        ("c/d/e", "p"),
        ("c-", "d"),
    ] {
        for step in steps.chars() {
            let id = if step == 'p' { fixture.put(key) } else { fixture.delete(key, None) };
            model.entry(key.to_owned()).or_default().insert(0, (id, step == 'd'));
        }
    }
    fixture.mkdir("/b/c/folder");
    model.insert("c/folder/".to_owned(), vec![(VersionId::Null, false)]);
    let others = ["", "/", "a/", "a-b/", "a-b/a", "a-b/a/", "a./", "a!", "b/", "b//", "zz"];
    let texts: Vec<&str> = model.keys().map(String::as_str).chain(others).collect();
    for prefix in &texts {
        for delimiter in [None, Some("/"), Some("-")] {
            for after in &texts {
                for limit in [1, 3, 1000] {
                    let request =
                        ObjectListQuery { delimiter: delimiter.map(str::to_owned), ..request(prefix, after, limit) };
                    assert_eq!(fixture.list(request.clone()), expected(&model, &request), "{request:?}");
                }
            }
        }
    }
    assert_eq!(crate::check(&fixture.0).expect("it can be read"), []);
}

#[test]
fn a_listing_continues_after_its_last_version_is_deleted() {
    let mut fixture = Fixture::versioned();
    for key in ["a", "b/c", "d"] {
        fixture.put(key);
        fixture.set_versioning(Versioning::Suspended);
        assert_eq!(fixture.put(key), VersionId::Null);
        fixture.set_versioning(Versioning::Enabled);
        fixture.delete(key, None);
    }
    let (mut request, mut after, mut deleted) = (request("", "", 1), None, 0);
    loop {
        let (page, _) = fixture.page(&request, after);
        for (key, version) in page.versions {
            fixture.delete(&key, Some(version.id));
            deleted += 1;
        }
        let Some((key, version)) = page.next else { break };
        (request.after, after) = (key, Some(version));
    }
    assert_eq!((deleted, fixture.list(self::request("", "", 10))), (9, Vec::new()));
}

#[test]
fn a_version_id_belongs_to_one_key_and_old_versions_need_write_access() {
    let mut fixture = Fixture::versioned();
    let (old, current, other) = (fixture.put("a"), fixture.put("a"), fixture.put("z"));
    let (file, with) = (FileRef::Path(Fixture::path("/b")), "bob".to_owned());
    fixture.run(command::Share { user: ADA, file, with, permission: Permission::Read }.into());
    let at = |path| crate::terms::PathRef { owner: Some("ada".to_owned()), ..Fixture::path(path) };
    let find = |user, id| {
        let found = object_version(&fixture.0, user, &at("/b/a"), Some(id)).expect("no fault in memory");
        found.map(|found| found.is_latest).map_err(|refused| refused.kind)
    };
    assert_eq!((find(ADA, old), find(ADA, current)), (Ok(false), Ok(true)));
    let future = VersionId::Of(Etag { file_id: FileId(u64::MAX), version: Version(u64::MAX) });
    for id in [other, future, VersionId::Null] {
        assert_eq!(find(ADA, id), Err(RejectionKind::NotFound));
    }
    assert_eq!((find(BOB, old), find(BOB, current)), (Err(RejectionKind::Forbidden), Ok(true)));
    let listed = object_versions(&fixture.0, BOB, &at("/b"), &request("", "", 10), None).expect("no fault in memory");
    assert_eq!(listed.expect_err("bob only reads").kind, RejectionKind::Forbidden);
}

#[test]
fn the_history_of_a_file_leaves_out_delete_markers() {
    let mut fixture = Fixture::versioned();
    fixture.put("a");
    fixture.delete("a", None);
    fixture.put("a");
    let (file, mut cursor, mut found) = (FileRef::Path(Fixture::path("/b/a")), None::<String>, Vec::new());
    loop {
        let (page, _) = fixture.query(|store| versions(store, ADA, &file, cursor.as_deref(), 1));
        found.extend(page.versions.iter().map(|version| (version.version.0, version.kept_until.is_some())));
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(found, [(3, false), (1, true)]);
    assert!(stat_version(&fixture.0, ADA, &file, Version(2)).expect("no fault in memory").is_err());
}

/// A bucket with 100 live keys spread among `deleted` keys, each of which has a version and a delete marker. All but
/// the first deleted key are copies of its rows, because a million commands would take too long.
fn bucket_with_deleted_keys(deleted: u64) -> Fixture {
    let mut fixture = Fixture::versioned();
    for number in 0..100 {
        fixture.put(&format!("{:07}-live", number * deleted / 100));
    }
    let VersionId::Of(Etag { file_id, version }) = fixture.put("0000000") else { panic!("versioning is enabled") };
    fixture.delete("0000000", None);
    let entry = tables::entry(&fixture.0, file_id).expect("no fault").expect("it is kept");
    let old = tables::version(&fixture.0, file_id, version).expect("no fault").expect("it is kept");
    for number in 1..deleted {
        let copy = Entry { file_id: FileId(file_id.0 + number), name: format!("{number:07}"), ..entry.clone() };
        tables::link(&mut fixture.0, &copy).expect("no fault");
        tables::put_version(&mut fixture.0, copy.file_id, &old).expect("no fault");
    }
    fixture
}

/// The rows that full pages of several kinds read.
fn costs(deleted: u64) -> Vec<usize> {
    let (fixture, middle) = (bucket_with_deleted_keys(deleted), format!("{:07}", deleted / 2));
    let mut costs = Vec::new();
    for request in [request("", "", 10), request("", "", 100), request("0", &middle, 40)] {
        let (page, reads) = fixture.query(|store| objects(store, ADA, &Fixture::path("/b"), &request));
        assert_eq!(page.objects.len(), request.limit);
        costs.push(reads);
    }
    for request in [request("", "", 10), request("", "", 1000), request("0", &middle, 1000)] {
        let (page, reads) = fixture.page(&request, None);
        assert_eq!(page.versions.len(), request.limit);
        costs.push(reads);
    }
    costs
}

/// `RINGMASTER_TEST_DELETED_KEYS=1000000` runs this at full size, which takes about a gigabyte of memory.
#[test]
fn a_page_among_many_deleted_keys_costs_at_most_twice_as_much_as_among_a_thousand() {
    let many = std::env::var("RINGMASTER_TEST_DELETED_KEYS").map_or(30_000, |text| text.parse().expect("a number"));
    let (few, many) = (costs(1000), costs(many));
    assert!(few.iter().zip(&many).all(|(few, many)| *many <= 2 * few), "{few:?}, {many:?}");
    assert_eq!(few[..3], many[..3], "a listing of objects reads no deleted name");
}

#[test]
fn a_page_of_one_key_costs_the_same_however_many_versions_it_has() {
    let cost = |count: u64| {
        let mut fixture = Fixture::versioned();
        let VersionId::Of(etag) = fixture.put("a") else { panic!("versioning is enabled") };
        for _ in 1..count {
            fixture.delete("a", None);
        }
        let middle = VersionId::Of(Etag { version: Version(count / 2), ..etag });
        let (first, later) =
            (fixture.page(&request("", "", 50), None), fixture.page(&request("", "a", 50), Some(middle)));
        assert_eq!((first.0.versions.len(), later.0.versions.len()), (50, 50));
        (first.1, later.1)
    };
    assert_eq!(cost(200), cost(5000));
}
