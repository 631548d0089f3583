//! Wildcard matching against a naive matcher, and ACLs. The service layer tests policies from their JSON text.

use proptest::prelude::*;

use super::pattern::{MIN_CACHED_BYTES, PatternMatcher, PolicyVariables, matches, search_cost};
use super::*;
use crate::rows::{Acl, AclGrant, AclGrantee, AclPermission, Ownership, PolicyPattern, PublicAccessBlock};
use crate::{GroupId, UserId, WallTime};

const OWNER: UserId = UserId(1);
const GUEST: UserId = UserId(2);
const TEAM: GroupId = GroupId(9);

fn pattern(text: &str) -> PolicyPattern {
    compile_pattern(text, PatternSyntax { wildcards: true, variables: true }).expect("the pattern is valid")
}

fn naive(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        ([], _) => text.is_empty(),
        (['*', rest @ ..], _) => (0..=text.len()).any(|skipped| naive(rest, &text[skipped..])),
        ([wanted, rest @ ..], [found, more @ ..]) => (*wanted == '?' || wanted == found) && naive(rest, more),
        _ => false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn matching_agrees_with_a_naive_matcher(wanted in "[aé*?]{0,8}", text in "[aé/]{0,9}") {
        let chars = |text: &str| text.chars().collect::<Vec<_>>();
        prop_assert_eq!(matches(&pattern(&wanted), &text, None), naive(&chars(&wanted), &chars(&text)));
    }
}

#[test]
fn a_pattern_built_for_backtracking_costs_one_pass() {
    let slow = pattern(&format!("{}*b*", "*a".repeat(2000)));
    assert_eq!(search_cost(&slow), 1);
    assert!(!matches(&slow, &"a".repeat(4096), None));
    assert_eq!(["a/*", "a/*.jpg", "*??", "*a?b*"].map(|text| search_cost(&pattern(text))), [0, 0, 0, 3]);
}

#[test]
fn variables_and_escapes_are_literal_text() {
    let ada = PolicyVariables { name: "ada", id: "7".to_owned() };
    let home = pattern("home/${aws:username}/${aws:userid}*");
    assert!(matches(&home, "home/ada/7/x", Some(&ada)));
    assert!(!matches(&home, "home/bob/7/x", Some(&ada)));
    assert!(!matches(&home, "home//", None));
    assert!(matches(&pattern("a${*}${?}${$}"), "a*?$", None));
    assert!(!matches(&pattern("a${*}"), "ab", None));
    for invalid in ["${aws:other}", "${aws:username"] {
        assert_eq!(compile_pattern(invalid, PatternSyntax { wildcards: true, variables: true }), None);
    }
}

fn private() -> IamTarget<'static> {
    let block = PublicAccessBlock::default();
    IamTarget {
        owner: OWNER,
        policy: None,
        bucket_acl: None,
        ownership: None,
        block,
        object_acl: None,
        object_tags: &[],
    }
}

/// The actions that a user, who is in `TEAM`, is allowed.
fn allowed(user: Option<UserId>, target: &IamTarget<'_>) -> Vec<Action> {
    let (requester, context) =
        (user.map(|user| IamRequester { user, name: "ada", groups: &[TEAM] }), ConditionContext::default());
    let request = |action| IamRequest { requester, action, key: Some("key"), context: &context, now: WallTime(0) };
    Action::ALL.iter().copied().filter(|action| evaluate(&request(*action), target) == IamDecision::Allowed).collect()
}

fn granting(grantee: AclGrantee, permission: AclPermission) -> Acl {
    Acl { owner: OWNER, grants: vec![AclGrant { grantee, permission }] }
}

#[test]
fn a_private_bucket_admits_only_its_owner() {
    assert_eq!(allowed(Some(OWNER), &private()), Action::ALL);
    assert_eq!(allowed(Some(GUEST), &private()), []);
    assert_eq!(allowed(None, &private()), []);
}

