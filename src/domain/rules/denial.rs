//! Applies the `Deny` statements of a bucket's policy to requests that come through another API than S3.
//!
//! A `Deny` binds everybody except the bucket's owner, logged in or with a `manage` key. An `Allow` gives nothing here:
//! only ownership or a share does. `resolve` checks getting, putting and deleting each entry, and `denied_operations`
//! checks the rest.
//!
//! Before schema 3, all keys of the owner are exempt, and conditions on the connection or the time count as met.

use super::prepared_policy::PreparedPolicy;
use crate::attributes::NamedText;
use crate::client::RequestOrigin;
use crate::iam::{self, Action, ConditionContext, IamDecision, IamRequest, IamRequester, IamTarget, PolicyCost};
use crate::rows::{ConditionTest, PatternPart, PolicyCondition, PolicyPattern, PolicyStatement, PublicAccessBlock};
use crate::rule_error::{RuleError, reject};
use crate::segments::key_segment;
use crate::{Fault, FileId, GroupId, ReadStore, RejectionKind, Schema, UserId, WallTime, tables};

const CONNECTION_KEYS: [&str; 6] =
    ["aws:currenttime", "aws:epochtime", "aws:sourceip", "aws:securetransport", "aws:referer", "aws:useragent"];
/// Prefixes of the condition keys whose values differ between the entries of a directory or the versions of a file.
const ENTRY_KEYS: [&str; 5] =
    ["s3:existingobjecttag/", "s3:requestobjecttag", "s3:prefix", "s3:versionid", "s3:x-amz-copy-source"];

/// A bucket's policy as it binds one request.
pub(crate) struct PolicyDenials {
    /// Only the `Deny` statements.
    policy: PreparedPolicy,
    pub(super) is_versioned: bool,
    /// The cluster has at least schema 3.
    pub(super) has_third_schema: bool,
    owner: UserId,
    user: UserId,
    username: String,
    groups: Vec<GroupId>,
    context: ConditionContext,
    now: WallTime,
}

/// Whether the request is exempt from `Deny` statements in its user's own buckets. That holds for a login, for a
/// `manage` key, and for an S3 request, because the S3 API has already checked the policy of each bucket that it uses.
pub(super) fn exempts_owner(store: &dyn ReadStore) -> bool {
    store.scope().is_none_or(|scope| scope.manage || scope.authorized_in.is_some())
}

impl PolicyDenials {
    /// `None` if the top-level entry has no `Deny`, the request is exempt, or S3 has authorised it for this bucket.
    pub(crate) fn of(store: &dyn ReadStore, user: UserId, owner: UserId, top: FileId) -> Result<Option<Self>, Fault> {
        if (user == owner && exempts_owner(store)) || store.scope().is_some_and(|it| it.authorized_in == Some(top)) {
            return Ok(None);
        }
        let Some(mut policy) = PreparedPolicy::load(store, user, top)? else { return Ok(None) };
        let has_third_schema = tables::schema(store)? >= Some(Schema::THIRD);
        if policy.document.statements.is_empty() || (user == owner && !has_third_schema) {
            return Ok(None);
        }
        let tests = |statement: &PolicyStatement, key: &str| statement.conditions.iter().any(|each| each.key == key);
        let (mut context, mut now) = (ConditionContext::without_connection(), WallTime(0));
        match store.origin() {
            RequestOrigin::Client(request) if has_third_schema => {
                context =
                    request.context(|key| policy.document.statements.iter().any(|statement| tests(statement, key)));
                now = request.now;
            }
            RequestOrigin::Absent if has_third_schema => {
                policy.statements_mut().retain(|statement| !CONNECTION_KEYS.iter().any(|key| tests(statement, key)));
            }
            _ => {}
        }
        let username = tables::user(store, user)?.map(|account| account.username).unwrap_or_default();
        let is_versioned = tables::bucket(store, top)?.is_some_and(|row| row.versioning.is_some());
        let groups = tables::groups_of(store, user)?;
        Ok(Some(Self { policy, is_versioned, has_third_schema, owner, user, username, groups, context, now }))
    }

    pub(crate) fn cost(&self) -> PolicyCost {
        PolicyCost::of(&self.policy.document)
    }

    /// Adds a condition key that the equivalent S3 request would have.
    pub(super) fn with(mut self, key: &str, value: &str) -> Self {
        self.context.add(key, value);
        self
    }

    /// For a write that sets these tags.
    pub(super) fn with_new_tags(mut self, tags: &[NamedText]) -> Self {
        tags.iter().for_each(|tag| self.context.add_tag(&tag.name, &tag.value));
        self
    }

    /// Evaluates the request as a write that replaces nothing. Policies forbid overwrites by requiring `If-None-Match`,
    /// so that condition key is added.
    pub(super) fn creating(self) -> Self {
        if self.has_third_schema { self.with("s3:if-none-match", "*") } else { self }
    }

