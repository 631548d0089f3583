use serde::Serialize;

use crate::error::CliError;
use crate::preserve::stored::link_target;
use crate::remote::{Remote, modified};
use crate::session::Session;
use crate::table::Table;
use ringmaster_protocol::api::{Kind, PermissionName, ReplicaRole};
use ringmaster_protocol::buckets::MarkedStat;
use ringmaster_protocol::fs::{InodeKind, Posix};
use ringmaster_protocol::shown::shown;

/// Show the metadata of files or directories
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Files or directories
    #[arg(required = true, value_name = "REMOTE")]
    files: Vec<Remote>,
}

#[derive(Serialize)]
struct Metadata {
    #[serde(flatten)]
    marked: MarkedStat,
    #[serde(skip_serializing_if = "Option::is_none")]
    posix: Option<Posix>,
    /// The target of a symbolic link.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    for file in &args.files {
        let (marked, posix) =
            directory.stat_with_posix(&file.name()).await.map_err(|error| CliError::from(error).about(file))?;
        let target = match posix.map(|posix| posix.kind) {
            Some(InodeKind::Symlink) => Some(link_target(&directory, &marked.stat).await.map_err(|it| it.about(file))?),
            _ => None,
        };
        session.out.answer(&Metadata { marked, posix, target }, describe);
    }
    Ok(())
}

fn describe(Metadata { marked: MarkedStat { stat, public_acl }, posix, target }: &Metadata) -> String {
    let mut table = Table::new(&[]);
    let mut line = |name: &str, value: String| table.row(vec![format!("{name}:"), value]);
    line("path", format!("{}:{}", stat.owner, stat.path));
    let plain = if stat.kind == Kind::File { InodeKind::File } else { InodeKind::Directory };
    line("kind", kind(posix.map_or(plain, |posix| posix.kind)).to_owned());
    if let Some(target) = target {
        line("target", shown(target).to_string());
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

const fn kind(kind: InodeKind) -> &'static str {
    match kind {
        InodeKind::File => "file",
        InodeKind::Directory => "directory",
        InodeKind::Symlink => "symbolic link",
        InodeKind::Fifo => "named pipe",
        InodeKind::Socket => "socket",
        InodeKind::CharDevice => "character device",
        InodeKind::BlockDevice => "block device",
    }
}

fn attributes(posix: &Posix) -> [(&'static str, Option<String>); 7] {
    let time = |nanos: i64| jiff::Timestamp::from_nanosecond(nanos.into()).ok().map(|time| format!("{time:.9}"));
    let is_device = matches!(posix.kind, InodeKind::CharDevice | InodeKind::BlockDevice);
    // Linux's 32-bit encoding.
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
