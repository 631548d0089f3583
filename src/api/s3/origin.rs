//! The header with which `ringmaster import` states a version's original date and ETag, and the version that it
//! follows.

use http::HeaderMap;
use s3s::{S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use super::metadata::text;
use super::session::S3Session;
use super::version_ids;
use ringmaster_domain::WallTime;
use ringmaster_domain::attributes::{ImportOrigin, ImportPredecessor};
use ringmaster_domain::rows::VersionId;

/// Because of the `x-amz-` prefix, the signature covers this header, and releases that do not know it refuse the
/// request.
const HEADER: &str = "x-amz-ringmaster-import";

pub(super) async fn from_headers(session: &S3Session, headers: &HeaderMap) -> S3Result<Option<ImportOrigin>> {
    let Some(value) = text(headers, HEADER) else { return Ok(None) };
    let origin = parse(&value).ok_or_else(|| {
        s3_error!(InvalidArgument, "{HEADER} must have the form date=MS[&etag=ETAG][&null][&follows=ID@MS][&receipt=N]")
    })?;
    session.caller.check_imports_supported().await.map_err(|error| to_s3(error, S3ResourceKind::Object))?;
    Ok(Some(origin))
}

fn parse(value: &str) -> Option<ImportOrigin> {
    let time = |text: &str| text.parse().ok().map(WallTime);
    let mut fields = value.split('&');
    let modified_at = time(fields.next()?.strip_prefix("date=")?)?;
    let mut origin = ImportOrigin { modified_at, etag: String::new(), is_null: false, follows: None, receipt: None };
    for field in fields {
        match field.split_once('=') {
            None if field == "null" => origin.is_null = true,
            Some(("etag", etag)) => origin.etag = etag.to_owned(),
            Some(("receipt", number)) => origin.receipt = Some(number.parse().ok()?),
            Some(("follows", latest)) => {
                let (id, date) = latest.split_once('@')?;
                let version = match version_ids::parse(Some(id)).ok()?? {
                    VersionId::Null => None,
                    VersionId::Of(etag) => Some(etag.version),
                };
                origin.follows = Some(ImportPredecessor { version, modified_at: time(date)? });
            }
            _ => return None,
        }
    }
    Some(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_every_field_and_refuses_unknown_ones() {
        let follows = Some(ImportPredecessor { version: None, modified_at: WallTime(3) });
        let origin = ImportOrigin {
            modified_at: WallTime(5),
            etag: "ab-2".to_owned(),
            is_null: true,
            follows,
            receipt: Some(7),
        };
        assert_eq!(parse("date=5&etag=ab-2&null&follows=null@3&receipt=7"), Some(origin));
        for wrong in ["", "null", "date=-1", "date=5&size=1", "date=5&follows=null", "date=5&follows=@3"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
