//! Translates the principals of policies and ACLs. A source principal is never mapped implicitly to the account of the
//! same name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::error::{ImportError, Result};
use crate::minio_policy;
use crate::signature::SortedHeaderMap;
use crate::statement::{accounts, action_pattern, items, names_action};
use crate::xml;
use ringmaster_domain::iam::{self, Action};

const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

/// The actions that a later run needs at the destination to read the settings and update the objects.
const CATCH_UP_ACTIONS: &[Action] = &[
    Action::ListBucket,
    Action::ListBucketVersions,
    Action::PutObject,
    Action::DeleteObject,
    Action::DeleteObjectVersion,
    Action::AbortMultipartUpload,
    Action::GetObjectVersionAcl,
    Action::GetObjectVersionTagging,
    Action::PutObjectTagging,
    Action::PutObjectVersionTagging,
    Action::GetObjectRetention,
    Action::PutObjectRetention,
    Action::GetObjectLegalHold,
    Action::PutObjectLegalHold,
    Action::GetBucketAcl,
    Action::GetBucketCors,
    Action::GetBucketTagging,
    Action::GetBucketVersioning,
    Action::GetLifecycleConfiguration,
    Action::GetBucketObjectLockConfiguration,
    Action::GetBucketOwnershipControls,
    Action::GetBucketPublicAccessBlock,
];

type PrincipalMap = BTreeMap<String, String>;

fn check_mapped(unmapped: &BTreeSet<String>) -> Result<()> {
    if unmapped.is_empty() {
        return Ok(());
    }
    let options: Vec<String> = unmapped.iter().map(|name| format!("--map-principal '{name}=USER'")).collect();
    Err(ImportError::Unconfirmed(format!(
        "it names principals of the source: confirm their accounts with {}",
        options.join(" ")
    )))
}

/// Sorts all arrays and object keys, so that policies can be compared. MinIO returns them in a different order each
/// time.
fn sort(value: &mut Value) {
    match value {
        Value::Array(list) => {
            list.iter_mut().for_each(sort);
            list.sort_by_cached_key(Value::to_string);
        }
        Value::Object(members) => {
            members.sort_keys();
            members.values_mut().for_each(sort);
        }
        _ => {}
    }
}

/// A bucket policy whose statements are a list of objects.
pub(crate) struct ImportPolicy(Value);

impl ImportPolicy {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut policy: Value = serde_json::from_str(text).unwrap_or_default();
        let statements = items(&policy["Statement"]).to_vec();
        let is_statement = |statement: &Value| match &statement["Condition"] {
            Value::Object(operators) => operators.values().all(Value::is_object),
            other => other.is_null() && statement.is_object(),
        };
        if !policy.is_object() || !statements.iter().all(is_statement) {
            return Err(ImportError::Unsupported("it is not a policy document".to_owned()));
        }
        policy["Statement"] = statements.into();
        Ok(Self(policy))
    }

    /// The canonical text, or `None` without statements.
    pub(crate) fn text(mut self) -> Option<String> {
        sort(&mut self.0);
        (!items(&self.0["Statement"]).is_empty()).then(|| self.0.to_string())
    }

    pub(crate) fn allows(&self) -> bool {
        items(&self.0["Statement"]).iter().any(|statement| statement["Effect"] != "Deny")
    }

    pub(crate) fn denials(mut self) -> Self {
        if let Value::Array(statements) = &mut self.0["Statement"] {
            statements.retain(|statement| statement["Effect"] == "Deny");
        }
        self
    }

    /// Returns the actions that a later import by `account` needs and that a `Deny` of this policy may refuse.
    /// Conditions that depend on the request are assumed to hold.
    pub(crate) fn blocked_actions(&self, account: &str, uses_tls: bool) -> Vec<&'static str> {
        let binds = |statement: &Value| {
            let is_negated = !statement["NotPrincipal"].is_null();
            let mut names = accounts(&statement[if is_negated { "NotPrincipal" } else { "Principal" }]);
            let transport = items(&statement["Condition"]["Bool"]["aws:SecureTransport"]);
            let is_exempt = minio_policy::is_anonymous_only(statement)
                || (uses_tls && (transport == [json!("false")] || transport == [json!(false)]));
            statement["Effect"] == "Deny"
                && !is_exempt
                && names.any(|name| name == "*" || name == account) != is_negated
        };
        let is_blocked =
            |action: &Action| items(&self.0["Statement"]).iter().any(|it| binds(it) && names_action(it, *action));
        CATCH_UP_ACTIONS.iter().copied().filter(is_blocked).map(Action::name).collect()
    }

    /// Translates all of the policy or none of it, because dropping a part could widen access.
    pub(crate) fn translate(mut self, principals: &PrincipalMap, is_minio: bool) -> Result<Self> {
        let mut unmapped = BTreeSet::new();
        for statement in self.0["Statement"].as_array_mut().into_iter().flatten() {
            check_supported(statement)?;
            for element in ["Principal", "NotPrincipal"] {
                let Some(kinds) = statement[element].as_object() else { continue };
                let mut accounts = Vec::new();
                for (kind, names) in kinds {
                    for name in items(names).iter().map(|name| name.as_str().unwrap_or_default()) {
                        match principals.get(name) {
                            _ if name == "*" && kind == "AWS" => accounts.push(name.to_owned()),
                            Some(account) => accounts.push(account.clone()),
                            None => unmapped.extend([name.to_owned()]),
                        }
                    }
                }
                statement[element] = json!({ "AWS": accounts });
            }
        }
        if is_minio && let Value::Array(statements) = &mut self.0["Statement"] {
            minio_policy::rewrite(statements);
        }
        check_mapped(&unmapped).map(|()| self)
    }
}

