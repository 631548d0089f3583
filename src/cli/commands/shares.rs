use serde::Serialize;
use url::Url;

use crate::commands::link;
use crate::commands::ls::qualified_path;
use crate::commands::stat::permission;
use crate::error::{CliError, if_not_found};
use crate::output::Output;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::{TextTable, human_size};
use ringmaster_client::PageOptions;
use ringmaster_protocol::accounts::SetAccountRequest;
use ringmaster_protocol::api::{EntryKindName, EntryList};
use ringmaster_protocol::escape::escape_name;
use ringmaster_protocol::links::LinkInfo;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sharing::{PendingShareList, ShareDecisionRequest, ShareList, SharePermission};

/// List what is shared with you, or who can access one of your files
#[derive(Debug, clap::Args)]
pub(crate) struct SharesArgs {
    /// Show the users, groups and public links that give access to this file or directory of yours
    #[arg(value_name = "REMOTE")]
    file: Option<RemoteArg>,
    /// List pending shares, which stay hidden until you accept them
    #[arg(long, conflicts_with = "file")]
    waiting: bool,
    /// Accept the pending share with this ID
    #[arg(long, value_name = "ID", conflicts_with_all = ["file", "waiting"])]
    accept: Option<u64>,
    /// Decline the pending share with this ID
    #[arg(long, value_name = "ID", conflicts_with_all = ["file", "waiting", "accept"])]
    decline: Option<u64>,
    /// Require your approval for shares from users who are in none of your groups
    #[arg(long, value_name = "on|off", conflicts_with_all = ["file", "waiting", "accept", "decline"])]
    ask_first: Option<OnOffArg>,
    /// The path in `shares list REMOTE`
    // Not a subcommand, because `shares list` alone means the path /list.
    #[arg(hide = true)]
    listed: Option<RemoteArg>,
}

/// Everything that gives others access to one entry.
#[derive(Serialize)]
struct SharesAndLinks {
    #[serde(flatten)]
    shares: ShareList,
    links: Vec<LinkInfo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum OnOffArg {
    On,
    Off,
}

pub(super) async fn run(args: SharesArgs, session: &CliSession) -> Result<(), CliError> {
    let is_verb = ["list", "ls", "show"].iter().any(|verb| verb.parse().ok() == args.file);
    if let Some(extra) = args.listed.as_ref().filter(|_| !is_verb) {
        return Err(CliError::usage(format!("unexpected argument {extra}: give one path")));
    }
    let may_mean_listing = is_verb && args.listed.is_none();
    let directory = session.directory()?;
    if let Some(switch) = args.ask_first {
        return Ok(directory.set_account(&SetAccountRequest { asks_first: switch == OnOffArg::On }).await?);
    }
    if let Some(file_id) = args.accept.or(args.decline) {
        let result = directory.answer_share(&ShareDecisionRequest { file_id, accept: args.accept.is_some() }).await;
        return result.map_err(if_not_found("`ringmaster shares --waiting` lists the pending shares"));
    }
    if args.waiting {
        session.out.result(&directory.waiting_shares().await?, describe_pending);
        return Ok(());
    }
    if let Some(file) = args.listed.or(args.file) {
        let shares =
            directory.shares(&file.name()).await.map_err(|error| match CliError::from(error).about(&file) {
                error if may_mean_listing && error.is(Code::NotFound) => {
                    error.hint("`ringmaster shares` without an argument lists what is shared with you")
                }
                error => error,
            })?;
        let links = link::list(&directory, Some(&file.name())).await.map_err(|error| error.about(&file))?;
        let base = directory.public_url().await?;
        if shares.shares.is_empty() && links.is_empty() && session.out.shows_progress() {
            Output::note(format_args!("{file} is not shared and has no public links"));
        }
        session.out.result(&SharesAndLinks { shares, links }, |access| describe(access, &base));
        return Ok(());
    }
    let mut page = PageOptions::default();
    loop {
        let listing = directory.shared(&page).await?;
        session.out.result(&listing, describe_received);
        match listing.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => break,
        }
    }
    if session.out.shows_progress() {
        let count = directory.waiting_shares().await?.shares.len();
        if count > 0 {
            Output::note(format_args!("pending shares: {count}; `ringmaster shares --waiting` lists them"));
        }
    }
    Ok(())
}

const fn permission_name(permission: SharePermission) -> &'static str {
    match permission {
        SharePermission::Read => "read",
        SharePermission::Write => "write",
    }
}

fn describe_pending(page: &PendingShareList) -> String {
    let mut table =
        TextTable::with_titles(&[true, false, false, false, true], &["ID", "FROM", "ACCESS", "NAME", "SIZE"]);
    for share in &page.shares {
        let name = if share.name.is_empty() { "(all files)".into() } else { escape_name(&share.name) };
        table.row(vec![
            share.file_id.to_string(),
            share.owner.clone(),
            permission_name(share.permission).to_owned(),
            if share.size.is_some() { name.into_owned() } else { format!("{name}/") },
            share.size.map(human_size).unwrap_or_default(),
        ]);
    }
    table.render()
}

fn describe(access: &SharesAndLinks, base: &Url) -> String {
    let mut table = TextTable::new(&[]);
    for share in &access.shares.shares {
        let granted = permission_name(share.permission);
        let recipient = if share.group { format!("{} (group)", share.username) } else { share.username.clone() };
        let remark = if share.waits { "not accepted yet" } else { "" };
        table.row(vec![recipient, granted.to_owned(), escape_name(&share.path).into_owned(), remark.to_owned()]);
    }
    for found in &access.links {
        let expiry = found.expires_at.as_ref().map(|at| format!("expires {at}")).unwrap_or_default();
        let path = found.path.clone().unwrap_or_default();
        table.row(vec!["(public link)".to_owned(), link::access(found), path, link::url(found, base), expiry]);
    }
    table.render()
}

fn describe_received(listing: &EntryList) -> String {
    let mut table = TextTable::new(&[]);
    for stat in &listing.files {
        let slash = if stat.kind == EntryKindName::Directory { "/" } else { "" };
        table.row(vec![permission(stat.permission).to_owned(), format!("{}{slash}", qualified_path(stat))]);
    }
    table.render()
}
