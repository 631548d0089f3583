//! Walks and lists local directories.

use std::fs::{self, DirEntry, FileType, Metadata, ReadDir};
use std::path::{Path, PathBuf};

use super::error::CliError;
use ringmaster_platform::local::LocalFileKind;

/// An entry that a walk yields. `names` are its path components below the root.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LocalWalkEntry {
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
        kind: LocalFileKind,
    },
}

/// A depth-first walk. It holds one open directory per level, and never a list of entries.
#[derive(Debug)]
pub(super) struct LocalWalk {
    stack: Vec<LocalWalkLevel>,
    names: Vec<String>,
}

#[derive(Debug)]
struct LocalWalkLevel {
    path: PathBuf,
    entries: ReadDir,
    empty: bool,
}

impl LocalWalk {
    pub(super) fn new(root: &Path) -> Result<Self, CliError> {
        Ok(Self { stack: vec![LocalWalkLevel::new(root)?], names: Vec::new() })
    }

    /// Advances by one entry. Returns `Some(Ok(None))` after entering a directory, and `None` at the end of the walk.
    fn next_entry(&mut self) -> Option<Result<Option<LocalWalkEntry>, CliError>> {
        let level = self.stack.last_mut()?;
        let entry = match level.entries.next() {
            Some(Ok(entry)) => entry,
            Some(Err(error)) => return Some(Err(cannot_read(&level.path, &error))),
            None => {
                let (path, empty) = (level.path.clone(), level.empty);
                let names = self.names.clone();
                self.stack.pop();
                self.names.pop();
                return Some(Ok(Some(LocalWalkEntry::Directory { path, empty, names })));
            }
        };
        let path = entry.path();
        let (name, kind) = match name_and_type(&entry) {
            Ok(named) => named,
            Err(error) => return Some(Err(error)),
        };
        if kind.is_dir() {
            level.empty = false;
            let level = match LocalWalkLevel::new(&path) {
                Ok(level) => level,
                Err(error) => return Some(Err(error)),
            };
            self.stack.push(level);
            self.names.push(name);
            Some(Ok(None))
        } else if kind.is_file() {
            level.empty = false;
            let names = self.names.iter().cloned().chain([name]).collect();
            Some(Ok(Some(LocalWalkEntry::File { path, names })))
        } else {
            let names = self.names.iter().cloned().chain([name]).collect();
            Some(Ok(Some(LocalWalkEntry::Other { path, names, kind: LocalFileKind::of(kind) })))
        }
    }
}

impl Iterator for LocalWalk {
    type Item = Result<LocalWalkEntry, CliError>;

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

impl LocalWalkLevel {
    fn new(path: &Path) -> Result<Self, CliError> {
        let entries = fs::read_dir(path).map_err(|error| cannot_read(path, &error))?;
        Ok(Self { path: path.to_owned(), entries, empty: true })
    }
}

/// One entry of a directory. Links are not followed.
#[derive(Debug)]
pub(super) struct LocalDirEntry {
    /// The name, with replacement characters if it is not UTF-8.
    pub(super) name: String,
    /// An error if the entry cannot be read or its name is not UTF-8.
    pub(super) metadata: Result<Metadata, CliError>,
}

/// Lists one directory into memory, in the byte order of the names, as a node does.
///
/// # Errors
/// When the directory cannot be read.
pub(super) fn list(folder: &Path) -> Result<Vec<LocalDirEntry>, CliError> {
    let mut list = Vec::new();
    for entry in fs::read_dir(folder).map_err(|error| cannot_read(folder, &error))? {
        let entry = entry.map_err(|error| cannot_read(folder, &error))?;
        let metadata =
            name_and_type(&entry).and_then(|_| entry.metadata().map_err(|error| cannot_read(&entry.path(), &error)));
        list.push(LocalDirEntry { name: entry.file_name().to_string_lossy().into_owned(), metadata });
    }
    list.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(list)
}

fn name_and_type(entry: &DirEntry) -> Result<(String, FileType), CliError> {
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
    fn walks_empty_directories_and_links() {
        let root = tempfile::tempdir().expect("a directory");
        let at = |name: &str| root.path().join(name);
        fs::create_dir_all(at("a/b")).expect("made");
        fs::create_dir_all(at("empty/inner")).expect("made");
        fs::write(at("a/b/file"), "x").expect("written");
        fs::write(at("top"), "x").expect("written");
        std::os::unix::fs::symlink(at("top"), at("a/link")).expect("linked");
        let names = |list: &[&str]| list.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let found: Vec<LocalWalkEntry> =
            LocalWalk::new(root.path()).expect("read").collect::<Result<_, _>>().expect("walked");
        assert_eq!(found.len(), 8, "{found:?}");
        assert_eq!(found.iter().filter(|it| matches!(it, LocalWalkEntry::Directory { empty: false, .. })).count(), 4);
        assert!(found.contains(&LocalWalkEntry::File { path: at("a/b/file"), names: names(&["a", "b", "file"]) }));
        assert!(found.contains(&LocalWalkEntry::File { path: at("top"), names: names(&["top"]) }));
        assert!(found.contains(&LocalWalkEntry::Other {
            path: at("a/link"),
            names: names(&["a", "link"]),
            kind: LocalFileKind::Link
        }));
        assert!(found.contains(&LocalWalkEntry::Directory {
            path: at("empty/inner"),
            empty: true,
            names: names(&["empty", "inner"])
        }));
    }
}
