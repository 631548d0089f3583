//! Evaluation of bucket policies and ACLs by Amazon's rules.
//!
//! This module reads no store and knows nothing of shares or access keys: the caller supplies the bucket's settings and
//! combines the [`IamDecision`] with its own rules. Start with [`evaluate()`]. `limits` bounds the cost of one
//! evaluation.

mod acls;
mod action;
mod conditions;
mod context;
mod cost;
mod decision;
mod limits;
mod pattern;
#[cfg(test)]
mod tests;

pub use acls::{AclRefusal, AclRequest, CannedAcl, new_object_acl, refusal_of_acl};
pub use action::{Action, names_an_action};
pub use context::{ConditionContext, ConditionKeyType, IamRequest, IamRequester, IamTarget, condition_key};
pub(crate) use cost::PolicyCost;
pub(crate) use decision::evaluate_cached;
pub use decision::{IamDecision, evaluate};
pub use limits::{MAX_ACL_GRANTS, MAX_POLICY_BYTES, exceeded_limit};
pub(crate) use limits::{check_acl, check_object_acl, check_policy};
pub(crate) use pattern::SearchCache;
pub use pattern::{PatternSyntax, compile_pattern, may_match_bucket};
