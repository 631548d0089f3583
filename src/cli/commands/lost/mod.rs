//! The `lost` commands: list, refill and write off data that has no usable copy.

mod refill;
mod write_off;

use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{counted, human_size};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::lost::{LossState, LostFileInfo};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum LostCommand {
    /// List every file and old version that has data without a usable copy
    ///
    /// The list covers all users and their trash. With --json, it has one object per line.
    #[command(visible_alias = "ls")]
    List,
    Refill(refill::RefillArgs),
    WriteOff(write_off::WriteOffArgs),
}

pub(super) async fn run(command: LostCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        LostCommand::List => list(&directory, session).await,
        LostCommand::Refill(args) => refill::run(args, &directory, session).await,
        LostCommand::WriteOff(args) => write_off::run(args, &directory, session).await,
    }
}

async fn list(directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let (mut cursor, mut count) = (None, 0);
    loop {
        let page = directory.lost_files(cursor).await?;
        page.files.iter().for_each(|file| session.out.result(file, describe));
        count += page.files.len() as u64;
        cursor = page.next_cursor;
        if cursor.is_none() || session.out.is_closed() {
            break;
        }
    }
    match count {
        _ if !session.out.shows_progress() || cursor.is_some() => {}
        0 => Output::note("no file is lost"),
        _ => Output::note(format_args!(
            "{} no usable copy: bring the file servers back, or run `ringmaster lost refill BACKUP`",
            counted(count, "file or old version has", "files or old versions have")
        )),
    }
    Ok(())
}

fn describe(file: &LostFileInfo) -> String {
    let state = match file.state {
        LossState::Unverified => "unverified",
        LossState::WrittenOff => "written off",
        LossState::Unreachable => "unreachable",
        LossState::Damaged => "damaged",
    };
    let version = if file.current { String::new() } else { format!("  (old version {})", file.version) };
    let trash = if file.in_trash { "  (in the trash)" } else { "" };
    format!("{state:11}  {:>10}  {}:{}{version}{trash}\n", human_size(file.size), file.owner, file.path)
}
