//! Accounts that log in through an identity provider.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::rows::{NO_PASSWORD, OidcIdentity, User};
use ringmaster_domain::terms::{PasswordProof, Policy, SignupMode};
use ringmaster_domain::{ReadStore, RejectionKind, Sha256, Table, UserId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster};

fn identity(subject: &str) -> OidcIdentity {
    OidcIdentity { issuer: "https://login.example.org".to_owned(), subject: subject.to_owned() }
}

fn enroll(cluster: &mut Cluster, subject: &str, username: &str, vouched: bool) -> Result<Outcome, RejectionKind> {
    let enroll = command::EnrollIdentity { identity: identity(subject), username: username.to_owned(), vouched };
    cluster.run(enroll.into()).map_err(|rejection| rejection.kind)
}

fn begin_session(cluster: &mut Cluster, subject: &str, token: u8) -> Result<(), RejectionKind> {
    let (from, agent) = ("10.0.0.1".to_owned(), "test".to_owned());
    let token_hash = Sha256([token; 32]);
    let begin_session = command::BeginIdentifiedSession { identity: identity(subject), token_hash, from, agent };
    cluster.run(begin_session.into()).map(drop).map_err(|rejection| rejection.kind)
}

fn session_user(cluster: &Cluster, token: u8) -> Option<UserId> {
    let session = query::session(&cluster.store, &Sha256([token; 32]), cluster.time()).expect("no fault");
    session.map(|session| session.user)
}

fn user(cluster: &Cluster, name: &str) -> User {
    query::user_by_name(&cluster.store, name).expect("no fault").expect("there is one")
}

fn link(cluster: &mut Cluster, user: UserId, subject: &str) -> Result<(), RejectionKind> {
    let link = command::LinkIdentity { user, identity: identity(subject) };
    cluster.run(link.into()).map(drop).map_err(|rejection| rejection.kind)
}

#[test]
fn first_login_creates_an_account_keyed_by_identity() {
    let mut cluster = Cluster::new();
    assert_eq!(begin_session(&mut cluster, "1", 1), Err(RejectionKind::Unauthenticated), "there is no account yet");
    assert_eq!(enroll(&mut cluster, "1", "ada", false), Err(RejectionKind::AlreadyExists), "the name is ada's");
    assert_eq!(enroll(&mut cluster, "1", "Not a name", false), Err(RejectionKind::InvalidRequest));
    assert!(matches!(enroll(&mut cluster, "1", "eve", false), Ok(Outcome::User { admin: false, .. })));
    assert_eq!(enroll(&mut cluster, "1", "eva", false), Ok(Outcome::Done), "she has one");
    assert_eq!(enroll(&mut cluster, "2", "eve", false), Err(RejectionKind::AlreadyExists), "that is another eve");
    for _ in 0..2 {
        begin_session(&mut cluster, "1", 1).expect("the same login, twice");
    }
    let eve = user(&cluster, "eve");
    assert_eq!((session_user(&cluster, 1), eve.password_hash.as_str()), (Some(eve.user_id), NO_PASSWORD));
    cluster.assert_consistent();

    // After setting a password, the user may unlink the identity provider.
    let unlink = command::UnlinkIdentity { user: eve.user_id };
    assert_eq!(cluster.run(unlink.clone().into()).expect_err("no way in").kind, RejectionKind::Forbidden);
    let proof = PasswordProof::Known(NO_PASSWORD.to_owned());
    let (password_hash, keep) = ("hash".to_owned(), Some(Sha256([1; 32])));
    cluster.must(command::SetPassword { user: eve.user_id, password_hash, proof, keep }.into());
    cluster.must(unlink.clone().into());
    assert_eq!(cluster.run(unlink.into()).expect_err("it is gone").kind, RejectionKind::NotFound);
    assert_eq!(begin_session(&mut cluster, "1", 2), Err(RejectionKind::Unauthenticated));
    cluster.assert_consistent();
}

#[test]
fn signup_mode_applies_unless_the_provider_vouches() {
    for mode in [SignupMode::Open, SignupMode::Invite, SignupMode::Closed] {
        let mut cluster = Cluster::unused();
        let policy = query::policy(&cluster.store).expect("no fault");
        cluster.must(command::SetPolicy(Policy { signup_mode: Some(mode), ..policy }).into());
        for vouched in [false, true] {
            assert_eq!(
                enroll(&mut cluster, "1", "eve", vouched),
                Err(RejectionKind::Forbidden),
                "the first is the admin's"
            );
        }
        cluster.signup("ada");
        assert_eq!(enroll(&mut cluster, "1", "eve", false).is_ok(), mode == SignupMode::Open);
        enroll(&mut cluster, "2", "eva", true).expect("the issuer vouches");
        cluster.assert_consistent();
    }
}

