//! Shared helpers for the tests of versioned buckets.

use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::{ObjectListQuery, ObjectVersion};
use ringmaster_domain::rows::{BucketChange, VersionId, Versioning};
use ringmaster_domain::terms::{NewContent, PathRef, Policy, ReplaceConditions};
use ringmaster_domain::{
    AccessKey, Command, CommandResult, Outcome, Permission, ReadStore, RejectionKind, Sha256, Table, UserId, command,
    query,
};

use crate::cases::backup;
use crate::cases::cluster::{ADA, Cluster, at, file};

pub(crate) const DAY: u64 = 24 * 60 * 60 * 1000;
pub(crate) const ENABLED: BucketChange = BucketChange::Versioning(Versioning::Enabled);
pub(crate) const SUSPENDED: BucketChange = BucketChange::Versioning(Versioning::Suspended);

/// A cluster with the default retention, in which `owner` has the bucket `/b`. Ada is an admin.
pub(crate) fn with_bucket(owner: UserId, settings: Vec<BucketChange>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.must(command::SetPolicy(Policy::default()).into());
    cluster.must(command::CreateBucket { user: owner, name: "b".to_owned(), keeps_nothing: false, settings }.into());
    cluster
}

pub(crate) fn of(owner: &str, path: &str) -> PathRef {
    PathRef { owner: Some(owner.to_owned()), ..at(path) }
}

pub(crate) fn delete_object(path: &str, version: Option<VersionId>) -> command::DeleteObject {
    command::DeleteObject {
        user: ADA,
        at: at(path),
        version,
        precondition: None,
        bypass_governance: false,
        without_marker: false,
        origin: None,
    }
}

/// A recursive delete.
pub(crate) fn delete(path: &str, permanently: bool) -> command::Delete {
    let (user, file) = (ADA, file(path));
    command::Delete { user, file, recursive: true, precondition: None, lock: None, permanently, break_locks: false }
}

impl Cluster {
    pub(crate) fn configure(&mut self, change: BucketChange) -> CommandResult {
        self.run(command::SetBucket { user: ADA, bucket: file("/b"), change }.into())
    }

    /// A write that replaces the file at its path. Tests tell versions apart by their sizes.
    pub(crate) fn object(&mut self, path: &str, size: u64, attributes: VersionAttributes) -> command::Write {
        let content = NewContent { size, attributes: attributes.kept(), ..self.content() };
        command::Write { replace: Some(ReplaceConditions::default()), ..command::Write::new(ADA, at(path), content) }
    }

    pub(crate) fn put_object(&mut self, path: &str, size: u64) -> VersionId {
        let write = self.object(path, size, VersionAttributes::default());
        self.step(write);
        self.version_of(path, None).expect("it was written").id
    }

    /// Adds a delete marker and returns its id.
    pub(crate) fn put_marker(&mut self, path: &str) -> VersionId {
        match self.step(delete_object(path, None)) {
            Outcome::Version { id: Some(id), marker: true } => id,
            other => panic!("a delete returned {other:?}"),
        }
    }

    /// Runs a command that must succeed, and checks the invariants.
    pub(crate) fn step(&mut self, command: impl Into<Command>) -> Outcome {
        let outcome = self.must(command.into());
        self.assert_consistent();
        outcome
    }

    pub(crate) fn refusal_of(&mut self, command: impl Into<Command>) -> RejectionKind {
        self.run(command.into()).expect_err("the command is refused").kind
    }

    /// Repeats a command while it reports more work. Returns the number of steps.
    pub(crate) fn repeat_until_done(&mut self, command: impl Into<Command>) -> usize {
        let command = command.into();
        let mut steps = 1;
        loop {
            let outcome = self.step(command.clone());
            assert!(self.touched <= 1300, "one step touched {} rows", self.touched);
            if !matches!(outcome, Outcome::Progress { more: true, .. }) {
                return steps;
            }
            steps += 1;
        }
    }

    /// Lets time pass, and runs the timers and the reaper.
    pub(crate) fn pass_time(&mut self, ms: u64) {
        self.now += ms;
        self.repeat_until_done(command::Expire { limit: 500 });
        self.repeat_until_done(command::Reap { limit: 100, ..Default::default() });
    }

    pub(crate) fn version_of(&self, path: &str, id: Option<VersionId>) -> Option<ObjectVersion> {
        query::object_version(&self.store, ADA, &at(path), id).expect("no fault").ok()
    }

    pub(crate) fn is_live(&self, path: &str) -> bool {
        query::stat(&self.store, ADA, &file(path)).expect("no fault").is_ok()
    }

    /// The key, id and size of every version in a bucket of ada's, in S3's order. A delete marker has no size.
    pub(crate) fn all_versions(&self, bucket: &str) -> Vec<(String, VersionId, Option<u64>)> {
        let (mut found, mut wanted, mut after) =
            (Vec::new(), ObjectListQuery { limit: 7, ..ObjectListQuery::default() }, None);
        loop {
            let page = query::object_versions(&self.store, ADA, &at(bucket), &wanted, after);
            let page = page.expect("no fault").expect("the bucket exists");
            let versions = page.versions.into_iter();
            found.extend(versions.map(|(key, found)| (key, found.id, found.stat.content.map(|content| content.size))));
            let Some((key, id)) = page.next else { return found };
            (wanted.after, after) = (key, Some(id));
        }
    }

    /// The sizes of the versions of one key in `/b`, newest first.
    pub(crate) fn sizes_of(&self, key: &str) -> Vec<Option<u64>> {
        self.all_versions("/b").into_iter().filter(|found| found.0 == key).map(|found| found.2).collect()
    }

    pub(crate) fn number_of_rows(&self, table: Table) -> usize {
        self.store.scan(table, &[], None, usize::MAX).expect("no fault").len()
    }

    /// A write key of ada's.
    pub(crate) fn bucket_key(&mut self, number: u128, bound_to: Option<&str>, manage: bool) -> AccessKey {
        let make = command::MakeKey {
            user: ADA,
            access_key: AccessKey(number),
            name: "test".to_owned(),
            bound_to: bound_to.map(file),
            permission: Permission::Write,
            sealed: vec![1; 68],
            ttl_ms: None,
            terms: None,
            manage,
            imported_id: None,
        };
        self.must(make.into());
        AccessKey(number)
    }

    /// A new cluster that is restored from a backup of this one.
    pub(crate) fn restored_copy(&self) -> Self {
        let mut new = backup::new_cluster();
        new.raise_to_second_schema();
        self.restored_into(new)
    }

    pub(crate) fn restored_into(&self, mut new: Self) -> Self {
        let digest = Sha256([5; 32]);
        let (rows, contents) = backup::rows_of(&self.store);
        for row in &contents {
            let content = backup::new_content_for(&mut new, &row.1);
            new.must(backup::put(digest, row, content));
        }
        for rows in rows.chunks(100) {
            new.must(backup::restore(digest, rows.to_vec(), self));
        }
        new.step(backup::seal(digest, self));
        new
    }
}
