//! Reads the elements of a policy statement.

use serde_json::Value;

use ringmaster_domain::iam::{self, Action};
use ringmaster_domain::rows::PolicyPattern;

/// A value that may be one item or a list.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(list) => list,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

/// The account names in a `Principal` or `NotPrincipal` element. Only a plain value or the `AWS` member is read,
/// because `ImportPolicy::translate` has moved all names there.
pub(crate) fn accounts(principal: &Value) -> impl Iterator<Item = &str> {
    items(principal.get("AWS").unwrap_or(principal)).iter().filter_map(Value::as_str)
}

pub(crate) fn action_pattern(action: &str) -> Option<PolicyPattern> {
    let syntax = iam::PatternSyntax { wildcards: true, variables: false };
    iam::compile_pattern(action.to_ascii_lowercase().trim_start_matches("s3:"), syntax)
}

pub(crate) fn names_action(statement: &Value, action: Action) -> bool {
    let is_negated = !items(&statement["NotAction"]).is_empty();
    let listed = items(&statement[if is_negated { "NotAction" } else { "Action" }]);
    listed.iter().filter_map(Value::as_str).filter_map(action_pattern).any(|it| action.is_named_by(&it)) != is_negated
}
