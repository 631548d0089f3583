//! The limits of policies and ACLs. `apply` checks them, so every stored policy is quick to evaluate.

use super::acls::{AclRefusal, refusal_of_acl};
use super::pattern::search_cost;
use crate::record::Record;
use crate::rows::{
    Acl, BucketPolicy, ConditionTest, Ownership, PolicyEffect, PolicyPattern, PolicyStatement, PublicAccessBlock,
};
use crate::rule_error::{RuleError, reject, require};
use crate::{RejectionKind, UserId};

/// Amazon's limits.
pub const MAX_POLICY_BYTES: usize = 20 * 1024;
pub const MAX_ACL_GRANTS: usize = 100;
/// Maximum encoded size of a policy's text and compiled statements together. Even a document of nothing but wildcards
/// stays below this.
const MAX_COMPILED_BYTES: usize = 8 * MAX_POLICY_BYTES;
/// Each condition reads a value of up to 4 KiB.
const MAX_CONDITIONS: usize = 200;
/// The sum of `search_cost` over a policy. With values of up to 4 KiB, an evaluation makes at most 400,000 comparisons.
const MAX_SEARCH_COST: usize = 100;

/// Describes the first limit that a policy exceeds.
pub fn exceeded_limit(policy: &BucketPolicy) -> Option<String> {
    let statements = || policy.statements.iter();
    if policy.text.len() > MAX_POLICY_BYTES || policy.to_bytes().len() > MAX_COMPILED_BYTES {
        Some(format!("a policy may have at most {MAX_POLICY_BYTES} bytes: shorten it"))
    } else if statements().map(|statement| statement.conditions.len()).sum::<usize>() > MAX_CONDITIONS {
        Some(format!("a policy may have at most {MAX_CONDITIONS} conditions: merge some of them"))
    } else if statements().flat_map(searched).map(search_cost).sum::<usize>() > MAX_SEARCH_COST {
        Some(format!(
            "a policy may have at most {MAX_SEARCH_COST} patterns with several *, and one with ? or a variable between \
             two * counts once per character there: simplify the patterns"
        ))
    } else if statements().any(|statement| statement.not_principals && statement.effect == PolicyEffect::Allow) {
        Some("NotPrincipal is allowed only with the effect Deny: name the principals instead".to_owned())
    } else {
        None
    }
}

/// The patterns that are matched against text from the request.
fn searched(statement: &PolicyStatement) -> impl Iterator<Item = &PolicyPattern> {
    let in_conditions = statement.conditions.iter().flat_map(|condition| match &condition.test {
        ConditionTest::Text { patterns } | ConditionTest::TextIgnoringCase { patterns } => patterns.as_slice(),
        _ => &[],
    });
    statement.resources.iter().chain(in_conditions)
}

pub(crate) fn check_policy(policy: &BucketPolicy) -> Result<(), RuleError> {
    exceeded_limit(policy).map_or(Ok(()), |detail| Err(reject(RejectionKind::InvalidRequest, detail)))
}

pub(crate) fn check_acl(acl: &Acl) -> Result<(), RuleError> {
    let detail = "an ACL may have at most 100 grants: grant to a group instead";
    require(acl.grants.len() <= MAX_ACL_GRANTS, RejectionKind::InvalidRequest, detail)
}

/// Checks the ACL of a version against the settings of its bucket.
pub(crate) fn check_object_acl(
    acl: &Acl,
    bucket_owner: UserId,
    ownership: Option<Ownership>,
    block: PublicAccessBlock,
) -> Result<(), RuleError> {
    check_acl(acl)?;
    match refusal_of_acl(acl, bucket_owner, ownership, block) {
        Some(refusal @ AclRefusal::Disabled) => Err(reject(RejectionKind::InvalidRequest, refusal.message())),
        Some(refusal @ AclRefusal::Public) => Err(reject(RejectionKind::Forbidden, refusal.message())),
        None => Ok(()),
    }
}