#[test]
fn a_bucket_acl_does_not_open_objects_and_an_object_acl_does_not_allow_writes() {
    use Action::*;
    let read = granting(AclGrantee::AllUsers, AclPermission::Read);
    let listing = [ListBucket, ListBucketVersions, ListBucketMultipartUploads];
    assert_eq!(allowed(None, &IamTarget { bucket_acl: Some(&read), ..private() }), listing);
    let write = granting(AclGrantee::Account(TEAM.grantee()), AclPermission::Write);
    let writing =
        [PutObject, DeleteObject, AbortMultipartUpload, ListMultipartUploadParts, PutNewObjectAcl, PutNewObjectTagging];
    assert_eq!(allowed(Some(GUEST), &IamTarget { bucket_acl: Some(&write), ..private() }), writing);
    assert_eq!(allowed(Some(GUEST), &IamTarget { object_acl: Some(&write), ..private() }), []);
}

#[test]
fn ownership_controls_and_the_block_switch_acls_off() {
    let acl = granting(AclGrantee::AuthenticatedUsers, AclPermission::FullControl);
    let open = IamTarget { bucket_acl: Some(&acl), object_acl: Some(&acl), ..private() };
    assert!(allowed(Some(GUEST), &open).contains(&Action::GetObject));
    assert_eq!(allowed(None, &open), []);
    let block = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
    assert_eq!(allowed(Some(GUEST), &IamTarget { block, ..open }), []);
    assert_eq!(allowed(Some(GUEST), &IamTarget { ownership: Some(Ownership::BucketOwnerEnforced), ..open }), []);
}

#[test]
fn the_bucket_owner_reads_the_data_but_not_the_acl_of_another_users_object() {
    let acl = Acl::private(GUEST);
    let target = IamTarget { object_acl: Some(&acl), ..private() };
    let (owner, guest) = (allowed(Some(OWNER), &target), allowed(Some(GUEST), &target));
    assert!(owner.contains(&Action::GetObject) && !owner.contains(&Action::PutObjectAcl));
    assert!(guest.contains(&Action::PutObjectAcl) && !guest.contains(&Action::PutNewObjectAcl));
}

#[test]
fn ownership_controls_decide_who_owns_a_new_object() {
    use Ownership::*;
    let stored = |canned: Option<CannedAcl>, writer, ownership| {
        let acl = new_object_acl(canned.map(AclRequest::Canned), writer, OWNER, ownership);
        acl.map(|acl| (acl.owner, refusal_of_acl(&acl, OWNER, ownership, PublicAccessBlock::default())))
    };
    let (private, handed_over) = (Some(CannedAcl::Private), Some(CannedAcl::BucketOwnerFullControl));
    assert_eq!(stored(None, OWNER, None), None);
    assert_eq!(stored(None, GUEST, None), Some((GUEST, None)));
    assert_eq!(stored(handed_over, GUEST, Some(ObjectWriter)), Some((GUEST, None)));
    assert_eq!(stored(handed_over, GUEST, Some(BucketOwnerPreferred)), None);
    assert_eq!(stored(None, GUEST, Some(BucketOwnerEnforced)), None);
    assert_eq!(stored(private, OWNER, Some(BucketOwnerEnforced)), None);
    assert_eq!(stored(private, GUEST, Some(BucketOwnerEnforced)), Some((GUEST, Some(AclRefusal::Disabled))));
}

#[test]
fn an_acl_has_at_most_a_hundred_grants() {
    let acl = |grants| Acl { owner: OWNER, grants: vec![AclGrant::full_control(GUEST); grants] };
    assert!(check_acl(&acl(MAX_ACL_GRANTS)).is_ok());
    assert!(check_acl(&acl(MAX_ACL_GRANTS + 1)).is_err());
}

proptest! {
    #[test]
    fn cached_searches_agree_with_new_ones(wanted in "[*][aé?*]{0,7}", texts in ["[aéb]{0,9}", "[aéb]{0,9}"]) {
        let (wanted, searches) = (pattern(&wanted), SearchCache::default());
        let cached = PatternMatcher { variables: None, searches: &searches };
        for text in texts.map(|text| "x".repeat(MIN_CACHED_BYTES) + &text) {
            for (end, _) in text.char_indices().rev().chain(text.char_indices()) {
                prop_assert_eq!(cached.matches(&wanted, &text[..end]), matches(&wanted, &text[..end], None));
            }
        }
    }
}
