//! The entity tags of S3's objects, and conditions on them.
//!
//! Clients assume that an ETag of 32 hexadecimal digits is the content's MD5, and verify it. The MD5 is known for
//! content uploaded through the S3 API. A multipart ETag is the MD5 of the parts' MD5s, a dash and the part count.
//! Without an MD5, the ETag derives from the SHA-256 or the content id, and ends in `-1` so that clients do not mistake
//! it for one.

use s3s::dto::{ETag, ETagCondition, Timestamp};
use s3s::{S3Result, s3_error};

use super::time::seconds;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::response::ContentStat;
use ringmaster_domain::{ContentId, Md5, Sha256, WallTime};

/// The tag of a file's content.
pub(super) fn of(content: &ContentStat) -> ETag {
    ETag::Strong(text(content.attributes.as_deref(), content.sha256, content.content_id))
}

fn text(attributes: Option<&VersionAttributes>, sha256: Option<Sha256>, id: ContentId) -> String {
    if let Some(origin) = attributes.and_then(|it| it.origin.as_ref()).filter(|origin| !origin.etag.is_empty()) {
        return origin.etag.clone();
    }
    match (attributes.and_then(|attrs| Some((attrs.md5?, attrs.parts))), sha256) {
        (Some((md5, 0)), _) => of_md5(md5),
        (Some((md5, parts)), _) => format!("{}-{parts}", of_md5(md5)),
        (None, Some(sha256)) => format!("{}-1", hex::encode(&sha256.0[..16])),
        (None, None) => format!("{:032x}-1", id.0),
    }
}

pub(super) fn of_md5(md5: Md5) -> String {
    format!("{:032x}", md5.0)
}

/// The conditions of a request.
#[derive(Clone, Debug, Default)]
pub(super) struct ObjectConditions {
    pub(super) if_match: Option<ETagCondition>,
    pub(super) if_none_match: Option<ETagCondition>,
    pub(super) if_modified_since: Option<Timestamp>,
    pub(super) if_unmodified_since: Option<Timestamp>,
}

/// The result of evaluating a request's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectConditionOutcome {
    Proceed,
    /// The client already has this version.
    NotModified,
    Failed,
}

impl ObjectConditions {
    /// Decides in the order of RFC 9110, section 13.2.2, as S3 does.
    pub(super) fn evaluate(&self, tag: &ETag, modified_at: WallTime) -> ObjectConditionOutcome {
        let since = |date: &Timestamp| i64::try_from(modified_at.0 / 1000).unwrap_or(i64::MAX) > seconds(date);
        let matches = match (&self.if_match, &self.if_unmodified_since) {
            (Some(condition), _) => matches_tag(condition, tag),
            (None, Some(date)) => !since(date),
            (None, None) => true,
        };
        if !matches {
            return ObjectConditionOutcome::Failed;
        }
        let not_modified = match (&self.if_none_match, &self.if_modified_since) {
            (Some(condition), _) => matches_tag(condition, tag),
            (None, Some(date)) => !since(date),
            (None, None) => false,
        };
        if not_modified { ObjectConditionOutcome::NotModified } else { ObjectConditionOutcome::Proceed }
    }

    /// Checks the source of a copy. A copy has no 304 response, so `NotModified` is a failure too.
    pub(super) fn check_source(&self, tag: &ETag, modified_at: WallTime) -> S3Result<()> {
        match self.evaluate(tag, modified_at) {
            ObjectConditionOutcome::Proceed => Ok(()),
            ObjectConditionOutcome::NotModified | ObjectConditionOutcome::Failed => {
                Err(s3_error!(PreconditionFailed, "the source does not meet the conditions of the request"))
            }
        }
    }
}

/// Whether a condition matches `tag`. A list of tags arrives as one comma-separated value, possibly with inner quotes.
pub(super) fn matches_tag(condition: &ETagCondition, tag: &ETag) -> bool {
    match condition {
        ETagCondition::Any => true,
        ETagCondition::ETag(list) => {
            list.value().split(',').any(|item| item.trim().trim_start_matches("W/").trim_matches('"') == tag.value())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ContentId = ContentId(0xabc);

    #[test]
    fn only_real_md5_etags_look_like_md5() {
        let md5 = Some(Md5(0x5d41_402a_bc4b_2a76_b971_9d91_1017_c592));
        let attrs = |md5, parts| VersionAttributes { md5, parts, ..VersionAttributes::default() };
        assert_eq!(text(Some(&attrs(md5, 0)), None, ID), "5d41402abc4b2a76b9719d911017c592");
        assert_eq!(text(Some(&attrs(md5, 3)), None, ID), "5d41402abc4b2a76b9719d911017c592-3");
        let sha256 = Some(Sha256([7; 32]));
        assert_eq!(text(Some(&attrs(None, 0)), sha256, ID), format!("{}-1", "07".repeat(16)));
        assert_eq!(text(None, None, ID), format!("{}abc-1", "0".repeat(29)));
    }

    #[test]
    fn etag_conditions_override_date_conditions() {
        let tag = ETag::Strong("a".to_owned());
        let one = |text: &str| Some(text.parse::<ETagCondition>().expect("a condition"));
        let date =
            |seconds: &str| Some(Timestamp::parse(s3s::dto::TimestampFormat::EpochSeconds, seconds).expect("a time"));
        let evaluate = |conditions: ObjectConditions| conditions.evaluate(&tag, WallTime(1_000_500));
        let none = ObjectConditions::default;
        assert_eq!(evaluate(none()), ObjectConditionOutcome::Proceed);
        assert_eq!(evaluate(ObjectConditions { if_match: one("\"a\""), ..none() }), ObjectConditionOutcome::Proceed);
        assert_eq!(
            evaluate(ObjectConditions { if_match: one("\"b\", \"a\""), ..none() }),
            ObjectConditionOutcome::Proceed
        );
        assert_eq!(evaluate(ObjectConditions { if_match: one("\"b\""), ..none() }), ObjectConditionOutcome::Failed);
        assert_eq!(
            evaluate(ObjectConditions { if_none_match: one("\"a\""), ..none() }),
            ObjectConditionOutcome::NotModified
        );
        assert_eq!(
            evaluate(ObjectConditions { if_none_match: one("*"), ..none() }),
            ObjectConditionOutcome::NotModified
        );
        assert_eq!(
            evaluate(ObjectConditions { if_unmodified_since: date("999"), ..none() }),
            ObjectConditionOutcome::Failed
        );
        assert_eq!(
            evaluate(ObjectConditions { if_unmodified_since: date("1000"), ..none() }),
            ObjectConditionOutcome::Proceed
        );
        assert_eq!(
            evaluate(ObjectConditions { if_modified_since: date("1000"), ..none() }),
            ObjectConditionOutcome::NotModified
        );
        assert_eq!(
            evaluate(ObjectConditions { if_modified_since: date("999"), ..none() }),
            ObjectConditionOutcome::Proceed
        );
        let tagged = ObjectConditions { if_match: one("\"a\""), if_unmodified_since: date("999"), ..none() };
        assert_eq!(evaluate(tagged), ObjectConditionOutcome::Proceed);
        let tagged = ObjectConditions { if_none_match: one("\"b\""), if_modified_since: date("1000"), ..none() };
        assert_eq!(evaluate(tagged), ObjectConditionOutcome::Proceed);
    }
}
