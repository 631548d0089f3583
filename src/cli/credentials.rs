//! The tokens that `login` saved: one file, readable by its owner alone, with one entry a cluster.

use std::fs;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use url::Url;

use super::destination::{self, Named, Standing};
use super::error::CliError;
use super::replacement::{Access, Replacement, sync_folder};
use ringmaster_platform::local;

/// Which clusters the user is logged in to, and as whom.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved(Vec<Login>);

/// One login.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Login {
    /// What the user calls it. One with a name counts only where that is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) profile: Option<String>,
    /// The nodes that were given at the login. Its token goes to no others.
    pub(super) urls: Vec<Url>,
    pub(super) username: String,
    pub(super) token: String,
    pub(super) expires_at: String,
    /// The authority that its nodes' certificates are of, where this machine does not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ca_file: Option<PathBuf>,
}

impl Login {
    /// Whether its token may go to all of these nodes.
    pub(super) fn is_for(&self, urls: &[Url]) -> bool {
        urls.iter().all(|url| self.urls.contains(url))
    }

    /// Whether another one takes its place: that of the same name, or of the same nodes where there is none.
    fn is_replaced_by(&self, other: &Self) -> bool {
        self.profile == other.profile
            && (self.profile.is_some() || (self.is_for(&other.urls) && other.is_for(&self.urls)))
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

/// The file of the credentials.
#[derive(Debug)]
pub(super) struct CredentialsFile {
    path: PathBuf,
}

impl CredentialsFile {
    /// `$XDG_CONFIG_HOME/ringmaster/credentials.json`, below `~/.config` where that is not set.
    ///
    /// # Errors
    /// When neither is known.
    pub(super) fn of_user() -> Result<Self, CliError> {
        let directory = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let config = directory("XDG_CONFIG_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| directory("HOME").map(|home| home.join(".config")))
            .ok_or_else(|| {
                CliError::refused("there is no home directory to keep the login in")
                    .hint("set HOME or XDG_CONFIG_HOME, or put a token into RINGMASTER_TOKEN")
            })?;
        Ok(Self::at(config.join("ringmaster").join("credentials.json")))
    }

    const fn at(path: PathBuf) -> Self {
        Self { path }
    }

    /// All of them, in the order in which they were made.
    pub(super) fn all(&self) -> Result<Vec<Login>, CliError> {
        Ok(self.read()?.0)
    }

    /// The login without a name for these nodes, else one for more nodes than these.
    pub(super) fn find(&self, urls: &[Url]) -> Result<Option<Login>, CliError> {
        let saved = self.read()?;
        let mut fit: Vec<Login> =
            saved.0.into_iter().filter(|login| login.profile.is_none() && login.is_for(urls)).collect();
        fit.sort_by_key(|login| login.urls.len());
        Ok(fit.into_iter().next())
    }

    /// The login that the user calls so.
    pub(super) fn profile(&self, name: &str) -> Result<Option<Login>, CliError> {
        Ok(self.read()?.0.into_iter().find(|login| login.profile.as_deref() == Some(name)))
    }

    /// Keeps a login in the place of the one before.
    pub(super) fn save(&self, login: Login) -> Result<(), CliError> {
        self.change(|saved| {
            saved.0.retain(|known| !known.is_replaced_by(&login));
            saved.0.push(login);
        })
    }

    /// Forgets a token wherever it stands.
    pub(super) fn forget(&self, token: &str) -> Result<(), CliError> {
        self.change(|saved| saved.0.retain(|login| login.token != token))
    }

    /// Whether a login can be kept, before one is asked for that would then be lost.
    pub(super) fn must_be_usable(&self) -> Result<(), CliError> {
        let _lock = self.lock()?;
        self.read()?;
        let (unused, _) = self.replacement()?;
        drop(unused);
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut Saved)) -> Result<(), CliError> {
        // Two that read what was there and write what is to be there would lose one of the two logins.
        let _lock = self.lock()?;
        let mut saved = self.read()?;
        change(&mut saved);
        self.write(&saved)
    }

    /// Held for as long as the file is read and written.
    fn lock(&self) -> Result<fs::File, CliError> {
        let directory = self.path.parent().expect("the path ends in two names of our own");
        local::make_folders(directory, 0o700).map_err(|error| self.error("cannot make the directory of", &error))?;
        let path = directory.join("lock");
        let cannot = |error| CliError::local(format_args!("cannot lock {}", path.display()), &error);
        let lock = local::open_private(&path).map_err(cannot)?;
        match lock.lock() {
            // Some file systems of networks know no locks: one login at a time is what most do.
            Err(error) if error.kind() != io::ErrorKind::Unsupported => Err(cannot(error)),
            _ => Ok(lock),
        }
    }

    fn read(&self) -> Result<Saved, CliError> {
        let mut text = String::new();
        match local::open_file(&self.path).and_then(|mut file| file.read_to_string(&mut text)) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Saved::default()),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Err(self.error("cannot keep a login in", &error).hint("remove it, then log in again"));
            }
            Err(error) => return Err(self.error("cannot read", &error)),
        }
        serde_json::from_str(&text).map_err(|error| {
            CliError::refused(format!("{} is damaged ({error})", self.path.display()))
                .hint("delete it, then log in again with: ringmaster login USERNAME")
        })
    }

    /// Writes the whole file anew and renames it into place, so that no reader sees half of it.
    fn write(&self, saved: &Saved) -> Result<(), CliError> {
        let (replacement, file) = self.replacement()?;
        let cannot = |error| self.error("cannot write", &error);
        let mut text = serde_json::to_vec_pretty(saved).map_err(|error| cannot(error.into()))?;
        text.push(b'\n');
        (&file).write_all(&text).map_err(cannot)?;
        replacement.dress(&file)?;
        file.sync_all().map_err(cannot)?;
        let folder = replacement.folder();
        replacement.land()?;
        sync_folder(&folder)
    }

    /// Through a link, which stays: some keep their settings elsewhere. Its owner stays, too, and nobody else may read it.
    fn replacement(&self) -> Result<(Replacement, fs::File), CliError> {
        match destination::look(&self.path, Named::ByUser)? {
            Standing::Nothing => Replacement::new(self.path.clone(), None, Access::Private),
            Standing::File(real, old) => Replacement::new(real, Some(&old), Access::Private),
            Standing::Stream(kind) => Err(CliError::refused(format!("{} is {kind}, not a file", self.path.display()))
                .hint("remove it, then log in again")),
        }
    }

    fn error(&self, what: &str, error: &io::Error) -> CliError {
        CliError::local(format_args!("{what} {}", self.path.display()), error)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn urls(list: &[&str]) -> Vec<Url> {
        list.iter().map(|text| text.parse().expect("a url")).collect()
    }

    fn login(profile: Option<&str>, at: &[&str], token: &str) -> Login {
        Login {
            profile: profile.map(str::to_owned),
            urls: urls(at),
            username: "ann".into(),
            token: token.into(),
            expires_at: "2027-01-01T00:00:00Z".into(),
            ca_file: None,
        }
    }

    #[test]
    fn a_login_is_kept_for_its_owner_alone() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("ringmaster").join("credentials.json");
        let file = CredentialsFile::at(path.clone());
        file.save(login(None, &["http://a:1"], "one")).expect("saved");
        file.save(login(None, &["http://b:1"], "two")).expect("saved");
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().expect("a parent")), 0o700);
        let found = file.find(&urls(&["http://a:1/"])).expect("read").expect("found");
        assert_eq!(found.token, "one");
        assert!(!format!("{found:?}").contains("one"));
        file.forget("one").expect("forgotten");
        assert!(file.find(&urls(&["http://a:1"])).expect("read").is_none());
        assert!(file.find(&urls(&["http://b:1"])).expect("read").is_some());
    }

    #[test]
    fn a_token_goes_only_where_the_login_named() {
        let home = tempfile::tempdir().expect("a directory");
        let file = CredentialsFile::at(home.path().join("ringmaster").join("credentials.json"));
        file.save(login(None, &["http://a:1", "http://b:1"], "both")).expect("saved");
        let found = |list: &[&str]| file.find(&urls(list)).expect("read").map(|login| login.token);
        assert_eq!(found(&["http://b:1", "http://a:1"]).as_deref(), Some("both"));
        assert_eq!(found(&["http://b:1"]).as_deref(), Some("both"));
        assert_eq!(found(&["http://b:1", "http://c:1"]), None);
        file.save(login(None, &["http://b:1"], "one")).expect("saved");
        assert_eq!(found(&["http://b:1"]).as_deref(), Some("one"), "the one for just these nodes comes first");
        file.save(login(None, &["http://b:1", "http://a:1"], "new")).expect("saved");
        assert_eq!(found(&["http://a:1"]).as_deref(), Some("new"), "the same nodes in another order are the same");
        assert_eq!(file.all().expect("read").len(), 2);
    }

    #[test]
    fn a_login_with_a_name_counts_under_that_alone() {
        let home = tempfile::tempdir().expect("a directory");
        let file = CredentialsFile::at(home.path().join("ringmaster").join("credentials.json"));
        file.save(login(Some("work"), &["http://a:1"], "one")).expect("saved");
        assert!(file.find(&urls(&["http://a:1"])).expect("read").is_none());
        file.save(login(None, &["http://a:1"], "two")).expect("saved");
        file.save(login(Some("work"), &["http://b:1"], "three")).expect("saved");
        assert_eq!(file.profile("work").expect("read").expect("found").token, "three");
        assert_eq!(file.find(&urls(&["http://a:1"])).expect("read").expect("found").token, "two");
        assert!(file.profile("home").expect("read").is_none());
    }

    #[test]
    fn a_damaged_file_is_an_error_that_says_what_to_do() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("credentials.json");
        fs::write(&path, "{").expect("written");
        let error = CredentialsFile::at(path).find(&urls(&["http://a:1"])).expect_err("damaged");
        assert!(error.to_string().contains("hint: delete it"), "{error}");
    }
}
