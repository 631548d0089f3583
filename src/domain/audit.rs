//! Decides which commands the audit log records: changes of accounts and permissions, broken locks, deletions and
//! operator actions, and every file change if the policy enables that.
//!
//! `apply` writes a row atomically with the change that it describes. Reads and rejections are not recorded, or a
//! rejected client could fill the log. Each row contains the hash of its predecessor, so a saved copy of the newest
//! hash reveals tampering with earlier rows. The oldest rows are dropped at the age or size limit.
//!
//! The text of a row is replicated state, so existing strings here must never change.

use super::change::StateChange;
pub use super::change::audit_log::hash;
use super::change::audit_log::{AuditEvent, write};
use super::command::SetVersion;
use super::posix::{ChildRef, InodeKind};
use super::rows::VersionId;
use super::terms::VersionChange;
use super::terms::{FileRef, Operation, PathRef};
use super::{Command, Fault, Outcome, Permission, UserId};

/// Writes the audit rows of a successful command.
pub(super) fn record(
    change: &mut StateChange<'_>,
    operation: Option<&Operation>,
    command: &Command,
    outcome: &Outcome,
) -> Result<(), Fault> {
    let overwrite = if change.replaced { overwrite_event(command) } else { None };
    let file_change = if change.policy.audit_files { file_event(command, outcome) } else { None };
    let unused = std::mem::take(&mut change.removed_accounts);
    let unused = unused.into_iter().map(|on| AuditEvent {
        actor: UserId(0),
        action: "account.remove",
        target: on,
        detail: "unused".to_owned(),
    });
    for event in
        command_event(command, operation, outcome).into_iter().chain(overwrite).chain(file_change).chain(unused)
    {
        write(change, operation, event)?;
    }
    Ok(())
}

