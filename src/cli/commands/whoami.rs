use serde::Serialize;

use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_protocol::api::FileSelector;

/// Print the name of the logged-in user
///
/// This contacts the cluster, so it fails if the session has expired.
#[derive(Debug, clap::Args)]
pub(crate) struct WhoamiArgs {}

#[derive(Serialize)]
struct WhoamiOutput {
    username: String,
    user_id: u64,
}

pub(super) async fn run(_: WhoamiArgs, session: &CliSession) -> Result<(), CliError> {
    // A path without an owner is in the caller's own tree.
    let root = FileSelector { path: Some("/".to_owned()), ..FileSelector::default() };
    let stat = session.directory()?.stat(&root).await?;
    let caller = WhoamiOutput { username: stat.owner, user_id: stat.owner_id };
    session.out.result(&caller, |caller| format!("{}\n", caller.username));
    Ok(())
}
