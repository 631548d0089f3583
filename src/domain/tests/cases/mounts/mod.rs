//! Patches, drafts, POSIX commands, advisory locks and the change feed.

mod content_model;
mod feed;
mod feed_model;
mod inodes;
mod leases;
mod lost;
mod patches;
mod retained;
mod rollback;

use std::ops::Range;

use ringmaster_domain::iam::{PatternSyntax, compile_pattern};
use ringmaster_domain::posix::{ByteRange, ChildRef, ContentEdit, Inode, InodeKind, PosixChange};
use ringmaster_domain::response::ContentStat;
use ringmaster_domain::rows::{BucketChange, BucketPolicy, PolicyCondition, PolicyEffect, PolicyStatement, Slice};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{
    Command, ContentId, Outcome, Permission, RejectionKind, Table, UserId, command, query, slices_digest,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};
use crate::cases::versioned::{DAY, ENABLED, SUSPENDED, delete, delete_object, of, with_bucket};

/// A seeded linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    fn choose<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize].clone()
    }
}

/// Ada's unversioned bucket `/b` with the file `/b/f` of 100 bytes.
fn with_file() -> Cluster {
    let mut cluster = with_bucket(ADA, Vec::new());
    cluster.put_object("/b/f", 100);
    cluster
}

/// A path in ada's tree, for any user.
fn adas(path: &str) -> FileRef {
    FileRef::Path(of("ada", path))
}

fn no_edit() -> ContentEdit {
    ContentEdit { max_size: 1 << 40, ..ContentEdit::default() }
}

fn patch(path: &str, edit: ContentEdit) -> command::Patch {
    let (user, file, set) = (ADA, adas(path), PosixChange::default());
    command::Patch {
        user,
        file,
        edit,
        draft: None,
        set,
        writer: 0,
        origin: None,
        seen: Vec::new(),
        lease: None,
        precondition: None,
        lock: None,
    }
}

fn open_draft(path: &str, empty: bool) -> command::OpenDraft {
    command::OpenDraft { user: ADA, file: adas(path), empty, precondition: None }
}

impl Cluster {
    fn inode(&self, path: &str) -> Inode {
        query::inode(&self.store, ADA, &file(path)).expect("no fault").expect("it exists")
    }

    fn current_content(&self, path: &str) -> Option<ContentStat> {
        query::stat(&self.store, ADA, &file(path)).expect("no fault").ok()?.content
    }

    fn slices(&self, id: ContentId, range: &Range<u64>) -> Vec<Slice> {
        query::slices(&self.store, id, range, usize::MAX).expect("no fault").expect("the tree is complete")
    }

    fn child(&self, path: &str) -> ChildRef {
        let (parent, name) = path.rsplit_once('/').expect("an absolute path");
        ChildRef { parent: self.inode(if parent.is_empty() { "/" } else { parent }).file_id, name: name.to_owned() }
    }

    fn make_inode(&self, path: &str, kind: InodeKind) -> command::MakeInode {
        let (at, set) = (self.child(path), PosixChange::default());
        command::MakeInode { user: ADA, at, kind, rdev: 0, set, data: None, content_type: String::new(), writer: 1 }
    }

    fn unlink(&self, path: &str, directory: bool) -> command::Unlink {
        command::Unlink { user: ADA, at: self.child(path), directory, time: None }
    }

    fn rename(&self, from: &str, to: &str) -> command::Rename {
        command::Rename { user: ADA, from: self.child(from), to: self.child(to), no_replace: false, time: None }
    }

    fn overwrite(&mut self, offset: u64, length: u64) -> ContentEdit {
        ContentEdit { writes: vec![ByteRange { offset, length }], data: Some(self.extent(length)), ..no_edit() }
    }

    fn compaction(&mut self, path: &str, range: &Range<u64>) -> command::Compact {
        let replaces = slices_digest(&self.slices(self.current_content(path).expect("a file").content_id, range));
        let data = self.extent(range.end - range.start);
        command::Compact { file_id: self.inode(path).file_id, offset: range.start, replaces, data }
    }

    /// Opens a draft or a lease.
    fn handle(&mut self, command: impl Into<Command>) -> u64 {
        match self.must(command.into()) {
            Outcome::Handle { id, .. } => id,
            other => panic!("{other:?} is not a handle"),
        }
    }

    /// Gives `/b` a policy that denies one action to everybody.
    fn deny(&mut self, action: &str, resource: &str) {
        self.deny_if(action, resource, Vec::new());
    }

    fn deny_if(&mut self, action: &str, resource: &str, conditions: Vec<PolicyCondition>) {
        let patterns =
            |text| Vec::from_iter(compile_pattern(text, PatternSyntax { wildcards: true, variables: false }));
        let statement = PolicyStatement {
            effect: PolicyEffect::Deny,
            everybody: true,
            principals: Vec::new(),
            not_principals: false,
            actions: patterns(action),
            not_actions: false,
            resources: patterns(resource),
            not_resources: false,
            conditions,
        };
        let policy = BucketPolicy { text: "{}".to_owned(), bucket: "b".to_owned(), statements: vec![statement] };
        self.configure(BucketChange::Policy { to: Some(policy) }).expect("ada owns it");
    }
}
