//! A locked version survives every way to destroy it. Its owner ada is an admin, and acts in person unless a key is
//! named.

use ringmaster_domain::attributes::{RetainUntil, VersionAttributes};
use ringmaster_domain::query::LifecycleTime;
use ringmaster_domain::rows::ObjectLockMode::{self, Compliance, Governance};
use ringmaster_domain::rows::{
    BucketChange, DefaultLock, ExpiredItem, FolderMetadata, Lifecycle, LifecycleDay, LifecycleRule, ObjectLockSettings,
    VersionId,
};
use ringmaster_domain::terms::VersionChange;
use ringmaster_domain::terms::{FileRef, Policy, ReplaceConditions, UploadPurpose};
use ringmaster_domain::{
    ClusterTime, Command, ContentId, Outcome, Proposal, ReadStore, RejectionKind, StampedProposal, Store, Table,
    Version, WallTime, apply, command, query,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};
use crate::cases::versioned::{DAY, ENABLED, SUSPENDED, delete, delete_object, of, with_bucket};

const KEY: &str = "/b/d/k";
const SIZE: u64 = 77;
const UNTIL: u64 = 1000 * DAY;
const FORBIDDEN: RejectionKind = RejectionKind::Forbidden;

fn bucket(default: Option<DefaultLock>) -> Cluster {
    with_bucket(ADA, vec![ENABLED, BucketChange::ObjectLock(ObjectLockSettings { default })])
}

fn retained(mode: ObjectLockMode, date: u64) -> VersionAttributes {
    VersionAttributes { retain_until: Some(RetainUntil::new(mode, WallTime(date))), ..VersionAttributes::default() }
}

fn held() -> VersionAttributes {
    VersionAttributes { legal_hold: Some(true), ..VersionAttributes::default() }
}

fn locked(lock: VersionAttributes) -> (Cluster, VersionId) {
    let mut cluster = bucket(None);
    let write = cluster.object(KEY, SIZE, lock);
    cluster.step(write);
    let id = cluster.version_of(KEY, None).expect("it was written").id;
    (cluster, id)
}

fn set(id: VersionId, change: VersionChange) -> command::SetVersion {
    command::SetVersion { user: ADA, at: at(KEY), folder: false, version: Some(id), change }
}

fn retain(id: VersionId, to: Option<(ObjectLockMode, u64)>, bypass_governance: bool) -> command::SetVersion {
    let retain = to.map(|(mode, date)| RetainUntil::new(mode, WallTime(date)));
    set(id, VersionChange::RetainUntil { retain, bypass_governance })
}

fn bypass(id: VersionId) -> command::DeleteObject {
    command::DeleteObject { bypass_governance: true, ..delete_object(KEY, Some(id)) }
}

fn lock_of(cluster: &Cluster, path: &str) -> (Option<(ObjectLockMode, u64)>, Option<bool>) {
    let attributes =
        cluster.version_of(path, None).and_then(|found| found.stat.content?.attributes).unwrap_or_default();
    (attributes.retain_until.map(|retain| (retain.mode, retain.date.0)), attributes.legal_hold)
}

/// Runs `attempt` against each kind of lock, with the locked version current and with it superseded. Afterwards all
/// timers fire, the reaper runs, and the version must still be there and locked.
fn survives(attempt: impl Fn(&mut Cluster, VersionId)) {
    for lock in [retained(Compliance, UNTIL), retained(Governance, UNTIL), held()] {
        for is_current in [true, false] {
            let (mut cluster, id) = locked(lock.clone());
            if !is_current {
                cluster.put_object(KEY, 1);
            }
            attempt(&mut cluster, id);
            cluster.pass_time(400 * DAY);
            let content = cluster.version_of(KEY, Some(id)).and_then(|found| found.stat.content);
            assert_eq!(content.map(|content| (content.size, content.replicas.len())), Some((SIZE, 2)), "{lock:?}");
            assert_eq!(cluster.refusal_of(delete_object(KEY, Some(id))), FORBIDDEN, "{lock:?}");
        }
    }
}

#[test]
fn survives_deleting_the_version() {
    survives(|cluster, id| {
        let key = cluster.bucket_key(1, None, true);
        assert_eq!(cluster.refusal_of(delete_object(KEY, Some(id))), FORBIDDEN);
        assert_eq!(cluster.refused_by(key, delete_object(KEY, Some(id))), FORBIDDEN);
        cluster.step(delete_object(KEY, Some(VersionId::Null)));
    });
}

