//! Deep folders, many locks and expensive policies in ada's bucket `/b`.

use ringmaster_domain::iam::{PatternSyntax, compile_pattern};
use ringmaster_domain::query::{self, ChangePage, FeedPosition, FeedReadResult};
use ringmaster_domain::rows::{
    BucketChange, BucketPolicy, ConditionTest, PolicyCondition, PolicyEffect, PolicyPattern, PolicyStatement, RangeLock,
};
use ringmaster_domain::terms::{FileRef, NewLock, PathRef};
use ringmaster_domain::{
    Command, Depth, FileId, LockSeed, Outcome, Permission, ReadStore, Schema, Sha256, Store, Table, UserId, command,
};

use crate::cluster::{ADA, BOB, Cluster, at, file};

/// A folder at almost the greatest depth and path length. Different branches share only the bucket.
pub(crate) fn deep(branch: usize) -> String {
    format!("/b/{branch}{}{}", format!("/{}", "a".repeat(250)).repeat(15), "/a".repeat(108))
}

pub(crate) fn adas(path: &str) -> PathRef {
    PathRef { owner: Some("ada".to_owned()), ..at(path) }
}

pub(crate) fn named(path: &str) -> FileRef {
    FileRef::Path(adas(path))
}

pub(crate) fn pattern(text: &str) -> PolicyPattern {
    compile_pattern(text, PatternSyntax { wildcards: true, variables: false }).expect("it has no variables")
}

pub(crate) fn deny(resource: &str) -> PolicyStatement {
    PolicyStatement {
        effect: PolicyEffect::Deny,
        everybody: true,
        principals: Vec::new(),
        not_principals: false,
        actions: vec![pattern("*")],
        not_actions: false,
        resources: vec![pattern(resource)],
        not_resources: false,
        conditions: Vec::new(),
    }
}

pub(crate) fn deny_if(key: &str, patterns: Vec<PolicyPattern>) -> PolicyStatement {
    let (key, test) = (key.to_owned(), ConditionTest::Text { patterns });
    PolicyStatement {
        conditions: vec![PolicyCondition { key, test, negated: false, for_all: false, if_absent: false }],
        ..deny("*")
    }
}

/// Uses up a policy's search limit, and fails at the last character almost everywhere in [`deep`].
pub(crate) fn slow_search() -> String {
    format!("*{}#*", "a?".repeat(49))
}

pub(crate) fn write_share(path: &str, with: &str) -> Command {
    command::Share { user: ADA, file: file(path), with: with.to_owned(), permission: Permission::Write }.into()
}

pub(crate) fn shared_lock(user: UserId, file: FileRef) -> Command {
    let lock = NewLock {
        ttl_ms: 60_000,
        mac_hash: Sha256([1; 32]),
        seed: LockSeed(1),
        depth: Depth::Infinity,
        note: String::new(),
        shared: true,
    };
    command::Lock { user, file, lock }.into()
}

pub(crate) fn range_lock(lease: u64, file_id: FileId, holder: u64) -> Command {
    let lock = RangeLock { lease, holder, flock: true, start: 0, end: 1, exclusive: false, pid: 1 };
    command::SetRangeLock { user: BOB, file_id, lock, unlock: false }.into()
}

pub(crate) fn renewal(lease: u64) -> Command {
    command::RenewLease { user: BOB, lease: Some(lease) }.into()
}

impl Cluster {
    /// Bob may write in `/b`, and ada's tree has a change feed.
    pub(crate) fn with_shared_bucket(schema: Schema) -> Self {
        let mut cluster = Self::new();
        for to in [Schema::SECOND, schema] {
            cluster.must(command::RaiseSchema { to: command::TargetSchema(to) }.into());
        }
        cluster.mkdir("/b");
        cluster.must(write_share("/b", "bob"));
        cluster.must(command::Subscribe { user: ADA, file: file("/b") }.into());
        cluster
    }

    pub(crate) fn set_policy(&mut self, statements: Vec<PolicyStatement>) {
        let to = Some(BucketPolicy { text: "{}".to_owned(), bucket: "b".to_owned(), statements });
        self.must(command::SetBucket { user: ADA, bucket: file("/b"), change: BucketChange::Policy { to } }.into());
    }

    pub(crate) fn fill(&mut self, folder: &str, count: usize) -> Vec<FileId> {
        (0..count).map(|number| self.write(&format!("{folder}/{number}")).file_id).collect()
    }

    /// Puts bob into `count` groups, and lets each read every folder on the way to each of `folders`.
    pub(crate) fn share_with_groups(&mut self, count: usize, folders: &[String]) {
        for name in (0..count).map(|number| format!("group{number}")) {
            self.group(&name, &["bob"]);
            for path in folders.iter().flat_map(|it| it.match_indices('/').skip(2).map(|(end, _)| &it[..end])) {
                let with = name.clone();
                self.must(command::Share { user: ADA, file: file(path), with, permission: Permission::Read }.into());
            }
        }
    }

    /// Bob's lease with a lock on each file.
    pub(crate) fn lease(&mut self, files: &[FileId]) -> u64 {
        let Outcome::Handle { id, .. } = self.must(command::RenewLease { user: BOB, lease: None }.into()) else {
            panic!("a lease is a handle")
        };
        for file in files {
            self.must(range_lock(id, *file, 0));
        }
        id
    }

    /// Gives every locked file `count` ranges of the only lease. Copying one row is much faster than taking each lock.
    pub(crate) fn multiply_ranges(&mut self, lease: u64, first: FileId, count: u64) {
        for holder in 1..count {
            self.must(range_lock(lease, first, holder));
        }
        let rows = self.store.scan(Table::RangeLocks, &[], None, 1000).expect("no fault");
        for (key, _) in &rows {
            self.store.put(Table::RangeLocks, key, &rows[0].1).expect("no fault");
        }
    }

    /// Bob's page of the changes in `/b`.
    pub(crate) fn changes(&self, from: Option<FeedPosition>) -> ChangePage {
        match query::changes(&self.store, BOB, &named("/b"), from, self.time(), 1000) {
            Ok(Ok(FeedReadResult::Page(page))) => page,
            other => panic!("{other:?} is not a page"),
        }
    }
}