fn command_event(command: &Command, operation: Option<&Operation>, outcome: &Outcome) -> Option<AuditEvent> {
    let by = operation.map_or(UserId(0), |operation| operation.user);
    let event =
        |by: UserId, what, on: String, detail: String| Some(AuditEvent { actor: by, action: what, target: on, detail });
    // The leader also proposes some commands by itself, and those are not recorded.
    let requested = |what, on, detail| event(by, what, on, detail).filter(|_| operation.is_some());
    let none = String::new;
    match command {
        Command::Enroll(enroll) => {
            let Outcome::User { user_id, .. } = outcome else { return None };
            event(*user_id, "account.signup", enroll.username.clone(), none())
        }
        Command::EnrollIdentity(enroll) => {
            let Outcome::User { user_id, .. } = outcome else { return None };
            event(*user_id, "account.signup", enroll.username.clone(), enroll.identity.issuer.clone())
        }
        Command::HeedIssuer(sync) => {
            let Outcome::User { user_id, username, admin } = outcome else { return None };
            let groups = if sync.groups.is_empty() { none() } else { format!("groups={} ", sync.groups.join(",")) };
            event(*user_id, "account.set", username.clone(), format!("admin={admin} {groups}{}", sync.identity.issuer))
        }
        Command::LinkIdentity(link) => event(link.user, "account.link", link.identity.issuer.clone(), none()),
        Command::UnlinkIdentity(unlink) => event(unlink.user, "account.unlink", none(), none()),
        Command::AddAccount(add) => event(add.user, "account.add", add.username.clone(), none()),
        Command::SetAccount(set) => {
            let flag = |name: &str, value: Option<bool>| match value {
                Some(true) => format!("{name}=true "),
                Some(false) => format!("{name}=false "),
                None => String::new(),
            };
            let detail = flag("disabled", set.disabled) + &flag("admin", set.admin);
            event(set.user, "account.set", set.username.clone(), detail.trim_end().to_owned())
        }
        Command::ResetPassword(reset) => event(reset.user, "account.reset", reset.username.clone(), none()),
        Command::RemoveAccount(remove) => {
            event(remove.user, "account.remove", remove.username.clone(), remove.heir.clone().unwrap_or_default())
        }
        Command::ResetAdmin(reset) => event(UserId(0), "account.admin_reset", reset.username.clone(), none()),
        Command::SetPassword(set) => event(set.user, "account.password", none(), none()),
        Command::MakeInvite(invite) => event(invite.user, "invite.make", invite.hash.to_string(), none()),
        Command::RevokeInvite(invite) => event(invite.user, "invite.revoke", invite.hash.to_string(), none()),
        Command::Share(share) => event(
            share.user,
            "share",
            format_file_ref(&share.file),
            format!("{} {}", permission(share.permission), share.with),
        ),
        Command::SetBucket(set) => {
            event(set.user, "bucket.set", format_file_ref(&set.bucket), set.change.name().to_owned())
        }
        Command::CreateBucket(create) => {
            let settings: Vec<&str> = create.settings.iter().map(|setting| setting.name()).collect();
            event(create.user, "bucket.create", create.name.clone(), settings.join(", "))
        }
        Command::AttachBucket(attach) => {
            let what = if attach.attach { "bucket.attach" } else { "bucket.detach" };
            event(attach.user, what, attach.name.clone(), none())
        }
        Command::FreeBucketName(free) => event(free.user, "bucket.free", free.name.clone(), none()),
        Command::SetPublicAccessBlock(set) => event(set.user, "public_access_block.set", none(), none()),
        Command::Unshare(unshare) => {
            event(unshare.user, "unshare", format_file_ref(&unshare.file), unshare.with.clone())
        }
        Command::AddGroup(group) => event(group.user, "group.add", group.name.clone(), none()),
        Command::RemoveGroup(group) => event(group.user, "group.remove", group.name.clone(), none()),
        Command::SetGroupMember(set) => {
            let what = if set.manager { "manager" } else { "member" };
            event(set.user, "group.member", set.group.clone(), format!("{what} {}", set.username))
        }
        Command::DropGroupMember(drop) => {
            event(drop.user, "group.member_remove", drop.group.clone(), drop.username.clone())
        }
        Command::MakeKey(make) => {
            let may = permission(make.permission);
            let bound = make.bound_to.as_ref().map(|file| format!(" {}", format_file_ref(file))).unwrap_or_default();
            let terms = make.terms.as_ref().map_or_else(String::new, |terms| {
                let password = if terms.password_hash.is_some() { " password" } else { "" };
                let downloads = terms.downloads.map(|max| format!(" downloads={max}"));
                let uploads =
                    terms.uploads.map(|it| format!(" upload-only files={} bytes={}", it.max_files, it.max_bytes));
                password.to_owned() + &downloads.or(uploads).unwrap_or_default()
            });
            let manage = if make.manage { " manage" } else { "" };
            let imported = make.imported_id.as_ref().map(|id| format!(" imported={id}")).unwrap_or_default();
            event(make.user, "key.make", make.access_key.to_string(), format!("{may}{bound}{terms}{manage}{imported}"))
        }
        Command::RevokeKey(revoke) => event(revoke.user, "key.revoke", revoke.access_key.to_string(), none()),
        Command::LeaveShare(leave) => {
            event(leave.user, "share.leave", format_file_ref(&leave.file), leave.group.clone().unwrap_or_default())
        }
        Command::AnswerShare(answer) => {
            let what = if answer.accept { "share.accept" } else { "share.decline" };
            event(answer.user, what, format!("id:{}", answer.file_id), none())
        }
        Command::BreakLock(lock) => event(lock.user, "lock.break", format_file_ref(&lock.file), none()),
        Command::Move(moved) if moved.break_locks => {
            event(moved.user, "lock.break", format_file_ref(&moved.from), "move".to_owned())
        }
        Command::Delete(delete) => {
            let mut detail = Vec::new();
            for (is_set, word) in [
                (delete.recursive, "recursive"),
                (delete.permanently, "permanently"),
                (delete.break_locks, "break_locks"),
            ] {
                if is_set {
                    detail.push(word);
                }
            }
            event(delete.user, "delete", format_file_ref(&delete.file), detail.join(" "))
        }
        Command::DeleteObject(delete) => {
            let bypass = if delete.bypass_governance { " bypass_governance" } else { "" };
            event(
                delete.user,
                "delete",
                format_path_ref(&delete.at),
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
            event(
                set.user,
                what,
                format_path_ref(&set.at),
                format!("{value} {}", version(set.version)).trim().to_owned(),
            )
        }
        Command::Unlink(unlink) => event(unlink.user, "delete", format_child_ref(&unlink.at), none()),
        Command::SetNotifications(set) => {
            event(set.user, "bucket.set", format_file_ref(&set.bucket), "notifications".to_owned())
        }
        Command::DeleteFolder(delete) => {
            event(delete.user, "delete", format_file_ref(&delete.directory), "folder object".to_owned())
        }
        Command::EmptyTrash(empty) => {
            event(empty.user, "trash.empty", empty.file_id.map(|id| format!("id:{id}")).unwrap_or_default(), none())
        }
        Command::WriteOff(write_off) => {
            let Outcome::Progress { rows: rows @ 1.., .. } = outcome else { return None };
            event(by, "data.write_off", format!("{rows} extents"), format!("from {}", write_off.extents.first()?))
        }
        Command::SetQuota(quota) => event(by, "quota.set", format!("account {}", quota.user), none()),
        Command::SetSafeMode(enter) => enter.admin.and_then(|admin| event(admin, "safe_mode.on", none(), none())),
        Command::LeaveSafeMode(leave) => event(leave.admin, "safe_mode.off", none(), none()),
        Command::RemoveServer(remove) => event(by, "server.remove", remove.server_id.to_string(), none()),
        Command::EndCredentials(end) => {
            let users: Vec<String> = end.users.iter().map(ToString::to_string).collect();
            event(by, "credentials.end", format!("accounts {}", users.join(" ")), none())
                .filter(|_| operation.is_none())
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
fn file_event(command: &Command, outcome: &Outcome) -> Option<AuditEvent> {
    let (by, what, detail) = match command {
        Command::Mkdir(mkdir) => (mkdir.user, "directory.make", String::new()),
        Command::PutFolder(put) => (put.user, "directory.make", String::new()),
        Command::SetVersion(SetVersion { user, change: VersionChange::Tags(_), .. }) => {
            (*user, "file.tags", String::new())
        }
        Command::Write(write) => (write.user, "file.write", format_stored(outcome)),
        Command::Update(update) => (update.user, "file.write", format_stored(outcome)),
        Command::FinishUpload(finish) => (finish.user, "file.write", format_stored(outcome)),
        Command::Move(moved) => (moved.user, "file.move", format!("from {}", format_file_ref(&moved.from))),
        Command::CopyFile(copy) => (copy.user, "file.copy", format!("from {}", format_file_ref(&copy.from))),
        Command::RestoreVersion(restore) => (restore.user, "file.restore", format!("version {}", restore.version)),
        Command::RestoreTrashed(restore) => (restore.user, "trash.restore", String::new()),
        Command::SetProperties(set) => (set.user, "file.properties", String::new()),
        Command::SetTags(set) => (set.user, "file.tags", String::new()),
        Command::MakeInode(make) if make.kind == InodeKind::Directory => (make.user, "directory.make", String::new()),
        Command::MakeInode(make) => (make.user, "file.write", format_stored(outcome)),
        Command::Patch(patch) => (patch.user, "file.write", format_stored(outcome)),
        Command::SetInode(set) => (set.user, "file.attributes", String::new()),
        Command::Rename(rename) => (rename.user, "file.move", format!("from {}", format_child_ref(&rename.from))),
        Command::SetRetention(set) => (set.user, "directory.retention", String::new()),
        _ => return None,
    };
    let on = match (outcome, command) {
        (Outcome::Stat(stat), _) => format!("{}:{}", stat.owner, stat.path),
        (_, Command::SetProperties(set)) => format_file_ref(&set.file),
        (_, Command::MakeInode(make)) => format_child_ref(&make.at),
        (_, Command::Patch(patch)) => format_file_ref(&patch.file),
        (_, Command::SetInode(set)) => format_file_ref(&set.file),
        (_, Command::Rename(rename)) => format_child_ref(&rename.to),
        (_, Command::SetTags(set)) => format_file_ref(&set.file),
        (_, Command::SetVersion(set)) => format_path_ref(&set.at),
        (_, Command::SetRetention(set)) => format_file_ref(&set.directory),
        // A part of an upload has no path yet.
        _ => return None,
    };
    Some(AuditEvent { actor: by, action: what, target: on, detail })
}

/// Empty for the current version.
fn version(id: Option<VersionId>) -> String {
    match id {
        None => String::new(),
        Some(VersionId::Null) => "version null".to_owned(),
        Some(VersionId::Of(etag)) => format!("version {}", etag.version),
    }
}

fn format_stored(outcome: &Outcome) -> String {
    if let Outcome::Inode { inode, .. } = outcome {
        return format!("version {}, {} bytes", inode.posix.version, inode.size);
    }
    let Outcome::Stat(stat) = outcome else { return String::new() };
    stat.content.as_ref().map_or_else(String::new, |now| format!("version {}, {} bytes", now.version, now.size))
}

/// The event for an entry that was deleted because a move or copy replaced it.
fn overwrite_event(command: &Command) -> Option<AuditEvent> {
    let (by, on, detail) = match command {
        Command::Move(moved) => (moved.user, format_path_ref(&moved.to), "move"),
        Command::Rename(rename) => (rename.user, format_child_ref(&rename.to), "move"),
        Command::CopyFile(copy) => (copy.user, format_path_ref(&copy.to), "copy"),
        _ => return None,
    };
    Some(AuditEvent { actor: by, action: "delete", target: on, detail: detail.to_owned() })
}

const fn permission(permission: Permission) -> &'static str {
    match permission {
        Permission::Read => "read",
        Permission::Write => "write",
    }
}

fn format_file_ref(file: &FileRef) -> String {
    match file {
        FileRef::Id(id) => format!("id:{id}"),
        FileRef::Path(at) => format_path_ref(at),
    }
}

fn format_child_ref(at: &ChildRef) -> String {
    format!("id:{}/{}", at.parent, at.name)
}

fn format_path_ref(at: &PathRef) -> String {
    match &at.owner {
        Some(owner) => format!("{owner}:{}", at.path),
        None => at.path.to_string(),
    }
}