    /// Makes the evaluation cover all versions of a file, or all entries of a directory. A condition whose result can
    /// differ between them counts as met, so its `Deny` applies.
    pub(super) fn for_any_entry(mut self) -> Self {
        for statement in self.policy.statements_mut() {
            statement.conditions.retain(|each| !ENTRY_KEYS.iter().any(|key| each.key.starts_with(key)));
        }
        self
    }

    /// Denies a listing if the policy might deny it for any prefix in the directory at `path`.
    pub(super) fn for_any_prefix_in(mut self, path: &[String]) -> Self {
        let prefix = key_of(path, true);
        let is_never_met = |condition: &PolicyCondition| match &condition.test {
            ConditionTest::Text { patterns } if condition.key == "s3:prefix" => match condition.negated {
                true => patterns.iter().any(|pattern| matches_all_with(pattern, &prefix)),
                false => !patterns.iter().any(|pattern| may_match_one_with(pattern, &prefix)),
            },
            _ => false,
        };
        self.policy.statements_mut().retain(|statement| !statement.conditions.iter().any(is_never_met));
        self.for_any_entry()
    }

    /// Denies an action on objects if the policy might deny it for any key in the directory at `path`. This examines
    /// only the policy, because a command cannot visit any number of entries.
    pub(super) fn for_any_key_in(mut self, path: &[String]) -> Self {
        let prefix = format!("{}/{}", self.policy.document.bucket, key_of(path, true));
        self.policy.statements_mut().retain_mut(|statement| {
            let resources = std::mem::take(&mut statement.resources);
            match std::mem::replace(&mut statement.not_resources, true) {
                true => !resources.iter().any(|pattern| matches_all_with(pattern, &prefix)),
                false => resources.iter().any(|pattern| may_match_one_with(pattern, &prefix)),
            }
        });
        self.for_any_entry()
    }

    /// Whether an action on the entry at `path`, which starts with the bucket's name, is denied.
    pub(crate) fn denies(&self, action: Action, path: &[String], is_directory: bool, tags: &[NamedText]) -> bool {
        let key = key_of(path, is_directory);
        let key = Some(key.as_str()).filter(|key| !key.is_empty());
        let is_denied = |action| self.evaluate(action, key, &self.context, tags);
        is_denied(action) || also_denied_by(action, self.is_versioned).is_some_and(is_denied)
    }

    /// Whether listing the directory at `path` is denied.
    pub(crate) fn denies_listing(&self, path: &[String]) -> bool {
        self.denies_prefix(Action::ListBucket, &key_of(path, true))
    }

    /// Whether one of the actions that list a bucket is denied for a prefix.
    pub(super) fn denies_prefix(&self, action: Action, prefix: &str) -> bool {
        let mut context = self.context.clone();
        context.add("s3:prefix", prefix);
        context.add("s3:delimiter", "/");
        self.evaluate(action, None, &context, &[])
    }

    fn evaluate(
        &self,
        action: Action,
        key: Option<&str>,
        context: &ConditionContext,
        object_tags: &[NamedText],
    ) -> bool {
        let requester = Some(IamRequester { user: self.user, name: &self.username, groups: &self.groups });
        let target = IamTarget {
            owner: self.owner,
            policy: Some(&*self.policy.document),
            bucket_acl: None,
            ownership: None,
            block: PublicAccessBlock::default(),
            object_acl: None,
            object_tags,
        };
        iam::evaluate_cached(
            &IamRequest { requester, action, key, context, now: self.now },
            &target,
            &self.policy.searches,
        ) == IamDecision::Denied
    }
}

/// False only if the pattern matches no text with this prefix.
fn may_match_one_with(pattern: &PolicyPattern, prefix: &str) -> bool {
    match &pattern.parts[..] {
        [PatternPart::Text(text), rest @ ..] => {
            text.starts_with(prefix) || (!rest.is_empty() && prefix.starts_with(text))
        }
        _ => true,
    }
}

/// True only if the pattern matches every text with this prefix.
fn matches_all_with(pattern: &PolicyPattern, prefix: &str) -> bool {
    matches!(&pattern.parts[..], [PatternPart::Text(text), PatternPart::AnyText] if prefix.starts_with(text))
}

/// Another action whose `Deny` applies to this one. Without versioning, deleting an object deletes its only version.
pub(super) fn also_denied_by(action: Action, is_versioned: bool) -> Option<Action> {
    (action == Action::DeleteObject && !is_versioned).then_some(Action::DeleteObjectVersion)
}

/// The object key of a path. It is empty for the bucket itself.
pub(super) fn key_of(path: &[String], is_directory: bool) -> String {
    let below = path.get(1..).unwrap_or_default();
    let (directories, file) = below.split_at(below.len().saturating_sub(usize::from(!is_directory)));
    let segments = directories.iter().flat_map(|name| [key_segment(name), "/"]);
    segments.chain(file.iter().map(String::as_str)).collect()
}

pub(super) fn refuse_if(is_denied: bool, action: Action) -> Result<(), RuleError> {
    if !is_denied {
        return Ok(());
    }
    let detail = format!("the policy of this bucket denies you s3:{}: ask the bucket's owner", action.name());
    Err(reject(RejectionKind::Forbidden, detail))
}
