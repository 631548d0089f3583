use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::get::blocking;
use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use crate::remote::{RemoteArg, RemotePath};
use crate::session::{CLEANUP_TIMEOUT, CliSession};
use ringmaster_backup::file_sha256;
use ringmaster_client::{DirectoryClient, ReadOptions, UpdateOptions, UploadSource};
use ringmaster_domain::Sha256;
use ringmaster_platform::local::make_folder_private;
use ringmaster_platform::shell::{quote, quote_path};
use ringmaster_protocol::api::{EntryInfo, EntryKindName, FileSelector};

/// How long the lock survives if this process dies without releasing it.
const LOCK_TTL: Duration = Duration::from_secs(5 * 60);
/// The editor to run if neither `VISUAL` nor `EDITOR` is set.
const DEFAULT_EDITOR: &str = "vi";

/// Edit a file in your editor, holding a lock on it
///
/// The editor is $VISUAL, $EDITOR or vi, in that order. It works on a private copy in TMPDIR, and the lock is renewed
/// until it exits. An unchanged file is not uploaded. If the upload fails or this command is terminated, the copy is
/// kept and its path is printed.
#[derive(Debug, clap::Args)]
pub(crate) struct EditArgs {
    /// An existing file
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
}

pub(super) async fn run(args: EditArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let about = |error| CliError::from(error).about(&args.file);
    let stat = directory.stat(&args.file.name()).await.map_err(about)?;
    if stat.kind == EntryKindName::Directory {
        return Err(CliError::usage(format!("{} is a directory, not a file", args.file)));
    }
    let name = FileSelector { file_id: Some(stat.file_id), ..FileSelector::default() };
    let copy = WorkingCopy::new(&stat)?;
    let token = match directory.lock(&name, Some(LOCK_TTL)).await {
        Ok(locked) => locked.lock_token,
        Err(error) => {
            copy.remove();
            return Err(about(error));
        }
    };
    let cleanup = (directory.clone(), token.clone(), copy.file.clone());
    session.on_interrupt(async move {
        let (directory, token, file) = cleanup;
        if file.exists() {
            Output::note(format_args!("your changes are in {}", file.display()));
        }
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, directory.unlock(&token)).await;
    });
    let edited = edit(session, &directory, &stat, &token, &copy).await;
    // A lock that no longer exists is not worth a note.
    if directory.unlock(&token).await.is_err_and(|error| CliError::from(error).exit == CliExitCode::Unavailable) {
        Output::note(format_args!(
            "note: could not release the lock; it expires within {} minutes",
            LOCK_TTL.as_secs() / 60
        ));
    }
    match edited {
        Ok(stored) => {
            copy.remove();
            match stored {
                Some(stat) => session
                    .out
                    .result(&stat, |stat| format!("{}  version {}\n", args.file, stat.version.unwrap_or_default())),
                None => Output::note("unchanged: nothing was uploaded"),
            }
            Ok(())
        }
        Err((error, UnsavedEdits::Absent)) => {
            copy.remove();
            Err(error.about(&args.file))
        }
        Err((error, UnsavedEdits::Present)) => {
            let command =
                format!("ringmaster put --update {} {}", quote_path(&copy.file), quote(args.file.to_string()));
            let hint = format!("your changes are in {}; to upload them: {command}", copy.file.display());
            Err(error.about(&args.file).hint(hint))
        }
    }
}

/// Whether the working copy may contain changes that were not uploaded.
enum UnsavedEdits {
    Absent,
    Present,
}

