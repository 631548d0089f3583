//! `serve --restore`: fills a new folder from a backup before the client ports open.
//!
//! During the restore, the client port is a random loopback port and S3 is off, so that nobody sees an empty cluster or
//! signs up in it. The process then re-executes itself, because a node cannot be started twice in one process.

use std::convert::Infallible;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::folder::ServeFolder;
use super::{disks, server_error, start_directory};
use crate::commands::server_args::ServeArgs;
use crate::commands::{restore, secret};
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use ringmaster_config::{DirectoryConfig, FileServerConfig};
use ringmaster_platform::local;
use ringmaster_protocol::key_ring::KeyRing;

/// Exists while a restore is unfinished, and holds the path of its backup.
const RESTORING: &str = "restoring";
/// The name that the `RESTORING` file gets when the restore is complete. Later starts then ignore `--restore` with the
/// same backup, so the option can stay in a service definition.
const RESTORED: &str = "restored";
/// How long a new cluster may take to elect its only node and create its data key.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the backup that has to be restored before the folder serves users. Changes nothing.
pub(super) fn pending(args: &ServeArgs, folder: &ServeFolder) -> Result<Option<PathBuf>, CliError> {
    let shown = folder.path().display();
    let Some(backup) = &args.restore else {
        return match marker(folder, RESTORING)? {
            None => Ok(None),
            Some(backup) => Err(CliError::refused(format!("the restore into {shown} is unfinished"))
                .hint(format!("continue it with --restore '{backup}'"))),
        };
    };
    let backup = std::path::absolute(backup).map_err(|error| CliError::local("cannot find the backup", &error))?;
    if marker(folder, RESTORED)?.is_some_and(|restored| restored == backup.to_string_lossy()) {
        return Ok(None);
    }
    if folder.is_set_up() && !folder.unclaimed().exists() && marker(folder, RESTORING)?.is_none() {
        return Err(CliError::refused(format!("{shown} is in use, and a restore would replace its files"))
            .hint("nothing was changed; restore into a new folder"));
    }
    restore::open_full(&backup, args.index)?;
    Ok(Some(backup))
}

fn marker(folder: &ServeFolder, name: &str) -> Result<Option<String>, CliError> {
    let path = folder.path().join(name);
    match fs::read_to_string(&path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CliError::local(format!("cannot read {}", path.display()), &error)),
    }
}

/// Restores `backup` and re-executes this command. Returns only on failure; running the command again resumes the
/// restore.
pub(super) async fn run(
    backup: &Path,
    args: &ServeArgs,
    folder: &ServeFolder,
    (mut config, file_server): (DirectoryConfig, FileServerConfig),
    session: &CliSession,
) -> Result<Infallible, CliError> {
    let write_error = |error| CliError::local(format!("cannot write to {}", folder.path().display()), &error);
    let ring = KeyRing::read(&config.cluster.secret_file)?;
    let peer = config.node.peer_advertise().as_str().parse().map_err(|error| CliError::usage(format!("{error}")))?;
    let directory = session.operator(vec![peer], &ring)?;
    config.node.listen_elsewhere(([127, 0, 0, 1], 0).into());
    config.s3.listen = None;
    let secret_file = config.cluster.secret_file.clone();
    let (running, node) = start_directory(config).await.map_err(|error| server_error(&error))?;
    let servers = running.combine(disks::start_in(folder, file_server, &secret_file, &node).await?);
    let (restoring, next) = (folder.path().join(RESTORING), folder.path().join("restoring.next"));
    drop(fs::remove_file(&next));
    secret::write(&next, backup.to_string_lossy().as_bytes())?;
    fs::rename(&next, &restoring).and_then(|()| local::sync_folder(folder.path())).map_err(write_error)?;
    let restore = async {
        let started = async {
            while !directory.restore_status().await.is_ok_and(|status| status.data_key.is_some()) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let started = tokio::time::timeout(START_TIMEOUT, started).await;
        started.map_err(|_| CliError::unavailable("the new cluster did not start in time"))?;
        let options =
            restore::RestoreSourceArgs::new(backup, args.index, args.old_secret_file.clone(), args.without_damaged);
        restore::restore_into(&options, &directory, &ring, session).await
    };
    let restored = tokio::select! {
        restored = restore => restored,
        reason = servers.stopped => Err(server_error(&reason)),
    };
    let stopped = servers.stop.await;
    Output::note(restored?.trim_end());
    stopped.map_err(|error| server_error(&error))?;
    match fs::remove_file(folder.unclaimed()) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(write_error(error)),
        _ => {}
    }
    fs::rename(&restoring, folder.path().join(RESTORED))
        .and_then(|()| local::sync_folder(folder.path()))
        .map_err(write_error)?;
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    Err(CliError::local("the backup is restored, but the server cannot restart", &error)
        .hint("run the same command again"))
}
