//! Compiles a policy document. An element that is not understood is an error, because ignoring it could widen access.

use super::conditions::{self, pattern};
use super::json::{JsonMembers, PolicyJsonValue, PolicyParseResult};
use ringmaster_domain::iam::{self, Action, MAX_POLICY_BYTES, PatternSyntax};
use ringmaster_domain::query::{Principal, PrincipalRef};
use ringmaster_domain::rows::{BucketPolicy, PatternPart, PolicyEffect, PolicyPattern, PolicyStatement};

/// Bounds the rows that one policy makes a node look up.
const MAX_PRINCIPALS: usize = 500;

/// A policy whose principals are not yet resolved to ids.
pub(super) struct UnresolvedPolicy {
    policy: BucketPolicy,
    /// The principals, each with the index of its statement.
    named: Vec<(usize, NamedPrincipal)>,
}

struct NamedPrincipal {
    text: String,
    reference: PrincipalRef,
    /// `None` if the text may stand for a user or a group.
    is_group: Option<bool>,
}

impl UnresolvedPolicy {
    pub(super) fn parse(bucket: &str, text: String) -> PolicyParseResult<Self> {
        if text.len() > MAX_POLICY_BYTES {
            return Err(format!("a policy may have at most {MAX_POLICY_BYTES} bytes: shorten it"));
        }
        let mut members = PolicyJsonValue::parse(&text)?.object("the policy")?;
        let variables = match optional_text(&mut members, "Version")?.as_deref() {
            Some("2012-10-17") => true,
            Some("2008-10-17") | None => false,
            Some(_) => return Err("Version must be 2012-10-17 or 2008-10-17".to_owned()),
        };
        optional_text(&mut members, "Id")?;
        // MinIO spells it so in the policies that it exports.
        optional_text(&mut members, "ID")?;
        let statements = members.remove("Statement").ok_or("the policy has no Statement")?.items("Statement")?;
        refuse_rest(&members)?;
        let policy = BucketPolicy { text, bucket: bucket.to_owned(), statements: Vec::new() };
        let mut draft = Self { policy, named: Vec::new() };
        for (index, statement) in statements.into_iter().enumerate() {
            draft.add(statement, variables).map_err(|problem| format!("in statement {}, {problem}", index + 1))?;
        }
        if draft.named.len() > MAX_PRINCIPALS {
            return Err(format!("a policy may name at most {MAX_PRINCIPALS} principals: use a group"));
        }
        Ok(draft)
    }

    pub(super) fn principals(&self) -> Vec<PrincipalRef> {
        self.named.iter().map(|(_, named)| named.reference.clone()).collect()
    }

    /// `found` is the result of looking up [`Self::principals`].
    pub(super) fn resolve(mut self, found: Vec<Option<Principal>>) -> PolicyParseResult<BucketPolicy> {
        for ((index, named), found) in self.named.into_iter().zip(found) {
            let principal = found.filter(|found| named.is_group.is_none_or(|is_group| is_group == found.is_group));
            let principal = principal.ok_or_else(|| format!("the principal {:?} does not exist", named.text))?;
            self.policy.statements[index].principals.push(principal.id);
        }
        iam::exceeded_limit(&self.policy).map_or(Ok(self.policy), Err)
    }

    fn add(&mut self, statement: PolicyJsonValue, variables: bool) -> PolicyParseResult<()> {
        let mut members = statement.object("the statement")?;
        optional_text(&mut members, "Sid")?;
        let effect = match optional_text(&mut members, "Effect")?.as_deref() {
            Some("Allow") => PolicyEffect::Allow,
            Some("Deny") => PolicyEffect::Deny,
            _ => return Err("Effect must be Allow or Deny".to_owned()),
        };
        let (principals, not_principals) = either(&mut members, "Principal")?;
        let (actions, not_actions) = either(&mut members, "Action")?;
        let (resources, not_resources) = either(&mut members, "Resource")?;
        let conditions = members.remove("Condition").map(|block| conditions::compile(block, variables)).transpose()?;
        refuse_rest(&members)?;
        let mut everybody = false;
        for text in principal_texts(principals)? {
            if text == "*" {
                everybody = true;
            } else {
                self.named.push((self.policy.statements.len(), principal(text)?));
            }
        }
        let resource = |text: &String| resource(text, &self.policy.bucket, variables);
        let statement = PolicyStatement {
            effect,
            everybody,
            principals: Vec::new(),
            not_principals,
            actions: actions.texts("Action")?.iter().map(|text| action(text)).collect::<PolicyParseResult<_>>()?,
            not_actions,
            resources: resources.texts("Resource")?.iter().map(resource).collect::<PolicyParseResult<_>>()?,
            not_resources,
            conditions: conditions.unwrap_or_default(),
        };
        check_denial(&statement, &self.policy.bucket)?;
        self.policy.statements.push(statement);
        Ok(())
    }
}

