use crate::error::CliError;
use crate::session::Session;
use crate::table::Table;
use ringmaster_client::{Directory, Page};
use ringmaster_protocol::groups::{GroupMembers, Groups, RemoveGroupMember, SetGroupMember};

/// List the groups that you are in, or change them; `ringmaster share FILE GROUP` shares with all members
///
/// Admins make and remove groups. Who manages a group, and every admin, says who is in it.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// List every group of the cluster (admins)
    #[arg(long)]
    all: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Make a group without members; its name is one that no user has (admins)
    Add { group: String },
    /// Remove a group; its members lose what they reached by it alone (admins)
    #[command(alias = "rm")]
    Remove { group: String },
    /// List who is in a group
    Members { group: String },
    /// Take a user into a group, or say anew whether a member manages it
    AddMember {
        group: String,
        username: String,
        /// Let the user say who else is in the group
        #[arg(long)]
        manager: bool,
    },
    /// Take a user, or yourself, out of a group
    RemoveMember { group: String, username: String },
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.command {
        None if args.all => list_all(&directory, session).await,
        None => {
            session.out.answer(&directory.groups().await?, |groups| describe(groups, true));
            Ok(())
        }
        Some(Command::Add { group }) => Ok(directory.add_group(&group).await?),
        Some(Command::Remove { group }) => Ok(directory.remove_group(&group).await?),
        Some(Command::Members { group }) => {
            session.out.answer(&directory.group_members(&group).await?, describe_members);
            Ok(())
        }
        Some(Command::AddMember { group, username, manager }) => {
            Ok(directory.set_group_member(&SetGroupMember { group, username, manager }).await?)
        }
        Some(Command::RemoveMember { group, username }) => {
            Ok(directory.remove_group_member(&RemoveGroupMember { group, username }).await?)
        }
    }
}

async fn list_all(directory: &Directory, session: &Session) -> Result<(), CliError> {
    let mut page = Page::default();
    loop {
        let is_first = page.cursor.is_none();
        let groups = directory.all_groups(&page).await?;
        session.out.answer(&groups, |groups| describe(groups, is_first));
        match groups.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &Groups, is_first: bool) -> String {
    const RIGHT: &[bool] = &[false, true];
    let mut table = if is_first { Table::with_titles(RIGHT, &["NAME", "MEMBERS", "SINCE"]) } else { Table::new(RIGHT) };
    for group in &page.groups {
        let said = if group.manager { "yours to manage" } else { "" };
        table.row(vec![group.name.clone(), group.members.to_string(), group.created_at.clone(), said.to_owned()]);
    }
    table.render()
}

fn describe_members(page: &GroupMembers) -> String {
    let mut table = Table::new(&[]);
    for member in &page.members {
        let said = match (member.manager, member.by_issuer) {
            (true, _) => "manager",
            (false, true) => "by the issuer of logins",
            (false, false) => "",
        };
        table.row(vec![member.username.clone(), said.to_owned()]);
    }
    table.render()
}
