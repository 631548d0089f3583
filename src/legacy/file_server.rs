//! Upgrades a file server's configuration. It used to name the cluster secret and the nodes' HTTP ports, and now names
//! a join token and their peer ports. The server converts its blobs itself, once it has a token.

use std::fs::{self, Metadata};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use ringmaster_platform::local;
use toml_edit::{Array, DocumentMut, Item, value};

/// Maximum number of file names that `unused_token_name` tries.
const MAX_TOKENS: u32 = 1000;

/// A configuration file of either role and any release.
pub struct Configuration {
    path: PathBuf,
    text: String,
    document: DocumentMut,
}

impl Configuration {
    /// # Errors
    /// When the file cannot be read or is not TOML.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = local::open_file(path).and_then(std::io::read_to_string);
        let text = text.with_context(|| format!("cannot read {}", path.display()))?;
        let document = text.parse().with_context(|| format!("{} is not valid TOML", path.display()))?;
        Ok(Self { path: path.to_owned(), text, document })
    }

    /// Whether it configures a file server rather than a directory node.
    pub fn is_of_file_server(&self) -> bool {
        self.document.contains_key("server") && !self.document.contains_key("node")
    }

    /// The file with the cluster secret. A file server's configuration names one only before the upgrade.
    pub fn secret_file(&self) -> Option<PathBuf> {
        let name = self.document.get("cluster")?.get("secret_file")?.as_str()?;
        Some(local::folder_of(&self.path).join(name))
    }

    /// Stores the join token beside the secret, with the secret's owner and mode, and replaces the configuration.
    /// Returns the paths of the token and of the old configuration. It may be interrupted at any point and repeated.
    ///
    /// # Errors
    /// When the configuration names no secret, or a file cannot be written.
    pub fn upgrade(mut self, token: &str, members: &[String]) -> anyhow::Result<(PathBuf, PathBuf)> {
        let cluster = self.document.get_mut("cluster").and_then(Item::as_table_like_mut);
        let cluster = cluster.context("the configuration has no [cluster] section")?;
        let secret = cluster.remove("secret_file").and_then(|item| item.as_str().map(PathBuf::from));
        let secret = secret.context("the configuration has no `cluster.secret_file`")?;
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy();
        let folder = local::folder_of(&self.path);
        let token_name = unused_token_name(folder, &secret, &stem)?;
        cluster.insert("directory", value(members.iter().map(String::as_str).collect::<Array>()));
        cluster.insert("join_token_file", value(token_name.to_string_lossy().as_ref()));

        // If the configuration is a symbolic link, replace its target and keep the link.
        let path = fs::canonicalize(&self.path)?;
        let kept = path.with_added_extension("before-upgrade");
        ensure!(
            !kept.try_exists()? || fs::read(&kept)? == self.text.as_bytes(),
            "{} already exists: move it aside, then run the command again",
            kept.display()
        );
        let (token_file, like) = (folder.join(token_name), fs::metadata(&path)?);
        replace(&token_file, token, &fs::metadata(folder.join(secret))?)?;
        replace(&kept, &self.text, &like)?;
        replace(&path, &self.document.to_string(), &like)?;
        Ok((token_file, kept))
    }
}

/// Returns an unused file name for the join token, in the secret's folder. Each server needs its own token, and the
/// configuration's name alone is not unique: configurations of the same name in different folders may share the secret.
fn unused_token_name(folder: &Path, secret: &Path, stem: &str) -> anyhow::Result<PathBuf> {
    let suffixes = std::iter::once(String::new()).chain((2..=MAX_TOKENS).map(|number| format!("-{number}")));
    let mut names = suffixes.map(|suffix| secret.with_file_name(format!("{stem}{suffix}.join-token")));
    names.find(|name| fs::symlink_metadata(folder.join(name)).is_err()).with_context(|| {
        format!(
            "there are already {MAX_TOKENS} join tokens next to {}: remove the unused ones",
            folder.join(secret).display()
        )
    })
}

/// Writes a file atomically and durably, with the owner and the mode of `like`.
fn replace(path: &Path, text: &str, like: &Metadata) -> anyhow::Result<()> {
    let write = || {
        let temporary = path.with_added_extension("upgrading");
        let mut file = local::open_private(&temporary)?;
        file.set_len(0)?;
        file.write_all(text.as_bytes())?;
        let own = file.metadata()?;
        if (own.uid(), own.gid()) != (like.uid(), like.gid()) {
            fchown(&file, Some(like.uid()), Some(like.gid()))?;
        }
        file.set_permissions(like.permissions())?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        local::sync_folder(local::folder_of(path))
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
