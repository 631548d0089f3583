use std::cmp::Ordering;
use std::str::FromStr;
use std::time::Duration;

use glob::Pattern;

use super::Tally;
use super::ls::whole_name;
use crate::below::Below;
use crate::error::CliError;
use crate::remote::{Place, Remote, changed_at};
use crate::session::{Session, parse_duration};
use ringmaster_config::parse_size;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{Kind, Stat};

/// Search for files and directories by name, type, size or age
///
/// Prints the path of every entry below PATH that matches all the given conditions, one per line.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to search
    #[arg(default_value = "/")]
    path: Remote,
    /// Match names against this case-sensitive pattern; supports * ? [a-z]
    #[arg(long, value_name = "PATTERN")]
    name: Option<Pattern>,
    /// Match only files (f) or only directories (d)
    #[arg(long = "type", value_name = "f|d")]
    kind: Option<Wanted>,
    /// Match files larger than (+10M), smaller than (-10M) or exactly (10M) this size
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    size: Option<Size>,
    /// Match entries modified within this time, such as 2days or 3h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    newer: Option<Duration>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Wanted {
    #[value(name = "f")]
    File,
    #[value(name = "d")]
    Directory,
}

/// Matches sizes greater than, less than or equal to a number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size(Ordering, u64);

impl FromStr for Size {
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

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let now_ms = SharedClock::system().wall_ms();
    let root = directory.stat(&args.path.name()).await.map_err(|error| CliError::from(error).about(&args.path))?;
    if root.kind == Kind::File {
        tell(&args, session, &root, now_ms);
        return Ok(());
    }
    let mut below = Below::new(&directory, Place::of(&root)?, usize::MAX);
    let mut tally = Tally::default();
    while let Some(found) = below.next().await {
        let followed = found.and_then(|stat| {
            tell(&args, session, &stat, now_ms);
            below.follow(&stat)
        });
        match followed {
            Err(error) if !tally.goes_on_after(&session.out, &error) => break,
            _ if session.out.is_closed() => break,
            _ => {}
        }
    }
    tally.result()
}

fn tell(args: &Args, session: &Session, stat: &Stat, now_ms: u64) {
    if answers(args, stat, now_ms) {
        session.out.answer(stat, |stat| format!("{}\n", whole_name(stat)));
    }
}

fn answers(args: &Args, stat: &Stat, now_ms: u64) -> bool {
    let name = stat.path.rsplit('/').next().unwrap_or_default();
    let kind = |wanted| match wanted {
        Wanted::File => stat.kind == Kind::File,
        Wanted::Directory => stat.kind == Kind::Directory,
    };
    let size = |Size(order, size)| stat.size.is_some_and(|own| own.cmp(&size) == order);
    let newer = |than: Duration| {
        let since = now_ms.saturating_sub(u64::try_from(than.as_millis()).unwrap_or(u64::MAX));
        changed_at(stat).is_some_and(|at| at.0 > since)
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
    fn a_size_is_more_less_or_just_that() {
        assert_eq!("+10M".parse(), Ok(Size(Ordering::Greater, 10 << 20)));
        assert_eq!("-1K".parse(), Ok(Size(Ordering::Less, 1 << 10)));
        assert_eq!("7".parse(), Ok(Size(Ordering::Equal, 7)));
        assert!("+".parse::<Size>().is_err() && "much".parse::<Size>().is_err());
    }
}
