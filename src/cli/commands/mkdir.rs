use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_protocol::api::MkdirRequest;

/// Create directories, including missing parents
#[derive(Debug, clap::Args)]
pub(crate) struct MkdirArgs {
    /// Directories to create
    #[arg(required = true, value_name = "REMOTE")]
    directories: Vec<RemoteArg>,
}

pub(super) async fn run(args: MkdirArgs, session: &CliSession) -> Result<(), CliError> {
    let client = session.directory()?;
    for remote in &args.directories {
        let RemoteArg::Path { place, .. } = remote else {
            return Err(CliError::usage(format!("{remote}: a new directory needs a path, not an ID")));
        };
        let mkdir = MkdirRequest { path: place.path.to_string(), owner: place.owner.clone() };
        let stat = client.mkdir(&mkdir).await.map_err(|error| CliError::from(error).about(remote))?;
        session.out.result(&stat, |_| String::new());
    }
    Ok(())
}
