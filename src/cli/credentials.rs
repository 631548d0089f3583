//! The tokens that `login` saves: one file, readable only by its owner, with one entry per login.

use std::fs;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use url::Url;

use super::destination::{self, LocalNameOrigin, LocalTargetState};
use super::error::CliError;
use super::replacement::{FileReplacement, ReplacementPermissions, sync_folder};
use ringmaster_client::KnownCluster;
use ringmaster_platform::local;

/// The login format that this release writes. Format 2 added `version` and `cluster`; earlier releases ignore both.
pub(super) const VERSION: u32 = 2;

/// The content of the credentials file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct SavedLogins(Vec<SavedLogin>);

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedLogin {
    #[serde(default = "first_version")]
    pub(super) version: u32,
    /// The profile name. A named login is used only when that name is selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) profile: Option<String>,
    /// The URLs that were given at the login. Any other node must prove its membership of `cluster` to receive the
    /// token.
    pub(super) urls: Vec<Url>,
    pub(super) username: String,
    pub(super) token: String,
    pub(super) expires_at: String,
    /// The CA certificate of the cluster's nodes, if the system does not already trust it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ca_file: Option<PathBuf>,
    /// The cluster's id, key and members, once a node has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<KnownCluster>,
}

const fn first_version() -> u32 {
    1
}

impl SavedLogin {
    /// Whether each of `urls` was given at the login or is a verified member, which is a node that has proved that it
    /// belongs to the login's cluster.
    pub(super) fn is_for(&self, urls: &[Url]) -> bool {
        urls.iter().all(|url| self.urls.contains(url) || self.has_verified(url))
    }

    /// Whether the login was made at a verified member. A malicious host could report a real cluster's id, key and
    /// members, and return a token for the attacker's account in that cluster. A login that was made elsewhere is
    /// therefore used for those members only if it is selected by name.
    pub(super) fn is_from_member(&self) -> bool {
        self.urls.iter().any(|url| self.has_verified(url))
    }

    /// Whether this login may be chosen for `urls` without being named.
    pub(super) fn is_default_for(&self, urls: &[Url]) -> bool {
        self.profile.is_none() && (self.was_given(urls) || (self.is_from_member() && self.is_for(urls)))
    }

    fn was_given(&self, urls: &[Url]) -> bool {
        urls.iter().all(|url| self.urls.contains(url))
    }

    fn has_verified(&self, url: &Url) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.has_verified(url))
    }

    /// A profile is replaced by one of the same name. A default login is replaced by one at the same URLs, or by one of
    /// the same user at other verified members of its cluster.
    fn is_replaced_by(&self, other: &Self) -> bool {
        let same_urls = self.was_given(&other.urls) && other.was_given(&self.urls);
        let same_account = self.username == other.username
            && self.cluster.as_ref().zip(other.cluster.as_ref()).is_some_and(|(own, other)| own.is_same(other))
            && self.urls.iter().chain(&other.urls).all(|url| other.has_verified(url));
        self.profile == other.profile && (self.profile.is_some() || same_urls || same_account)
    }
}

impl std::fmt::Debug for SavedLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) struct CredentialsFile {
    path: PathBuf,
}

