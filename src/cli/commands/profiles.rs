use serde::Serialize;
use url::Url;

use crate::credentials::{CredentialsFile, SavedLogin};
use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_client::KnownCluster;

/// List the logins saved on this machine
///
/// A named login is a profile. `ringmaster --profile NAME …` or RINGMASTER_PROFILE selects its user and nodes, and
/// overrides RINGMASTER_URL and RINGMASTER_TOKEN. Create one with `ringmaster --profile NAME --url URL login USERNAME`,
/// and delete it with `ringmaster --profile NAME logout`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProfilesArgs {
    #[command(subcommand)]
    _list: Option<super::ls::ListOnlyCommand>,
}

/// A login without its token.
#[derive(Serialize)]
struct ProfileSummary<'a> {
    profile: Option<&'a str>,
    username: &'a str,
    urls: &'a [Url],
    expires_at: &'a str,
    cluster_id: Option<&'a str>,
    members: Vec<&'a Url>,
}

pub(super) fn run(_: &ProfilesArgs, session: &CliSession) -> Result<(), CliError> {
    let logins = CredentialsFile::for_user()?.all()?;
    let summaries: Vec<ProfileSummary<'_>> = logins.iter().map(summarize).collect();
    session.out.result(&summaries, |summaries| {
        if summaries.is_empty() {
            return "no saved logins: log in with `ringmaster login USERNAME`\n".to_owned();
        }
        let mut table = TextTable::with_titles(&[], &["PROFILE", "USER", "EXPIRES", "NODES"]);
        for login in summaries {
            let others = login.members.iter().copied().filter(|url| !login.urls.contains(url));
            let urls: Vec<&str> =
                login.urls.iter().chain(others).map(|url| url.as_str().trim_end_matches('/')).collect();
            let profile = login.profile.unwrap_or("-").to_owned();
            table.row(vec![profile, login.username.to_owned(), login.expires_at.to_owned(), urls.join(",")]);
        }
        table.render()
    });
    Ok(())
}

fn summarize(login: &SavedLogin) -> ProfileSummary<'_> {
    ProfileSummary {
        profile: login.profile.as_deref(),
        username: &login.username,
        urls: &login.urls,
        expires_at: &login.expires_at,
        cluster_id: login.cluster.as_ref().map(KnownCluster::id),
        members: login.cluster.iter().flat_map(KnownCluster::members).collect(),
    }
}
