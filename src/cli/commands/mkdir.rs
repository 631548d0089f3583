use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use ringmaster_protocol::api::Mkdir;

/// Create directories, including missing parents
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directories to create
    #[arg(required = true, value_name = "REMOTE")]
    directories: Vec<Remote>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let client = session.directory()?;
    for remote in &args.directories {
        let Remote::Place { place, .. } = remote else {
            return Err(CliError::usage(format!("{remote}: a new directory needs a path, not an ID")));
        };
        let mkdir = Mkdir { path: place.path.to_string(), owner: place.owner.clone() };
        let stat = client.mkdir(&mkdir).await.map_err(|error| CliError::from(error).about(remote))?;
        session.out.answer(&stat, |_| String::new());
    }
    Ok(())
}
