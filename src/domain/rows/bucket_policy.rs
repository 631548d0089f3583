//! A bucket policy in compiled form. The service layer parses the JSON, and `iam` evaluates the result.

use crate::UserId;
use crate::record::declare::{choice, numbered, record};

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BucketPolicy as "bucket policy" {
        /// The JSON document as it was sent. It is returned unchanged and never parsed again.
        pub text: String = 1,
        /// The bucket's name when the policy was set. Resources are matched against it, so that renaming the directory
        /// does not switch off a `Deny`.
        pub bucket: String = 2,
        pub statements: Vec<PolicyStatement> = 3,
    }
}

record! {
    /// Each `not_` flag inverts the list before it, as `NotPrincipal`, `NotAction` and `NotResource` do.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PolicyStatement as "policy statement" {
        pub effect: PolicyEffect = 1,
        /// The principal `*`, which includes anonymous requests.
        pub everybody: bool = 2,
        /// Users, and groups by `GroupId::grantee`.
        pub principals: Vec<UserId> = 3,
        pub not_principals: bool = 4,
        /// In lower case and without `s3:`.
        pub actions: Vec<PolicyPattern> = 5,
        pub not_actions: bool = 6,
        /// Matched against `bucket` or `bucket/key`.
        pub resources: Vec<PolicyPattern> = 7,
        pub not_resources: bool = 8,
        /// All must hold.
        pub conditions: Vec<PolicyCondition> = 9,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PolicyEffect as "effect of a statement" {
        Allow = 1,
        Deny = 2,
    }
}

record! {
    /// Text with wildcards and policy variables.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PolicyPattern as "pattern" {
        pub parts: Vec<PatternPart> = 1,
    }
}

choice! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum PatternPart as "part of a pattern" {
        Text(String) = 1,
        /// `*`
        AnyText = 2,
        /// `?`
        AnyCharacter = 3,
        /// `${aws:username}`
        UserName = 4,
        /// `${aws:userid}`
        UserId = 5,
    }
}

record! {
    /// One operator applied to one condition key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PolicyCondition as "policy condition" {
        /// As `iam::condition_key` returns it.
        pub key: String = 1,
        pub test: ConditionTest = 2,
        /// A value of the request passes if it fails the test, as in `StringNotLike`.
        pub negated: bool = 3,
        /// Every value of the request must pass, instead of at least one.
        pub for_all: bool = 4,
        /// The result if the request has no value for the key.
        pub if_absent: bool = 5,
    }
}

choice! {
    /// A value of the request passes if it agrees with any listed value, so an empty list passes nothing.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum ConditionTest as "test of a condition" {
        Text { patterns: Vec<PolicyPattern> = 1 } = 1,
        /// The patterns are in lower case.
        TextIgnoringCase { patterns: Vec<PolicyPattern> = 1 } = 2,
        /// Dates are seconds since the Unix epoch.
        Number { comparison: PolicyComparison = 1, bounds: Vec<u64> = 2 } = 3,
        Address { networks: Vec<IpNetwork> = 1 } = 4,
        /// Every value passes.
        Present = 5,
    }
}

numbered! {
    /// How the request's value relates to the policy's.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PolicyComparison as "comparison" {
        Equal = 1,
        Less = 2,
        LessOrEqual = 3,
        Greater = 4,
        GreaterOrEqual = 5,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct IpNetwork as "IP network" {
        /// 4 or 16 bytes.
        pub address: Vec<u8> = 1,
        pub prefix_bits: u32 = 2,
    }
}

impl BucketPolicy {
    /// Amazon's definition: a statement allows something to `*`, and no condition confines it to fixed users or
    /// networks.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == PolicyEffect::Allow
                && statement.everybody
                && !statement.conditions.iter().any(PolicyCondition::confines)
        })
    }
}

impl PolicyCondition {
    fn confines(&self) -> bool {
        if self.negated || self.if_absent {
            return false;
        }
        match (self.key.as_str(), &self.test) {
            // Amazon counts anything wider than /8, or /32 in IPv6, as public.
            ("aws:sourceip", ConditionTest::Address { networks }) => {
                networks.iter().all(|network| network.prefix_bits >= if network.address.len() == 4 { 8 } else { 32 })
            }
            (
                "aws:username" | "aws:userid" | "aws:principalaccount",
                ConditionTest::Text { patterns } | ConditionTest::TextIgnoringCase { patterns },
            ) => patterns.iter().flat_map(|pattern| &pattern.parts).all(|part| matches!(part, PatternPart::Text(_))),
            _ => false,
        }
    }
}
