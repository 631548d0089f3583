use std::time::Duration;

use serde_json::json;
use url::Url;

use crate::error::{CliError, if_not_found};
use crate::output::Output;
use crate::password::new_password;
use crate::remote::RemoteArg;
use crate::session::{CliSession, parse_duration};
use crate::table::{TextTable, human_size};
use ringmaster_client::DirectoryClient;
use ringmaster_config::parse_size;
use ringmaster_domain::WallTime;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{FileSelector, format_time};
use ringmaster_protocol::keys::{CreateKeyRequest, decode_link};
use ringmaster_protocol::links::{CreateUploadLinkRequest, LinkInfo};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sharing::SharePermission;

/// The limit for the name of an access key, in bytes.
const MAX_NAME_BYTES: usize = 64;
const USAGE_HINT: &str = "use `ringmaster link REMOTE`, `ringmaster link --list` or `ringmaster link --revoke URL`";

/// Create, list or revoke public links
///
/// `ringmaster link REMOTE` prints a URL with which anyone can view and download a file or a directory, without an
/// account. With --upload-only, visitors can instead add files to a directory, and cannot see its contents.
///
/// `link create REMOTE`, `link list REMOTE` and `link revoke URL|ID` work too. A single argument is always a path.
#[derive(Debug, clap::Args)]
#[command(override_usage = "ringmaster link [OPTIONS] <REMOTE>
       ringmaster link --list [REMOTE]
       ringmaster link --revoke <URL|ID>")]