impl CredentialsFile {
    /// Uses `$XDG_CONFIG_HOME/ringmaster/credentials.json`, with `~/.config` as the default for that variable.
    ///
    /// # Errors
    /// When neither `XDG_CONFIG_HOME` nor `HOME` is set.
    pub(super) fn for_user() -> Result<Self, CliError> {
        let directory = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let config = directory("XDG_CONFIG_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| directory("HOME").map(|home| home.join(".config")))
            .ok_or_else(|| {
                CliError::refused("cannot save the login: the home directory is unknown")
                    .hint("set HOME or XDG_CONFIG_HOME, or set RINGMASTER_TOKEN to a token")
            })?;
        Ok(Self::at(config.join("ringmaster").join("credentials.json")))
    }

    const fn at(path: PathBuf) -> Self {
        Self { path }
    }

    /// Returns all logins, oldest first.
    pub(super) fn all(&self) -> Result<Vec<SavedLogin>, CliError> {
        Ok(self.read()?.0)
    }

    /// Returns the default login for `urls`. Among the logins that were made with all of these URLs, the one with the
    /// fewest other URLs wins. If there is none, the result is the newest login that was made at a verified member and
    /// knows these URLs as verified members.
    pub(super) fn find(&self, urls: &[Url]) -> Result<Option<SavedLogin>, CliError> {
        let logins = self.read()?.0.into_iter().rev().filter(|login| login.is_default_for(urls));
        Ok(logins.min_by_key(|login| if login.was_given(urls) { login.urls.len() } else { usize::MAX }))
    }

    /// Stores the current state of the cluster with the login that has `token`.
    pub(super) fn set_cluster(&self, token: &str, cluster: &KnownCluster) -> Result<(), CliError> {
        self.change(|saved| {
            for login in saved.0.iter_mut().filter(|login| login.token == token) {
                (login.version, login.cluster) = (VERSION, Some(cluster.clone()));
            }
        })
    }

    /// Returns the login with this profile name.
    pub(super) fn profile(&self, name: &str) -> Result<Option<SavedLogin>, CliError> {
        Ok(self.read()?.0.into_iter().find(|login| login.profile.as_deref() == Some(name)))
    }

    /// Saves a login, replacing those that it supersedes.
    pub(super) fn save(&self, login: SavedLogin) -> Result<(), CliError> {
        self.change(|saved| {
            saved.0.retain(|known| !known.is_replaced_by(&login));
            saved.0.push(login);
        })
    }

    /// Removes every login with this token.
    pub(super) fn forget(&self, token: &str) -> Result<(), CliError> {
        self.change(|saved| saved.0.retain(|login| login.token != token))
    }

    /// Checks that a login can be saved. Call it before logging in, so that the new token is not lost.
    pub(super) fn check_usable(&self) -> Result<(), CliError> {
        let _lock = self.lock()?;
        self.read()?;
        let (unused, _) = self.replacement()?;
        drop(unused);
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut SavedLogins)) -> Result<(), CliError> {
        // Without the lock, concurrent read-modify-write cycles could lose a login.
        let _lock = self.lock()?;
        let mut saved = self.read()?;
        change(&mut saved);
        self.write(&saved)
    }

    /// Takes the lock that must be held while the file is read and rewritten.
    fn lock(&self) -> Result<fs::File, CliError> {
        let directory = self.path.parent().expect("the path ends in two names of our own");
        local::make_folders(directory, 0o700).map_err(|error| self.error("cannot create the directory for", &error))?;
        let path = directory.join("lock");
        let io_error = |error| CliError::local(format_args!("cannot lock {}", path.display()), &error);
        let lock = local::open_private(&path).map_err(io_error)?;
        match lock.lock() {
            // Some network file systems do not support locks. Continue without one, because concurrent logins are rare.
            Err(error) if error.kind() != io::ErrorKind::Unsupported => Err(io_error(error)),
            _ => Ok(lock),
        }
    }

