use std::path::PathBuf;
use std::time::Duration;

use super::link;
use crate::error::{CliError, if_not_found};
use crate::output::Output;
use crate::password::{read_secret_file, warn_about_short_secret};
use crate::remote::RemoteArg;
use crate::session::{CliSession, parse_duration};
use crate::table::TextTable;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::keys::{CreateKeyRequest, KeyDetails, KeyList, KeyRequest};
use ringmaster_protocol::links::LinkInfo;
use ringmaster_protocol::sharing::SharePermission;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum KeyCommand {
    /// Create an access key and print it; the secret key is shown only once
    ///
    /// The key works with S3, and with WebDAV and the HTTP API as username (access key) and password (secret key). It
    /// cannot share files, empty the trash or change your account.
    #[command(visible_aliases = ["create", "add"])]
    Make {
        /// A label for the key, shown by `key list`
        name: String,
        /// Limit the key to this file or directory; by default it can access everything that you can
        #[arg(value_name = "REMOTE")]
        bound_to: Option<RemoteArg>,
        /// Allow only reading
        #[arg(long)]
        read_only: bool,
        /// How long the key is valid; by default, until it is revoked
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        ttl: Option<Duration>,
        /// Also allow changing bucket settings, publishing, deleting versions and bypassing governance
        #[arg(long, conflicts_with = "read_only")]
        manage: bool,
        /// Import this access key from another store instead of generating one; it works only with S3
        #[arg(long, value_name = "ID", requires = "secret_key_file")]
        access_key: Option<String>,
        /// The file that contains the secret of the imported key
        #[arg(long, value_name = "FILE", requires = "access_key")]
        secret_key_file: Option<PathBuf>,
    },
    /// List your access keys and public links
    #[command(visible_alias = "list")]
    Ls,
    /// Revoke an access key, with immediate effect
    #[command(visible_aliases = ["rm", "remove", "delete"])]
    Revoke {
        /// The access key, as shown by `key list`
        access_key: String,
    },
}

pub(super) async fn run(command: KeyCommand, session: &CliSession) -> Result<(), CliError> {
    let node = session.directory()?;
    match command {
        KeyCommand::Make { name, bound_to, read_only, ttl, manage, access_key, secret_key_file } => {
            let FileSelector { file_id, path, owner } = bound_to.map(|entry| entry.name()).unwrap_or_default();
            let permission = if read_only { SharePermission::Read } else { SharePermission::Write };
            let expires_at = ttl.map(link::expiry_after);
            let key = CreateKeyRequest {
                name,
                file_id,
                path,
                owner,
                permission,
                expires_at,
                password: None,
                downloads: None,
            };
            let mut request = KeyRequest::from(key);
            (request.manage, request.access_key) = (manage, access_key);
            request.secret_key = secret_key_file.as_deref().map(read_secret_file).transpose()?;
            let created = node.create_key(&request).await?;
            request.secret_key.as_deref().into_iter().for_each(warn_about_short_secret);
            let is_generated = request.secret_key.is_none();
            session.out.result(&created, |created| {
                let secret = if is_generated { format!("secret key: {}\n", created.secret_key) } else { String::new() };
                format!("access key: {}\n{secret}", created.access_key)
            });
            // The key has already been created, so failing to fetch the endpoint is not an error.
            if session.out.shows_progress()
                && let Ok(endpoints) = node.endpoints().await
            {
                Output::note(match endpoints.s3_url {
                    Some(url) => format!("S3 endpoint: {url}\nS3 region: {}", endpoints.s3_region),
                    None => "S3 is not enabled on this node (`s3.listen`).".to_owned(),
                });
                if is_generated {
                    Output::note("Save the secret key now: it is not shown again.");
                }
            }
        }
        KeyCommand::Ls => {
            let keys = node.list_keys().await?;
            let has_writers = keys.keys.iter().any(|details| details.key.permission == SharePermission::Write);
            let links = if has_writers && !session.out.json { link::list(&node, None).await? } else { Vec::new() };
            session.out.result(&keys, |keys| describe(keys, &links));
        }
        KeyCommand::Revoke { access_key } => {
            node.revoke_key(&access_key).await.map_err(if_not_found("`ringmaster key ls` lists your access keys"))?;
            session.out.result(&serde_json::json!({}), |_| String::new());
        }
    }
    Ok(())
}

fn access(KeyDetails { key, manage, .. }: &KeyDetails, links: &[LinkInfo]) -> String {
    if let Some(link) = links.iter().find(|link| link.access_key == key.access_key && link.uploads.is_some()) {
        return link::access(link);
    }
    let mut access = if key.permission == SharePermission::Write { "write" } else { "read" }.to_owned();
    if *manage {
        access.push_str(", manage");
    }
    if key.password {
        access.push_str(", with a password");
    }
    if let Some(limit) = key.downloads {
        access.push_str(&format!(", {} of {limit} downloads", key.downloaded));
    }
    access
}

fn describe(keys: &KeyList, links: &[LinkInfo]) -> String {
    let mut table = TextTable::with_titles(&[], &["ACCESS KEY", "NAME", "ACCESS", "SCOPE", "LAST USED", "EXPIRES"]);
    for details in &keys.keys {
        let key = &details.key;
        let scope = match (&key.path, key.file_id) {
            (Some(path), _) => key.owner.as_ref().map_or_else(|| path.clone(), |owner| format!("{owner}:{path}")),
            (None, Some(_)) => "(inaccessible)".to_owned(),
            (None, None) => "all files".to_owned(),
        };
        table.row(vec![
            key.access_key.clone(),
            key.name.clone(),
            access(details, links),
            scope,
            key.seen_at.as_ref().map_or("never", |seen| seen.split('T').next().unwrap_or(seen)).to_owned(),
            key.expires_at.clone().unwrap_or_default(),
        ]);
    }
    table.render()
}
