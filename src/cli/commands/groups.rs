use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_client::{DirectoryClient, PageOptions};
use ringmaster_protocol::groups::{GroupMemberList, GroupsResponse, RemoveGroupMemberRequest, SetGroupMemberRequest};

/// List or manage groups
///
/// Without a subcommand, lists your groups. Admins create and delete groups; admins and a group's managers change its
/// members. `ringmaster share REMOTE GROUP` shares with all members.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupsArgs {
    /// List every group of the cluster (admins)
    #[arg(long)]
    all: bool,
    #[command(subcommand)]
    command: Option<GroupsCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum GroupsCommand {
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

pub(super) async fn run(args: GroupsArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.command.unwrap_or(GroupsCommand::List { all: false }) {
        GroupsCommand::List { all } if all || args.all => list_all(&directory, session).await,
        GroupsCommand::List { .. } => {
            session.out.result(&directory.groups().await?, |groups| describe(groups, true));
            Ok(())
        }
        GroupsCommand::Add { group } => Ok(directory.add_group(&group).await?),
        GroupsCommand::Remove { group } => Ok(directory.remove_group(&group).await?),
        GroupsCommand::Members { group } => {
            session.out.result(&directory.group_members(&group).await?, describe_members);
            Ok(())
        }
        GroupsCommand::AddMember { group, username, manager } => {
            Ok(directory.set_group_member(&SetGroupMemberRequest { group, username, manager }).await?)
        }
        GroupsCommand::RemoveMember { group, username } => {
            Ok(directory.remove_group_member(&RemoveGroupMemberRequest { group, username }).await?)
        }
    }
}

async fn list_all(directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let mut page = PageOptions::default();
    loop {
        let is_first = page.cursor.is_none();
        let groups = directory.all_groups(&page).await?;
        session.out.result(&groups, |groups| describe(groups, is_first));
        match groups.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &GroupsResponse, is_first: bool) -> String {
    const RIGHT_ALIGNED: &[bool] = &[false, true];
    let mut table = if is_first {
        TextTable::with_titles(RIGHT_ALIGNED, &["NAME", "MEMBERS", "CREATED"])
    } else {
        TextTable::new(RIGHT_ALIGNED)
    };
    for group in &page.groups {
        let remark = if group.manager { "you are a manager" } else { "" };
        table.row(vec![group.name.clone(), group.members.to_string(), group.created_at.clone(), remark.to_owned()]);
    }
    table.render()
}

fn describe_members(page: &GroupMemberList) -> String {
    let mut table = TextTable::new(&[]);
    for member in &page.members {
        let remark = match (member.manager, member.by_issuer) {
            (true, _) => "manager",
            (false, true) => "from the identity provider",
            (false, false) => "",
        };
        table.row(vec![member.username.clone(), remark.to_owned()]);
    }
    table.render()
}
