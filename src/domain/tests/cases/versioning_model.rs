//! Random steps against a model of an S3 versioned bucket: a list of versions for each key. `check` runs after each
//! step.

use std::collections::BTreeMap;

use proptest::prelude::*;

use ringmaster_domain::attributes::{NamedText, RetainUntil, Tags, VersionAttributes};
use ringmaster_domain::iam::CannedAcl;
use ringmaster_domain::query::{LifecycleTime, ObjectListQuery};
use ringmaster_domain::rows::{
    BucketChange, Lifecycle, LifecycleDay, LifecycleRule, ObjectLockMode, ObjectLockSettings, VersionId,
};
use ringmaster_domain::terms::ReplaceConditions;
use ringmaster_domain::terms::VersionChange;
use ringmaster_domain::{Command, Outcome, Table, WallTime, command, query};

use crate::cases::cluster::{ADA, Cluster, at, file};
use crate::cases::versioned::{DAY, ENABLED, SUSPENDED, delete, delete_object, with_bucket};

/// Some are both a file and a directory, and `a.x` sorts between `a` and `a/`.
const KEYS: [&str; 7] = ["a", "a.x", "a/b", "a/b/c", "a/d", "e/f/g", "h"];
const DIRECTORIES: [&str; 4] = ["a", "a/b", "e", "e/f"];

