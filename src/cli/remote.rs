//! The command-line syntax for remote files: `PATH`, `OWNER:/PATH` or `id:N`. `:/PATH` is the caller's own tree, for
//! commands that also accept local paths.

use std::fmt;
use std::str::FromStr;

use crate::error::CliError;
use ringmaster_domain::{FilePath, WallTime};
use ringmaster_protocol::api::{EntryInfo, FileSelector, parse_time};

/// A path in one user's tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RemotePath {
    /// The tree's owner, or `None` for the caller.
    pub(super) owner: Option<String>,
    pub(super) path: FilePath,
}

/// A file or a directory as the user wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RemoteArg {
    Id(u64),
    Path {
        place: RemotePath,
        /// Whether the argument ended in a slash, which denotes a directory.
        slash: bool,
    },
}

impl RemoteArg {
    /// Parses an argument that clap cannot check, because its meaning depends on the other arguments.
    pub(super) fn argument(text: &str) -> Result<Self, CliError> {
        text.parse().map_err(|reason| CliError::usage(format!("invalid remote path {text:?}: {reason}")))
    }

    pub(super) fn name(&self) -> FileSelector {
        match self {
            Self::Id(file_id) => FileSelector { file_id: Some(*file_id), ..FileSelector::default() },
            Self::Path { place, .. } => place.name(),
        }
    }

    pub(super) const fn means_directory(&self) -> bool {
        matches!(self, Self::Path { slash: true, .. })
    }
}

impl FromStr for RemoteArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(number) = text.strip_prefix("id:") {
            let number = number
                .parse()
                .map_err(|_| "id: needs a file ID; for a name that starts with id:, add a leading slash")?;
            return Ok(Self::Id(number));
        }
        let (owner, path) = match text.split_once(":/") {
            Some((owner, rest)) if !owner.contains('/') => {
                let owner = Some(owner.to_owned()).filter(|owner| !owner.is_empty());
                (owner, &text[text.len() - rest.len() - 1..])
            }
            _ => (None, text),
        };
        let slash = path.ends_with('/');
        let trimmed = if path.len() > 1 { path.strip_suffix('/').unwrap_or(path) } else { path };
        let path = FilePath::parse(trimmed).map_err(|error| error.to_string())?;
        Ok(Self::Path { place: RemotePath { owner, path }, slash })
    }
}

impl fmt::Display for RemoteArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(file_id) => write!(f, "id:{file_id}"),
            Self::Path { place, .. } => place.fmt(f),
        }
    }
}

impl RemotePath {
    /// Returns the path that a node reported for an entry. Fails on an invalid path, so that such an entry is never
    /// written to the local disk.
    pub(super) fn from_stat(stat: &EntryInfo) -> Result<Self, CliError> {
        let path = FilePath::parse(&stat.path)
            .map_err(|error| CliError::refused(format!("the server returned an invalid path ({error})")))?;
        Ok(Self { owner: Some(stat.owner.clone()), path })
    }

    pub(super) fn name(&self) -> FileSelector {
        FileSelector { path: Some(self.path.to_string()), owner: self.owner.clone(), file_id: None }
    }

    /// Appends path components, validating each.
    pub(super) fn join<I: IntoIterator<Item = S>, S: AsRef<str>>(&self, names: I) -> Result<Self, CliError> {
        let mut text = if self.path.is_root() { String::new() } else { self.path.to_string() };
        for name in names {
            let name = name.as_ref();
            if name.contains('/') {
                return Err(CliError::usage(format!("{name:?} is not a valid file name")));
            }
            text.push('/');
            text.push_str(name);
        }
        let path = FilePath::parse(&text).map_err(|error| CliError::usage(format!("{text:?}: {error}")))?;
        Ok(Self { owner: self.owner.clone(), path })
    }

    /// Returns the last component, or `None` for a root.
    pub(super) fn file_name(&self) -> Option<&str> {
        self.path.split_last().map(|(_, file_name)| file_name)
    }
}

impl fmt::Display for RemotePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(owner) = &self.owner {
            write!(f, "{owner}:")?;
        }
        self.path.fmt(f)
    }
}

/// The modification time that the uploader sent, or else the time of the upload, in RFC 3339.
pub(super) fn modified(stat: &EntryInfo) -> &str {
    stat.mtime.as_ref().unwrap_or(&stat.modified_at)
}

/// [`modified`], parsed.
pub(super) fn modified_time(stat: &EntryInfo) -> Option<WallTime> {
    parse_time(modified(stat))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(text: &str) -> (Option<String>, String, bool) {
        match text.parse().expect("a place") {
            RemoteArg::Path { place, slash } => (place.owner, place.path.to_string(), slash),
            RemoteArg::Id(_) => panic!("an id"),
        }
    }

    #[test]
    fn parses_path_owner_and_id_forms() {
        assert_eq!("id:17".parse(), Ok(RemoteArg::Id(17)));
        assert_eq!(place("a/b"), (None, "/a/b".into(), false));
        assert_eq!(place("/a/b/"), (None, "/a/b".into(), true));
        assert_eq!(place("/"), (None, "/".into(), true));
        assert_eq!(place("ann:/a"), (Some("ann".into()), "/a".into(), false));
        assert_eq!(place("ann:/"), (Some("ann".into()), "/".into(), true));
        assert_eq!(place(":/a"), (None, "/a".into(), false));
        // A colon after a slash is part of a name, not an owner prefix.
        assert_eq!(place("/ann:/a"), (None, "/ann:/a".into(), false));
        assert_eq!(place("a:b"), (None, "/a:b".into(), false));
    }

    #[test]
    fn rejects_invalid_paths() {
        for text in ["", "a//b", "../a", "/a/./b", "id:x", "a\u{0}b"] {
            assert!(text.parse::<RemoteArg>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn joins_only_valid_names() {
        let RemoteArg::Path { place, .. } = "ann:/".parse().expect("a place") else { panic!("an id") };
        assert_eq!(place.join(["x", "y"]).expect("a place").to_string(), "ann:/x/y");
        assert!(place.join([".."]).is_err() && place.join(["x/y"]).is_err());
    }
}
