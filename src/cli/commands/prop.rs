use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use crate::table::Table;
use ringmaster_protocol::properties::{Properties, Property, SetProperties};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the properties of a file or a directory, or print one value
    #[command(visible_aliases = ["show", "list", "ls"])]
    Get {
        /// File or directory
        #[arg(value_name = "REMOTE")]
        file: Remote,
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
        file: Remote,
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
        file: Remote,
        /// Properties to remove
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Token of the lock on the file, as printed by `lock`
        #[arg(long, value_name = "TOKEN")]
        lock_token: Option<String>,
    },
}

pub(super) async fn run(command: Command, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        Command::Get { file, name } => {
            let found = directory.properties(&file.name()).await;
            let mut found = found.map_err(|error| CliError::from(error).about(&file))?;
            let Some(name) = name else {
                session.out.answer(&found, list);
                return Ok(());
            };
            found.properties.retain(|property| property.name == name);
            match found.properties.pop() {
                Some(property) => session.out.answer(&property, |property| format!("{}\n", property.value)),
                None => {
                    return Err(CliError::refused(format!("{file} has no property {name:?}"))
                        .hint("`ringmaster prop list REMOTE` lists its properties"));
                }
            }
            Ok(())
        }
        Command::Set { file, name, value, lock_token } => {
            let set = vec![Property { name, value }];
            let change = SetProperties { file: file.name(), set, lock_token, ..SetProperties::default() };
            directory.set_properties(&change, None).await.map_err(|error| CliError::from(error).about(&file))
        }
        Command::Rm { file, names, lock_token } => {
            let change = SetProperties { file: file.name(), remove: names, lock_token, ..SetProperties::default() };
            directory.set_properties(&change, None).await.map_err(|error| CliError::from(error).about(&file))
        }
    }
}

/// Escapes multi-line values to fit on one line. `get REMOTE NAME` prints a value verbatim.
fn list(found: &Properties) -> String {
    let mut table = Table::new(&[]);
    for property in &found.properties {
        table.row(vec![property.name.clone(), property.value.escape_debug().to_string()]);
    }
    table.render()
}