/// Downloads, edits and uploads the file. Returns the new version, or `None` if the file is unchanged.
async fn edit(
    session: &CliSession,
    directory: &DirectoryClient,
    stat: &EntryInfo,
    token: &str,
    copy: &WorkingCopy,
) -> Result<Option<EntryInfo>, (CliError, UnsavedEdits)> {
    let name = FileSelector { file_id: Some(stat.file_id), ..FileSelector::default() };
    let without_edits = |error| (error, UnsavedEdits::Absent);
    fetch(directory, &name, &copy.file).await.map_err(without_edits)?;
    let before = copy.digest().await.map_err(without_edits)?;
    let result = run_editor(session, directory, token, &copy.file).await;
    let with_edits = |error| (error, UnsavedEdits::Present);
    let changed = copy.digest().await.map_err(with_edits)? != before;
    match result {
        Err(error) if changed => return Err(with_edits(error)),
        Err(error) => return Err(without_edits(error)),
        Ok(()) if !changed => return Ok(None),
        Ok(()) => {}
    }
    let options = UpdateOptions {
        content_type: stat.content_type.clone(),
        lock_token: Some(token.to_owned()),
        ..UpdateOptions::default()
    };
    let stored = async { directory.update(&name, UploadSource::file(&copy.file).await?, options).await };
    stored.await.map(Some).map_err(|error| with_edits(CliError::from(error)))
}

async fn fetch(directory: &DirectoryClient, name: &FileSelector, to: &Path) -> Result<(), CliError> {
    let write_error = |error| CliError::local(format_args!("cannot write {}", to.display()), &error);
    let mut file = tokio::fs::File::create_new(to).await.map_err(write_error)?;
    directory.read(name, &ReadOptions::default(), &mut file).await?;
    Ok(())
}

/// Runs the editor until it exits, renewing the lock meanwhile. Ctrl-C is left to the editor.
async fn run_editor(
    session: &CliSession,
    directory: &DirectoryClient,
    token: &str,
    file: &Path,
) -> Result<(), CliError> {
    let from_env = |variable: &str| std::env::var(variable).ok().filter(|editor| !editor.trim().is_empty());
    let editor = from_env("VISUAL").or_else(|| from_env("EDITOR")).unwrap_or_else(|| DEFAULT_EDITOR.to_owned());
    // Use a shell, as git does, because the variable may contain options.
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{editor} \"$@\""), &editor]).arg(file);
    session.set_handles_interrupts(true);
    let mut running = std::pin::pin!(blocking(move || {
        command.status().map_err(|error| CliError::local("cannot run the editor", &error))
    }));
    let result = loop {
        match tokio::time::timeout(LOCK_TTL / 3, &mut running).await {
            Ok(result) => break result,
            // If the lock is lost, the upload reports the error.
            Err(_) => drop(directory.renew(token, Some(LOCK_TTL)).await),
        }
    };
    session.set_handles_interrupts(false);
    match result? {
        status if status.success() => Ok(()),
        status => Err(CliError::refused(format!("the editor failed ({status}); nothing was uploaded"))
            .hint(format!("the editor command was: {editor}; set VISUAL or EDITOR to use another one"))),
    }
}

/// The local copy of the edited file, in a private temporary directory.
struct WorkingCopy {
    file: PathBuf,
}

impl WorkingCopy {
    /// Creates the directory. Only `remove` deletes it, so edits survive however this process ends.
    fn new(stat: &EntryInfo) -> Result<Self, CliError> {
        let folder = tempfile::Builder::new().prefix("ringmaster-edit-").tempdir();
        let folder = folder.and_then(|folder| make_folder_private(folder.path()).map(|()| folder));
        let folder = folder.map_err(|error| {
            let place = std::env::temp_dir();
            CliError::local(format_args!("cannot write to {}", place.display()), &error)
                .hint("set TMPDIR to a writable directory")
        })?;
        // Keep the file's name, from which editors detect its type.
        let place = RemotePath::from_stat(stat)?;
        Ok(Self { file: folder.keep().join(place.file_name().unwrap_or("file")) })
    }

    async fn digest(&self) -> Result<Sha256, CliError> {
        let path = self.file.clone();
        let read = move || {
            file_sha256(&path).map_err(|error| CliError::local(format_args!("cannot read {}", path.display()), &error))
        };
        blocking(read).await.map(|(_, digest)| digest)
    }

    fn remove(&self) {
        if let Some(folder) = self.file.parent() {
            let _ = std::fs::remove_dir_all(folder);
        }
    }
}