#[derive(Clone, Debug)]
enum Step {
    Put {
        key: &'static str,
        lock: Option<ObjectLockMode>,
    },
    Delete(&'static str),
    DeleteVersion {
        key: &'static str,
        nth: usize,
        bypass: bool,
    },
    DeleteTree(&'static str),
    Copy {
        from: &'static str,
        nth: usize,
        to: &'static str,
    },
    Move {
        from: &'static str,
        to: &'static str,
    },
    Hold {
        key: &'static str,
        nth: usize,
        on: bool,
    },
    Retain {
        key: &'static str,
        nth: usize,
        mode: Option<ObjectLockMode>,
        days: u64,
        bypass: bool,
    },
    Tag {
        key: &'static str,
        nth: usize,
        on: bool,
    },
    Publish {
        key: &'static str,
        nth: usize,
        on: bool,
    },
    /// One pass of a lifecycle rule that removes all non-current versions but the newest few.
    Trim(usize),
    Suspend(bool),
    Wait,
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || proptest::sample::select(&KEYS[..]);
    let modes = &[None, None, Some(ObjectLockMode::Governance), Some(ObjectLockMode::Compliance)][..];
    prop_oneof![
        8 => (key(), proptest::sample::select(modes)).prop_map(|(key, lock)| Step::Put { key, lock }),
        5 => key().prop_map(Step::Delete),
        12 => (key(), 0..3_usize, any::<bool>()).prop_map(|(key, nth, bypass)| Step::DeleteVersion { key, nth, bypass }),
        2 => proptest::sample::select(&DIRECTORIES[..]).prop_map(Step::DeleteTree),
        2 => (key(), 0..3_usize, key()).prop_map(|(from, nth, to)| Step::Copy { from, nth, to }),
        3 => (key(), key()).prop_map(|(from, to)| Step::Move { from, to }),
        2 => (key(), 0..3_usize, any::<bool>()).prop_map(|(key, nth, on)| Step::Hold { key, nth, on }),
        3 => (key(), 0..3_usize, proptest::sample::select(modes), 1..60_u64, any::<bool>())
            .prop_map(|(key, nth, mode, days, bypass)| Step::Retain { key, nth, mode, days, bypass }),
        2 => (key(), 0..3_usize, any::<bool>()).prop_map(|(key, nth, on)| Step::Tag { key, nth, on }),
        2 => (key(), 0..3_usize, any::<bool>()).prop_map(|(key, nth, on)| Step::Publish { key, nth, on }),
        1 => (1..3_usize).prop_map(Step::Trim),
        2 => any::<bool>().prop_map(Step::Suspend),
        1 => Just(Step::Wait),
        1 => Just(Step::Restore),
    ]
}

#[derive(Clone, Debug)]
struct ModelVersion {
    /// `None` until the id of a new version has been read from the cluster.
    id: Option<VersionId>,
    /// `None` for a delete marker.
    size: Option<u64>,
    retain: Option<(ObjectLockMode, u64)>,
    is_held: bool,
    is_tagged: bool,
    is_public: bool,
}

impl ModelVersion {
    fn is_retained(&self, now: u64, bypass_governance: bool) -> bool {
        self.retain.is_some_and(|(mode, date)| date > now && !(bypass_governance && mode == ObjectLockMode::Governance))
    }
}

struct ModelRun {
    cluster: Cluster,
    /// The newest version first.
    keys: BTreeMap<&'static str, Vec<ModelVersion>>,
    has_object_lock: bool,
    is_suspended: bool,
    used_ids: Vec<VersionId>,
    writes: u64,
}

fn path(key: &str) -> String {
    format!("/b/{key}")
}

fn is_below(key: &str, directory: &str) -> bool {
    key.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}

impl ModelRun {
    /// The key `h` is written before versioning is enabled.
    fn new(has_object_lock: bool) -> Self {
        let (cluster, keys, used_ids) = (with_bucket(ADA, Vec::new()), BTreeMap::new(), Vec::new());
        let mut run = Self { cluster, keys, has_object_lock: false, is_suspended: true, used_ids, writes: 0 };
        run.take(&Step::Put { key: "h", lock: None });
        run.take(&Step::Suspend(false));
        if has_object_lock {
            run.cluster.configure(BucketChange::ObjectLock(ObjectLockSettings::default())).expect("it is versioned");
        }
        Self { has_object_lock, ..run }
    }

    fn nth(&self, key: &str, nth: usize) -> Option<ModelVersion> {
        self.keys.get(key)?.get(nth).cloned()
    }

    fn live_keys(&self) -> Vec<&'static str> {
        let is_live = |versions: &[ModelVersion]| versions.first().is_some_and(|latest| latest.size.is_some());
        self.keys.iter().filter(|(_, versions)| is_live(versions)).map(|(key, _)| *key).collect()
    }

    /// The one difference from S3: a live file and a live directory cannot share a name.
    fn is_free(&self, key: &str) -> bool {
        self.live_keys().iter().all(|live| !is_below(live, key) && !is_below(key, live))
    }

    fn push(&mut self, key: &'static str, size: Option<u64>, retain: Option<(ObjectLockMode, u64)>, is_tagged: bool) {
        let (versions, id) = (self.keys.entry(key).or_default(), self.is_suspended.then_some(VersionId::Null));
        versions.retain(|version| id.is_none() || version.id != id);
        versions.insert(0, ModelVersion { id, size, retain, is_held: false, is_tagged, is_public: false });
    }

    /// Runs a command that must succeed exactly if the model allows it.
    fn expect(&mut self, is_allowed: bool, command: impl Into<Command>) -> bool {
        let command = command.into();
        let result = self.cluster.run(command.clone());
        assert_eq!(result.is_ok(), is_allowed, "{command:?}: {result:?}");
        is_allowed
    }

    fn take(&mut self, step: &Step) {
        let replace = Some(ReplaceConditions::default());
        match *step {
            Step::Put { key, lock } => {
                self.writes += 1;
                let retain = lock.filter(|_| self.has_object_lock).map(|mode| (mode, self.cluster.now + 50 * DAY));
                let retain_until = retain.map(|(mode, date)| RetainUntil::new(mode, WallTime(date)));
                let write = self.cluster.object(
                    &path(key),
                    self.writes,
                    VersionAttributes { retain_until, ..VersionAttributes::default() },
                );
                if self.expect(self.is_free(key), write) {
                    self.push(key, Some(self.writes), retain, false);
                }
            }
            Step::Delete(key) => {
                self.expect(true, delete_object(&path(key), None));
                self.push(key, None, None, false);
            }
            Step::DeleteVersion { key, nth, bypass } => self.delete_version(key, nth, bypass),
            Step::DeleteTree(top) => {
                let mut keys = self.live_keys();
                keys.retain(|key| *key == top || is_below(key, top));
                self.expect(!keys.is_empty(), delete(&path(top), false));
                keys.into_iter().for_each(|key| self.push(key, None, None, false));
            }
            Step::Copy { from, nth, to } => {
                let Some(ModelVersion { id, size, is_tagged, .. }) = self.nth(from, nth) else { return };
                let copy = command::CopyFile::new(ADA, file(&path(from)), at(&path(to)));
                if self.expect(size.is_some() && self.is_free(to), command::CopyFile { version: id, replace, ..copy }) {
                    self.push(to, size, None, is_tagged);
                }
            }
            Step::Move { from, to } => {
                let Some(ModelVersion { size: Some(size), is_tagged, .. }) = self.nth(from, 0) else { return };
                let moved = command::Move { replace, ..command::Move::new(ADA, file(&path(from)), at(&path(to))) };
                if self.expect(from != to && self.is_free(to), moved) {
                    self.push(to, Some(size), None, is_tagged);
                    self.push(from, None, None, false);
                }
            }
            Step::Hold { key, nth, on } => {
                self.set(key, nth, self.has_object_lock, VersionChange::LegalHold(on), |it| it.is_held = on);
            }
            Step::Retain { key, nth, mode, days, bypass } => {
                let Some(version) = self.nth(key, nth) else { return };
                let next = mode.map(|mode| (mode, self.cluster.now + days * DAY));
                let extends = version.retain.zip(next).is_some_and(|(old, new)| old.0 == new.0 && old.1 <= new.1);
                let is_allowed = self.has_object_lock && (extends || !version.is_retained(self.cluster.now, bypass));
                let retain = next.map(|(mode, date)| RetainUntil::new(mode, WallTime(date)));
                let change = VersionChange::RetainUntil { retain, bypass_governance: bypass };
                self.set(key, nth, is_allowed, change, |it| it.retain = next);
            }
            Step::Tag { key, nth, on } => {
                let tags = Vec::from_iter(on.then(|| NamedText { name: "tag".to_owned(), value: String::new() }));
                self.set(key, nth, true, VersionChange::Tags(Tags(tags)), |it| it.is_tagged = on);
            }
            Step::Publish { key, nth, on } => {
                let acl = CannedAcl::named("public-read").filter(|_| on).map(|canned| canned.acl(ADA, ADA));
                self.set(key, nth, true, VersionChange::Acl { acl }, |it| it.is_public = on);
            }
            Step::Trim(spared) => self.trim(spared),
            Step::Suspend(suspend) => {
                let change = if suspend { SUSPENDED } else { ENABLED };
                let set = command::SetBucket { user: ADA, bucket: file("/b"), change };
                if self.expect(!(suspend && self.has_object_lock), set) {
                    self.is_suspended = suspend;
                }
            }
            Step::Wait => self.cluster.pass_time(31 * DAY),
            // The run continues in the original cluster, whose blob ids are known to be fresh.
            Step::Restore => {
                let restored = self.cluster.restored_copy();
                assert_eq!(restored.all_versions("/b"), self.cluster.all_versions("/b"));
                self.compare_attributes(&restored);
            }
        }
        self.compare();
    }

    /// Changes a version in place, which a delete marker never allows.
    fn set(
        &mut self,
        key: &'static str,
        nth: usize,
        is_allowed: bool,
        change: VersionChange,
        update: impl FnOnce(&mut ModelVersion),
    ) {
        let Some(ModelVersion { id, size, .. }) = self.nth(key, nth) else { return };
        let set = command::SetVersion { user: ADA, at: at(&path(key)), folder: false, version: id, change };
        if self.expect(is_allowed && size.is_some(), set) {
            update(&mut self.keys.entry(key).or_default()[nth]);
        }
    }

    fn trim(&mut self, spared: usize) {
        let rule = LifecycleRule { enabled: true, newer_noncurrent: Some(spared as u32), ..LifecycleRule::default() };
        let to = Some(Lifecycle { rules: vec![rule], ..Default::default() }.with_ids());
        self.cluster.configure(BucketChange::Lifecycle { to }).expect("the rule is valid");
        let now = self.cluster.now;
        let time = LifecycleTime { now: self.cluster.time(), wall: WallTime(now), day: LifecycleDay::REAL };
        self.cluster.step(command::NoteClock {});
        loop {
            let work = query::lifecycle_work(&self.cluster.store, time).expect("no fault");
            let step = query::lifecycle_step(&self.cluster.store, &work.buckets[0], time).expect("no fault");
            let Some(step) = step else { break };
            let is_last = step.next.is_none();
            if matches!(self.cluster.step(step), Outcome::Progress { more: false, .. }) && is_last {
                break;
            }
        }
        self.cluster.configure(BucketChange::Lifecycle { to: None }).expect("rules can be removed");
        for versions in self.keys.values_mut() {
            let older = versions.split_off(versions.len().min(1 + spared));
            versions.extend(older.into_iter().filter(|old| old.is_held || old.is_retained(now, false)));
        }
    }

    fn compare_attributes(&self, cluster: &Cluster) {
        for (key, versions) in &self.keys {
            for version in versions {
                let stat = cluster.version_of(&path(key), version.id).expect("the version exists").stat;
                let found = stat.content.and_then(|content| content.attributes).unwrap_or_default();
                let retain = found.retain_until.map(|retain| (retain.mode, retain.date.0));
                assert_eq!(
                    (retain, found.legal_hold == Some(true), !found.tags.is_empty(), found.acl.is_some()),
                    (version.retain, version.is_held, version.is_tagged, version.is_public),
                    "{key}: {version:?}"
                );
            }
        }
    }

    fn delete_version(&mut self, key: &'static str, nth: usize, bypass_governance: bool) {
        let Some(version) = self.nth(key, nth) else { return };
        let is_retained = version.is_retained(self.cluster.now, bypass_governance);
        let revives = nth == 0 && version.size.is_none() && self.nth(key, 1).is_some_and(|next| next.size.is_some());
        let is_allowed = !is_retained && !version.is_held && (!revives || self.is_free(key));
        if self.expect(is_allowed, command::DeleteObject { bypass_governance, ..delete_object(&path(key), version.id) })
        {
            self.keys.entry(key).or_default().remove(nth);
        }
    }

    fn compare(&mut self) {
        self.cluster.assert_consistent();
        let mut expected = Vec::new();
        for (key, versions) in &mut self.keys {
            for version in versions {
                let id = *version.id.get_or_insert_with(|| {
                    let id = self.cluster.version_of(&path(key), None).expect("the key has a new version").id;
                    assert!(id != VersionId::Null && !self.used_ids.contains(&id), "{id:?} is not a new id");
                    self.used_ids.push(id);
                    id
                });
                expected.push(((*key).to_owned(), id, version.size));
            }
        }
        assert_eq!(self.cluster.all_versions("/b"), expected);
        self.compare_attributes(&self.cluster);

        let wanted = ObjectListQuery { limit: 100, ..ObjectListQuery::default() };
        let page = query::objects(&self.cluster.store, ADA, &at("/b"), &wanted).expect("no fault").expect("it exists");
        assert_eq!(page.objects.into_iter().map(|object| object.key).collect::<Vec<_>>(), self.live_keys());
        let bytes: u64 = expected.iter().filter_map(|version| version.2).sum();
        assert_eq!(query::usage(&self.cluster.store, ADA).expect("no fault").bytes, bytes);
    }

    /// Deleting every version, oldest first, leaves no rows behind.
    fn empty(mut self) {
        self.cluster.pass_time(100 * DAY);
        for key in KEYS {
            while let Some(nth) = self.keys.get(key).and_then(|versions| versions.len().checked_sub(1)) {
                self.take(&Step::Hold { key, nth, on: false });
                self.take(&Step::DeleteVersion { key, nth, bypass: false });
            }
        }
        self.cluster.step(command::Delete { recursive: false, ..delete("/b", false) });
        for table in [Table::DeletedNames, Table::Versions, Table::Contents, Table::Children, Table::Buckets] {
            assert_eq!(self.cluster.number_of_rows(table), 0, "{table:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_versioned_bucket_behaves_like_the_model(
        has_object_lock in any::<bool>(),
        steps in proptest::collection::vec(step(), 1..80),
    ) {
        let mut run = ModelRun::new(has_object_lock);
        for step in &steps {
            run.take(step);
        }
        run.empty();
    }
}