#[test]
fn survives_deleting_the_file_or_its_directory() {
    survives(|cluster, _| {
        let marker = cluster.put_marker(KEY);
        cluster.step(delete_object(KEY, Some(marker)));
        cluster.step(command::Delete { break_locks: true, ..delete("/b/d", false) });
        cluster.mkdir("/b/d");
        cluster.step(command::DeleteFolder {
            user: ADA,
            directory: file("/b/d"),
            modified_at: None,
            bypass_governance: false,
        });
    });
}

#[test]
fn survives_permanent_deletes() {
    survives(|cluster, _| {
        for path in [KEY, "/b/d", "/b"] {
            assert_eq!(cluster.refusal_of(delete(path, true)), FORBIDDEN, "{path}");
        }
        // A directory that looks empty still holds the history.
        cluster.put_marker(KEY);
        cluster.mkdir("/b/d");
        assert_eq!(cluster.refusal_of(delete("/b/d", true)), FORBIDDEN);
        cluster.step(command::Delete { recursive: false, ..delete("/b/d", true) });
    });
}

#[test]
fn survives_removing_the_bucket() {
    survives(|cluster, _| {
        assert_eq!(cluster.refusal_of(delete("/b", false)), FORBIDDEN);
        cluster.put_marker(KEY);
        for permanently in [false, true] {
            assert_eq!(cluster.refusal_of(delete("/b", permanently)), FORBIDDEN);
            let plain = command::Delete { recursive: false, ..delete("/b", permanently) };
            assert_eq!(cluster.refusal_of(plain), RejectionKind::NotEmpty);
        }
        let folder =
            command::DeleteFolder { user: ADA, directory: file("/b"), modified_at: None, bypass_governance: false };
        assert_eq!(cluster.refusal_of(folder), RejectionKind::InvalidRequest);
    });
}

#[test]
fn survives_overwrites() {
    survives(|cluster, _| {
        for size in 0..10 {
            cluster.put_object(KEY, size);
        }
        let (precondition, lock, content) = (None, None, cluster.content());
        cluster.step(command::Update { user: ADA, file: file(KEY), content, precondition, lock });
        cluster.step(command::RestoreVersion {
            user: ADA,
            file: file(KEY),
            version: Version(1),
            precondition: None,
            lock,
        });
        assert_eq!(lock_of(cluster, KEY), (None, None), "a restored version is a copy");
        cluster.write("/other");
        let copy = command::CopyFile::new(ADA, file("/other"), at(KEY));
        cluster.step(command::CopyFile { replace: Some(ReplaceConditions::default()), ..copy });
    });
}

#[test]
fn survives_being_replaced_by_a_move_or_a_copy() {
    for as_version in [false, true] {
        survives(|cluster, _| {
            let replace = Some(ReplaceConditions::default());
            let onto = |to| command::Move {
                replace: replace.clone(),
                replace_directory: true,
                as_version,
                ..command::Move::new(ADA, file("/other"), at(to))
            };
            cluster.write("/other");
            assert_eq!(cluster.refusal_of(onto("/b")), FORBIDDEN);
            let copy = command::CopyFile::new(ADA, file("/other"), at("/b"));
            let copy = command::CopyFile { replace: replace.clone(), replace_directory: true, ..copy };
            assert_eq!(cluster.refusal_of(copy), FORBIDDEN);
            cluster.step(onto(KEY));
            cluster.write("/other");
            cluster.step(onto("/b/d"));
        });
    }
}

#[test]
fn survives_being_moved_away() {
    survives(|cluster, _| {
        for (from, to) in [("/b", "/c"), ("/b", "/nested/b"), ("/b/d", "/b/e"), ("/b/d", "/outside")] {
            assert_eq!(cluster.refusal_of(command::Move::new(ADA, file(from), at(to))), FORBIDDEN, "{from} to {to}");
        }
        cluster.step(command::Move::new(ADA, file(KEY), at("/outside")));
        cluster.step(delete("/outside", true));
    });
}

#[test]
fn survives_emptying_the_trash() {
    survives(|cluster, _| {
        cluster.step(delete("/b/d", false));
        assert_eq!(cluster.number_of_rows(Table::Trash), 0);
        let file_id = cluster.write("/other").file_id;
        cluster.step(delete("/other", false));
        let restore = command::RestoreTrashed { user: ADA, file_id, to: Some(at(KEY).path) };
        assert_eq!(cluster.refusal_of(restore), FORBIDDEN);
        cluster.step(command::EmptyTrash { user: ADA, file_id: None });
    });
}

