use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::{TextTable, or_dash};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::uploads::{FinishUploadRequest, UploadInfo, UploadList};

/// List, finish or cancel incomplete uploads
///
/// Large files are sent as resumable uploads. An interrupted upload is kept for a day after its last byte, and counts
/// towards your quota. The same `put` command resumes it. Multipart uploads of other clients are listed too.
#[derive(Debug, clap::Args)]
pub(crate) struct UploadsArgs {
    #[command(subcommand)]
    action: Option<UploadsCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum UploadsCommand {
    /// List your incomplete uploads (the default)
    #[command(visible_alias = "ls")]
    List,
    /// Store a fully transferred upload whose destination was refused
    Finish {
        /// Upload ID, as shown by `uploads list`
        #[arg(value_name = "ID")]
        upload_id: String,
        /// Store it at this path instead of the original destination
        remote: Option<RemoteArg>,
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

pub(super) async fn run(args: UploadsArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.action {
        None | Some(UploadsCommand::List) => list(&directory, session).await,
        Some(UploadsCommand::Finish { upload_id, remote, update }) => {
            let FileSelector { file_id, path, owner } = remote.map(|remote| remote.name()).unwrap_or_default();
            let finish = FinishUploadRequest { upload_id, file_id, path, owner, update, lock_token: None };
            let stat = directory.finish_upload(&finish).await?;
            session.out.success(&stat, |stat| format!("{}\n", stat.path));
            Ok(())
        }
        Some(UploadsCommand::Rm { upload_id }) => Ok(directory.give_up_upload(&upload_id).await?),
    }
}

async fn list(directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let mut cursor: Option<String> = None;
    loop {
        let is_first = cursor.is_none();
        let page = directory.uploads(cursor.as_deref()).await?;
        session.out.result(&page, |page| describe(page, is_first));
        match page.next_cursor {
            Some(next) if !session.out.is_closed() => cursor = Some(next),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &UploadList, is_first: bool) -> String {
    const RIGHT_ALIGNED: &[bool] = &[false, true, true];
    if is_first && page.uploads.is_empty() {
        return String::new();
    }
    let mut table = if is_first {
        TextTable::with_titles(RIGHT_ALIGNED, &["ID", "RECEIVED", "TOTAL", "EXPIRES", "DESTINATION"])
    } else {
        TextTable::new(RIGHT_ALIGNED)
    };
    for upload in &page.uploads {
        table.row(vec![
            upload.upload_id.clone(),
            upload.offset.to_string(),
            upload.parts.map_or_else(|| or_dash(upload.length), |parts| format!("{parts} parts")),
            upload.expires_at.clone(),
            destination(upload),
        ]);
    }
    table.render()
}

fn destination(upload: &UploadInfo) -> String {
    let owner = upload.owner.as_ref().map_or_else(String::new, |owner| format!("{owner}:"));
    if let Some(parent) = &upload.part_of {
        return format!("part of {parent}");
    }
    match (upload.file_id, &upload.path) {
        (Some(id), _) => format!("id:{id}"),
        (None, Some(path)) => format!("{owner}{path}"),
        (None, None) => "-".to_owned(),
    }
}
