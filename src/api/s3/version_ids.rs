//! The text of version ids.

use s3s::{S3Result, s3_error};

use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::Etag;
use ringmaster_domain::{FileId, Version};

pub(super) fn text(id: VersionId) -> String {
    id.to_string()
}

/// Parses an optional version id. SDKs send an empty one for an option that is not set.
pub(super) fn parse(given: Option<&str>) -> S3Result<Option<VersionId>> {
    let Some(given) = given.filter(|given| !given.is_empty()) else { return Ok(None) };
    let number = |digits: Option<&str>| u64::from_str_radix(digits?, 16).ok();
    let id = match (number(given.get(..16)), number(given.get(16..))) {
        (Some(file), Some(version)) => VersionId::Of(Etag { file_id: FileId(file), version: Version(version) }),
        _ => VersionId::Null,
    };
    if text(id) != given {
        return Err(s3_error!(InvalidArgument, "the version id is not valid: use one that ListObjectVersions returns"));
    }
    Ok(Some(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::S3ErrorCode;

    #[test]
    fn fuzz_each_version_id_has_one_spelling() {
        let id = VersionId::Of(Etag { file_id: FileId(0xab), version: Version(7) });
        assert_eq!(text(id), "00000000000000ab0000000000000007");
        for id in [id, VersionId::Null] {
            assert_eq!(parse(Some(&text(id))).expect("it is valid"), Some(id));
        }
        assert_eq!(parse(Some("")).expect("it is not set"), None);
        for wrong in ["NULL", "7", "00000000000000AB0000000000000007", "+0000000000000ab0000000000000007", "ü"] {
            assert_eq!(*parse(Some(wrong)).expect_err(wrong).code(), S3ErrorCode::InvalidArgument);
        }
        ringmaster_testkit::fuzz::try_text(&["null", &text(id)], |given| {
            if let Ok(Some(id)) = parse(Some(given)) {
                assert_eq!(text(id), given);
            }
        });
    }
}
