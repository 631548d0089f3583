//! Decides which commands the audit log records: changes of accounts and permissions, broken locks, deletions and
//! operator actions, and every file change if the policy enables that.
//!
//! `apply` writes a row atomically with the change that it describes. Reads and rejections are not recorded, or a
//! rejected client could fill the log. Each row contains the hash of its predecessor, so a saved copy of the newest
//! hash reveals tampering with earlier rows. The oldest rows are dropped at the age or size limit.
//!
//! The text of a row is replicated state, so existing strings here must never change.

use super::change::Change;
pub use super::change::audit_log::hash;
use super::change::audit_log::{AuditEvent, write};
use super::command::SetVersion;
use super::posix::{ChildRef, InodeKind};
use super::rows::VersionId;
use super::terms::VersionChange;
use super::terms::{FileRef, Operation, PathRef};
use super::{Command, Fault, Outcome, Permission, UserId};

/// Writes the audit rows of a successful command.
pub(super) fn note(
    change: &mut Change<'_>,
    operation: Option<&Operation>,
    command: &Command,
    outcome: &Outcome,
) -> Result<(), Fault> {
    let replaced = if change.replaced { replaced(command) } else { None };
    let filed = if change.policy.audit_files { filed(command, outcome) } else { None };
    let unused = std::mem::take(&mut change.unused);
    let unused = unused.into_iter().map(|on| AuditEvent {
        by: UserId(0),
        what: "account.remove",
        on,
        detail: "unused".to_owned(),
    });
    for told in told(command, operation, outcome).into_iter().chain(replaced).chain(filed).chain(unused) {
        write(change, operation, told)?;
    }
    Ok(())
}

