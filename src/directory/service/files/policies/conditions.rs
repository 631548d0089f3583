//! Compiles the `Condition` element of a statement.

use std::net::IpAddr;

use super::json::{PolicyJsonValue, PolicyParseResult};
use ringmaster_domain::iam::{ConditionKeyType, PatternSyntax, compile_pattern, condition_key};
use ringmaster_domain::rows::{ConditionTest, IpNetwork, PolicyComparison, PolicyCondition, PolicyPattern};
use ringmaster_protocol::api::parse_time;

pub(super) fn pattern(text: &str, syntax: PatternSyntax) -> PolicyParseResult<PolicyPattern> {
    compile_pattern(text, syntax)
        .ok_or_else(|| format!("{text:?} has an unsupported variable: use ${{aws:username}} or ${{aws:userid}}"))
}

/// `variables` is true if the policy's `Version` supports variables such as `${aws:username}`.
pub(super) fn compile(block: PolicyJsonValue, variables: bool) -> PolicyParseResult<Vec<PolicyCondition>> {
    let mut conditions = Vec::new();
    for (operator, keys) in block.object("Condition")? {
        let keys = keys.object(&operator)?;
        if keys.is_empty() {
            return Err(format!("the condition {operator:?} names no key"));
        }
        for (key, values) in keys {
            conditions.push(condition(&operator, &key, &values.texts(&key)?, variables)?);
        }
    }
    Ok(conditions)
}

fn condition(operator: &str, key: &str, values: &[String], variables: bool) -> PolicyParseResult<PolicyCondition> {
    let (name, key_type) = condition_key(key).ok_or_else(|| format!("the condition key {key:?} is not supported"))?;
    if operator == "Null" {
        let wanted = values.iter().map(|value| boolean(value)).collect::<PolicyParseResult<Vec<bool>>>()?;
        let (negated, if_absent) = (!wanted.contains(&false), wanted.contains(&true));
        return Ok(PolicyCondition { key: name, test: ConditionTest::Present, negated, for_all: false, if_absent });
    }
    let unknown = || format!("the condition operator {operator:?} is not supported for the key {key:?}");
    let (set_operator, base) = operator.split_once(':').map_or((None, operator), |(set, base)| (Some(set), base));
    let (base, if_exists) = base.strip_suffix("IfExists").map_or((base, false), |base| (base, true));
    let negated = base.contains("Not");
    // A plain negated operator holds if no value matches, and therefore also if there is none.
    let for_all = match set_operator {
        None => negated,
        Some("ForAllValues") => true,
        Some("ForAnyValue") => false,
        Some(_) => return Err(unknown()),
    };
    let test = test(base, key_type, values, variables)?.ok_or_else(unknown)?;
    Ok(PolicyCondition { key: name, test, negated, for_all, if_absent: if_exists || for_all })
}

/// `None` if the operator is unknown or does not apply to keys of this type.
fn test(
    operator: &str,
    key_type: ConditionKeyType,
    values: &[String],
    variables: bool,
) -> PolicyParseResult<Option<ConditionTest>> {
    let patterns = |wildcards, fold: fn(&str) -> String| -> PolicyParseResult<Vec<PolicyPattern>> {
        values.iter().map(|value| pattern(&fold(value), PatternSyntax { wildcards, variables })).collect()
    };
    let numbers =
        |relation: &str, read: fn(&str) -> PolicyParseResult<u64>| -> PolicyParseResult<Option<ConditionTest>> {
            let Some(comparison) = comparison(relation) else { return Ok(None) };
            let bounds = values.iter().map(|value| read(value)).collect::<PolicyParseResult<_>>()?;
            Ok(Some(ConditionTest::Number { comparison, bounds }))
        };
    match (operator.strip_prefix("Numeric"), operator.strip_prefix("Date"), key_type) {
        (Some(relation), _, ConditionKeyType::Number | ConditionKeyType::Date) => return numbers(relation, number),
        (_, Some(relation), ConditionKeyType::Date) => return numbers(relation, date),
        (_, _, ConditionKeyType::Date) => return Ok(None),
        _ => {}
    }
    Ok(Some(match operator {
        "StringEquals" | "StringNotEquals" => ConditionTest::Text { patterns: patterns(false, str::to_owned)? },
        "StringLike" | "StringNotLike" => ConditionTest::Text { patterns: patterns(true, str::to_owned)? },
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => {
            ConditionTest::TextIgnoringCase { patterns: patterns(false, str::to_ascii_lowercase)? }
        }
        "Bool" if key_type == ConditionKeyType::Text => {
            values.iter().try_for_each(|value| boolean(value).map(drop))?;
            ConditionTest::TextIgnoringCase { patterns: patterns(false, str::to_ascii_lowercase)? }
        }
        "IpAddress" | "NotIpAddress" if key_type == ConditionKeyType::Address => ConditionTest::Address {
            networks: values.iter().map(|value| network(value)).collect::<PolicyParseResult<_>>()?,
        },
        _ => return Ok(None),
    }))
}

fn comparison(relation: &str) -> Option<PolicyComparison> {
    Some(match relation {
        "Equals" | "NotEquals" => PolicyComparison::Equal,
        "LessThan" => PolicyComparison::Less,
        "LessThanEquals" => PolicyComparison::LessOrEqual,
        "GreaterThan" => PolicyComparison::Greater,
        "GreaterThanEquals" => PolicyComparison::GreaterOrEqual,
        _ => return None,
    })
}

fn boolean(text: &str) -> PolicyParseResult<bool> {
    text.to_ascii_lowercase().parse().map_err(|_| format!("{text:?} must be true or false"))
}

fn number(text: &str) -> PolicyParseResult<u64> {
    text.parse().map_err(|_| format!("{text:?} must be a whole number that is not negative"))
}

/// Seconds since the Unix epoch.
fn date(text: &str) -> PolicyParseResult<u64> {
    let time = || parse_time(text).or_else(|| parse_time(&format!("{text}T00:00:00Z")));
    let seconds = text.parse().ok().or_else(|| time().map(|time| time.0 / 1000));
    seconds.ok_or_else(|| format!("{text:?} must be a date such as 2030-01-31T12:00:00Z"))
}

fn network(text: &str) -> PolicyParseResult<IpNetwork> {
    let invalid = || format!("{text:?} must be an IP address or a network such as 192.0.2.0/24");
    let (address, prefix) = text.split_once('/').map_or((text, None), |(address, prefix)| (address, Some(prefix)));
    let (address, bits) = match address.parse().map_err(|_| invalid())? {
        IpAddr::V4(address) => (address.octets().to_vec(), 32),
        IpAddr::V6(address) => (address.octets().to_vec(), 128),
    };
    let prefix_bits = prefix.map_or(Some(bits), |prefix| prefix.parse::<u32>().ok().filter(|prefix| *prefix <= bits));
    Ok(IpNetwork { address, prefix_bits: prefix_bits.ok_or_else(invalid)? })
}
