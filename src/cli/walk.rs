//! Walks and lists local directories.

use std::fs::{self, DirEntry, FileType, Metadata, ReadDir};
use std::path::{Path, PathBuf};

use super::error::CliError;
use ringmaster_platform::local::Kind;

/// An entry that a walk yields. `names` are its path components below the root.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    File {
        path: PathBuf,
        names: Vec<String>,
    },
    /// A directory is yielded after its entries. It is `empty` if none of them is a file or a directory.
    Directory {
        path: PathBuf,
        empty: bool,
        names: Vec<String>,
    },
    /// Neither a file nor a directory. Links are not followed, because they may point anywhere.
    Other {
        path: PathBuf,
        names: Vec<String>,
        kind: Kind,
    },
}

/// A depth-first walk. It holds one open directory per level, and never a list of entries.
#[derive(Debug)]
pub(super) struct Walk {
    open: Vec<Level>,
    names: Vec<String>,
}

#[derive(Debug)]
struct Level {
    path: PathBuf,
    entries: ReadDir,
    empty: bool,
}

impl Walk {
    pub(super) fn new(root: &Path) -> Result<Self, CliError> {
        Ok(Self { open: vec![Level::new(root)?], names: Vec::new() })
    }

    /// Advances by one entry. Returns `Some(Ok(None))` after entering a directory, and `None` at the end of the walk.
    fn next_entry(&mut self) -> Option<Result<Option<Found>, CliError>> {
        let level = self.open.last_mut()?;
        let entry = match level.entries.next() {
            Some(Ok(entry)) => entry,
            Some(Err(error)) => return Some(Err(cannot_read(&level.path, &error))),
            None => {
                let (path, empty) = (level.path.clone(), level.empty);
                let names = self.names.clone();
                self.open.pop();
                self.names.pop();
                return Some(Ok(Some(Found::Directory { path, empty, names })));
            }
        };
        let path = entry.path();
        let (name, kind) = match named(&entry) {
            Ok(named) => named,
            Err(error) => return Some(Err(error)),
        };
        if kind.is_dir() {
            level.empty = false;
            let level = match Level::new(&path) {
                Ok(level) => level,
                Err(error) => return Some(Err(error)),
            };
            self.open.push(level);
            self.names.push(name);
            Some(Ok(None))
        } else if kind.is_file() {
            level.empty = false;
            let names = self.names.iter().cloned().chain([name]).collect();
            Some(Ok(Some(Found::File { path, names })))
        } else {
            let names = self.names.iter().cloned().chain([name]).collect();
            Some(Ok(Some(Found::Other { path, names, kind: Kind::of(kind) })))
        }
    }
}

impl Iterator for Walk {
    type Item = Result<Found, CliError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.next_entry()? {
                Ok(Some(found)) => return Some(Ok(found)),
                Ok(None) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl Level {
    fn new(path: &Path) -> Result<Self, CliError> {
        let entries = fs::read_dir(path).map_err(|error| cannot_read(path, &error))?;
        Ok(Self { path: path.to_owned(), entries, empty: true })
    }
}

/// One entry of a directory. Links are not followed.
#[derive(Debug)]
pub(super) struct Listed {
    /// The name, with replacement characters if it is not UTF-8.
    pub(super) name: String,
    /// An error if the entry cannot be read or its name is not UTF-8.
    pub(super) metadata: Result<Metadata, CliError>,
}

/// Lists one directory into memory, in the byte order of the names, as a node does.
///
/// # Errors
/// When the directory cannot be read.
pub(super) fn listed(folder: &Path) -> Result<Vec<Listed>, CliError> {
    let mut listed = Vec::new();
    for entry in fs::read_dir(folder).map_err(|error| cannot_read(folder, &error))? {
        let entry = entry.map_err(|error| cannot_read(folder, &error))?;
        let metadata = named(&entry).and_then(|_| entry.metadata().map_err(|error| cannot_read(&entry.path(), &error)));
        listed.push(Listed { name: entry.file_name().to_string_lossy().into_owned(), metadata });
    }
    listed.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(listed)
}

fn named(entry: &DirEntry) -> Result<(String, FileType), CliError> {
    let path = entry.path();
    let kind = entry.file_type().map_err(|error| cannot_read(&path, &error))?;
    match entry.file_name().into_string() {
        Ok(name) => Ok((name, kind)),
        Err(_) => Err(CliError::usage(format!("the name {} is not valid UTF-8", path.display()))),
    }
}

fn cannot_read(path: &Path, error: &std::io::Error) -> CliError {
    CliError::local(format_args!("cannot read {}", path.display()), error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_with_an_empty_directory_and_a_link() {
        let root = tempfile::tempdir().expect("a directory");
        let at = |name: &str| root.path().join(name);
        fs::create_dir_all(at("a/b")).expect("made");
        fs::create_dir_all(at("empty/inner")).expect("made");
        fs::write(at("a/b/file"), "x").expect("written");
        fs::write(at("top"), "x").expect("written");
        std::os::unix::fs::symlink(at("top"), at("a/link")).expect("linked");
        let names = |list: &[&str]| list.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let found: Vec<Found> = Walk::new(root.path()).expect("read").collect::<Result<_, _>>().expect("walked");
        assert_eq!(found.len(), 8, "{found:?}");
        assert_eq!(found.iter().filter(|it| matches!(it, Found::Directory { empty: false, .. })).count(), 4);
        assert!(found.contains(&Found::File { path: at("a/b/file"), names: names(&["a", "b", "file"]) }));
        assert!(found.contains(&Found::File { path: at("top"), names: names(&["top"]) }));
        assert!(found.contains(&Found::Other { path: at("a/link"), names: names(&["a", "link"]), kind: Kind::Link }));
        assert!(found.contains(&Found::Directory {
            path: at("empty/inner"),
            empty: true,
            names: names(&["empty", "inner"])
        }));
    }
}