fn told(command: &Command, operation: Option<&Operation>, outcome: &Outcome) -> Option<AuditEvent> {
    let by = operation.map_or(UserId(0), |operation| operation.user);
    let of = |by: UserId, what, on: String, detail: String| Some(AuditEvent { by, what, on, detail });
    // The leader also proposes some commands by itself, and those are not recorded.
    let requested = |what, on, detail| of(by, what, on, detail).filter(|_| operation.is_some());
    let none = String::new;
    match command {
        Command::Enroll(enroll) => {
            let Outcome::User { user_id, .. } = outcome else { return None };
            of(*user_id, "account.signup", enroll.username.clone(), none())
        }
        Command::EnrollIdentity(enroll) => {
            let Outcome::User { user_id, .. } = outcome else { return None };
            of(*user_id, "account.signup", enroll.username.clone(), enroll.identity.issuer.clone())
        }
        Command::HeedIssuer(heed) => {
            let Outcome::User { user_id, username, admin } = outcome else { return None };
            let groups = if heed.groups.is_empty() { none() } else { format!("groups={} ", heed.groups.join(",")) };
            of(*user_id, "account.set", username.clone(), format!("admin={admin} {groups}{}", heed.identity.issuer))
        }
        Command::LinkIdentity(link) => of(link.user, "account.link", link.identity.issuer.clone(), none()),
        Command::UnlinkIdentity(unlink) => of(unlink.user, "account.unlink", none(), none()),
        Command::AddAccount(add) => of(add.user, "account.add", add.username.clone(), none()),
        Command::SetAccount(set) => {
            let said = |name: &str, value: Option<bool>| match value {
                Some(true) => format!("{name}=true "),
                Some(false) => format!("{name}=false "),
                None => String::new(),
            };
            let detail = said("disabled", set.disabled) + &said("admin", set.admin);
            of(set.user, "account.set", set.username.clone(), detail.trim_end().to_owned())
        }
        Command::ResetPassword(reset) => of(reset.user, "account.reset", reset.username.clone(), none()),
        Command::RemoveAccount(remove) => {
            of(remove.user, "account.remove", remove.username.clone(), remove.heir.clone().unwrap_or_default())
        }
        Command::ResetAdmin(reset) => of(UserId(0), "account.admin_reset", reset.username.clone(), none()),
        Command::SetPassword(set) => of(set.user, "account.password", none(), none()),
        Command::MakeInvite(invite) => of(invite.user, "invite.make", invite.hash.to_string(), none()),
        Command::RevokeInvite(invite) => of(invite.user, "invite.revoke", invite.hash.to_string(), none()),
        Command::Share(share) => {
            of(share.user, "share", named(&share.file), format!("{} {}", permission(share.permission), share.with))
        }
        Command::SetBucket(set) => of(set.user, "bucket.set", named(&set.bucket), set.change.name().to_owned()),
        Command::CreateBucket(create) => {
            let settings: Vec<&str> = create.settings.iter().map(|setting| setting.name()).collect();
            of(create.user, "bucket.create", create.name.clone(), settings.join(", "))
        }
        Command::AttachBucket(attach) => {
            let what = if attach.attach { "bucket.attach" } else { "bucket.detach" };
            of(attach.user, what, attach.name.clone(), none())
        }
        Command::FreeBucketName(free) => of(free.user, "bucket.free", free.name.clone(), none()),
        Command::SetPublicAccessBlock(set) => of(set.user, "public_access_block.set", none(), none()),
        Command::Unshare(unshare) => of(unshare.user, "unshare", named(&unshare.file), unshare.with.clone()),
        Command::AddGroup(group) => of(group.user, "group.add", group.name.clone(), none()),
        Command::RemoveGroup(group) => of(group.user, "group.remove", group.name.clone(), none()),
        Command::SetGroupMember(set) => {
            let what = if set.manager { "manager" } else { "member" };
            of(set.user, "group.member", set.group.clone(), format!("{what} {}", set.username))
        }
        Command::DropGroupMember(drop) => {
            of(drop.user, "group.member_remove", drop.group.clone(), drop.username.clone())
        }
        Command::MakeKey(make) => {
            let may = permission(make.permission);
            let bound = make.bound_to.as_ref().map(|file| format!(" {}", named(file))).unwrap_or_default();
            let terms = make.terms.as_ref().map_or_else(String::new, |terms| {
                let password = if terms.password_hash.is_some() { " password" } else { "" };
                let downloads = terms.downloads.map(|most| format!(" downloads={most}"));
                let uploads =
                    terms.uploads.map(|it| format!(" upload-only files={} bytes={}", it.max_files, it.max_bytes));
                password.to_owned() + &downloads.or(uploads).unwrap_or_default()
            });
            let manage = if make.manage { " manage" } else { "" };
            let imported = make.imported_id.as_ref().map(|id| format!(" imported={id}")).unwrap_or_default();
            of(make.user, "key.make", make.access_key.to_string(), format!("{may}{bound}{terms}{manage}{imported}"))
        }
        Command::RevokeKey(revoke) => of(revoke.user, "key.revoke", revoke.access_key.to_string(), none()),
        Command::LeaveShare(leave) => {
            of(leave.user, "share.leave", named(&leave.file), leave.group.clone().unwrap_or_default())
        }
        Command::AnswerShare(answer) => {
            let what = if answer.accept { "share.accept" } else { "share.decline" };
            of(answer.user, what, format!("id:{}", answer.file_id), none())
        }
        Command::BreakLock(lock) => of(lock.user, "lock.break", named(&lock.file), none()),
        Command::Move(moved) if moved.break_locks => {
            of(moved.user, "lock.break", named(&moved.from), "move".to_owned())
        }
        Command::Delete(delete) => {
            let mut detail = Vec::new();
            for (said, word) in [
                (delete.recursive, "recursive"),
                (delete.permanently, "permanently"),
                (delete.break_locks, "break_locks"),
            ] {
                if said {
                    detail.push(word);
                }
            }
            of(delete.user, "delete", named(&delete.file), detail.join(" "))
        }
        Command::DeleteObject(delete) => {
            let bypass = if delete.bypass_governance { " bypass_governance" } else { "" };
            of(
                delete.user,
                "delete",
                placed(&delete.at),
                format!("{}{bypass}", version(delete.version)).trim().to_owned(),
            )
        }
        Command::SetVersion(set) => {
            let (what, value) = match &set.change {
                VersionChange::Tags(_) => return None,
                VersionChange::Acl { .. } => ("file.acl", none()),
                VersionChange::RetainUntil { retain, .. } => {
                    let until = retain.map(|retain| format!("{:?} {}", retain.mode, retain.date).to_lowercase());
                    ("file.retain_until", until.unwrap_or_else(|| "none".to_owned()))
                }
                VersionChange::LegalHold(on) => ("file.legal_hold", (if *on { "on" } else { "off" }).to_owned()),
            };
            of(set.user, what, placed(&set.at), format!("{value} {}", version(set.version)).trim().to_owned())
        }
        Command::Unlink(unlink) => of(unlink.user, "delete", child(&unlink.at), none()),
        Command::SetNotifications(set) => of(set.user, "bucket.set", named(&set.bucket), "notifications".to_owned()),
        Command::DeleteFolder(delete) => {
            of(delete.user, "delete", named(&delete.directory), "folder object".to_owned())
        }
        Command::EmptyTrash(empty) => {
            of(empty.user, "trash.empty", empty.file_id.map(|id| format!("id:{id}")).unwrap_or_default(), none())
        }
        Command::WriteOff(write_off) => {
            let Outcome::Progress { rows: rows @ 1.., .. } = outcome else { return None };
            of(by, "data.write_off", format!("{rows} extents"), format!("from {}", write_off.extents.first()?))
        }
        Command::SetQuota(quota) => of(by, "quota.set", format!("account {}", quota.user), none()),
        Command::SetSafeMode(enter) => enter.admin.and_then(|admin| of(admin, "safe_mode.on", none(), none())),
        Command::LeaveSafeMode(leave) => of(leave.admin, "safe_mode.off", none(), none()),
        Command::RemoveServer(remove) => of(by, "server.remove", remove.server_id.to_string(), none()),
        Command::EndCredentials(end) => {
            let users: Vec<String> = end.users.iter().map(ToString::to_string).collect();
            of(by, "credentials.end", format!("accounts {}", users.join(" ")), none()).filter(|_| operation.is_none())
        }
        Command::SetPolicy(_) | Command::ChangePolicy(_) => requested("policy.set", none(), none()),
        Command::RotateSecret(_) => requested("secret.rotate", none(), none()),
        Command::Drain(drain) => requested("server.drain", drain.server_id.to_string(), none()),
        Command::Undrain(drain) => requested("server.undrain", drain.server_id.to_string(), none()),
        Command::AwaitReturn(restart) => {
            requested("server.restart", restart.server_id.to_string(), format!("within {} s", restart.within_ms / 1000))
        }
        Command::StartSweep(_) => requested("rebalance", none(), none()),
        Command::StopSweep(_) => requested("rebalance.stop", none(), none()),
        // It writes one row per item: see `note_lifecycle`.
        Command::ApplyLifecycle(_) => None,
        // `file_event` covers these if the policy enables it.
        Command::CopyFile(_)
        | Command::FinishUpload(_)
        | Command::MakeInode(_)
        | Command::Mkdir(_)
        | Command::Move(_)
        | Command::Patch(_)
        | Command::PutFolder(_)
        | Command::Rename(_)
        | Command::RestoreTrashed(_)
        | Command::RestoreVersion(_)
        | Command::SetInode(_)
        | Command::SetProperties(_)
        | Command::SetRetention(_)
        | Command::SetTags(_)
        | Command::Update(_)
        | Command::Write(_) => None,
        // Not recorded. There is no default, so that a new command must choose.
        Command::NoteBackup(_)
        | Command::NotePositions(_)
        | Command::AddExtents(_)
        | Command::AddPieces(_)
        | Command::AdmitKey(_)
        | Command::AdvanceNotifications(_)
        | Command::AdvanceSweep(_)
        | Command::BeginIdentifiedSession(_)
        | Command::BeginParts(_)
        | Command::BeginSession(_)
        | Command::BeginUpload(_)
        | Command::Bootstrap(_)
        | Command::CheckState(_)
        | Command::CloseDraft(_)
        | Command::CloseSession(_)
        | Command::Compact(_)
        | Command::CompleteParts(_)
        | Command::Condemn(_)
        | Command::Confirm(_)
        | Command::CountDownload(_)
        | Command::Deleted(_)
        | Command::EndLease(_)
        | Command::EndSessions(_)
        | Command::EndUpload(_)
        | Command::Expire(_)
        | Command::FollowRotation(_)
        | Command::HandOver(_)
        | Command::Hold(_)
        | Command::Lock(_)
        | Command::NoteClock(_)
        | Command::OpenDraft(_)
        | Command::OpenSession(_)
        | Command::PatchDraft(_)
        | Command::PinContent(_)
        | Command::PutPart(_)
        | Command::Quarantine(_)
        | Command::RaiseSchema(_)
        | Command::Reap(_)
        | Command::Recount(_)
        | Command::RegisterOnMachine(_)
        | Command::RegisterServer(_)
        | Command::Rehome(_)
        | Command::Release(_)
        | Command::Renew(_)
        | Command::RenewLease(_)
        | Command::Report(_)
        | Command::ReportRewind(_)
        | Command::Restore(_)
        | Command::RestoreContent(_)
        | Command::RestoreDone(_)
        | Command::ServerDown(_)
        | Command::ServerFull(_)
        | Command::SetAsksFirst(_)
        | Command::SetMachine(_)
        | Command::SetRangeLock(_)
        | Command::SettlePatches(_)
        | Command::Signup(_)
        | Command::Subscribe(_)
        | Command::TouchKey(_)
        | Command::TouchSession(_)
        | Command::Unlock(_)
        | Command::WrapKey(_) => None,
        #[cfg(feature = "next-schema")]
        Command::Label(_) => None,
    }
}

