use std::str::FromStr;

use super::du;
use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_config::parse_size;
use ringmaster_protocol::versions::{SetQuotaRequest, UserInfo};

/// Show or set a user's storage quota (admins)
///
/// A limit that is not given is unchanged. A limit below the current usage deletes nothing, but blocks further
/// uploads.
#[derive(Debug, clap::Args)]
pub(crate) struct QuotaArgs {
    /// Account name
    username: String,
    /// Storage limit, such as 10G or 1.5GB; `any` for no limit; `policy` for the cluster default
    #[arg(long, value_name = "SIZE")]
    bytes: Option<QuotaLimitArg>,
    /// Maximum number of files; `any` for no limit; `policy` for the cluster default
    #[arg(long, value_name = "NUMBER")]
    files: Option<QuotaLimitArg>,
}

/// One quota limit: `None` for the cluster default, 0 for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct QuotaLimitArg(Option<u64>);

impl FromStr for QuotaLimitArg {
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

pub(super) async fn run(args: QuotaArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut user = directory.user(&args.username).await?;
    if args.bytes.is_some() || args.files.is_some() {
        let quota = SetQuotaRequest {
            username: args.username,
            max_bytes: args.bytes.map_or(user.max_bytes, |limit| limit.0),
            max_files: args.files.map_or(user.max_files, |limit| limit.0),
        };
        user = directory.set_quota(&quota).await?;
    }
    session.out.result(&user, describe);
    Ok(())
}

fn describe(user: &UserInfo) -> String {
    du::describe(&user.usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_quota_limits() {
        assert_eq!("10G".parse(), Ok(QuotaLimitArg(Some(10 << 30))));
        assert_eq!("500MB".parse(), Ok(QuotaLimitArg(Some(500_000_000))));
        assert_eq!("12".parse(), Ok(QuotaLimitArg(Some(12))));
        assert_eq!("any".parse(), Ok(QuotaLimitArg(Some(0))));
        assert_eq!("policy".parse(), Ok(QuotaLimitArg(None)));
        assert_eq!("1.5G".parse(), Ok(QuotaLimitArg(Some(3 << 29))));
        for wrong in ["", "-1", "ten", "1,5G"] {
            assert!(wrong.parse::<QuotaLimitArg>().is_err(), "{wrong}");
        }
    }
}
