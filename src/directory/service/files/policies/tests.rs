//! The policy language, from the JSON text to the decision.

use serde_json::{Value, json};

use super::statements::UnresolvedPolicy;
use ringmaster_domain::attributes::NamedText;
use ringmaster_domain::iam::IamDecision::{Allowed, Denied, Unstated};
use ringmaster_domain::iam::{
    self, Action, ConditionContext, IamDecision, IamRequest, IamRequester, IamTarget, MAX_POLICY_BYTES,
};
use ringmaster_domain::query::{Principal, PrincipalRef};
use ringmaster_domain::rows::{BucketPolicy, PublicAccessBlock};
use ringmaster_domain::{GroupId, UserId, WallTime};

const OWNER: Option<IamRequester<'static>> = Some(IamRequester { user: UserId(1), name: "owner", groups: &[] });
const ADA: Option<IamRequester<'static>> = Some(IamRequester { user: UserId(2), name: "ada", groups: &[] });
const BOB: Option<IamRequester<'static>> = Some(IamRequester { user: UserId(3), name: "bob", groups: &[GroupId(4)] });
/// 2030-01-01T00:00:00Z.
const NOW: WallTime = WallTime(1_893_456_000_000);

fn compile_text(text: String) -> Result<BucketPolicy, String> {
    let known = [(1, "owner"), (2, "ada"), (3, "bob"), (4, "team")];
    let known = known.map(|(id, name)| Principal { id: UserId(id), name: name.to_owned(), is_group: id == 4 });
    let draft = UnresolvedPolicy::parse("site", text)?;
    let find = |wanted: PrincipalRef| {
        let is_it = |it: &&Principal| [PrincipalRef::Id(it.id), PrincipalRef::Name(it.name.clone())].contains(&wanted);
        known.iter().find(is_it).cloned()
    };
    let found = draft.principals().into_iter().map(find).collect();
    draft.resolve(found)
}

/// Each statement lets everybody read every object, except for its own elements. `null` removes an element.
fn compile(statements: &[Value]) -> Result<BucketPolicy, String> {
    let complete = |changes: &Value| {
        let mut all = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"});
        let members = all.as_object_mut().expect("it is an object");
        members.extend(changes.as_object().expect("it is an object").clone());
        members.retain(|_, value| !value.is_null());
        all
    };
    let statements: Vec<Value> = statements.iter().map(complete).collect();
    compile_text(json!({"Version": "2012-10-17", "Statement": statements}).to_string())
}

fn policy(statements: &[Value]) -> BucketPolicy {
    compile(statements).expect("the policy is valid")
}

fn decide(policy: &BucketPolicy, request: &IamRequest<'_>, block: PublicAccessBlock) -> IamDecision {
    let (owner, policy) = (UserId(1), Some(policy));
    let object_tags = &[NamedText { name: "Class".to_owned(), value: "open".to_owned() }];
    iam::evaluate(
        request,
        &IamTarget { owner, policy, bucket_acl: None, ownership: None, block, object_acl: None, object_tags },
    )
}

fn decide_action(
    policy: &BucketPolicy,
    requester: Option<IamRequester<'_>>,
    action: Action,
    key: Option<&str>,
) -> IamDecision {
    let request = IamRequest { requester, action, key, context: &ConditionContext::default(), now: NOW };
    decide(policy, &request, PublicAccessBlock::default())
}

fn read_with(policy: &BucketPolicy, context: &ConditionContext) -> IamDecision {
    let request = IamRequest { requester: ADA, action: Action::GetObject, key: Some("a"), context, now: NOW };
    decide(policy, &request, PublicAccessBlock::default())
}

#[test]
fn principals_are_users_groups_or_everybody() {
    let readers = |principal: Value| {
        let policy = policy(&[json!({"Principal": principal})]);
        [None, ADA, BOB].map(|who| decide_action(&policy, who, Action::GetObject, Some("a")) == Allowed)
    };
    assert_eq!(readers(json!({"AWS": ["*"]})), [true, true, true]);
    for ada in ["ada", "2", "arn:aws:iam::2:root", "arn:aws:iam::ada:root", "arn:aws:iam:::user/ada"] {
        assert_eq!(readers(json!({"AWS": ada})), [false, true, false], "{ada}");
    }
    assert_eq!(readers(json!({"AWS": "arn:aws:iam:::group/team"})), [false, false, true]);
    assert_eq!(readers(json!({"AWS": "team", "CanonicalUser": "2"})), [false, true, true]);
}