/// The event for a change of a file or directory, other than a deletion.
fn filed(command: &Command, outcome: &Outcome) -> Option<AuditEvent> {
    let (by, what, detail) = match command {
        Command::Mkdir(mkdir) => (mkdir.user, "directory.make", String::new()),
        Command::PutFolder(put) => (put.user, "directory.make", String::new()),
        Command::SetVersion(SetVersion { user, change: VersionChange::Tags(_), .. }) => {
            (*user, "file.tags", String::new())
        }
        Command::Write(write) => (write.user, "file.write", stored(outcome)),
        Command::Update(update) => (update.user, "file.write", stored(outcome)),
        Command::FinishUpload(finish) => (finish.user, "file.write", stored(outcome)),
        Command::Move(moved) => (moved.user, "file.move", format!("from {}", named(&moved.from))),
        Command::CopyFile(copy) => (copy.user, "file.copy", format!("from {}", named(&copy.from))),
        Command::RestoreVersion(restore) => (restore.user, "file.restore", format!("version {}", restore.version)),
        Command::RestoreTrashed(restore) => (restore.user, "trash.restore", String::new()),
        Command::SetProperties(set) => (set.user, "file.properties", String::new()),
        Command::SetTags(set) => (set.user, "file.tags", String::new()),
        Command::MakeInode(make) if make.kind == InodeKind::Directory => (make.user, "directory.make", String::new()),
        Command::MakeInode(make) => (make.user, "file.write", stored(outcome)),
        Command::Patch(patch) => (patch.user, "file.write", stored(outcome)),
        Command::SetInode(set) => (set.user, "file.attributes", String::new()),
        Command::Rename(rename) => (rename.user, "file.move", format!("from {}", child(&rename.from))),
        Command::SetRetention(set) => (set.user, "directory.retention", String::new()),
        _ => return None,
    };
    let on = match (outcome, command) {
        (Outcome::Stat(stat), _) => format!("{}:{}", stat.owner, stat.path),
        (_, Command::SetProperties(set)) => named(&set.file),
        (_, Command::MakeInode(make)) => child(&make.at),
        (_, Command::Patch(patch)) => named(&patch.file),
        (_, Command::SetInode(set)) => named(&set.file),
        (_, Command::Rename(rename)) => child(&rename.to),
        (_, Command::SetTags(set)) => named(&set.file),
        (_, Command::SetVersion(set)) => placed(&set.at),
        (_, Command::SetRetention(set)) => named(&set.directory),
        // A part of an upload has no path yet.
        _ => return None,
    };
    Some(AuditEvent { by, what, on, detail })
}

