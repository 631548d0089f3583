use std::cmp::Ordering;
use std::str::FromStr;
use std::time::Duration;

use glob::Pattern;

use super::ErrorTally;
use super::ls::qualified_path;
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath, modified_time};
use crate::remote_walk::RemoteTreeWalk;
use crate::session::{CliSession, parse_duration};
use ringmaster_config::parse_size;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{EntryInfo, EntryKindName};

/// Search for files and directories by name, type, size or age
///
/// Prints the path of every entry below PATH that matches all the given conditions, one per line.
#[derive(Debug, clap::Args)]
pub(crate) struct FindArgs {
    /// Directory to search
    #[arg(default_value = "/")]
    path: RemoteArg,
    /// Match names against this case-sensitive pattern; supports * ? [a-z]
    #[arg(long, value_name = "PATTERN")]
    name: Option<Pattern>,
    /// Match only files (f) or only directories (d)
    #[arg(long = "type", value_name = "f|d")]
    kind: Option<FindKindFilter>,
    /// Match files larger than (+10M), smaller than (-10M) or exactly (10M) this size
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    size: Option<FindSizeFilter>,
    /// Match entries modified within this time, such as 2days or 3h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    newer: Option<Duration>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum FindKindFilter {
    #[value(name = "f")]
    File,
    #[value(name = "d")]
    Directory,
}

/// Matches sizes greater than, less than or equal to a number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FindSizeFilter(Ordering, u64);

impl FromStr for FindSizeFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (order, size) = match (text.strip_prefix('+'), text.strip_prefix('-')) {
            (Some(size), _) => (Ordering::Greater, size),
            (_, Some(size)) => (Ordering::Less, size),
            _ => (Ordering::Equal, text),
        };
        parse_size(size).map(|size| Self(order, size))
    }
}

pub(super) async fn run(args: FindArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let now_ms = SharedClock::system().wall_ms();
    let root = directory.stat(&args.path.name()).await.map_err(|error| CliError::from(error).about(&args.path))?;
    if root.kind == EntryKindName::File {
        print_if_match(&args, session, &root, now_ms);
        return Ok(());
    }
    let mut walk = RemoteTreeWalk::new(&directory, RemotePath::from_stat(&root)?, usize::MAX);
    let mut tally = ErrorTally::default();
    while let Some(found) = walk.next().await {
        let followed = found.and_then(|stat| {
            print_if_match(&args, session, &stat, now_ms);
            walk.descend(&stat)
        });
        match followed {
            Err(error) if !tally.continues_after(&session.out, &error) => break,
            _ if session.out.is_closed() => break,
            _ => {}
        }
    }
    tally.result()
}

fn print_if_match(args: &FindArgs, session: &CliSession, stat: &EntryInfo, now_ms: u64) {
    if matches_filters(args, stat, now_ms) {
        session.out.result(stat, |stat| format!("{}\n", qualified_path(stat)));
    }
}

fn matches_filters(args: &FindArgs, stat: &EntryInfo, now_ms: u64) -> bool {
    let name = stat.path.rsplit('/').next().unwrap_or_default();
    let kind = |wanted| match wanted {
        FindKindFilter::File => stat.kind == EntryKindName::File,
        FindKindFilter::Directory => stat.kind == EntryKindName::Directory,
    };
    let size = |FindSizeFilter(order, size)| stat.size.is_some_and(|actual| actual.cmp(&size) == order);
    let newer = |max_age: Duration| {
        let since = now_ms.saturating_sub(u64::try_from(max_age.as_millis()).unwrap_or(u64::MAX));
        modified_time(stat).is_some_and(|at| at.0 > since)
    };
    args.name.as_ref().is_none_or(|pattern| pattern.matches(name))
        && args.kind.is_none_or(kind)
        && args.size.is_none_or(size)
        && args.newer.is_none_or(newer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_size_filters() {
        assert_eq!("+10M".parse(), Ok(FindSizeFilter(Ordering::Greater, 10 << 20)));
        assert_eq!("-1K".parse(), Ok(FindSizeFilter(Ordering::Less, 1 << 10)));
        assert_eq!("7".parse(), Ok(FindSizeFilter(Ordering::Equal, 7)));
        assert!("+".parse::<FindSizeFilter>().is_err() && "much".parse::<FindSizeFilter>().is_err());
    }
}