#[test]
fn a_deny_wins_and_binds_the_owner_except_for_the_policy_itself() {
    let deny = json!({"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::site/inner/*"});
    let partly = policy(&[json!({"Action": "*"}), deny]);
    assert_eq!(decide_action(&partly, ADA, Action::PutObject, Some("outer")), Allowed);
    assert_eq!(decide_action(&partly, ADA, Action::PutBucketPolicy, None), Denied);
    assert_eq!(decide_action(&partly, OWNER, Action::GetObject, Some("inner/a")), Denied);
    let closed = policy(&[json!({"Effect": "Deny", "Action": "*"})]);
    assert_eq!(decide_action(&closed, OWNER, Action::ListBucket, None), Denied);
    assert_eq!(decide_action(&closed, OWNER, Action::DeleteBucketPolicy, None), Allowed);
}

#[test]
fn not_elements_invert_their_lists() {
    let policy = policy(&[json!({
        "Effect": "Deny", "Principal": null, "Action": null, "Resource": null,
        "NotPrincipal": {"AWS": "ada"}, "NotAction": "S3:get*", "NotResource": "arn:aws:s3:::site/tmp/*",
    })]);
    assert_eq!(decide_action(&policy, None, Action::PutObject, Some("a")), Denied);
    assert_eq!(decide_action(&policy, ADA, Action::PutObject, Some("a")), Unstated);
    assert_eq!(decide_action(&policy, BOB, Action::GetObject, Some("a")), Unstated);
    assert_eq!(decide_action(&policy, BOB, Action::PutObject, Some("tmp/a")), Unstated);
}

#[test]
fn resources_tell_the_bucket_from_its_objects_and_take_variables() {
    let bucket = policy(&[json!({"Action": "s3:*", "Resource": "arn:aws:s3:::site"})]);
    assert_eq!(decide_action(&bucket, None, Action::ListBucket, None), Allowed);
    assert_eq!(decide_action(&bucket, None, Action::GetObject, Some("a")), Unstated);
    let homes = policy(&[json!({"Resource": "arn:aws:s3:::site/${aws:username}/*"})]);
    assert_eq!(
        [ADA, BOB, None].map(|who| decide_action(&homes, who, Action::GetObject, Some("ada/a"))),
        [Allowed, Unstated, Unstated]
    );
}