/// Empty for the current version.
fn version(id: Option<VersionId>) -> String {
    match id {
        None => String::new(),
        Some(VersionId::Null) => "version null".to_owned(),
        Some(VersionId::Of(etag)) => format!("version {}", etag.version),
    }
}

fn stored(outcome: &Outcome) -> String {
    if let Outcome::Inode { inode, .. } = outcome {
        return format!("version {}, {} bytes", inode.posix.version, inode.size);
    }
    let Outcome::Stat(stat) = outcome else { return String::new() };
    stat.content.as_ref().map_or_else(String::new, |now| format!("version {}, {} bytes", now.version, now.size))
}

/// The event for an entry that was deleted because a move or copy replaced it.
fn replaced(command: &Command) -> Option<AuditEvent> {
    let (by, on, detail) = match command {
        Command::Move(moved) => (moved.user, placed(&moved.to), "move"),
        Command::Rename(rename) => (rename.user, child(&rename.to), "move"),
        Command::CopyFile(copy) => (copy.user, placed(&copy.to), "copy"),
        _ => return None,
    };
    Some(AuditEvent { by, what: "delete", on, detail: detail.to_owned() })
}

const fn permission(permission: Permission) -> &'static str {
    match permission {
        Permission::Read => "read",
        Permission::Write => "write",
    }
}

fn named(file: &FileRef) -> String {
    match file {
        FileRef::Id(id) => format!("id:{id}"),
        FileRef::Path(at) => placed(at),
    }
}

fn child(at: &ChildRef) -> String {
    format!("id:{}/{}", at.parent, at.name)
}

fn placed(at: &PathRef) -> String {
    match &at.owner {
        Some(owner) => format!("{owner}:{}", at.path),
        None => at.path.to_string(),
    }
}