#[test]
fn survives_retention_policy_and_quota_changes() {
    survives(|cluster, _| {
        let (versions_keep, versions_ms, trash_ms) = (Some(0), Some(0), Some(0));
        cluster.step(command::SetRetention {
            user: ADA,
            directory: file("/b/d"),
            versions_keep,
            versions_ms,
            trash_ms,
        });
        cluster.step(command::SetPolicy(Policy { versions_keep: 0, versions_ms: 0, trash_ms: 0, ..Policy::default() }));
        cluster.put_object(KEY, 2);
        cluster.step(command::SetQuota { user: ADA, max_bytes: Some(1), max_files: Some(1) });
        let write = cluster.object(KEY, 2, VersionAttributes::default());
        assert_eq!(cluster.refusal_of(write), RejectionKind::QuotaExceeded);
        cluster.step(delete(KEY, false));
    });
}

#[test]
fn survives_changes_of_the_buckets_settings() {
    survives(|cluster, _| {
        assert!(cluster.configure(SUSPENDED).is_err());
        let default = Some(DefaultLock { mode: Governance, days: 1, years: 0 });
        cluster.configure(BucketChange::ObjectLock(ObjectLockSettings { default })).expect("the default may change");
    });
}

#[test]
fn survives_a_timer_from_before_object_lock() {
    let mut cluster = with_bucket(ADA, Vec::new());
    cluster.put_object(KEY, SIZE);
    cluster.put_object(KEY, 1);
    cluster.configure(ENABLED).expect("ada owns it");
    cluster.configure(BucketChange::ObjectLock(ObjectLockSettings::default())).expect("versioning is enabled");
    let id = cluster.all_versions("/b")[1].1;
    cluster.step(retain(id, Some((Compliance, UNTIL)), false));
    cluster.pass_time(400 * DAY);
    assert_eq!(cluster.refusal_of(bypass(id)), FORBIDDEN);
}

/// Removes the bucket's settings, as only a bug could, so that no earlier refusal protects its versions.
fn lose_settings(cluster: &mut Cluster) {
    for (key, _) in cluster.store.scan(Table::Buckets, &[], None, 10).expect("no fault") {
        cluster.store.delete(Table::Buckets, &key).expect("no fault");
    }
}

/// As `pass_time`, in a state that breaks the invariants.
fn run_timers_and_reaper(cluster: &mut Cluster, ms: u64) {
    cluster.now += ms;
    cluster.must(command::Expire { limit: 500 }.into());
    let reap = || command::Reap { limit: 100, ..Default::default() }.into();
    let is_done = (0..20).any(|_| matches!(cluster.must(reap()), Outcome::Progress { more: false, .. }));
    assert!(is_done, "the reaper is blocked");
}

#[test]
fn the_reaper_spares_a_locked_version_that_no_refusal_has_stopped() {
    for (path, newer) in [KEY, "/b"].into_iter().flat_map(|path| [0, 1, 20].map(|newer| (path, newer))) {
        let (mut cluster, id) = locked(retained(Compliance, UNTIL));
        let VersionId::Of(etag) = id else { panic!("versioning is enabled") };
        for _ in 0..newer {
            cluster.put_object(KEY, 1);
        }
        lose_settings(&mut cluster);
        cluster.must(delete(path, true).into());
        for ms in [0, 400 * DAY] {
            run_timers_and_reaper(&mut cluster, ms);
            assert_eq!(cluster.number_of_rows(Table::Trash), 1, "{path} with {newer} newer versions");
        }
        let mut restored = cluster.clone();
        restored.must(command::RestoreTrashed { user: ADA, file_id: etag.file_id, to: Some(at("/found").path) }.into());
        assert!(restored.is_live("/found"));
        assert_eq!(restored.number_of_rows(Table::Versions), newer);

        run_timers_and_reaper(&mut cluster, UNTIL);
        assert_eq!([Table::Trash, Table::Versions].map(|table| cluster.number_of_rows(table)), [0, 0]);
        cluster.assert_consistent();
    }
}

#[test]
fn retention_spares_a_locked_version_that_no_refusal_has_stopped() {
    let (mut cluster, _) = locked(held());
    lose_settings(&mut cluster);
    let overwrite = |cluster: &mut Cluster, versions_keep| {
        cluster.must(command::SetPolicy(Policy { versions_keep, versions_ms: DAY, ..Policy::default() }).into());
        let write = cluster.object(KEY, 1, VersionAttributes::default());
        cluster.run(write.into()).map(drop).map_err(|refusal| refusal.kind)
    };
    assert_eq!(overwrite(&mut cluster, 0), Err(FORBIDDEN));
    assert_eq!(overwrite(&mut cluster, 1), Ok(()));
    assert_eq!(overwrite(&mut cluster, 1), Err(FORBIDDEN));
    run_timers_and_reaper(&mut cluster, 400 * DAY);
    assert_eq!(cluster.number_of_rows(Table::Versions), 1);
}

