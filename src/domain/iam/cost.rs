//! Estimates the work of evaluating a policy, in the nominal nanoseconds of
//! [`WorkAllowance`](crate::allowance::WorkAllowance).
//!
//! A command stops when its estimated work reaches a limit, and all replicas must stop at the same step. Changing one
//! of these numbers therefore needs a new schema.

use super::pattern::search_cost;
use crate::path::MAX_PATH_BYTES;
use crate::rows::{BucketPolicy, ConditionTest, PolicyPattern};

/// Decoding a statement, a condition or a part of a pattern.
const LOAD_ELEMENT: usize = 150;
/// Comparing a statement, a condition or a part of a pattern.
const COMPARE_ELEMENT: usize = 10;
/// Looking up the value of a condition, or preparing an evaluation.
const LOOKUP: usize = 200;
/// One character comparison while a text is searched for a part of a wildcard pattern.
const SEARCH_STEP: usize = 4;
/// The length of a typical action's name.
const ACTION_BYTES: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PolicyCost {
    /// Decoding the policy, and searching the request's headers once.
    pub(crate) load: usize,
    evaluation: usize,
    per_path_byte: usize,
}

impl PolicyCost {
    pub(crate) fn of(policy: &BucketPolicy) -> Self {
        let parts = |patterns: &[PolicyPattern]| patterns.iter().map(|pattern| 1 + pattern.parts.len()).sum::<usize>();
        let search = |patterns: &[PolicyPattern]| SEARCH_STEP * patterns.iter().map(search_cost).sum::<usize>();
        let (mut cost, mut elements) = (Self { load: 0, evaluation: LOOKUP, per_path_byte: 1 }, 0);
        for statement in &policy.statements {
            elements += 1 + statement.principals.len() + parts(&statement.actions) + parts(&statement.resources);
            cost.evaluation += ACTION_BYTES * search(&statement.actions) + LOOKUP * statement.conditions.len();
            cost.per_path_byte += search(&statement.resources);
            for condition in &statement.conditions {
                elements += 1 + match &condition.test {
                    ConditionTest::Text { patterns } | ConditionTest::TextIgnoringCase { patterns } => {
                        match condition.key.as_str() {
                            "s3:prefix" => cost.per_path_byte += search(patterns),
                            // A tag differs from file to file, and has at most 256 characters.
                            key if key.contains('/') => cost.evaluation += 256 * search(patterns),
                            _ => cost.load += MAX_PATH_BYTES * search(patterns),
                        }
                        parts(patterns)
                    }
                    ConditionTest::Number { bounds, .. } => bounds.len(),
                    ConditionTest::Address { networks } => networks.len(),
                    ConditionTest::Present => 0,
                };
            }
        }
        cost.load += LOAD_ELEMENT * elements;
        cost.evaluation += COMPARE_ELEMENT * elements;
        cost
    }

    /// The cost of `count` evaluations for a path or its ancestors. Wildcard searches in the path are charged only
    /// once, because their results are cached.
    pub(crate) fn of_evaluations(self, count: usize, path: &[String]) -> usize {
        count * self.evaluation + self.per_path_byte * path.iter().map(|name| name.len() + 1).sum::<usize>()
    }
}