pub(crate) struct LinkArgs {
    /// File or directory to link to
    // If `operand` follows, this argument is a verb such as `create`. The verbs are not clap subcommands, because a
    // path named `list` would then be parsed as one.
    #[arg(value_name = "REMOTE", required_unless_present_any = ["list", "revoke"])]
    first: Option<String>,
    /// The argument of a verb
    #[arg(hide = true, conflicts_with = "list")]
    operand: Option<String>,
    /// List your links; with REMOTE, those to it or to a directory above it
    #[arg(long)]
    list: bool,
    /// Revoke the link with this URL, or with this ID from --list
    #[arg(long, value_name = "URL|ID", value_parser = parse_id, conflicts_with_all = ["first", "list"])]
    revoke: Option<String>,
    #[command(flatten)]
    options: LinkCreateArgs,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
struct LinkCreateArgs {
    /// How long the link is valid; by default, until it is revoked
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    ttl: Option<Duration>,
    /// Require a password; without a value, you are prompted for it
    #[arg(long, value_name = "PASSWORD", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    password: Option<String>,
    /// Maximum number of downloads; a visitor who returns within an hour is counted once
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    downloads: Option<u32>,
    /// Let visitors upload files to the directory, but not list or download anything
    #[arg(long, conflicts_with = "downloads")]
    upload_only: bool,
    /// Maximum number of uploaded files; 1,000 by default
    #[arg(long, value_name = "NUMBER", requires = "upload_only", conflicts_with = "downloads")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    max_files: Option<u32>,
    /// Maximum total size of the uploaded files; 10GB by default
    #[arg(long, value_name = "SIZE", requires = "upload_only", conflicts_with = "downloads", value_parser = parse_size)]
    max_size: Option<u64>,
}

enum LinkAction {
    Create(RemoteArg),
    List(Option<RemoteArg>),
    Revoke(String),
}

impl LinkArgs {
    fn action(&self) -> Result<LinkAction, CliError> {
        let action = match (&self.revoke, self.first.as_deref(), self.operand.as_deref()) {
            (Some(id), ..) => LinkAction::Revoke(id.clone()),
            (None, None, _) => LinkAction::List(None),
            (None, Some(path), None) if self.list => LinkAction::List(Some(RemoteArg::argument(path)?)),
            (None, Some(path), None) | (None, Some("create" | "add" | "make"), Some(path)) => {
                return RemoteArg::argument(path).map(LinkAction::Create);
            }
            (None, Some("list" | "ls" | "show"), Some(path)) => LinkAction::List(Some(RemoteArg::argument(path)?)),
            (None, Some("revoke" | "rm" | "remove" | "delete"), Some(link)) => {
                LinkAction::Revoke(parse_id(link).map_err(CliError::usage)?)
            }
            (None, Some(_), Some(extra)) => {
                return Err(CliError::usage(format!("unexpected argument {extra:?}")).hint(USAGE_HINT));
            }
        };
        if self.options != LinkCreateArgs::default() {
            return Err(CliError::usage("these options apply only to creating a link").hint(USAGE_HINT));
        }
        Ok(action)
    }
}

pub(super) async fn run(args: LinkArgs, session: &CliSession) -> Result<(), CliError> {
    let action = args.action()?;
    let directory = session.directory()?;
    match action {
        LinkAction::Create(file) => {
            let is_bare_word = args.operand.is_none() && args.first.is_some_and(|word| !word.contains(['/', ':']));
            let created = create(&directory, &file, args.options, session).await;
            created.map_err(
                |error| if is_bare_word && error.is(Code::NotFound) { error.hint(USAGE_HINT) } else { error },
            )?;
        }
        LinkAction::List(file) => {
            let links =
                directory.links(file.as_ref().map(RemoteArg::name).as_ref()).await.map_err(|error| match &file {
                    Some(file) => CliError::from(error).about(file),
                    None => error.into(),
                })?;
            let base = directory.public_url().await?;
            session.out.result(&links, |links| describe(&links.links, &base));
        }
        LinkAction::Revoke(id) => {
            directory.revoke_key(&id).await.map_err(if_not_found("`ringmaster link --list` lists your links"))?;
            session.out.result(&json!({}), |_| String::new());
        }
    }
    Ok(())
}

async fn create(
    directory: &DirectoryClient,
    file: &RemoteArg,
    options: LinkCreateArgs,
    session: &CliSession,
) -> Result<(), CliError> {
    let mut name = format!("{}link to {file}", if options.upload_only { "upload " } else { "" });
    name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
    let password = match options.password {
        Some(value) if value.is_empty() => Some(new_password("Link password").await?),
        given => given,
    };
    let expires_at = options.ttl.map(expiry_after);
    let created = if options.upload_only {
        let mut request = CreateUploadLinkRequest::new(name, file.name());
        (request.expires_at, request.password) = (expires_at, password);
        (request.max_files, request.max_bytes) = (options.max_files, options.max_size);
        directory.make_upload_link(&request).await
    } else {
        let FileSelector { file_id, path, owner } = file.name();
        let (permission, downloads) = (SharePermission::Read, options.downloads);
        directory
            .make_key(&CreateKeyRequest { name, file_id, path, owner, permission, expires_at, password, downloads })
            .await
    };
    let created = created.map_err(|error| CliError::from(error).about(file))?;
    let Some(link) = &created.link else {
        return Err(CliError::refused("the server created an access key but no link: it may run an older release"));
    };
    let url = directory.public_url().await?.join(link).map_err(|error| CliError::usage(error.to_string()))?;
    session.out.result(&json!({"url": url.as_str(), "expires_at": created.expires_at}), |_| format!("{url}\n"));
    Ok(())
}

/// The expiry time of a link or an access key that is created now, in RFC 3339.
pub(super) fn expiry_after(ttl: Duration) -> String {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    format_time(WallTime(SharedClock::system().wall_ms().saturating_add(ttl_ms)))
}

/// The access key of a link, from its URL or as given.
fn parse_id(text: &str) -> Result<String, String> {
    let id = match text.split_once("/link/") {
        Some((_, rest)) => rest.split(['/', '?', '#']).next().and_then(decode_link).map(|(key, _)| key.to_string()),
        None => {
            Some(text.to_owned()).filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        }
    };
    id.ok_or_else(|| "expected the URL of a link, or an ID from `ringmaster link --list`".to_owned())
}

/// Lists links to supplement another listing. A node of an older release lacks the route, which yields an empty list
/// and at most a note.
pub(super) async fn list(directory: &DirectoryClient, file: Option<&FileSelector>) -> Result<Vec<LinkInfo>, CliError> {
    match directory.links(file).await {
        Ok(links) => Ok(links.links),
        Err(error) if error.code() == Some(Code::NotFound) => {
            if file.is_some() {
                Output::note("note: this node cannot list public links: see `ringmaster key list`");
            }
            Ok(Vec::new())
        }
        Err(error) => Err(error.into()),
    }
}

/// Describes the link's permission and the usage of each limit.
pub(super) fn access(link: &LinkInfo) -> String {
    let text = match (&link.uploads, link.downloads) {
        (Some(uploads), _) => {
            let (bytes, max_bytes) = (human_size(uploads.bytes), human_size(uploads.max_bytes));
            format!("upload only, {} of {} files, {bytes} of {max_bytes}", uploads.files, uploads.max_files)
        }
        (None, Some(limit)) => format!("read, {} of {limit} downloads", link.downloaded),
        (None, None) => "read".to_owned(),
    };
    if link.password { text + ", with a password" } else { text }
}

pub(super) fn url(link: &LinkInfo, base: &Url) -> String {
    link.link.as_ref().and_then(|path| base.join(path).ok()).map_or_else(|| "-".to_owned(), String::from)
}

fn describe(links: &[LinkInfo], base: &Url) -> String {
    let mut table = TextTable::with_titles(&[], &["ID", "PATH", "ACCESS", "EXPIRES", "URL"]);
    for link in links {
        table.row(vec![
            link.access_key.clone(),
            link.path.clone().unwrap_or_else(|| "(inaccessible)".to_owned()),
            access(link),
            link.expires_at.clone().unwrap_or_else(|| "never".to_owned()),
            url(link, base),
        ]);
    }
    table.render()
}