    fn read(&self) -> Result<SavedLogins, CliError> {
        let mut text = String::new();
        match local::open_file(&self.path).and_then(|mut file| file.read_to_string(&mut text)) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SavedLogins::default()),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Err(self.error("cannot save a login in", &error).hint("remove it, then log in again"));
            }
            Err(error) => return Err(self.error("cannot read", &error)),
        }
        let saved: SavedLogins = serde_json::from_str(&text).map_err(|error| {
            CliError::refused(format!("{} is damaged ({error})", self.path.display()))
                .hint("delete it, then log in again with: ringmaster login USERNAME")
        })?;
        if saved.0.iter().any(|login| login.version > VERSION) {
            return Err(CliError::refused(format!("{} was written by a newer release", self.path.display()))
                .hint("use that release, or delete the file and log in again"));
        }
        Ok(saved)
    }

    /// Writes the whole file anew and renames it into place, so that no reader sees half of it.
    fn write(&self, saved: &SavedLogins) -> Result<(), CliError> {
        let (replacement, file) = self.replacement()?;
        let io_error = |error| self.error("cannot write", &error);
        let mut text = serde_json::to_vec_pretty(saved).map_err(|error| io_error(error.into()))?;
        text.push(b'\n');
        (&file).write_all(&text).map_err(io_error)?;
        replacement.apply_permissions(&file)?;
        file.sync_all().map_err(io_error)?;
        let folder = replacement.folder();
        replacement.commit()?;
        sync_folder(&folder)
    }

    /// Creates the private temporary file that will replace the credentials file, preserving its owner. A symbolic link
    /// is followed and left in place, because some users store their settings elsewhere.
    fn replacement(&self) -> Result<(FileReplacement, fs::File), CliError> {
        match destination::inspect(&self.path, LocalNameOrigin::User)? {
            LocalTargetState::Absent => FileReplacement::new(self.path.clone(), None, ReplacementPermissions::Private),
            LocalTargetState::File(real, old) => {
                FileReplacement::new(real, Some(&old), ReplacementPermissions::Private)
            }
            LocalTargetState::Stream(kind) => {
                Err(CliError::refused(format!("{} is {kind}, not a file", self.path.display()))
                    .hint("remove it, then log in again"))
            }
        }
    }

    fn error(&self, action: &str, error: &io::Error) -> CliError {
        CliError::local(format_args!("{action} {}", self.path.display()), error)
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

    fn login(profile: Option<&str>, at: &[&str], token: &str) -> SavedLogin {
        SavedLogin {
            version: VERSION,
            profile: profile.map(str::to_owned),
            urls: urls(at),
            username: "ann".into(),
            token: token.into(),
            expires_at: "2027-01-01T00:00:00Z".into(),
            ca_file: None,
            cluster: None,
        }
    }

    #[test]
    fn saves_logins_with_private_mode() {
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
    fn login_matches_only_its_urls() {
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
    fn profile_is_used_only_by_name() {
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

    /// A cluster in its stored form.
    fn cluster(key: &str, members: &[(&str, bool)]) -> KnownCluster {
        let members: Vec<_> =
            members.iter().map(|(url, verified)| serde_json::json!({"url": url, "verified": verified})).collect();
        serde_json::from_value(serde_json::json!({"id": "1", "key": key.repeat(32), "members": members}))
            .expect("valid")
    }

    #[test]
    fn upgrades_format_1_and_rejects_newer_formats() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("credentials.json");
        let first = r#"[{"urls": ["http://a:1/"], "username": "ann", "token": "one", "expires_at": "2027"}]"#;
        fs::write(&path, first).expect("written");
        let file = CredentialsFile::at(path.clone());
        let found = |url: &str| file.find(&urls(&[url])).expect("read").map(|login| login.version);
        assert_eq!((found("http://a:1"), found("http://b:1")), (Some(1), None));
        let members = [("http://a:1", true), ("http://b:1", true), ("http://c:1", false)];
        file.set_cluster("one", &cluster("aa", &members)).expect("saved");
        assert_eq!((found("http://a:1"), found("http://b:1"), found("http://c:1")), (Some(2), Some(2), None));

        fs::write(&path, first.replace("[{", r#"[{"version": 3, "#)).expect("written");
        assert!(file.all().expect_err("too new").to_string().contains("newer release"));
    }

    #[test]
    fn a_login_at_another_member_replaces_the_one_before() {
        let home = tempfile::tempdir().expect("a directory");
        let file = CredentialsFile::at(home.path().join("credentials.json"));
        let members = [("http://a:1", true), ("http://b:1", true), ("http://other:1", false)];
        let at = |url, token| SavedLogin { cluster: Some(cluster("aa", &members)), ..login(None, &[url], token) };
        let token_at_a = || file.find(&urls(&["http://a:1"])).expect("read").expect("found").token;
        file.save(at("http://a:1", "old")).expect("saved");
        file.save(at("http://other:1", "claimed")).expect("saved");
        assert_eq!(token_at_a(), "old", "a host that only claims the cluster's id and key replaces nothing");
        let at_b = file.find(&urls(&["http://b:1"])).expect("read").expect("found");
        assert_eq!(at_b.token, "old", "nor is its token used at the cluster's other members");
        file.forget("claimed").expect("forgotten");
        file.save(at("http://b:1", "new")).expect("saved");
        assert_eq!((token_at_a().as_str(), file.all().expect("read").len()), ("new", 1));
    }

    #[test]
    fn damaged_file_error_has_a_hint() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("credentials.json");
        fs::write(&path, "{").expect("written");
        let error = CredentialsFile::at(path).find(&urls(&["http://a:1"])).expect_err("damaged");
        assert!(error.to_string().contains("hint: delete it"), "{error}");
    }
}