#[test]
fn conditions_follow_amazons_rules_for_present_and_absent_keys() {
    let tags = "s3:RequestObjectTagKeys";
    let cases: &[(&str, &str, Value, &[&str], bool)] = &[
        ("StringEquals", "s3:prefix", json!(["a", "b*"]), &["a"], true),
        ("StringEquals", "s3:prefix", json!("b*"), &["bc"], false),
        ("StringEquals", "s3:prefix", json!(""), &[""], true),
        ("StringEquals", "s3:prefix", json!(""), &[], false),
        ("StringNotEquals", "s3:prefix", json!(["a", "b"]), &["b"], false),
        ("StringNotEquals", "s3:prefix", json!("a"), &[], true),
        ("StringEqualsIgnoreCase", "S3:Prefix", json!("aB"), &["Ab"], true),
        ("StringLike", "aws:Referer", json!("http://*.example/*"), &["http://a.example/b"], true),
        ("StringLikeIfExists", "aws:Referer", json!("a*"), &[], true),
        ("StringLikeIfExists", "aws:Referer", json!("a*"), &["b"], false),
        ("StringEquals", "s3:ExistingObjectTag/Class", json!("open"), &[], true),
        ("StringEquals", "s3:ExistingObjectTag/class", json!("open"), &[], false),
        ("StringEquals", "aws:username", json!("ada"), &[], true),
        ("ForAllValues:StringEquals", tags, json!(["a", "b"]), &["a", "c"], false),
        ("ForAllValues:StringEquals", tags, json!("a"), &[], true),
        ("ForAnyValue:StringEquals", tags, json!("a"), &["c", "a"], true),
        ("ForAnyValue:StringNotEquals", tags, json!("a"), &[], false),
        ("NumericLessThanEquals", "s3:max-keys", json!(10), &["10"], true),
        ("NumericLessThan", "s3:max-keys", json!("10"), &["10"], false),
        ("NumericNotEquals", "s3:max-keys", json!(10), &["many"], false),
        ("DateGreaterThan", "aws:CurrentTime", json!("2029-12-31T23:59:59Z"), &[], true),
        ("DateLessThan", "aws:CurrentTime", json!("2030-01-01"), &[], false),
        ("Bool", "aws:SecureTransport", json!(true), &["true"], true),
        ("IpAddress", "aws:SourceIp", json!("192.0.2.128/25"), &["::ffff:192.0.2.200"], true),
        ("IpAddress", "aws:SourceIp", json!("192.0.2.128/25"), &["192.0.2.127"], false),
        ("IpAddress", "aws:SourceIp", json!("0.0.0.0/0"), &["2001:db8::1"], false),
        ("NotIpAddress", "aws:SourceIp", json!("2001:db8::/32"), &["2001:db9::1"], true),
        ("Null", "s3:x-amz-acl", json!("true"), &[], true),
        ("Null", "s3:x-amz-acl", json!("true"), &["private"], false),
        ("Null", "s3:x-amz-acl", json!(false), &["private"], true),
    ];
    for (operator, key, listed, sent, holds) in cases {
        let mut context = ConditionContext::default();
        sent.iter().for_each(|value| context.add(key, value));
        let policy = policy(&[json!({"Condition": {*operator: {*key: listed}}})]);
        assert_eq!(read_with(&policy, &context) == Allowed, *holds, "{operator} {key} {listed} {sent:?}");
    }
}

#[test]
fn an_undecidable_condition_counts_against_the_request() {
    let mut oversized = ConditionContext::default();
    oversized.add("aws:Referer", &"é".repeat(50_000));
    let mut repeated = ConditionContext::default();
    repeated.add("aws:Referer", "é");
    repeated.add("aws:Referer", "a");
    for context in [oversized, repeated, ConditionContext::without_connection()] {
        for operator in ["StringLike", "StringNotLike"] {
            let condition = json!({operator: {"aws:Referer": "é*"}});
            assert_eq!(read_with(&policy(&[json!({"Condition": condition})]), &context), Unstated);
            assert_eq!(read_with(&policy(&[json!({"Effect": "Deny", "Condition": condition})]), &context), Denied);
        }
    }
}

#[test]
fn a_policy_is_public_unless_it_is_confined_to_fixed_users_or_networks() {
    let is_public =
        |operator: &str, key: &str, value: &str| policy(&[json!({"Condition": {operator: {key: value}}})]).is_public();
    assert!(!is_public("IpAddress", "aws:SourceIp", "10.0.0.0/8"));
    assert!(!is_public("StringEquals", "aws:username", "ada"));
    assert!(is_public("IpAddress", "aws:SourceIp", "0.0.0.0/1"));
    assert!(is_public("NotIpAddress", "aws:SourceIp", "10.0.0.0/8"));
    assert!(is_public("StringEqualsIfExists", "aws:username", "ada"));
    assert!(is_public("StringLike", "aws:username", "*"));
    assert!(is_public("StringEquals", "aws:Referer", "secret"));
    assert!(!policy(&[json!({"Effect": "Deny"}), json!({"Principal": {"AWS": "team"}})]).is_public());

    let block = PublicAccessBlock { restrict_public_buckets: true, ..PublicAccessBlock::default() };
    let request = IamRequest {
        requester: ADA,
        action: Action::GetObject,
        key: Some("a"),
        context: &ConditionContext::default(),
        now: NOW,
    };
    let named = || json!({"Principal": {"AWS": "ada"}});
    assert_eq!(decide(&policy(&[named()]), &request, block), Allowed);
    assert_eq!(decide(&policy(&[named(), json!({})]), &request, block), Unstated);
}

