use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{TextTable, human_size};
use ringmaster_client::{DirectoryClient, PageOptions};
use ringmaster_platform::shell::quote;
use ringmaster_protocol::accounts::{OneTimeCodeResponse, RemoveUserRequest, SetUserRequest};
use ringmaster_protocol::versions::UserInfo;

/// List or manage user accounts (admins)
///
/// Without a subcommand, lists the accounts with their usage and quotas.
#[derive(Debug, clap::Args)]
pub(crate) struct UsersArgs {
    #[command(subcommand)]
    command: Option<UsersCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum UsersCommand {
    /// List the accounts (the default)
    #[command(visible_alias = "ls")]
    List,
    /// Show one account
    Show {
        /// Account name
        username: String,
    },
    /// Create an account, and print a one-time code with which its user sets a password
    #[command(visible_alias = "create")]
    Add {
        /// Account name
        username: String,
    },
    /// End the sessions of an account and block its logins; files and shares are kept
    Disable {
        /// Account name
        username: String,
    },
    /// Enable a disabled account
    Enable {
        /// Account name
        username: String,
    },
    /// Invalidate the password, and print a one-time code with which the user sets a new one
    Reset {
        /// Account name
        username: String,
    },
    /// Grant the admin role
    Promote {
        /// Account name
        username: String,
    },
    /// Revoke the admin role
    Demote {
        /// Account name
        username: String,
    },
    /// Delete an account; its files go to the --heir, or to your trash
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Account name
        username: String,
        /// User who receives the files, in a directory named after the deleted account
        #[arg(long, value_name = "USERNAME")]
        heir: Option<String>,
    },
}

pub(super) async fn run(args: UsersArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let set =
        |username: String, disabled: Option<bool>, admin: Option<bool>| SetUserRequest { username, disabled, admin };
    let set = match args.command {
        None | Some(UsersCommand::List) => return list(&directory, session).await,
        Some(UsersCommand::Show { username }) => {
            let user = directory.user(&username).await?;
            session.out.result(&user, |user| describe(std::slice::from_ref(user), true));
            return Ok(());
        }
        Some(UsersCommand::Add { username }) => {
            print_code(&directory.add_user(&username).await?, &directory, session).await;
            return Ok(());
        }
        Some(UsersCommand::Reset { username }) => {
            print_code(&directory.reset_user(&username).await?, &directory, session).await;
            return Ok(());
        }
        Some(UsersCommand::Remove { username, heir }) => {
            directory.remove_user(&RemoveUserRequest { username, heir }).await?;
            let message = "the account is being deleted; `ringmaster users` lists it until its files are transferred\n";
            session.out.success(&serde_json::json!({}), |_| message.to_owned());
            return Ok(());
        }
        Some(UsersCommand::Disable { username }) => set(username, Some(true), None),
        Some(UsersCommand::Enable { username }) => set(username, Some(false), None),
        Some(UsersCommand::Promote { username }) => set(username, None, Some(true)),
        Some(UsersCommand::Demote { username }) => set(username, None, Some(false)),
    };
    let user = directory.set_user(&set).await?;
    session.out.success(&user, |user| format!("{}{}\n", user.username, status_suffix(user)));
    Ok(())
}

async fn print_code(code: &OneTimeCodeResponse, directory: &DirectoryClient, session: &CliSession) {
    session.out.result(code, |code| format!("{}\n", code.code));
    if session.out.shows_progress() {
        let OneTimeCodeResponse { username, code, expires_at } = code;
        Output::note(format_args!(
            "Send this one-time code to {username}. It expires at {expires_at}.\n\
             To choose a password, they enter the code on the login page, or run:\n  {} login {} --code {code}",
            command_for_others(directory).await,
            quote(username)
        ));
    }
}

/// Returns `ringmaster --url` with this cluster's URL, for a user who has no login yet. If the URL cannot be fetched, a
/// placeholder is used: the caller's change has already succeeded and must not be reported as failed.
pub(super) async fn command_for_others(directory: &DirectoryClient) -> String {
    let url = directory.public_url().await;
    format!("ringmaster --url {}", url.map_or_else(|_| "URL".to_owned(), |url| url.origin().ascii_serialization()))
}

/// Describes an account's role and state, with a leading space. Empty for an ordinary account.
fn status_suffix(user: &UserInfo) -> String {
    let mut flags = Vec::new();
    if user.admin {
        flags.push("admin".to_owned());
    }
    match &user.heir {
        Some(heir) => flags.push(format!("being deleted, files go to {heir}")),
        None if user.disabled => flags.push("disabled".to_owned()),
        None => {}
    }
    if flags.is_empty() { String::new() } else { format!(" {}", flags.join(", ")) }
}

async fn list(directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let mut page = PageOptions::default();
    loop {
        let is_first = page.cursor.is_none();
        let users = directory.users(&page).await?;
        session.out.result(&users, |users| describe(&users.users, is_first));
        match users.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(users: &[UserInfo], is_first: bool) -> String {
    const RIGHT_ALIGNED: &[bool] = &[true, false, true, true, true, true];
    let mut table = if is_first {
        TextTable::with_titles(RIGHT_ALIGNED, &["ID", "NAME", "USED", "QUOTA", "FILES", "LIMIT", "CREATED"])
    } else {
        TextTable::new(RIGHT_ALIGNED)
    };
    let limit = |max: u64, render: fn(u64) -> String| if max == 0 { "none".to_owned() } else { render(max) };
    for user in users {
        let usage = &user.usage;
        table.row(vec![
            user.user_id.to_string(),
            user.username.clone(),
            human_size(usage.bytes),
            limit(usage.max_bytes, human_size),
            usage.files.to_string(),
            limit(usage.max_files, |max| max.to_string()),
            user.created_at.clone(),
            status_suffix(user).trim_start().to_owned(),
        ]);
    }
    table.render()
}
