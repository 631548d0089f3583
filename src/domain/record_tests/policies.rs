//! The bytes of policies, ACLs and request contexts.

use super::GoldenRecords;
use crate::UserId;
use crate::iam::{ConditionContext, PatternSyntax, compile_pattern};
use crate::rows::{
    Acl, AclGrant, AclGrantee, AclPermission, BucketPolicy, ConditionTest, IpNetwork, PolicyComparison,
    PolicyCondition, PolicyEffect, PolicyStatement,
};

pub(super) fn add(golden: &mut GoldenRecords) {
    let grantees = [AclGrantee::Account(UserId(3)), AclGrantee::AllUsers, AclGrantee::AuthenticatedUsers];
    let grants = AclPermission::ALL.into_iter().zip(grantees.into_iter().cycle());
    let grants = grants.map(|(permission, grantee)| AclGrant { grantee, permission }).collect();
    golden.add("iam.acl", &Acl { owner: UserId(2), grants });

    let patterns = |text| Vec::from_iter(compile_pattern(text, PatternSyntax { wildcards: true, variables: true }));
    let tests = [
        ConditionTest::Text { patterns: patterns("a") },
        ConditionTest::TextIgnoringCase { patterns: patterns("") },
        ConditionTest::Number { comparison: PolicyComparison::LessOrEqual, bounds: vec![0, 10] },
        ConditionTest::Address { networks: vec![IpNetwork { address: vec![192, 0, 2, 0], prefix_bits: 24 }] },
        ConditionTest::Present,
    ];
    let condition = |test| PolicyCondition { key: "k".to_owned(), test, negated: true, for_all: true, if_absent: true };
    let statement = PolicyStatement {
        effect: PolicyEffect::Deny,
        everybody: true,
        principals: vec![UserId(3)],
        not_principals: true,
        actions: patterns("get*"),
        not_actions: true,
        resources: patterns("site/?${aws:username}${aws:userid}"),
        not_resources: true,
        conditions: tests.map(condition).into(),
    };
    golden.add(
        "iam.policy",
        &BucketPolicy { text: "{}".to_owned(), bucket: "site".to_owned(), statements: vec![statement] },
    );

    let mut context = ConditionContext::without_connection();
    context.add_tag("Class", "open");
    golden.add("iam.context", &context);

    let mut client = crate::ClientInfo::new(Some([192, 0, 2, 1].into()), true);
    crate::PolicyHeader::ALL.into_iter().for_each(|header| client.add_header(header, b"a"));
    let client = Some(Box::new(client.disclosing(&[crate::PolicyHeader::Referer])));
    let command = crate::command::CheckState {}.into();
    golden.add("command.with_client", &crate::Proposal { client, ..crate::Proposal::new(command) });
}