#[test]
fn an_identity_is_linked_with_one_account() {
    let mut cluster = Cluster::new();
    link(&mut cluster, ADA, "1").expect("it is free");
    link(&mut cluster, ADA, "1").expect("it is hers");
    assert_eq!(link(&mut cluster, BOB, "1"), Err(RejectionKind::AlreadyExists), "it is ada's");
    assert_eq!(link(&mut cluster, ADA, "2"), Err(RejectionKind::AlreadyExists), "she has one");
    for subject in ["", "a\nb", &"x".repeat(256)] {
        assert_eq!(link(&mut cluster, BOB, subject), Err(RejectionKind::InvalidRequest));
    }
    begin_session(&mut cluster, "1", 1).expect("she is let in");
    assert_eq!(session_user(&cluster, 1), Some(ADA));
    cluster.assert_consistent();

    link(&mut cluster, BOB, "2").expect("it is free");
    let set = |disabled| command::SetAccount { user: ADA, username: "bob".to_owned(), disabled, admin: None };
    cluster.must(set(Some(true)).into());
    assert_eq!(begin_session(&mut cluster, "2", 2), Err(RejectionKind::Forbidden));
    cluster.must(set(Some(false)).into());
    begin_session(&mut cluster, "2", 2).expect("he is back");
    // A password reset unlinks the identity, which an intruder may have linked.
    let (username, code_hash) = ("bob".to_owned(), Sha256([7; 32]));
    cluster.must(command::ResetPassword { user: ADA, username, code_hash, ttl_ms: 60_000 }.into());
    assert_eq!(
        (begin_session(&mut cluster, "2", 3), session_user(&cluster, 2)),
        (Err(RejectionKind::Unauthenticated), None)
    );
    cluster.assert_consistent();

    link(&mut cluster, BOB, "2").expect("it is free again");
    cluster.must(command::RemoveAccount { user: ADA, username: "bob".to_owned(), heir: None }.into());
    assert_eq!(begin_session(&mut cluster, "2", 3), Err(RejectionKind::Forbidden));
    for _ in 0..10 {
        cluster.must(command::HandOver { limit: 250 }.into());
    }
    assert_eq!(cluster.store.scan(Table::Identities, &[], None, 9).expect("no fault").len(), 1, "ada's alone");
    cluster.assert_consistent();
}

#[test]
fn provider_revokes_only_admin_rights_that_it_granted() {
    let mut cluster = Cluster::new();
    link(&mut cluster, ADA, "1").expect("it is free");
    link(&mut cluster, BOB, "2").expect("it is free");
    let apply_claims = |cluster: &mut Cluster, subject: &str, admin| {
        cluster.must(command::HeedIssuer { identity: identity(subject), admin, groups: Vec::new() }.into());
        cluster.assert_consistent();
    };
    apply_claims(&mut cluster, "1", false);
    assert!(user(&cluster, "ada").admin, "the issuer has not made her one");
    apply_claims(&mut cluster, "2", true);
    assert!(user(&cluster, "bob").admin);
    apply_claims(&mut cluster, "2", false);
    assert!(!user(&cluster, "bob").admin);
    apply_claims(&mut cluster, "2", true);
    // A local admin's decision overrides the provider.
    let set = command::SetAccount { user: ADA, username: "bob".to_owned(), disabled: None, admin: Some(true) };
    cluster.must(set.into());
    apply_claims(&mut cluster, "2", false);
    assert!(user(&cluster, "bob").admin);
    cluster.must(command::UnlinkIdentity { user: BOB }.into());
    assert!(user(&cluster, "bob").admin);
    cluster.assert_consistent();
}

/// The members of a group, and whether the identity provider added each of them.
fn members(cluster: &Cluster, group: &str) -> Vec<(String, bool)> {
    let found = query::group_members(&cluster.store, ADA, group).expect("no fault").expect("she is an admin");
    found.into_iter().map(|member| (member.username, member.by_issuer)).collect()
}