#[test]
fn survives_removing_the_account() {
    survives(|cluster, _| {
        let (username, disabled, admin) = ("bob".to_owned(), None, Some(true));
        cluster.step(command::SetAccount { user: ADA, username, disabled, admin });
        for heir in [None, Some("bob".to_owned())] {
            assert_eq!(
                cluster.refusal_of(command::RemoveAccount { user: BOB, username: "ada".to_owned(), heir }),
                FORBIDDEN
            );
        }
        let by_admin = command::Delete { user: BOB, file: FileRef::Path(of("ada", "/b")), ..delete("/b", true) };
        assert_eq!(cluster.refusal_of(by_admin), RejectionKind::NotFound);
    });
}

#[test]
fn survives_lifecycle_rules() {
    survives(|cluster, id| {
        let VersionId::Of(etag) = id else { panic!("versioning is enabled") };
        let rule =
            LifecycleRule { enabled: true, expire_days: Some(1), noncurrent_days: Some(1), ..Default::default() };
        let rules = Lifecycle { rules: vec![rule], ..Default::default() }.with_ids();
        cluster.configure(BucketChange::Lifecycle { to: Some(rules) }).expect("the rules are valid");
        cluster.put_object("/b/unlocked", 1);
        for _ in 0..10 {
            cluster.now += 3 * DAY;
            let time = LifecycleTime { now: cluster.time(), wall: WallTime(cluster.now), day: LifecycleDay::REAL };
            let work = query::lifecycle_work(&cluster.store, time).expect("no fault");
            let step = query::lifecycle_step(&cluster.store, &work.buckets[0], time).expect("no fault");
            let mut step = step.expect("the bucket has rules");
            // A scan that overlooks the lock must not get through either.
            let (file_id, version) = (etag.file_id, etag.version);
            let successor = cluster.version_of(KEY, None).expect("the key has versions").etag.version;
            step.due.extend([
                ExpiredItem::Current { file_id, version },
                ExpiredItem::Noncurrent { file_id, version, successor },
            ]);
            cluster.step(step);
        }
        assert_eq!(cluster.sizes_of("unlocked"), [], "the rules were enforced");
        assert_eq!(cluster.sizes_of("d/k"), [None, Some(SIZE)]);
    });
}

#[test]
fn survives_a_backup_and_restore() {
    survives(|cluster, _| {
        cluster.put_marker(KEY);
        *cluster = cluster.restored_copy();
    });
}

#[test]
fn one_wrong_clock_unlocks_nothing() {
    let (cluster, id) = locked(retained(Compliance, UNTIL));
    let run = |cluster: &mut Cluster, now, wall, command: Command| {
        let proposal = Proposal::new(command);
        let stamped = StampedProposal { at: ClusterTime(now), wall: WallTime(wall), proposal };
        apply(&mut cluster.store, 0, &stamped).expect("no fault").is_ok()
    };
    for (now, wall, is_deleted) in
        [(0, 2 * UNTIL, false), (2 * UNTIL, 0, false), (UNTIL, UNTIL - 1, false), (UNTIL, UNTIL, true)]
    {
        assert_eq!(run(&mut cluster.clone(), now, wall, bypass(id).into()), is_deleted, "at {now} and {wall}");
    }
    let mut cluster = cluster;
    assert!(run(&mut cluster, 0, UNTIL, retain(id, Some((Compliance, UNTIL + 1)), false).into()));
    assert!(!run(&mut cluster, DAY, 2 * UNTIL, bypass(id).into()), "an extension keeps the later deadline");
}

#[test]
fn compliance_can_only_be_extended() {
    let (mut cluster, id) = locked(retained(Compliance, UNTIL));
    for to in [None, Some((Compliance, UNTIL - 1)), Some((Governance, 2 * UNTIL))] {
        assert_eq!(cluster.refusal_of(retain(id, to, true)), FORBIDDEN, "{to:?}");
    }
    assert_eq!(cluster.refusal_of(bypass(id)), FORBIDDEN);
    let key = cluster.bucket_key(1, None, false);
    cluster.run_with_key(key, retain(id, Some((Compliance, 2 * UNTIL)), true)).expect("any write key extends a lock");
    cluster.pass_time(2 * UNTIL - 1);
    assert_eq!(cluster.refusal_of(bypass(id)), FORBIDDEN);
    cluster.pass_time(1);
    cluster.step(delete_object(KEY, Some(id)));
    cluster.step(command::Delete { recursive: false, ..delete("/b", false) });
}

