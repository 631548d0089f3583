use std::str::FromStr;

use super::du;
use crate::error::CliError;
use crate::session::Session;
use ringmaster_config::parse_size;
use ringmaster_protocol::versions::{Quota, UserInfo};

/// Show or set a user's storage quota (admins)
///
/// A limit that is not given is unchanged. A limit below the current usage deletes nothing, but blocks further
/// uploads.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Account name
    username: String,
    /// Storage limit, such as 10G or 1.5GB; `any` for no limit; `policy` for the cluster default
    #[arg(long, value_name = "SIZE")]
    bytes: Option<Bound>,
    /// Maximum number of files; `any` for no limit; `policy` for the cluster default
    #[arg(long, value_name = "NUMBER")]
    files: Option<Bound>,
}

/// One quota limit: `None` for the cluster default, 0 for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bound(Option<u64>);

impl FromStr for Bound {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "policy" => return Ok(Self(None)),
            "any" => return Ok(Self(Some(0))),
            _ => {}
        }
        parse_size(text).map(|size| Self(Some(size)))
    }
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut user = directory.user(&args.username).await?;
    if args.bytes.is_some() || args.files.is_some() {
        let quota = Quota {
            username: args.username,
            max_bytes: args.bytes.map_or(user.max_bytes, |bound| bound.0),
            max_files: args.files.map_or(user.max_files, |bound| bound.0),
        };
        user = directory.set_quota(&quota).await?;
    }
    session.out.answer(&user, describe);
    Ok(())
}

fn describe(user: &UserInfo) -> String {
    du::describe(&user.usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_read_as_sizes_are_shown() {
        assert_eq!("10G".parse(), Ok(Bound(Some(10 << 30))));
        assert_eq!("500MB".parse(), Ok(Bound(Some(500_000_000))));
        assert_eq!("12".parse(), Ok(Bound(Some(12))));
        assert_eq!("any".parse(), Ok(Bound(Some(0))));
        assert_eq!("policy".parse(), Ok(Bound(None)));
        assert_eq!("1.5G".parse(), Ok(Bound(Some(3 << 29))));
        for wrong in ["", "-1", "ten", "1,5G"] {
            assert!(wrong.parse::<Bound>().is_err(), "{wrong}");
        }
    }
}