fn apply_group_claims(cluster: &mut Cluster, subject: &str, groups: &[&str]) -> query::ClaimsPreview {
    let groups: Vec<_> = groups.iter().map(|name| (*name).to_owned()).collect();
    let user = query::user_by_identity(&cluster.store, &identity(subject)).expect("no fault").expect("it is linked");
    let preview = query::claims_preview(&cluster.store, &user, user.admin, &groups).expect("no fault");
    let command =
        command::HeedIssuer { identity: identity(subject), admin: user.admin, groups: preview.groups.clone() };
    let outcome = cluster.must(command.into());
    assert_eq!(
        preview.is_change,
        outcome != ringmaster_domain::Outcome::Done,
        "what is told beforehand is what is done"
    );
    cluster.assert_consistent();
    preview
}

#[test]
fn provider_revokes_only_memberships_that_it_granted() {
    let mut cluster = Cluster::new();
    link(&mut cluster, BOB, "2").expect("it is free");
    cluster.group("own", &["bob"]);
    cluster.group("both", &["bob"]);
    cluster.group("theirs", &[]);
    cluster.group("others", &["ada"]);
    let by = |name: &str, by_issuer| vec![(name.to_owned(), by_issuer)];
    let preview = apply_group_claims(&mut cluster, "2", &["theirs", "both", "nowhere", "theirs"]);
    assert_eq!((preview.is_change, preview.unknown), (true, vec!["nowhere".to_owned()]));
    assert_eq!((members(&cluster, "theirs"), members(&cluster, "both")), (by("bob", true), by("bob", false)));
    assert!(!apply_group_claims(&mut cluster, "2", &["both", "theirs"]).is_change, "the next login changes nothing");

    apply_group_claims(&mut cluster, "2", &["others"]);
    assert_eq!(members(&cluster, "theirs"), []);
    assert_eq!((members(&cluster, "own"), members(&cluster, "both")), (by("bob", false), by("bob", false)));
    assert_eq!(members(&cluster, "others").len(), 2);
    // A local manager confirms the membership, which overrides the provider.
    let (group, username) = ("others".to_owned(), "bob".to_owned());
    cluster.must(command::SetGroupMember { user: ADA, group, username, manager: false }.into());
    apply_group_claims(&mut cluster, "2", &["theirs"]);
    assert_eq!((members(&cluster, "others").len(), members(&cluster, "theirs").len()), (2, 1));
    // Unlinking the identity ends the memberships that the provider granted.
    cluster.must(command::UnlinkIdentity { user: BOB }.into());
    assert_eq!((members(&cluster, "others").len(), members(&cluster, "theirs").len()), (2, 0));
    cluster.assert_consistent();
}

#[test]
fn provider_cannot_exceed_group_limits() {
    let mut cluster = Cluster::new();
    link(&mut cluster, BOB, "2").expect("it is free");
    cluster.group("large", &[]);
    for number in 0..500 {
        cluster.signup(&format!("user{number}"));
        let (group, username) = ("large".to_owned(), format!("user{number}"));
        cluster.must(command::SetGroupMember { user: ADA, group, username, manager: false }.into());
    }
    let names: Vec<_> = (0..101).map(|number| format!("g{number:03}")).collect();
    for name in &names {
        cluster.group(name, &[]);
    }
    let named: Vec<_> = names.iter().map(String::as_str).chain(["large"]).collect();
    let preview = apply_group_claims(&mut cluster, "2", &named);
    assert_eq!((preview.groups.len(), preview.full), (100, vec!["g100".to_owned(), "large".to_owned()]));
    assert_eq!(apply_group_claims(&mut cluster, "2", &["g100"]).groups, ["g100"], "what is left makes room");
    let groups = named.iter().map(|name| (*name).to_owned()).collect();
    let many = command::HeedIssuer { identity: identity("2"), admin: false, groups };
    assert_eq!(cluster.run(many.into()).map_err(|rejection| rejection.kind), Err(RejectionKind::InvalidRequest));
}

#[test]
fn backup_preserves_linked_identities() {
    let (mut old, mut new) = (Cluster::new(), crate::cases::backup::new_cluster());
    link(&mut old, BOB, "2").expect("it is free");
    old.group("editors", &[]);
    let groups = vec!["editors".to_owned()];
    old.must(command::HeedIssuer { identity: identity("2"), admin: true, groups }.into());
    let (rows, _) = crate::cases::backup::rows_of(&old.store);
    let backup = Sha256([5; 32]);
    new.must(crate::cases::backup::restore(backup, rows, &old));
    new.must(crate::cases::backup::seal(backup, &old));
    new.assert_consistent();
    begin_session(&mut new, "2", 1).expect("he is let in");
    assert_eq!(session_user(&new, 1), Some(BOB));
    assert!(user(&new, "bob").admin_by_issuer);
    assert_eq!(members(&new, "editors"), [("bob".to_owned(), true)]);
}
