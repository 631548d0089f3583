//! The inputs of an evaluation, and the condition keys by which a policy reads them.

use std::borrow::Cow;

use super::action::Action;
use crate::attributes::NamedText;
use crate::record::declare::record;
use crate::rows::{Acl, BucketPolicy, Ownership, PublicAccessBlock};
use crate::{GroupId, UserId, WallTime};

/// The most bytes of one key that a condition examines.
const MAX_VALUE_BYTES: usize = 4096;
const MAX_TAGS: usize = 10;
/// Ten tags give two values each, and every other key at most one.
const MAX_CONTEXT_VALUES: usize = 64;

const EXISTING_TAG: &str = "s3:existingobjecttag/";
const REQUEST_TAG: &str = "s3:requestobjecttag/";
/// The only key with several values.
const REQUEST_TAG_KEYS: &str = "s3:requestobjecttagkeys";

/// The authenticated user who makes a request.
#[derive(Clone, Copy, Debug)]
pub struct IamRequester<'a> {
    pub user: UserId,
    pub name: &'a str,
    pub groups: &'a [GroupId],
}

impl IamRequester<'_> {
    /// Whether the id is that of the user or of one of the user's groups.
    pub(super) fn is(&self, account: UserId) -> bool {
        self.user == account || self.groups.iter().any(|group| group.grantee() == account)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct IamRequest<'a> {
    /// `None` for an anonymous request.
    pub requester: Option<IamRequester<'a>>,
    pub action: Action,
    /// The object's key. `None` for an action on the bucket.
    pub key: Option<&'a str>,
    pub context: &'a ConditionContext,
    pub now: WallTime,
}

/// The stored state of the bucket and the object that a request addresses.
#[derive(Clone, Copy, Debug)]
pub struct IamTarget<'a> {
    pub owner: UserId,
    pub policy: Option<&'a BucketPolicy>,
    pub bucket_acl: Option<&'a Acl>,
    pub ownership: Option<Ownership>,
    /// The bucket's block combined with the cluster's.
    pub block: PublicAccessBlock,
    /// The ACL of the addressed version, if it exists.
    pub object_acl: Option<&'a Acl>,
    pub object_tags: &'a [NamedText],
}

record! {
    /// The condition keys that come from the connection, the headers and the query of a request.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct ConditionContext as "request context" {
        /// A key with several values occurs several times.
        values: Vec<NamedText> = 1,
        /// Values were dropped to bound the size, so no condition on these keys can be decided.
        is_incomplete: bool = 2,
        /// The connection and the time are not known, so no condition on them can be decided.
        lacks_connection: bool = 3,
    }
}

impl ConditionContext {
    /// For a request through another API than S3. It has no S3 headers, and conditions on its connection or its time
    /// count against it: a `Deny` applies and an `Allow` does not.
    pub fn without_connection() -> Self {
        Self { lacks_connection: true, ..Self::default() }
    }

    /// Adds a value of a condition key, such as `aws:SourceIp`. Dates are seconds since the Unix epoch. Unknown keys
    /// are skipped, because no policy can name them.
    pub fn add(&mut self, key: &str, value: &str) {
        let Some((name, _)) = condition_key(key) else { return };
        if self.values.len() >= MAX_CONTEXT_VALUES || name.len() > MAX_VALUE_BYTES {
            self.is_incomplete = true;
            return;
        }
        // One character beyond the limit is enough to mark the value as too long.
        let end = (MAX_VALUE_BYTES + 1..value.len()).find(|end| value.is_char_boundary(*end)).unwrap_or(value.len());
        self.values.push(NamedText { name, value: value[..end].to_owned() });
    }

    /// Adds a tag that the request sets.
    pub fn add_tag(&mut self, key: &str, value: &str) {
        self.add(&format!("{REQUEST_TAG}{key}"), value);
        self.add(REQUEST_TAG_KEYS, key);
    }
}

