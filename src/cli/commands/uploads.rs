use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use crate::table::{Table, or_dash};
use ringmaster_client::Directory;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::uploads::{Finish, UploadInfo, Uploads};

/// List, finish or cancel incomplete uploads
///
/// Large files are sent as resumable uploads. An interrupted upload is kept for a day after its last byte, and counts
/// towards your quota. The same `put` command resumes it. Multipart uploads of other clients are listed too.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List your incomplete uploads (the default)
    #[command(visible_alias = "ls")]
    List,
    /// Store a fully transferred upload whose destination was refused
    Finish {
        /// Upload ID, as shown by `uploads list`
        #[arg(value_name = "ID")]
        upload_id: String,
        /// Store it at this path instead of the original destination
        remote: Option<Remote>,
        /// Store it as a new version of the existing file
        #[arg(short, long, requires = "remote")]
        update: bool,
    },
    /// Cancel an upload and discard its data
    #[command(visible_aliases = ["remove", "delete", "cancel"])]
    Rm {
        /// Upload ID, as shown by `uploads list`
        #[arg(value_name = "ID")]
        upload_id: String,
    },
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.action {
        None | Some(Action::List) => list(&directory, session).await,
        Some(Action::Finish { upload_id, remote, update }) => {
            let FileName { file_id, path, owner } = remote.map(|remote| remote.name()).unwrap_or_default();
            let finish = Finish { upload_id, file_id, path, owner, update, lock_token: None };
            let stat = directory.finish_upload(&finish).await?;
            session.out.done(&stat, |stat| format!("{}\n", stat.path));
            Ok(())
        }
        Some(Action::Rm { upload_id }) => Ok(directory.give_up_upload(&upload_id).await?),
    }
}

async fn list(directory: &Directory, session: &Session) -> Result<(), CliError> {
    let mut cursor: Option<String> = None;
    loop {
        let is_first = cursor.is_none();
        let page = directory.uploads(cursor.as_deref()).await?;
        session.out.answer(&page, |page| describe(page, is_first));
        match page.next_cursor {
            Some(next) if !session.out.is_closed() => cursor = Some(next),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &Uploads, is_first: bool) -> String {
    const RIGHT: &[bool] = &[false, true, true];
    if is_first && page.uploads.is_empty() {
        return String::new();
    }
    let mut table = if is_first {
        Table::with_titles(RIGHT, &["ID", "RECEIVED", "TOTAL", "EXPIRES", "DESTINATION"])
    } else {
        Table::new(RIGHT)
    };
    for upload in &page.uploads {
        table.row(vec![
            upload.upload_id.clone(),
            upload.offset.to_string(),
            upload.parts.map_or_else(|| or_dash(upload.length), |parts| format!("{parts} parts")),
            upload.expires_at.clone(),
            purpose(upload),
        ]);
    }
    table.render()
}

fn purpose(upload: &UploadInfo) -> String {
    let owner = upload.owner.as_ref().map_or_else(String::new, |owner| format!("{owner}:"));
    if let Some(whole) = &upload.part_of {
        return format!("part of {whole}");
    }
    match (upload.file_id, &upload.path) {
        (Some(id), _) => format!("id:{id}"),
        (None, Some(path)) => format!("{owner}{path}"),
        (None, None) => "-".to_owned(),
    }
}