#[test]
fn governance_yields_only_to_a_bypass_with_manage() {
    let (mut cluster, id) = locked(retained(Governance, UNTIL));
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    for to in [None, Some((Governance, UNTIL - 1)), Some((Compliance, UNTIL))] {
        assert_eq!(cluster.refused_by(manage, retain(id, to, false)), FORBIDDEN, "{to:?}");
        assert_eq!(cluster.refused_by(plain, retain(id, to, true)), FORBIDDEN, "{to:?}");
        cluster.clone().run_with_key(manage, retain(id, to, true)).expect("it is bypassed");
    }
    assert_eq!(cluster.refused_by(plain, bypass(id)), FORBIDDEN);
    cluster.run_with_key(manage, bypass(id)).expect("it is bypassed");
    assert!(cluster.all_versions("/b").is_empty());
    assert_eq!(cluster.number_of_rows(Table::Trash), 0);
}

#[test]
fn a_legal_hold_ignores_the_bypass_and_is_lifted_with_manage() {
    let (mut cluster, id) = locked(held());
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    assert_eq!(cluster.refused_by(manage, bypass(id)), FORBIDDEN);
    assert_eq!(cluster.refused_by(plain, set(id, VersionChange::LegalHold(false))), FORBIDDEN);
    cluster.run_with_key(manage, set(id, VersionChange::LegalHold(false))).expect("the key has the right");
    cluster.step(delete_object(KEY, Some(id)));
}

#[test]
fn the_default_applies_to_new_versions_and_a_copy_inherits_no_lock() {
    let mut cluster = bucket(Some(DefaultLock { mode: Compliance, days: 2, years: 0 }));
    cluster.now = 5;
    let default = (Some((Compliance, 5 + 2 * DAY)), None);
    cluster.put_object("/b/plain", 1);
    assert_eq!(lock_of(&cluster, "/b/plain"), default);
    let write = cluster.object(KEY, 1, VersionAttributes { legal_hold: Some(true), ..retained(Governance, UNTIL) });
    cluster.step(write);
    assert_eq!(lock_of(&cluster, KEY), (Some((Governance, UNTIL)), Some(true)));
    for (to, expected) in [("/b/copy", default), ("/outside", (None, None))] {
        cluster.step(command::CopyFile::new(ADA, file(KEY), at(to)));
        assert_eq!(lock_of(&cluster, to), expected);
    }
    let marker = cluster.put_marker(KEY);
    cluster.step(delete_object(KEY, Some(marker)));
}

#[test]
fn a_lock_that_cannot_be_enforced_is_refused() {
    let (mut cluster, id) = locked(held());
    cluster.now = 10;
    for (path, lock) in [("/plain/k", held()), (KEY, retained(Compliance, 10)), (KEY, retained(Compliance, u64::MAX))] {
        let write = cluster.object(path, 1, lock.clone());
        assert_eq!(cluster.refusal_of(write), RejectionKind::InvalidRequest, "{lock:?}");
        let purpose = UploadPurpose::Write {
            at: at(path),
            replace: Some(ReplaceConditions::default()),
            locked: None,
            shown: Vec::new(),
        };
        let (upload_id, content_type, attributes) = (ContentId(99), String::new(), lock.kept());
        let begin = command::BeginParts { user: ADA, upload_id, content_type, idle_ms: 1000, attributes, purpose };
        assert_eq!(cluster.refusal_of(begin), RejectionKind::InvalidRequest);
    }
    assert_eq!(cluster.refusal_of(retain(id, Some((Governance, 9)), false)), RejectionKind::InvalidRequest);
    let metadata = FolderMetadata { content_type: String::new(), attributes: held().kept() };
    let folder = command::PutFolder { user: ADA, at: at("/b/folder"), metadata, exists: None };
    assert_eq!(cluster.refusal_of(folder), RejectionKind::InvalidRequest);

    let mut unlockable = with_bucket(ADA, vec![ENABLED]);
    let id = unlockable.put_object(KEY, 1);
    assert_eq!(unlockable.refusal_of(set(id, VersionChange::LegalHold(true))), RejectionKind::InvalidRequest);
}
