use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::get::blocking;
use crate::error::{CliError, Exit};
use crate::output::Output;
use crate::remote::{Place, Remote};
use crate::session::{LEAVE_TIMEOUT, Session};
use ringmaster_backup::file_sha256;
use ringmaster_client::{Directory, ReadOptions, Source, UpdateOptions};
use ringmaster_domain::Sha256;
use ringmaster_platform::shell::{quote, quote_path};
use ringmaster_protocol::api::{FileName, Kind, Stat};

/// How long the lock survives if this process dies without releasing it.
const LOCK: Duration = Duration::from_secs(5 * 60);
/// The editor if neither `VISUAL` nor `EDITOR` is set.
const EDITOR: &str = "vi";

/// Edit a file in your editor, holding a lock on it
///
/// The editor is $VISUAL, $EDITOR or vi, in that order. It works on a private copy in TMPDIR, and the lock is renewed
/// until it exits. An unchanged file is not uploaded. If the upload fails or this command is terminated, the copy is
/// kept and its path is printed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// An existing file
    #[arg(value_name = "REMOTE")]
    file: Remote,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let about = |error| CliError::from(error).about(&args.file);
    let stat = directory.stat(&args.file.name()).await.map_err(about)?;
    if stat.kind == Kind::Directory {
        return Err(CliError::usage(format!("{} is a directory, not a file", args.file)));
    }
    let name = FileName { file_id: Some(stat.file_id), ..FileName::default() };
    let text = Text::new(&stat)?;
    let token = match directory.lock(&name, Some(LOCK)).await {
        Ok(locked) => locked.lock_token,
        Err(error) => {
            text.remove();
            return Err(about(error));
        }
    };
    let leave = (directory.clone(), token.clone(), text.file.clone());
    session.on_interrupt(async move {
        let (directory, token, file) = leave;
        if file.exists() {
            Output::note(format_args!("your changes are in {}", file.display()));
        }
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, directory.unlock(&token)).await;
    });
    let edited = edit(session, &directory, &stat, &token, &text).await;
    // A lock that no longer exists is not worth a note.
    if directory.unlock(&token).await.is_err_and(|error| CliError::from(error).exit == Exit::Unavailable) {
        Output::note(format_args!(
            "note: could not release the lock; it expires within {} minutes",
            LOCK.as_secs() / 60
        ));
    }
    match edited {
        Ok(stored) => {
            text.remove();
            match stored {
                Some(stat) => session
                    .out
                    .answer(&stat, |stat| format!("{}  version {}\n", args.file, stat.version.unwrap_or_default())),
                None => Output::note("unchanged: nothing was uploaded"),
            }
            Ok(())
        }
        Err((error, Written::Nothing)) => {
            text.remove();
            Err(error.about(&args.file))
        }
        Err((error, Written::Something)) => {
            let command =
                format!("ringmaster put --update {} {}", quote_path(&text.file), quote(args.file.to_string()));
            let hint = format!("your changes are in {}; to upload them: {command}", text.file.display());
            Err(error.about(&args.file).hint(hint))
        }
    }
}

/// Whether the working copy may contain changes that were not uploaded.
enum Written {
    Nothing,
    Something,
}

/// Downloads, edits and uploads the file. Returns the new version, or `None` if the file is unchanged.
async fn edit(
    session: &Session,
    directory: &Directory,
    stat: &Stat,
    token: &str,
    text: &Text,
) -> Result<Option<Stat>, (CliError, Written)> {
    let name = FileName { file_id: Some(stat.file_id), ..FileName::default() };
    let nothing = |error| (error, Written::Nothing);
    fetch(directory, &name, &text.file).await.map_err(nothing)?;
    let before = text.digest().await.map_err(nothing)?;
    let ended = run_editor(session, directory, token, &text.file).await;
    let something = |error| (error, Written::Something);
    let changed = text.digest().await.map_err(something)? != before;
    match ended {
        Err(error) if changed => return Err(something(error)),
        Err(error) => return Err(nothing(error)),
        Ok(()) if !changed => return Ok(None),
        Ok(()) => {}
    }
    let options = UpdateOptions {
        content_type: stat.content_type.clone(),
        lock_token: Some(token.to_owned()),
        ..UpdateOptions::default()
    };
    let stored = async { directory.update(&name, Source::file(&text.file).await?, options).await };
    stored.await.map(Some).map_err(|error| something(CliError::from(error)))
}

async fn fetch(directory: &Directory, name: &FileName, to: &Path) -> Result<(), CliError> {
    let cannot = |error| CliError::local(format_args!("cannot write {}", to.display()), &error);
    let mut file = tokio::fs::File::create_new(to).await.map_err(cannot)?;
    directory.read(name, &ReadOptions::default(), &mut file).await?;
    Ok(())
}

/// Runs the editor until it exits, renewing the lock meanwhile. Ctrl-C is left to the editor.
async fn run_editor(session: &Session, directory: &Directory, token: &str, file: &Path) -> Result<(), CliError> {
    let named = |variable: &str| std::env::var(variable).ok().filter(|editor| !editor.trim().is_empty());
    let editor = named("VISUAL").or_else(|| named("EDITOR")).unwrap_or_else(|| EDITOR.to_owned());
    // Use a shell, as git does, because the variable may contain options.
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{editor} \"$@\""), &editor]).arg(file);
    session.hear_interrupts(true);
    let mut running = std::pin::pin!(blocking(move || {
        command.status().map_err(|error| CliError::local("cannot run the editor", &error))
    }));
    let ended = loop {
        match tokio::time::timeout(LOCK / 3, &mut running).await {
            Ok(ended) => break ended,
            // If the lock is lost, the upload reports the error.
            Err(_) => drop(directory.renew(token, Some(LOCK)).await),
        }
    };
    session.hear_interrupts(false);
    match ended? {
        status if status.success() => Ok(()),
        status => Err(CliError::refused(format!("the editor failed ({status}); nothing was uploaded"))
            .hint(format!("the editor command was: {editor}; set VISUAL or EDITOR to use another one"))),
    }
}

/// The local copy of the edited file, in a private temporary directory.
struct Text {
    file: PathBuf,
}

impl Text {
    /// Creates the directory. Only `remove` deletes it, so edits survive however this process ends.
    fn new(stat: &Stat) -> Result<Self, CliError> {
        let folder = tempfile::Builder::new().prefix("ringmaster-edit-").tempdir();
        let folder = folder.map_err(|error| {
            let place = std::env::temp_dir();
            CliError::local(format_args!("cannot write to {}", place.display()), &error)
                .hint("set TMPDIR to a writable directory")
        })?;
        // Keep the file's name, from which editors detect its type.
        let place = Place::of(stat)?;
        Ok(Self { file: folder.keep().join(place.last().unwrap_or("file")) })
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
