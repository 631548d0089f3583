use crate::error::CliError;
use crate::session::Session;
use crate::table::Table;
use ringmaster_client::{Directory, Page};
use ringmaster_protocol::groups::{GroupMembers, Groups, RemoveGroupMember, SetGroupMember};

/// List or manage groups
///
/// Without a subcommand, lists your groups. Admins create and delete groups; admins and a group's managers change its
/// members. `ringmaster share REMOTE GROUP` shares with all members.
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
    /// List your groups
    #[command(visible_alias = "ls")]
    List {
        /// List every group of the cluster (admins)
        #[arg(long)]
        all: bool,
    },
    /// Create an empty group (admins)
    #[command(visible_alias = "create")]
    Add {
        /// Group name; must differ from every username
        group: String,
    },
    /// Delete a group; its members lose the access that it gave them (admins)
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Group name
        group: String,
    },
    /// List the members of a group
    #[command(visible_alias = "show")]
    Members {
        /// Group name
        group: String,
    },
    /// Add a user to a group, or change whether a member is a manager
    AddMember {
        /// Group name
        group: String,
        /// User to add
        username: String,
        /// Allow the user to add and remove members
        #[arg(long)]
        manager: bool,
    },
    /// Remove a user, or yourself, from a group
    RemoveMember {
        /// Group name
        group: String,
        /// User to remove
        username: String,
    },
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.command.unwrap_or(Command::List { all: false }) {
        Command::List { all } if all || args.all => list_all(&directory, session).await,
        Command::List { .. } => {
            session.out.answer(&directory.groups().await?, |groups| describe(groups, true));
            Ok(())
        }
        Command::Add { group } => Ok(directory.add_group(&group).await?),
        Command::Remove { group } => Ok(directory.remove_group(&group).await?),
        Command::Members { group } => {
            session.out.answer(&directory.group_members(&group).await?, describe_members);
            Ok(())
        }
        Command::AddMember { group, username, manager } => {
            Ok(directory.set_group_member(&SetGroupMember { group, username, manager }).await?)
        }
        Command::RemoveMember { group, username } => {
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
    let mut table =
        if is_first { Table::with_titles(RIGHT, &["NAME", "MEMBERS", "CREATED"]) } else { Table::new(RIGHT) };
    for group in &page.groups {
        let said = if group.manager { "you are a manager" } else { "" };
        table.row(vec![group.name.clone(), group.members.to_string(), group.created_at.clone(), said.to_owned()]);
    }
    table.render()
}

fn describe_members(page: &GroupMembers) -> String {
    let mut table = Table::new(&[]);
    for member in &page.members {
        let said = match (member.manager, member.by_issuer) {
            (true, _) => "manager",
            (false, true) => "from the identity provider",
            (false, false) => "",
        };
        table.row(vec![member.username.clone(), said.to_owned()]);
    }
    table.render()
}