/// Finds the usual reasons for which the destination refuses a statement, and those that would change its meaning.
fn check_supported(statement: &Value) -> Result<()> {
    let refuse = |reason: String| {
        Err(ImportError::Unsupported(format!("{reason}: set a policy yourself, and use --keep policy")))
    };
    let text = statement.to_string().to_ascii_lowercase();
    if text.contains("aws:username") || text.contains("aws:userid") {
        return refuse("it depends on user names or ids, which mean other accounts here".to_owned());
    }
    let mut comparisons =
        statement["Condition"].as_object().into_iter().flatten().filter(|(name, _)| name.as_str() != "Null");
    if comparisons.any(|(_, keys)| keys.to_string().to_ascii_lowercase().contains("s3:versionid")) {
        return refuse("it depends on version ids, which change".to_owned());
    }
    for action in items(&statement["Action"]).iter().chain(items(&statement["NotAction"])).filter_map(Value::as_str) {
        if !action_pattern(action).is_some_and(|pattern| iam::names_an_action(&pattern)) {
            return refuse(format!("the action {action} is not supported"));
        }
    }
    let operators = statement["Condition"].as_object().into_iter().flat_map(|operators| operators.values());
    let mut keys = operators.filter_map(Value::as_object).flat_map(|conditions| conditions.keys());
    keys.find(|key| iam::condition_key(key).is_none())
        .map_or(Ok(()), |key| refuse(format!("the condition key {key} is not supported")))
}

pub(crate) struct ImportAcl {
    pub(crate) owner: String,
    /// The permissions and grantees other than the owner.
    pub(crate) grants: BTreeSet<(String, String)>,
}

impl ImportAcl {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let document = xml::parse(text, "AccessControlPolicy")?;
        let owner = xml::all(document.root(), "Owner").next().map_or("", |owner| xml::text(owner, "ID"));
        let mut grants = BTreeSet::new();
        for grant in xml::all(document.root(), "Grant") {
            let name = ["ID", "URI", "EmailAddress"].into_iter().find_map(|name| xml::all(grant, name).next()?.text());
            let name = name.filter(|name| *name != owner);
            grants.extend(name.map(|name| (xml::text(grant, "Permission").to_owned(), name.to_owned())));
        }
        Ok(Self { owner: owner.to_owned(), grants })
    }

    /// The headers that set these grants, one per line, or `None` for the private ACL. `principals` translates the
    /// grantees.
    pub(crate) fn text(&self, principals: Option<&PrincipalMap>) -> Result<Option<String>> {
        let (mut headers, mut unmapped) = (SortedHeaderMap::new(), BTreeSet::new());
        for (permission, name) in &self.grants {
            let grantee = match principals.map_or(Some(name), |principals| principals.get(name)) {
                _ if name == ALL_USERS => format!("uri=\"{name}\""),
                Some(account) => format!("id=\"{account}\""),
                None => {
                    unmapped.insert(name.clone());
                    continue;
                }
            };
            let header = format!("x-amz-grant-{}", permission.to_ascii_lowercase().replace('_', "-"));
            headers.entry(header).and_modify(|list| *list = format!("{list},{grantee}")).or_insert(grantee);
        }
        check_mapped(&unmapped)?;
        let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        Ok((!lines.is_empty()).then(|| lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translate(statement: &Value) -> Result<Option<String>> {
        let principals = PrincipalMap::from([("old".to_owned(), "new".to_owned())]);
        Ok(ImportPolicy::parse(&json!({ "Statement": statement }).to_string())?.translate(&principals, false)?.text())
    }

    #[test]
    fn translates_only_confirmed_principals() -> Result<()> {
        let mapped = translate(&json!({ "NotPrincipal": { "AWS": ["old", "*"] } }))?;
        assert_eq!(mapped.as_deref(), Some(r#"{"Statement":[{"NotPrincipal":{"AWS":["*","new"]}}]}"#));
        for principal in [json!({ "AWS": "new" }), json!({ "Service": "*" })] {
            assert!(matches!(translate(&json!({ "Principal": principal })), Err(ImportError::Unconfirmed(_))));
        }
        for statement in [
            json!({ "Resource": "arn:aws:s3:::b/${aws:username}/*" }),
            json!({ "Condition": { "StringEquals": { "s3:VersionId": "x" } } }),
            json!({ "Action": "admin:ServerInfo" }),
            json!({ "Condition": { "StringEquals": { "jwt:sub": "x" } } }),
        ] {
            assert!(matches!(translate(&statement), Err(ImportError::Unsupported(_))), "{statement}");
        }
        Ok(())
    }
}