/// Refuses a `Deny` with an action that applies to none of its resources, because it would protect nothing. Such an
/// `Allow` is harmless, and other servers accept it.
fn check_denial(statement: &PolicyStatement, bucket: &str) -> PolicyParseResult<()> {
    if statement.effect != PolicyEffect::Deny || statement.not_actions || statement.not_resources {
        return Ok(());
    }
    let has_bucket = statement.resources.iter().any(|resource| iam::may_match_bucket(resource, bucket));
    let has_objects = statement.resources.iter().any(|resource| match &resource.parts[..] {
        // Object keys are never empty, so a resource that ends with the bucket's slash matches no object.
        [PatternPart::Text(text)] => text.split_once('/').is_some_and(|(_, key)| !key.is_empty()),
        parts => parts.iter().any(|part| match part {
            PatternPart::Text(text) => text.contains('/'),
            other => matches!(other, PatternPart::AnyText),
        }),
    });
    for pattern in &statement.actions {
        let mut named = Action::ALL.iter().copied().filter(|action| action.is_named_by(pattern)).peekable();
        let Some(&first) = named.peek() else { continue };
        if !named.any(|action| if action.is_on_object() { has_objects } else { has_bucket }) {
            let (name, keys) = (first.name(), if first.is_on_object() { "/*" } else { "" });
            return Err(format!(
                "the action s3:{name} applies to none of the resources: add arn:aws:s3:::{bucket}{keys}"
            ));
        }
    }
    Ok(())
}

fn optional_text(members: &mut JsonMembers, name: &str) -> PolicyParseResult<Option<String>> {
    members.remove(name).map(|value| value.text(name)).transpose()
}

/// Takes an element or its `Not` form, and reports whether it was the latter.
fn either(members: &mut JsonMembers, name: &str) -> PolicyParseResult<(PolicyJsonValue, bool)> {
    match (members.remove(name), members.remove(&format!("Not{name}"))) {
        (Some(value), None) => Ok((value, false)),
        (None, Some(value)) => Ok((value, true)),
        _ => Err(format!("exactly one of {name} and Not{name} is required")),
    }
}

fn refuse_rest(members: &JsonMembers) -> PolicyParseResult<()> {
    members.keys().next().map_or(Ok(()), |name| Err(format!("the element {name:?} is not supported")))
}

fn principal_texts(element: PolicyJsonValue) -> PolicyParseResult<Vec<String>> {
    match element {
        PolicyJsonValue::Text(text) if text == "*" => Ok(vec![text]),
        PolicyJsonValue::Object(mut members) if !members.is_empty() => {
            let mut texts = Vec::new();
            for kind in ["AWS", "CanonicalUser"] {
                texts.extend(members.remove(kind).map_or(Ok(Vec::new()), |list| list.texts(kind))?);
            }
            refuse_rest(&members).map(|()| texts)
        }
        _ => Err("Principal must be \"*\" or an object such as {\"AWS\": \"arn:aws:iam:::user/NAME\"}".to_owned()),
    }
}

/// Every user is an account of their own, so the account in the ARN of a user or group carries no information.
fn principal(text: String) -> PolicyParseResult<NamedPrincipal> {
    let (reference, is_group) = match text.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':')) {
        None => (PrincipalRef::parse(&text), None),
        Some((account, "root")) => (PrincipalRef::parse(account), Some(false)),
        Some((_, path)) => match path.split_once('/') {
            Some((kind @ ("user" | "group"), name)) => (PrincipalRef::Name(name.to_owned()), Some(kind == "group")),
            _ => return Err(format!("the principal {text:?} must end in user/NAME, group/NAME or root")),
        },
    };
    Ok(NamedPrincipal { text, reference, is_group })
}

fn action(text: &str) -> PolicyParseResult<PolicyPattern> {
    let lower = text.to_ascii_lowercase();
    let name = if text == "*" { Some(text) } else { lower.strip_prefix("s3:") };
    let compiled =
        name.and_then(|name| iam::compile_pattern(name, PatternSyntax { wildcards: true, variables: false }));
    compiled.filter(iam::names_an_action).ok_or_else(|| format!("the action {text:?} is unknown"))
}

fn resource(text: &str, bucket: &str, variables: bool) -> PolicyParseResult<PolicyPattern> {
    let invalid =
        || format!("the resource {text:?} must be arn:aws:s3:::{bucket} or start with arn:aws:s3:::{bucket}/");
    let path = if text == "*" { text } else { text.strip_prefix("arn:aws:s3:::").ok_or_else(invalid)? };
    let syntax = PatternSyntax { wildcards: true, variables };
    let named_bucket = pattern(path.split_once('/').map_or(path, |(named, _)| named), syntax)?;
    if iam::may_match_bucket(&named_bucket, bucket) { pattern(path, syntax) } else { Err(invalid()) }
}
