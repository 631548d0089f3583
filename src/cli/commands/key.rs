use std::time::Duration;

use super::link;
use crate::error::{CliError, if_not_found};
use crate::output::Output;
use crate::remote::Remote;
use crate::session::{Session, parse_duration};
use crate::table::Table;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::keys::{KeyInfo, Keys, MakeKey};
use ringmaster_protocol::links::LinkInfo;
use ringmaster_protocol::sharing::SharePermission;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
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
        bound_to: Option<Remote>,
        /// Allow only reading
        #[arg(long)]
        read_only: bool,
        /// How long the key is valid; by default, until it is revoked
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        ttl: Option<Duration>,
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

pub(super) async fn run(command: Command, session: &Session) -> Result<(), CliError> {
    let node = session.directory()?;
    match command {
        Command::Make { name, bound_to, read_only, ttl } => {
            let FileName { file_id, path, owner } = bound_to.map(|entry| entry.name()).unwrap_or_default();
            let permission = if read_only { SharePermission::Read } else { SharePermission::Write };
            let expires_at = ttl.map(link::end_of);
            let made = node
                .make_key(&MakeKey {
                    name,
                    file_id,
                    path,
                    owner,
                    permission,
                    expires_at,
                    password: None,
                    downloads: None,
                })
                .await?;
            session
                .out
                .answer(&made, |made| format!("access key: {}\nsecret key: {}\n", made.access_key, made.secret_key));
            // The key exists by now, so a node that cannot name its endpoint is no error.
            if session.out.shows_progress()
                && let Ok(endpoints) = node.endpoints().await
            {
                Output::note(match endpoints.s3_url {
                    Some(url) => format!("S3 endpoint: {url}\nS3 region: {}", endpoints.s3_region),
                    None => "S3 is not enabled on this node (`s3.listen`).".to_owned(),
                });
                Output::note("Save the secret key now: it is not shown again.");
            }
        }
        Command::Ls => {
            let keys = node.keys().await?;
            let has_writers = keys.keys.iter().any(|key| key.permission == SharePermission::Write);
            let links = if has_writers && !session.out.json { link::list(&node, None).await? } else { Vec::new() };
            session.out.answer(&keys, |keys| describe(keys, &links));
        }
        Command::Revoke { access_key } => {
            node.revoke_key(&access_key).await.map_err(if_not_found("`ringmaster key ls` lists your access keys"))?;
            session.out.answer(&serde_json::json!({}), |_| String::new());
        }
    }
    Ok(())
}

fn may(key: &KeyInfo, links: &[LinkInfo]) -> String {
    if let Some(link) = links.iter().find(|link| link.access_key == key.access_key && link.uploads.is_some()) {
        return link::access(link);
    }
    let mut may = if key.permission == SharePermission::Write { "write" } else { "read" }.to_owned();
    if key.password {
        may.push_str(", with a password");
    }
    if let Some(most) = key.downloads {
        may.push_str(&format!(", {} of {most} downloads", key.downloaded));
    }
    may
}

fn describe(keys: &Keys, links: &[LinkInfo]) -> String {
    let mut table = Table::with_titles(&[], &["ACCESS KEY", "NAME", "ACCESS", "SCOPE", "LAST USED", "EXPIRES"]);
    for key in &keys.keys {
        let place = match (&key.path, key.file_id) {
            (Some(path), _) => key.owner.as_ref().map_or_else(|| path.clone(), |owner| format!("{owner}:{path}")),
            (None, Some(_)) => "(inaccessible)".to_owned(),
            (None, None) => "all files".to_owned(),
        };
        table.row(vec![
            key.access_key.clone(),
            key.name.clone(),
            may(key, links),
            place,
            key.seen_at.as_ref().map_or("never", |seen| seen.split('T').next().unwrap_or(seen)).to_owned(),
            key.expires_at.clone().unwrap_or_default(),
        ]);
    }
    table.render()
}
