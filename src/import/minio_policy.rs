//! Rewrites a MinIO policy so that it keeps its meaning under Amazon's rules, which the destination follows.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::statement::{accounts, items, names_action};
use ringmaster_domain::iam::Action;

/// The condition key that limits a statement to anonymous clients. MinIO accepts it only in lower case, so inserting it
/// in this form never overwrites a condition of the source's policy.
const PRINCIPAL_TYPE: &str = "aws:PrincipalType";

pub(crate) fn rewrite(statements: &mut Vec<Value>) {
    statements.retain_mut(align_version_actions);
    limit_to_anonymous(statements);
}

pub(crate) fn is_anonymous_only(statement: &Value) -> bool {
    statement["Condition"]["StringEquals"][PRINCIPAL_TYPE] == "Anonymous"
}

/// Adjusts a statement's actions on object versions. MinIO authorises a request for a version with the unversioned
/// action, such as `GetObject`, and treats `GetObjectVersion` as including `GetObject`. The adjustment never widens
/// access. Returns whether the statement still has an action.
fn align_version_actions(statement: &mut Value) -> bool {
    let is_deny = statement["Effect"] == "Deny";
    let all = || Action::ALL.iter().copied();
    let named: BTreeSet<&str> = all().filter(|it| names_action(statement, *it)).map(Action::name).collect();
    let refused = items(&statement[if is_deny { "Action" } else { "NotAction" }]);
    let refuses_reads = refused.contains(&json!("s3:GetObjectVersion"));
    let lists_version_reads = items(&statement["Action"]).contains(&json!("s3:GetObjectVersion"));
    let is_wanted = |name: &&str| match name.replace("ObjectVersion", "Object").as_str() {
        "GetObject" if refuses_reads => is_deny,
        "GetObject" if lists_version_reads => named.contains(*name),
        plain if is_deny => named.contains(*name) || named.contains(plain),
        plain => named.contains(*name) && named.contains(plain),
    };
    let wanted: BTreeSet<&str> = all().map(Action::name).filter(is_wanted).collect();
    if wanted == named {
        return true;
    }
    remove(statement, "NotAction");
    statement["Action"] = wanted.iter().map(|name| format!("s3:{name}")).collect();
    !wanted.is_empty()
}

/// Limits the statements for the principal `*` to anonymous clients, as MinIO interprets it, if one of them is a
/// `Deny`. The `Allow` statements are limited too, or accounts would get them without the `Deny` that narrows them.
/// Accounts that an `Allow` names explicitly get a copy of the `Deny`.
fn limit_to_anonymous(statements: &mut Vec<Value>) {
    let is_for_all = |statement: &Value| accounts(&statement["Principal"]).any(|name| name == "*");
    if !statements.iter().any(|statement| statement["Effect"] == "Deny" && is_for_all(statement)) {
        return;
    }
    let named = |statement: &Value| -> BTreeSet<String> {
        accounts(&statement["Principal"]).filter(|name| *name != "*").map(str::to_owned).collect()
    };
    let grantees: Vec<String> = statements.iter().filter(|it| it["Effect"] != "Deny").flat_map(named).collect();
    let mut copies = Vec::new();
    for statement in statements.iter_mut().filter(|statement| is_for_all(statement)) {
        let mut names = named(statement);
        if statement["Effect"] == "Deny" {
            names.extend(grantees.iter().cloned());
        }
        if !names.is_empty() {
            let mut copy = statement.clone();
            remove(&mut copy, "Sid");
            copy["Principal"] = json!({ "AWS": names });
            copies.push(copy);
        }
        statement["Condition"]["StringEquals"][PRINCIPAL_TYPE] = json!("Anonymous");
    }
    statements.extend(copies);
}

fn remove(statement: &mut Value, element: &str) {
    if let Value::Object(elements) = statement {
        elements.remove(element);
    }
}
