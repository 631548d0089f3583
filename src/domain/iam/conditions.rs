//! The `Condition` element of a statement.

use core::net::IpAddr;

use super::context::{IamRequest, IamTarget, values};
use super::pattern::PatternMatcher;
use crate::rows::{ConditionTest, IpNetwork, PolicyComparison, PolicyCondition};

/// Whether a condition holds. `None` if the request's values cannot be examined or are not of the key's type.
pub(super) fn holds(
    condition: &PolicyCondition,
    request: &IamRequest<'_>,
    target: &IamTarget<'_>,
    matcher: &PatternMatcher<'_>,
) -> Option<bool> {
    let values = values(&condition.key, request, target)?;
    if values.is_empty() {
        return Some(condition.if_absent);
    }
    let mut passed = 0;
    for value in &values {
        passed += usize::from(passes(&condition.test, value, matcher)? != condition.negated);
    }
    Some(if condition.for_all { passed == values.len() } else { passed > 0 })
}

fn passes(test: &ConditionTest, value: &str, matcher: &PatternMatcher<'_>) -> Option<bool> {
    Some(match test {
        ConditionTest::Text { patterns } => patterns.iter().any(|pattern| matcher.matches(pattern, value)),
        ConditionTest::TextIgnoringCase { patterns } => {
            // Unicode's case tables change between compiler releases, and replicas must agree.
            let value = value.to_ascii_lowercase();
            patterns.iter().any(|pattern| matcher.matches(pattern, &value))
        }
        ConditionTest::Number { comparison, bounds } => {
            let number: u64 = value.parse().ok()?;
            bounds.iter().any(|bound| match comparison {
                PolicyComparison::Equal => number == *bound,
                PolicyComparison::Less => number < *bound,
                PolicyComparison::LessOrEqual => number <= *bound,
                PolicyComparison::Greater => number > *bound,
                PolicyComparison::GreaterOrEqual => number >= *bound,
            })
        }
        ConditionTest::Address { networks } => {
            let octets = match value.parse::<IpAddr>().ok()?.to_canonical() {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            networks.iter().any(|network| contains(network, &octets))
        }
        ConditionTest::Present => true,
    })
}

fn contains(network: &IpNetwork, address: &[u8]) -> bool {
    let mut pairs = (0u32..).step_by(8).zip(network.address.iter().zip(address));
    network.address.len() == address.len()
        && pairs.all(|(bits_before, (ours, theirs))| {
            (ours ^ theirs).leading_zeros() >= network.prefix_bits.saturating_sub(bits_before).min(8)
        })
}
