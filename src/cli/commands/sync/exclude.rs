//! Exclude patterns: the entries that a sync ignores on both sides.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::pattern::{ExcludeGlob, ExcludePattern, components, parse_list};
use super::side::SyncLocation;
use super::trees::{SyncPair, SyncPaths};
use crate::error::CliError;
use crate::output::Output;
use crate::paths;
use ringmaster_client::DirectoryClient;

/// The size limit of an `--exclude-from` file. Every pattern is tried on every name, so a larger file is probably a
/// mistake.
const MAX_LIST_BYTES: u64 = 1 << 20;

/// Reads an `--exclude-from` file; `-` is standard input.
pub(super) fn read_list(path: &Path) -> Result<Vec<ExcludePattern>, CliError> {
    let read_error = |error: std::io::Error| CliError::local(format_args!("cannot read {}", path.display()), &error);
    let source: Box<dyn std::io::Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(read_error)?)
    };
    let mut bytes = Vec::new();
    if source.take(MAX_LIST_BYTES + 1).read_to_end(&mut bytes).map_err(read_error)? as u64 > MAX_LIST_BYTES {
        return Err(CliError::usage(format!("{} is larger than 1 MiB, the limit for exclude files", path.display())));
    }
    let text = ringmaster_platform::text::decode(&bytes).map_err(read_error)?;
    parse_list(&text).map_err(|reason| CliError::usage(reason).about(path.display()))
}

pub(super) struct ExcludeSet {
    patterns: Vec<ExcludePattern>,
    /// The destination, if it is local.
    local_root: Option<PathBuf>,
}

impl ExcludeSet {
    /// Builds the set. A pattern that starts with the path of the source or the destination, such as an absolute path,
    /// is made relative to that directory.
    ///
    /// # Errors
    /// When a pattern leads out of both trees.
    pub(super) async fn new(
        mut patterns: Vec<ExcludePattern>,
        roots: &SyncPaths,
        directory: &DirectoryClient,
    ) -> Result<Self, CliError> {
        for pattern in &mut patterns {
            for spelling in std::mem::take(&mut pattern.spellings) {
                resolve(pattern, &spelling, roots, directory).await?;
            }
        }
        let local_root = if let SyncLocation::Local(root) = &roots.to { Some(root.clone()) } else { None };
        Ok(Self { patterns, local_root })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(super) fn has_ambiguities(&self) -> bool {
        self.patterns.iter().any(|pattern| !pattern.ambiguities.is_empty())
    }

    /// Whether the entry at this relative path is excluded. The walk never enters an excluded directory.
    pub(super) fn matches(&self, path: &str) -> bool {
        self.patterns.iter().flat_map(|pattern| &pattern.globs).any(|glob| glob.matches(path))
    }

    /// Whether a pattern matches the entry's relative path in the source or in a local destination. The two paths can
    /// differ in case or Unicode normalization, if the local file system ignores those.
    pub(super) fn covers(&self, pair: &SyncPair) -> bool {
        if self.is_empty() {
            return false;
        }
        let path = pair.names.join("/");
        let local = match (&self.local_root, &pair.paths.to) {
            (Some(root), SyncLocation::Local(local)) => local.strip_prefix(root).ok().and_then(Path::to_str),
            _ => None,
        };
        self.matches(&path) || local.is_some_and(|local| local != path && self.matches(local))
    }

    /// Returns an error that forbids deleting or overwriting an entry, if another interpretation of a pattern would
    /// exclude it or one of its parents.
    pub(super) fn ambiguity_error(&self, names: &[String]) -> Option<CliError> {
        self.patterns.iter().filter(|pattern| !pattern.ambiguities.is_empty()).find_map(|pattern| {
            let mut paths = (1..=names.len()).map(|end| names[..end].join("/"));
            let path = paths.find(|path| pattern.ambiguities.iter().any(|glob| glob.matches(path)))?;
            let text = &pattern.text;
            let error = CliError::usage(format!("the pattern {text:?} does not match {path}, but may be meant to"));
            Some(error.hint(
                "give one pattern per option or line, relative to FROM, with / between names; write [,] for a comma in a name",
            ))
        })
    }
}

async fn resolve(
    pattern: &mut ExcludePattern,
    spelling: &str,
    roots: &SyncPaths,
    directory: &DirectoryClient,
) -> Result<(), CliError> {
    let names = components(spelling);
    let has_parent_ref = names.contains(&"..");
    let Some(&first) = names.first().filter(|_| names.len() > 1 || has_parent_ref) else { return Ok(()) };
    let relative: Vec<ExcludeGlob> =
        [&roots.from, &roots.to].into_iter().filter_map(|root| strip_root(root, spelling)).collect();
    let is_rooted = first == "~" || first.ends_with(':');
    let is_local_path = spelling.starts_with('/') && Path::new(spelling).exists();
    if relative.is_empty() && !has_parent_ref && !is_rooted && !is_local_path {
        return Ok(());
    }
    // If the pattern can match as a path relative to the roots, that interpretation takes precedence.
    if !has_parent_ref && (roots.from.has(directory, first).await? || roots.to.has(directory, first).await?) {
        pattern.ambiguities.extend(relative);
    } else if !relative.is_empty() {
        pattern.globs.extend(relative);
    } else if has_parent_ref || is_rooted {
        return Err(CliError::usage(format!("the pattern {spelling:?} cannot match: it is not below FROM or TO"))
            .hint("write a name, or a path relative to FROM"));
    } else {
        Output::note(format_args!("warning: the pattern {spelling:?} matches nothing: it is not below FROM or TO"));
    }
    Ok(())
}

/// The rest of a pattern that starts with a path to `root`.
fn strip_root(root: &SyncLocation, pattern: &str) -> Option<ExcludeGlob> {
    let is_root = |prefix: &str| match root {
        SyncLocation::Local(root) => paths::expand(prefix.into()).is_ok_and(|prefix| is_same_directory(&prefix, root)),
        SyncLocation::Cluster(root) => {
            let path = prefix.split_once(":/").filter(|(owner, _)| !owner.contains('/')).map_or(prefix, |it| it.1);
            components(path) == root.path.components()
        }
    };
    let mut splits = pattern.match_indices('/').map(|(at, _)| (&pattern[..=at], &pattern[at..]));
    let (_, rest) = splits.find(|(prefix, rest)| {
        !components(prefix).is_empty() && !components(rest).contains(&"..") && is_root(prefix)
    })?;
    ExcludeGlob::new(rest).ok()
}

/// A destination that does not exist yet is compared by its path.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    let resolved = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    resolved(one).is_some_and(|one| Some(one) == resolved(other))
}
