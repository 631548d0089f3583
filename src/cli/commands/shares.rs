use crate::commands::ls::whole_name;
use crate::commands::stat::permission;
use crate::error::CliError;
use crate::output::Output;
use crate::remote::Remote;
use crate::session::Session;
use crate::table::{Table, human_size};
use ringmaster_client::Page;
use ringmaster_protocol::accounts::SetAccount;
use ringmaster_protocol::api::{Kind, Listing};
use ringmaster_protocol::sharing::{AnswerShare, SharePermission, Shares, WaitingShares};
use ringmaster_protocol::shown::shown;

/// List what others share with you, or who has access to something of yours
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// What is yours: with whom it, or a directory that it is in, is shared
    #[arg(value_name = "REMOTE")]
    file: Option<Remote>,
    /// List what strangers have shared, which shows nowhere else until you accept it
    #[arg(long, conflicts_with = "file")]
    waiting: bool,
    /// Accept one of these
    #[arg(long, value_name = "ID", conflicts_with_all = ["file", "waiting"])]
    accept: Option<u64>,
    /// Decline one of these
    #[arg(long, value_name = "ID", conflicts_with_all = ["file", "waiting", "accept"])]
    decline: Option<u64>,
    /// Whether what strangers share with you waits until you accept it; who is in a group with you is none
    #[arg(long, value_name = "on|off", conflicts_with_all = ["file", "waiting", "accept", "decline"])]
    ask_first: Option<Switch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    if let Some(switch) = args.ask_first {
        return Ok(directory.set_account(&SetAccount { asks_first: switch == Switch::On }).await?);
    }
    if let Some(file_id) = args.accept.or(args.decline) {
        return Ok(directory.answer_share(&AnswerShare { file_id, accept: args.accept.is_some() }).await?);
    }
    if args.waiting {
        session.out.answer(&directory.waiting_shares().await?, waiting);
        return Ok(());
    }
    if let Some(file) = args.file {
        let shares = directory.shares(&file.name()).await.map_err(|error| CliError::from(error).about(&file))?;
        session.out.answer(&shares, describe);
        return Ok(());
    }
    let mut page = Page::default();
    loop {
        let listing = directory.shared(&page).await?;
        session.out.answer(&listing, received);
        match listing.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => break,
        }
    }
    if session.out.shows_progress() {
        let count = directory.waiting_shares().await?.shares.len();
        if count > 0 {
            Output::note(format_args!("{count} more wait for your answer: `ringmaster shares --waiting` lists them"));
        }
    }
    Ok(())
}

const fn may(permission: SharePermission) -> &'static str {
    match permission {
        SharePermission::Read => "read",
        SharePermission::Write => "write",
    }
}

fn waiting(page: &WaitingShares) -> String {
    let mut table = Table::with_titles(&[true, false, false, false, true], &["ID", "FROM", "MAY", "WHAT", "SIZE"]);
    for share in &page.shares {
        let name = if share.name.is_empty() { "(all files)".into() } else { shown(&share.name) };
        table.row(vec![
            share.file_id.to_string(),
            share.owner.clone(),
            may(share.permission).to_owned(),
            if share.size.is_some() { name.into_owned() } else { format!("{name}/") },
            share.size.map(human_size).unwrap_or_default(),
        ]);
    }
    table.render()
}

fn describe(shares: &Shares) -> String {
    let mut table = Table::new(&[]);
    for share in &shares.shares {
        let may = may(share.permission);
        let whom = if share.group { format!("{} (a group)", share.username) } else { share.username.clone() };
        let said = if share.waits { "not accepted yet" } else { "" };
        table.row(vec![whom, may.to_owned(), shown(&share.path).into_owned(), said.to_owned()]);
    }
    table.render()
}

fn received(listing: &Listing) -> String {
    let mut table = Table::new(&[]);
    for stat in &listing.files {
        let slash = if stat.kind == Kind::Directory { "/" } else { "" };
        table.row(vec![permission(stat.permission).to_owned(), format!("{}{slash}", whole_name(stat))]);
    }
    table.render()
}
