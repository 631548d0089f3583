//! Creates the admin's key and buckets from environment variables at the first start of `serve`, so that a container
//! needs no script.

use std::ffi::OsString;
use std::path::Path;

use crate::error::CliError;
use crate::password::{read_secret_file, warn_about_short_secret};
use ringmaster_client::{ClientError, DirectoryClient};
use ringmaster_config::BucketRetention;
use ringmaster_directory::service::accounts::{ImportedKey, check_password};
use ringmaster_protocol::api::MkdirRequest;
use ringmaster_protocol::keys::{CreateKeyRequest, KeyRequest};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::retention::SetRetentionRequest;
use ringmaster_protocol::sharing::SharePermission;

pub(super) const ADMIN: &str = "admin";
const PASSWORD: &str = "RINGMASTER_ADMIN_PASSWORD";
const ACCESS_KEY: &str = "RINGMASTER_S3_ACCESS_KEY";
const SECRET_KEY: &str = "RINGMASTER_S3_SECRET_KEY";
const BUCKETS: &str = "RINGMASTER_S3_BUCKETS";
const MAX_BUCKETS: usize = 100;

/// The admin's password, access key and buckets. Each is optional.
#[derive(Default)]
pub(super) struct FirstStartSetup {
    pub(super) password: Option<String>,
    /// The access key and its secret.
    key: Option<(String, String)>,
    buckets: Vec<String>,
}

impl FirstStartSetup {
    /// # Errors
    /// When the server would refuse one of the values.
    pub(super) fn from_environment() -> Result<Self, CliError> {
        Self::read(&|name| std::env::var_os(name))
    }

    fn read(environment: &dyn Fn(&str) -> Option<OsString>) -> Result<Self, CliError> {
        let password = secret(environment, PASSWORD)?;
        if let Some(password) = &password {
            check_password(password, ADMIN)
                .map_err(|error| CliError::usage(format!("{PASSWORD}: {}", error.detail)))?;
        }
        let key = match (secret(environment, ACCESS_KEY)?, secret(environment, SECRET_KEY)?) {
            (Some(id), Some(secret)) => {
                let checked = ImportedKey::new(id.clone(), &secret);
                checked.map_err(|error| CliError::usage(format!("{ACCESS_KEY} or {SECRET_KEY}: {}", error.detail)))?;
                Some((id, secret))
            }
            (None, None) => None,
            _ => return Err(CliError::usage(format!("set both {ACCESS_KEY} and {SECRET_KEY}, or neither"))),
        };
        let list = text(environment, BUCKETS)?.unwrap_or_default();
        let buckets: Vec<String> = list.split([',', ' ']).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        if buckets.len() > MAX_BUCKETS || !buckets.iter().all(|name| is_bucket_name(name)) {
            return Err(CliError::usage(format!(
                "{BUCKETS} must list at most {MAX_BUCKETS} names, separated by commas, each with 3 to 63 lower-case \
                 letters, digits, dots and dashes"
            )));
        }
        Ok(Self { password, key, buckets })
    }

    /// Creates the buckets and then the key, so a client whose key works finds its buckets. Repeating it changes
    /// nothing.
    pub(super) async fn apply(
        &self,
        directory: DirectoryClient,
        password: &str,
        retention: BucketRetention,
    ) -> Result<(), CliError> {
        if self.key.is_none() && self.buckets.is_empty() {
            return Ok(());
        }
        let applied = async {
            let token = directory.login(ADMIN, password).await?.token;
            let directory = directory.with_token(Some(token))?;
            let created = self.create(&directory, retention).await;
            // If the logout fails, the session just expires.
            drop(directory.logout().await);
            created
        };
        applied.await.map_err(|error| {
            CliError::from(error)
                .about("cannot create the S3 key and buckets given in the environment")
                .hint("create them with `ringmaster mkdir` and `ringmaster key make --manage --access-key ID`")
        })
    }

