use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_protocol::properties::{PropertiesResponse, PropertyInfo, SetPropertiesRequest};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum PropCommand {
    /// List the properties of a file or a directory, or print one value
    #[command(visible_aliases = ["show", "list", "ls"])]
    Get {
        /// File or directory
        #[arg(value_name = "REMOTE")]
        file: RemoteArg,
        /// Property to print
        name: Option<String>,
    },
    /// Set a property
    ///
    /// A file or directory can have 64 properties with 64 KiB in total. They are preserved by moves, copies, new
    /// versions and the trash.
    Set {
        /// File or directory
        #[arg(value_name = "REMOTE")]
        file: RemoteArg,
        /// Property name
        name: String,
        /// Property value
        value: String,
        /// Token of the lock on the file, as printed by `lock`
        #[arg(long, value_name = "TOKEN")]
        lock_token: Option<String>,
    },
    /// Remove properties; missing ones are ignored
    #[command(visible_aliases = ["remove", "delete"])]
    Rm {
        /// File or directory
        #[arg(value_name = "REMOTE")]
        file: RemoteArg,
        /// Properties to remove
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Token of the lock on the file, as printed by `lock`
        #[arg(long, value_name = "TOKEN")]
        lock_token: Option<String>,
    },
}

pub(super) async fn run(command: PropCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        PropCommand::Get { file, name } => {
            let response = directory.properties(&file.name()).await;
            let mut response = response.map_err(|error| CliError::from(error).about(&file))?;
            let Some(name) = name else {
                session.out.result(&response, list);
                return Ok(());
            };
            response.properties.retain(|property| property.name == name);
            match response.properties.pop() {
                Some(property) => session.out.result(&property, |property| format!("{}\n", property.value)),
                None => {
                    return Err(CliError::refused(format!("{file} has no property {name:?}"))
                        .hint("`ringmaster prop list REMOTE` lists its properties"));
                }
            }
            Ok(())
        }
        PropCommand::Set { file, name, value, lock_token } => {
            let set = vec![PropertyInfo { name, value }];
            let change = SetPropertiesRequest { file: file.name(), set, lock_token, ..SetPropertiesRequest::default() };
            directory.set_properties(&change, None).await.map_err(|error| CliError::from(error).about(&file))
        }
        PropCommand::Rm { file, names, lock_token } => {
            let change = SetPropertiesRequest {
                file: file.name(),
                remove: names,
                lock_token,
                ..SetPropertiesRequest::default()
            };
            directory.set_properties(&change, None).await.map_err(|error| CliError::from(error).about(&file))
        }
    }
}

/// Escapes multi-line values to fit on one line. `get REMOTE NAME` prints a value verbatim.
fn list(response: &PropertiesResponse) -> String {
    let mut table = TextTable::new(&[]);
    for property in &response.properties {
        table.row(vec![property.name.clone(), property.value.escape_debug().to_string()]);
    }
    table.render()
}
