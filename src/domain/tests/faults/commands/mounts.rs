//! The commands of feeds, inodes, patches and leases.

use ringmaster_domain::posix::{ByteRange, ChildRef, ContentEdit, InodeKind, PosixChange, UnixNanos};
use ringmaster_domain::rows::{NotificationRule, PatchedFile, RangeLock};
use ringmaster_domain::terms::{FileRef, NewExtent};
use ringmaster_domain::{Command, ReadStore, Table, UserId, Version, command, query, slices_digest};

use crate::faults::source::Source;

pub(super) fn command(index: usize, s: &mut Source<'_>) -> Command {
    let (user, file) = if s.flag() { (UserId(1), FileRef::Id(s.file())) } else { (s.user(), s.file_ref()) };
    match index {
        110 => command::Subscribe { user, file }.into(),
        111 => command::SetNotifications { user, bucket: file, rules: s.many(rule) }.into(),
        112 => command::AdvanceNotifications {
            owner: user,
            bucket: s.file(),
            target: s.name(),
            next: s.number(),
            last: s.flag(),
        }
        .into(),
        113 => {
            let kind = [InodeKind::File, InodeKind::Directory, InodeKind::Symlink, InodeKind::Fifo][s.pick(4) as usize];
            let (at, data, rdev, writer) = (child(s), s.maybe(Source::extent), s.small(), s.pick(2));
            command::MakeInode { user, at, kind, rdev, set: attributes(s), data, content_type: s.text(), writer }.into()
        }
        114 => command::SetInode { user, file, set: attributes(s), lock: s.lock_proof() }.into(),
        115 => command::Unlink { user, at: child(s), directory: s.flag(), time: time(s) }.into(),
        116 => command::Rename { user, from: child(s), to: child(s), no_replace: s.flag(), time: time(s) }.into(),
        117 => {
            let [draft, origin, lease] = [(); 3].map(|()| s.one_in(8).then(|| s.number()));
            let (origin, writer, precondition, lock) =
                (origin.map(Version), s.pick(2), s.precondition(), s.lock_proof());
            let (edit, set) = (edit(s), attributes(s));
            let seen = Vec::from_iter(origin);
            command::Patch { user, file, edit, draft, set, writer, origin, lease, precondition, lock, seen }.into()
        }
        118 => command::OpenDraft { user, file, empty: s.flag(), precondition: s.precondition() }.into(),
        119 => command::PatchDraft { user, draft: s.number(), edit: edit(s) }.into(),
        120 => command::CloseDraft { user, draft: s.number() }.into(),
        121 => {
            command::Compact { file_id: s.file(), offset: s.number(), replaces: s.sha256(), data: s.extent() }.into()
        }
        122 => {
            let seen = PatchedFile { patched_at: s.time(), patches: s.number() };
            let (content_id, sha256) = (s.maybe(Source::content_id), s.maybe(Source::sha256));
            command::SettlePatches { file_id: s.file(), seen, content_id, sha256 }.into()
        }
        123 => command::RenewLease { user, lease: s.maybe(Source::number) }.into(),
        124 => command::EndLease { user, lease: s.number() }.into(),
        _ => {
            let [lease, holder, start, end] = [(); 4].map(|()| s.number());
            let lock = RangeLock { lease, holder, flock: s.flag(), start, end, exclusive: s.flag(), pid: s.small() };
            command::SetRangeLock { user, file_id: s.file(), lock, unlock: s.one_in(4) }.into()
        }
    }
}

/// Fills in an existing draft, lease or digest, which random values would hardly ever match.
pub(crate) fn with_live_handles(mut generated: Command, store: &dyn ReadStore) -> Command {
    let fill = |table, user: &mut UserId, id: &mut u64| {
        if let Some((key, _)) = store.scan(table, &[], None, 1).expect("no fault").pop() {
            let pair = u128::from_be_bytes(key.try_into().expect("a user and an id"));
            (*user, *id) = (UserId((pair >> 64) as u64), pair as u64);
        }
    };
    match &mut generated {
        Command::Patch(command::Patch { user, draft: Some(draft), .. })
        | Command::PatchDraft(command::PatchDraft { user, draft, .. })
        | Command::CloseDraft(command::CloseDraft { user, draft }) => fill(Table::Drafts, user, draft),
        Command::RenewLease(command::RenewLease { user, lease: Some(lease) })
        | Command::EndLease(command::EndLease { user, lease }) => fill(Table::Leases, user, lease),
        Command::SetRangeLock(set) => fill(Table::Leases, &mut set.user, &mut set.lock.lease),
        Command::Compact(compact) => {
            let stat = query::stat(store, UserId(1), &FileRef::Id(compact.file_id)).expect("no fault");
            if let Some(content) = stat.ok().and_then(|stat| stat.content) {
                let range = compact.offset..compact.offset.saturating_add(compact.data.size);
                let slices = query::slices(store, content.content_id, &range, 100).expect("no fault");
                compact.replaces = slices_digest(&slices.unwrap_or_default());
            }
        }
        _ => {}
    }
    generated
}

fn child(s: &mut Source<'_>) -> ChildRef {
    ChildRef { parent: s.file(), name: if s.one_in(8) { s.text() } else { s.component() } }
}

fn time(s: &mut Source<'_>) -> Option<UnixNanos> {
    s.maybe(|s| UnixNanos(s.number().cast_signed()))
}

fn attributes(s: &mut Source<'_>) -> PosixChange {
    let [mode, uid, gid] = [(); 3].map(|()| s.maybe(Source::small));
    PosixChange { mode, uid, gid, atime: time(s), mtime: time(s), ctime: time(s) }
}

fn edit(s: &mut Source<'_>) -> ContentEdit {
    let range = |s: &mut Source<'_>| ByteRange { offset: s.number(), length: s.number() };
    let max_size = if s.one_in(8) { s.number() } else { u64::MAX };
    let (extent, append, writes) = (s.extent(), s.number(), if s.flag() { s.many(range) } else { Vec::new() });
    let size = writes.iter().fold(append, |sum, write| sum.saturating_add(write.length));
    let data = if s.one_in(8) { Some(extent) } else { (size > 0).then_some(NewExtent { size, ..extent }) };
    ContentEdit {
        truncate: s.maybe(Source::number),
        extend: s.number(),
        holes: s.many(range),
        writes,
        append,
        data,
        max_size,
    }
}

fn rule(s: &mut Source<'_>) -> NotificationRule {
    let [id, arn, prefix, suffix] = [(); 4].map(|()| s.text());
    NotificationRule { id, target: s.name(), arn, events: vec![s.text()], prefix, suffix }
}