    async fn create(&self, directory: &DirectoryClient, retention: BucketRetention) -> Result<(), ClientError> {
        for name in &self.buckets {
            let path = format!("/{name}");
            ignore_existing(directory.mkdir(&MkdirRequest { path: path.clone(), owner: None }).await)?;
            // Use the same retention as for a bucket that is created through S3.
            if retention == BucketRetention::None {
                let (versions_keep, versions_ms, trash_ms) = (Some(0), None, Some(0));
                let path = Some(path);
                let no_retention =
                    SetRetentionRequest { file_id: None, path, owner: None, versions_keep, versions_ms, trash_ms };
                directory.set_retention(&no_retention).await?;
            }
        }
        let Some((id, secret)) = self.key.clone() else { return Ok(()) };
        warn_about_short_secret(&secret);
        let mut request = KeyRequest::from(CreateKeyRequest {
            name: "from the environment".to_owned(),
            file_id: None,
            path: None,
            owner: None,
            permission: SharePermission::Write,
            expires_at: None,
            password: None,
            downloads: None,
        });
        (request.manage, request.access_key, request.secret_key) = (true, Some(id), Some(secret));
        ignore_existing(directory.create_key(&request).await)
    }
}

fn ignore_existing<T>(created: Result<T, ClientError>) -> Result<(), ClientError> {
    created.map(drop).or_else(|error| if error.code() == Some(Code::AlreadyExists) { Ok(()) } else { Err(error) })
}

/// Reads a variable. An empty value counts as unset, because Docker Compose files pass unset variables on as empty
/// ones.
fn text(environment: &dyn Fn(&str) -> Option<OsString>, name: &str) -> Result<Option<String>, CliError> {
    let value = environment(name).filter(|value| !value.is_empty()).map(OsString::into_string);
    value.transpose().map_err(|_| CliError::usage(format!("{name} is not valid UTF-8")))
}

/// The value of `name`, or the content of the file that `name_FILE` names.
fn secret(environment: &dyn Fn(&str) -> Option<OsString>, name: &str) -> Result<Option<String>, CliError> {
    match (text(environment, name)?, text(environment, &format!("{name}_FILE"))?) {
        (Some(_), Some(_)) => Err(CliError::usage(format!("both {name} and {name}_FILE are set: remove one"))),
        (None, Some(file)) => read_secret_file(Path::new(&file)).map(Some),
        (value, None) => Ok(value),
    }
}

fn is_bucket_name(name: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    (3..=63).contains(&name.len())
        && name.chars().all(|letter| is_plain(letter) || matches!(letter, '.' | '-'))
        && name.starts_with(is_plain)
        && name.ends_with(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<FirstStartSetup, CliError> {
        FirstStartSetup::read(&|name| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| value.into()))
    }

    #[test]
    fn secrets_come_from_variables_or_files() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "minio secret\n").expect("written");
        let path = file.path().to_str().expect("UTF-8");
        let variables =
            [(ACCESS_KEY, "minio"), ("RINGMASTER_S3_SECRET_KEY_FILE", path), (BUCKETS, "one, two"), (PASSWORD, "")];
        let first = read(&variables).expect("they are valid");
        assert_eq!(first.key, Some(("minio".to_owned(), "minio secret".to_owned())));
        assert_eq!((first.password, first.buckets), (None, vec!["one".to_owned(), "two".to_owned()]));
    }

    #[test]
    fn rejects_values_that_the_server_would_refuse() {
        for variables in [
            &[(PASSWORD, "password")][..],
            &[(PASSWORD, "correct horse"), ("RINGMASTER_ADMIN_PASSWORD_FILE", "/no/such/file")],
            &[("RINGMASTER_ADMIN_PASSWORD_FILE", "/no/such/file")],
            &[(ACCESS_KEY, "minio")],
            &[(ACCESS_KEY, "minio"), (SECRET_KEY, "short")],
            &[(ACCESS_KEY, "a/b"), (SECRET_KEY, "long enough")],
            &[(BUCKETS, "photos,a/b/c")],
        ] {
            assert!(read(variables).is_err(), "{variables:?}");
        }
    }
}