/// The kind of value that a condition key has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionKeyType {
    Text,
    Number,
    Date,
    Address,
}

/// The canonical spelling and the type of a supported condition key. Only the name of a tag is case-sensitive.
pub fn condition_key(key: &str) -> Option<(String, ConditionKeyType)> {
    if let Some((family, tag)) = key.split_once('/') {
        let family = format!("{}/", family.to_ascii_lowercase());
        return [EXISTING_TAG, REQUEST_TAG].contains(&family.as_str()).then(|| (family + tag, ConditionKeyType::Text));
    }
    let key = key.to_ascii_lowercase();
    let key_type = match key.as_str() {
        "aws:sourceip" => ConditionKeyType::Address,
        "aws:currenttime" | "aws:epochtime" | "s3:object-lock-retain-until-date" => ConditionKeyType::Date,
        "s3:max-keys" | "s3:object-lock-remaining-retention-days" => ConditionKeyType::Number,
        "aws:principalaccount"
        | "aws:principaltype"
        | "aws:referer"
        | "aws:securetransport"
        | "aws:useragent"
        | "aws:userid"
        | "aws:username"
        | "s3:authtype"
        | "s3:delimiter"
        | "s3:if-match"
        | "s3:if-none-match"
        | "s3:object-lock-legal-hold"
        | "s3:object-lock-mode"
        | "s3:prefix"
        | REQUEST_TAG_KEYS
        | "s3:signatureversion"
        | "s3:versionid"
        | "s3:x-amz-acl"
        | "s3:x-amz-content-sha256"
        | "s3:x-amz-copy-source"
        | "s3:x-amz-grant-full-control"
        | "s3:x-amz-grant-read"
        | "s3:x-amz-grant-read-acp"
        | "s3:x-amz-grant-write"
        | "s3:x-amz-grant-write-acp"
        | "s3:x-amz-metadata-directive"
        | "s3:x-amz-server-side-encryption"
        | "s3:x-amz-server-side-encryption-aws-kms-key-id"
        | "s3:x-amz-server-side-encryption-customer-algorithm"
        | "s3:x-amz-storage-class"
        | "s3:x-amz-website-redirect-location" => ConditionKeyType::Text,
        _ => return None,
    };
    Some((key, key_type))
}

/// The values of a canonical key. `None` if they are unknown, too large or ambiguous: of a repeated parameter, one
/// value could satisfy the policy while the other takes effect.
pub(super) fn values<'a>(key: &str, request: &IamRequest<'a>, target: &IamTarget<'a>) -> Option<Vec<Cow<'a, str>>> {
    let named = |list: &'a [NamedText], name: &str| -> Vec<Cow<'a, str>> {
        list.iter().filter(|item| item.name == name).map(|item| item.value.as_str().into()).collect()
    };
    let requester = request.requester.iter();
    let values: Vec<Cow<'a, str>> = match key {
        "aws:currenttime"
        | "aws:epochtime"
        | "aws:sourceip"
        | "aws:securetransport"
        | "aws:referer"
        | "aws:useragent"
            if request.context.lacks_connection =>
        {
            return None;
        }
        "aws:currenttime" | "aws:epochtime" => vec![(request.now.0 / 1000).to_string().into()],
        "aws:principaltype" => vec![if request.requester.is_some() { "User" } else { "Anonymous" }.into()],
        "aws:username" => requester.map(|requester| requester.name.into()).collect(),
        "aws:userid" | "aws:principalaccount" => requester.map(|requester| requester.user.to_string().into()).collect(),
        _ => match key.strip_prefix(EXISTING_TAG) {
            Some(tag) => named(target.object_tags, tag),
            None if request.context.is_incomplete => return None,
            None => named(&request.context.values, key),
        },
    };
    let max_values = if key == REQUEST_TAG_KEYS { MAX_TAGS } else { 1 };
    (values.len() <= max_values && values.iter().map(|value| value.len()).sum::<usize>() <= MAX_VALUE_BYTES)
        .then_some(values)
}
