//! The lifecycle of a mount process: credentials, logging, readiness and signals.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use tokio::sync::Notify;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::MountArgs;
use super::background::{self, BackgroundMountOutcome};
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::{TerminationSignals, systemd};
use ringmaster_client::DirectoryClient;
use ringmaster_mount::{MountOptions, MountedFileSystem};
use ringmaster_platform::local;
use ringmaster_protocol::api::EntryKindName;
use ringmaster_protocol::problem::Code;

pub(in crate::commands) async fn run(args: MountArgs, session: &CliSession) -> Result<(), CliError> {
    if args.fake {
        return client(&args, session).map(drop);
    }
    let is_child = background::is_child();
    if args.background && !is_child {
        return start_in_background(&args, session);
    }
    if is_child {
        // `setsid` fails only for a process group leader, which the child is not.
        let _ = rustix::process::setsid();
    }
    let mut signals = TerminationSignals::install();
    let mounted = tokio::select! {
        mounted = mount(&args, session) => mounted,
        exit = signals.next() => Err(CliError::new(exit, "interrupted while mounting")),
    };
    let outcome = match &mounted {
        Ok(_) => BackgroundMountOutcome::Mounted { pid: std::process::id() },
        Err(error) => BackgroundMountOutcome::failed(error, session.out.json),
    };
    let stop = Notify::new();
    if is_child && !outcome.report() {
        // The parent was interrupted, so its caller does not expect a mount.
        stop.notify_one();
    }
    let mounted = mounted?;
    if !is_child {
        announce(&args, session, std::process::id());
    }
    systemd::notify("READY=1");
    let second_signal = async {
        signals.next().await;
        systemd::notify("STOPPING=1");
        tracing::info!("committing pending writes and unmounting; another signal exits at once");
        stop.notify_one();
        signals.next().await
    };
    tokio::select! {
        result = mounted.run(stop.notified()) => Ok(result?),
        exit = second_signal => Err(CliError::new(exit, "interrupted: writes to open files may not be committed")),
    }
}

fn start_in_background(args: &MountArgs, session: &CliSession) -> Result<(), CliError> {
    let log = match &args.log_file {
        Some(file) => file.clone(),
        None => make_cache_dir(args)?.join("mount.log"),
    };
    let outcome = background::start(open_log(&log)?).map_err(|error| {
        CliError::local("cannot start the background process", &error).hint(format!("see {}", log.display()))
    })?;
    match outcome {
        BackgroundMountOutcome::Mounted { pid } => announce(args, session, pid),
        BackgroundMountOutcome::Failed { exit_code, message } => {
            Output::note(message);
            session.set_exit_code(exit_code);
        }
    }
    Ok(())
}

fn announce(args: &MountArgs, session: &CliSession, pid: u32) {
    let (remote, at) = (args.remote.to_string(), args.mount_point.to_string_lossy());
    let mounted = serde_json::json!({ "remote": remote, "mount_point": at, "pid": pid });
    session.out.success(&mounted, |_| format!("mounted {remote} on {at}\n"));
}

async fn mount(args: &MountArgs, session: &CliSession) -> Result<MountedFileSystem, CliError> {
    start_logging(args, session)?;
    let (directory, remote) = (client(args, session)?, args.remote.name());
    let root = directory.stat(&remote).await.map_err(|error| match CliError::from(error).about(&args.remote) {
        error if error.is(Code::Unauthenticated) && args.key_file.is_some() => {
            error.without_hints().hint("check the key file; `ringmaster key list` shows the valid keys")
        }
        error => error,
    })?;
    if root.kind != EntryKindName::Directory {
        return Err(CliError::refused(format!("{} is a file", args.remote)).hint("mount its directory"));
    }
    session.save_members().await;
    let MountArgs {
        read_only, allow_other, suid, dev, noexec, cache_size: cache_bytes, outage_timeout: timeout, ..
    } = *args;
    let (mount_point, cache_dir) = (absolute(&args.mount_point)?, make_cache_dir(args)?);
    // Leave the working directory, or this process would prevent its file system from being unmounted.
    std::env::set_current_dir("/").map_err(|error| CliError::local("cannot change to the directory /", &error))?;
    let options = MountOptions {
        remote,
        mount_point,
        cache_dir,
        cache_bytes,
        read_only,
        allow_other,
        suid,
        dev,
        noexec,
        timeout,
    };
    Ok(ringmaster_mount::mount(directory, options).await?)
}

fn client(args: &MountArgs, session: &CliSession) -> Result<DirectoryClient, CliError> {
    let Some(file) = &args.key_file else { return session.directory() };
    // A key does not identify its cluster, so it is never sent to a default URL.
    if !session.has_urls() {
        return Err(CliError::usage("an access key needs the cluster's URL").hint("add --url URL, or -o url=URL"));
    }
    let shown = file.display();
    let text =
        local::read_secret(file).map_err(|error| CliError::local(format_args!("cannot read {shown}"), &error))?;
    let (access_key, secret_key) = parse_key(&text).ok_or_else(|| {
        CliError::refused(format!("{shown} does not contain an access key"))
            .hint("save the output of `ringmaster key create NAME` in it, or one line ACCESS_KEY:SECRET_KEY")
    })?;
    Ok(session.anonymous()?.with_access_key(access_key, secret_key))
}

fn parse_key(text: &str) -> Option<(&str, &str)> {
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["access", "key:", access_key, "secret", "key:", secret_key, ..] => Some((access_key, secret_key)),
        [both] => both.split_once(':'),
        _ => None,
    }
}

fn make_cache_dir(args: &MountArgs) -> Result<PathBuf, CliError> {
    let default = || {
        let from_env = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        Some(from_env.or_else(|| Some(std::env::home_dir()?.join(".cache")))?.join("ringmaster"))
    };
    let hint = "choose a cache folder with --cache-dir";
    let folder = args.cache_dir.clone().or_else(default);
    let folder = absolute(&folder.ok_or_else(|| CliError::usage("the home directory is unknown").hint(hint))?)?;
    if folder.starts_with(absolute(&args.mount_point)?) {
        let inside = format!("the cache folder {} is inside the mount point", folder.display());
        return Err(CliError::usage(inside).hint(hint));
    }
    local::make_folders(&folder, 0o700)
        .map_err(|error| CliError::local(format_args!("cannot create {}", folder.display()), &error).hint(hint))?;
    Ok(folder)
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path).map_err(|error| CliError::local(format_args!("cannot use {}", path.display()), &error))
}

fn open_log(path: &Path) -> Result<File, CliError> {
    let opened = local::private().create(true).append(true).open(path);
    opened.map_err(|error| CliError::local(format_args!("cannot write the log {}", path.display()), &error))
}

fn start_logging(args: &MountArgs, session: &CliSession) -> Result<(), CliError> {
    let default = if session.out.quiet { "warn" } else { "warn,ringmaster=info" };
    let from_env = std::env::var("RINGMASTER_LOG").ok().filter(|filter| !filter.is_empty());
    let filter = EnvFilter::try_new(from_env.as_deref().unwrap_or(default))
        .map_err(|error| CliError::usage(format!("RINGMASTER_LOG is invalid: {error}")).hint("use info or debug"))?;
    let writer = match &args.log_file {
        Some(file) => BoxMakeWriter::new(open_log(file)?),
        None => BoxMakeWriter::new(io::stderr),
    };
    // Reporting a failed write would panic if standard error is on the same full disk.
    let format = tracing_subscriber::fmt().with_ansi(false).log_internal_errors(false);
    format.with_env_filter(filter).with_writer(writer).init();
    Ok(())
}