#[test]
fn rejects_statements_that_it_does_not_fully_understand() {
    let cases = [
        (json!({"Effect": "allow"}), "Effect"),
        (json!({"Conditions": {}}), "Conditions"),
        (json!({"Principal": null}), "exactly one"),
        (json!({"NotAction": "s3:PutObject"}), "exactly one"),
        (json!({"Principal": null, "NotPrincipal": {"AWS": "ada"}}), "NotPrincipal"),
        (json!({"Principal": {"Service": "logging"}}), "Service"),
        (json!({"Principal": {"AWS": "nobody"}}), "does not exist"),
        (json!({"Principal": {"AWS": "arn:aws:iam:::user/team"}}), "does not exist"),
        (json!({"Principal": {"AWS": "arn:aws:iam:::role/ada"}}), "must end in"),
        (json!({"Action": []}), "empty"),
        (json!({"Action": "s3:GetObjekt"}), "unknown"),
        (json!({"Action": "iam:*"}), "unknown"),
        (json!({"Resource": "arn:aws:s3:::other/*"}), "resource"),
        (json!({"Resource": "site/*"}), "resource"),
        (json!({"Resource": "arn:aws:s3:::site/${jwt:sub}"}), "variable"),
        (json!({"Condition": {"StringEquals": {}}}), "no key"),
        (json!({"Condition": {"StringEquals": {"aws:SourceVpc": "a"}}}), "key"),
        (json!({"Condition": {"StringResembles": {"s3:prefix": "a"}}}), "operator"),
        (json!({"Condition": {"IpAddress": {"s3:prefix": "10.0.0.0/8"}}}), "operator"),
        (json!({"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/33"}}}), "network"),
        (json!({"Condition": {"DateLessThan": {"aws:CurrentTime": "soon"}}}), "date"),
        (json!({"Condition": {"Bool": {"aws:SecureTransport": "no"}}}), "true or false"),
    ];
    for (statement, expected) in cases {
        let error = compile(std::slice::from_ref(&statement)).expect_err("it is refused");
        assert!(error.contains(expected), "{statement}: {error}");
    }
}

#[test]
fn rejects_malformed_huge_and_deeply_nested_documents() {
    let cases = [
        (String::new(), "not valid"),
        ("{} {}".to_owned(), "not valid"),
        ("[]".to_owned(), "object"),
        ("{}".to_owned(), "no Statement"),
        (r#"{"Version": "2024-01-01"}"#.to_owned(), "Version"),
        (r#"{"Statement": [], "Statement": []}"#.to_owned(), "twice"),
        ("[".repeat(MAX_POLICY_BYTES), "nested"),
        (r#"{"a":"#.repeat(4000), "nested"),
        (" ".repeat(MAX_POLICY_BYTES + 1), "at most 20480 bytes"),
    ];
    for (text, expected) in cases {
        let error = compile_text(text).expect_err("it is refused");
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn limits_bound_the_work_of_an_evaluation() {
    let resources = |pattern: &str, count| json!({"Resource": vec![format!("arn:aws:s3:::site/{pattern}"); count]});
    assert!(compile(&[resources("*a*", 100), resources("*.jpg", 500)]).is_ok());
    assert!(compile(&[resources(&"*a".repeat(10_000), 1)]).is_ok());
    assert!(compile(&[resources("*a*", 101)]).is_err());
    assert!(compile(&[resources(&format!("*{}b*", "?".repeat(100)), 1)]).is_err());
    assert!(compile(&[json!({"Principal": {"AWS": vec!["ada"; 501]}})]).is_err());
    let tags = |count| (0..count).map(|tag: u32| (format!("s3:ExistingObjectTag/{tag}"), "a")).collect::<Value>();
    assert!(compile(&[json!({"Condition": {"StringEquals": tags(200)}})]).is_ok());
    assert!(compile(&[json!({"Condition": {"StringEquals": tags(201)}})]).is_err());
}
