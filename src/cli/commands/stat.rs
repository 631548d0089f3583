use serde::Serialize;

use crate::error::CliError;
use crate::preserve::stored::link_target;
use crate::remote::{RemoteArg, modified};
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_protocol::api::{EntryKindName, PermissionName, ReplicaRole};
use ringmaster_protocol::buckets::EntryInfoWithAcl;
use ringmaster_protocol::escape::escape_name;
use ringmaster_protocol::fs::{InodeKindName, PosixInfo};

/// Show the metadata of files or directories
#[derive(Debug, clap::Args)]
pub(crate) struct StatArgs {
    /// Files or directories
    #[arg(required = true, value_name = "REMOTE")]
    files: Vec<RemoteArg>,
}

#[derive(Serialize)]
struct StatOutput {
    #[serde(flatten)]
    marked: EntryInfoWithAcl,
    #[serde(skip_serializing_if = "Option::is_none")]
    posix: Option<PosixInfo>,
    /// The target of a symbolic link.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
}

pub(super) async fn run(args: StatArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    for file in &args.files {
        let (marked, posix) =
            directory.stat_with_posix(&file.name()).await.map_err(|error| CliError::from(error).about(file))?;
        let target = match posix.map(|posix| posix.kind) {
            Some(InodeKindName::Symlink) => {
                Some(link_target(&directory, &marked.stat).await.map_err(|it| it.about(file))?)
            }
            _ => None,
        };
        session.out.result(&StatOutput { marked, posix, target }, describe);
    }
    Ok(())
}

fn describe(StatOutput { marked: EntryInfoWithAcl { stat, public_acl }, posix, target }: &StatOutput) -> String {
    let mut table = TextTable::new(&[]);
    let mut line = |name: &str, value: String| table.row(vec![format!("{name}:"), value]);
    line("path", format!("{}:{}", stat.owner, stat.path));
    let plain = if stat.kind == EntryKindName::File { InodeKindName::File } else { InodeKindName::Directory };
    line("kind", kind(posix.map_or(plain, |posix| posix.kind)).to_owned());
    if let Some(target) = target {
        line("target", escape_name(target).to_string());
    }
    line("file id", stat.file_id.to_string());
    line("permission", permission(stat.permission).to_owned());
    if *public_acl {
        line("public", "YES: its own ACL gives everybody access through S3".to_owned());
    }
    let content = [
        ("version", stat.version.map(|version| version.to_string())),
        ("size", stat.size.map(|size| format!("{size} bytes"))),
        ("sha256", stat.sha256.clone()),
        ("type", stat.content_type.clone()),
    ];
    for (name, value) in content.into_iter().chain(posix.iter().flat_map(attributes)) {
        if let Some(value) = value {
            line(name, value);
        }
    }
    line("created", stat.created_at.clone());
    line("modified", modified(stat).to_owned());
    if stat.mtime.is_some() {
        line("uploaded", stat.modified_at.clone());
    }
    for replica in stat.replicas.iter().flatten() {
        let role = if replica.role == ReplicaRole::Primary { "primary" } else { "backup" };
        let counts = if replica.counts { "" } else { ", not counted as a valid copy" };
        line("copy", format!("on file server {} ({role}{counts})", replica.server_id));
    }
    if let Some(lock) = &stat.lock {
        line("locked", format!("by {} until {} (fence {})", lock.owner, lock.expires_at, lock.fence));
    }
    table.render()
}

const fn kind(kind: InodeKindName) -> &'static str {
    match kind {
        InodeKindName::File => "file",
        InodeKindName::Directory => "directory",
        InodeKindName::Symlink => "symbolic link",
        InodeKindName::Fifo => "named pipe",
        InodeKindName::Socket => "socket",
        InodeKindName::CharDevice => "character device",
        InodeKindName::BlockDevice => "block device",
    }
}

fn attributes(posix: &PosixInfo) -> [(&'static str, Option<String>); 7] {
    let time = |nanos: i64| jiff::Timestamp::from_nanosecond(nanos.into()).ok().map(|time| format!("{time:.9}"));
    let is_device = matches!(posix.kind, InodeKindName::CharDevice | InodeKindName::BlockDevice);
    // Split the device number according to Linux's 32-bit encoding.
    let (major, minor) = ((posix.rdev >> 8) & 0xfff, (posix.rdev & 0xff) | ((posix.rdev >> 12) & 0xf_ff00));
    [
        ("mode", posix.mode.map(|mode| format!("{mode:04o}"))),
        ("uid", posix.uid.map(|uid| uid.to_string())),
        ("gid", posix.gid.map(|gid| gid.to_string())),
        ("device", is_device.then(|| format!("{major}:{minor}"))),
        ("atime", time(posix.atime_ns)),
        ("mtime", time(posix.mtime_ns)),
        ("ctime", time(posix.ctime_ns)),
    ]
}

pub(super) const fn permission(permission: PermissionName) -> &'static str {
    match permission {
        PermissionName::Owner => "owner",
        PermissionName::Read => "read",
        PermissionName::Write => "write",
    }
}
