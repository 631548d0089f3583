use serde::Serialize;

use crate::error::CliError;
use crate::session::Session;
use ringmaster_protocol::api::FileName;

/// Print the name of the logged-in user
///
/// This contacts the cluster, so it fails if the session has expired.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {}

#[derive(Serialize)]
struct Caller {
    username: String,
    user_id: u64,
}

pub(super) async fn run(_: Args, session: &Session) -> Result<(), CliError> {
    // A path without an owner is in the caller's own tree.
    let root = FileName { path: Some("/".to_owned()), ..FileName::default() };
    let stat = session.directory()?.stat(&root).await?;
    let caller = Caller { username: stat.owner, user_id: stat.owner_id };
    session.out.answer(&caller, |caller| format!("{}\n", caller.username));
    Ok(())
}
