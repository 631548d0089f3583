//! Combines the policy, the ACLs, the ownership controls and the public access block into one decision.

use super::acls::{governing, permits};
use super::action::Action;
use super::conditions::holds;
use super::context::{IamRequest, IamTarget};
use super::pattern::{PatternMatcher, PolicyVariables, SearchCache};
use crate::rows::{AclPermission, BucketPolicy, PolicyEffect, PolicyPattern, PolicyStatement};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IamDecision {
    /// Refused, whatever else would allow it.
    Denied,
    /// The requester owns the bucket, or the policy or an ACL allows the action.
    Allowed,
    /// Refused unless a share allows it.
    Unstated,
}

/// Decides one action. It differs from Amazon in one respect: the bucket's owner and its policy also govern the data of
/// objects that other users own, because that data is in the owner's tree and counts against the owner's quota.
pub fn evaluate(request: &IamRequest<'_>, target: &IamTarget<'_>) -> IamDecision {
    evaluate_cached(request, target, &SearchCache::default())
}

/// As [`evaluate()`]. Use `searches` with only one policy and one requester.
pub(crate) fn evaluate_cached(request: &IamRequest<'_>, target: &IamTarget<'_>, searches: &SearchCache) -> IamDecision {
    let is_owner = request.requester.is_some_and(|requester| requester.user == target.owner);
    // No policy locks the owner out of the policy, or hands it to somebody else.
    if matches!(request.action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy) {
        return if is_owner { IamDecision::Allowed } else { IamDecision::Denied };
    }
    if let Some(policy) = target.policy {
        match effect(policy, request, target, searches) {
            Some(PolicyEffect::Deny) => return IamDecision::Denied,
            Some(PolicyEffect::Allow) if !(target.block.restrict_public_buckets && policy.is_public()) => {
                return IamDecision::Allowed;
            }
            _ => {}
        }
    }
    match governing(request.action, target) {
        Some((acl, needed)) if permits(acl, needed, request, target.block) => IamDecision::Allowed,
        // Owning the bucket gives no access to the ACL of another user's object.
        Some((_, AclPermission::ReadAcp | AclPermission::WriteAcp)) if is_owner => IamDecision::Denied,
        _ if is_owner => IamDecision::Allowed,
        _ => IamDecision::Unstated,
    }
}

fn effect(
    policy: &BucketPolicy,
    request: &IamRequest<'_>,
    target: &IamTarget<'_>,
    searches: &SearchCache,
) -> Option<PolicyEffect> {
    let action = request.action.name().to_ascii_lowercase();
    let resource = request.key.map_or_else(|| policy.bucket.clone(), |key| format!("{}/{key}", policy.bucket));
    let variables =
        request.requester.map(|requester| PolicyVariables { name: requester.name, id: requester.user.to_string() });
    let matcher = PatternMatcher { variables: variables.as_ref(), searches };
    let any = |patterns: &[PolicyPattern], text: &str| patterns.iter().any(|pattern| matcher.matches(pattern, text));
    let applies = |statement: &PolicyStatement| {
        // If a condition cannot be evaluated, a `Deny` applies and an `Allow` does not.
        let if_undecided = statement.effect == PolicyEffect::Deny;
        names_requester(statement, request) != statement.not_principals
            && any(&statement.actions, &action) != statement.not_actions
            && any(&statement.resources, &resource) != statement.not_resources
            && statement.conditions.iter().all(|each| holds(each, request, target, &matcher).unwrap_or(if_undecided))
    };
    [PolicyEffect::Deny, PolicyEffect::Allow]
        .into_iter()
        .find(|effect| policy.statements.iter().any(|statement| statement.effect == *effect && applies(statement)))
}

fn names_requester(statement: &PolicyStatement, request: &IamRequest<'_>) -> bool {
    statement.everybody
        || request.requester.is_some_and(|requester| statement.principals.iter().any(|account| requester.is(*account)))
}
