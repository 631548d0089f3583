//! Accounts that log in through an identity provider.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::rows::{Identity, NO_PASSWORD, User};
use ringmaster_domain::terms::{PasswordProof, Policy, SignupMode};
use ringmaster_domain::{ReadStore, RejectionKind, Sha256, Table, UserId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster};

fn identity(subject: &str) -> Identity {
    Identity { issuer: "https://login.example.org".to_owned(), subject: subject.to_owned() }
}

fn enroll(cluster: &mut Cluster, subject: &str, username: &str, vouched: bool) -> Result<Outcome, RejectionKind> {
    let enroll = command::EnrollIdentity { identity: identity(subject), username: username.to_owned(), vouched };
    cluster.run(enroll.into()).map_err(|no| no.kind)
}

fn begin(cluster: &mut Cluster, subject: &str, token: u8) -> Result<(), RejectionKind> {
    let (from, agent) = ("10.0.0.1".to_owned(), "test".to_owned());
    let token_hash = Sha256([token; 32]);
    let begin = command::BeginIdentifiedSession { identity: identity(subject), token_hash, from, agent };
    cluster.run(begin.into()).map(drop).map_err(|no| no.kind)
}

fn whose(cluster: &Cluster, token: u8) -> Option<UserId> {
    let session = query::session(&cluster.store, &Sha256([token; 32]), cluster.time()).expect("no fault");
    session.map(|session| session.user)
}

fn user(cluster: &Cluster, name: &str) -> User {
    query::user_by_name(&cluster.store, name).expect("no fault").expect("there is one")
}

fn link(cluster: &mut Cluster, user: UserId, subject: &str) -> Result<(), RejectionKind> {
    let link = command::LinkIdentity { user, identity: identity(subject) };
    cluster.run(link.into()).map(drop).map_err(|no| no.kind)
}

#[test]
fn the_first_login_makes_an_account_and_who_it_is_goes_by_no_name() {
    let mut cluster = Cluster::new();
    assert_eq!(begin(&mut cluster, "1", 1), Err(RejectionKind::Unauthenticated), "there is no account yet");
    assert_eq!(enroll(&mut cluster, "1", "ada", false), Err(RejectionKind::AlreadyExists), "the name is ada's");
    assert_eq!(enroll(&mut cluster, "1", "Not a name", false), Err(RejectionKind::InvalidRequest));
    assert!(matches!(enroll(&mut cluster, "1", "eve", false), Ok(Outcome::User { admin: false, .. })));
    assert_eq!(enroll(&mut cluster, "1", "eva", false), Ok(Outcome::Done), "she has one");
    assert_eq!(enroll(&mut cluster, "2", "eve", false), Err(RejectionKind::AlreadyExists), "that is another eve");
    for _ in 0..2 {
        begin(&mut cluster, "1", 1).expect("the same login, twice");
    }
    let eve = user(&cluster, "eve");
    assert_eq!((whose(&cluster, 1), eve.password_hash.as_str()), (Some(eve.user_id), NO_PASSWORD));
    cluster.sound();

    // After setting a password, the user may unlink the identity provider.
    let unlink = command::UnlinkIdentity { user: eve.user_id };
    assert_eq!(cluster.run(unlink.clone().into()).expect_err("no way in").kind, RejectionKind::Forbidden);
    let proof = PasswordProof::Known(NO_PASSWORD.to_owned());
    let (password_hash, keep) = ("hash".to_owned(), Some(Sha256([1; 32])));
    cluster.must(command::SetPassword { user: eve.user_id, password_hash, proof, keep }.into());
    cluster.must(unlink.clone().into());
    assert_eq!(cluster.run(unlink.into()).expect_err("it is gone").kind, RejectionKind::NotFound);
    assert_eq!(begin(&mut cluster, "1", 2), Err(RejectionKind::Unauthenticated));
    cluster.sound();
}

#[test]
fn the_policy_says_who_gets_an_account_unless_the_issuer_vouches() {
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
        cluster.sound();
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
    begin(&mut cluster, "1", 1).expect("she is let in");
    assert_eq!(whose(&cluster, 1), Some(ADA));
    cluster.sound();

    link(&mut cluster, BOB, "2").expect("it is free");
    let set = |disabled| command::SetAccount { user: ADA, username: "bob".to_owned(), disabled, admin: None };
    cluster.must(set(Some(true)).into());
    assert_eq!(begin(&mut cluster, "2", 2), Err(RejectionKind::Forbidden));
    cluster.must(set(Some(false)).into());
    begin(&mut cluster, "2", 2).expect("he is back");
    // A password reset unlinks the identity, which an intruder may have linked.
    let (username, code_hash) = ("bob".to_owned(), Sha256([7; 32]));
    cluster.must(command::ResetPassword { user: ADA, username, code_hash, ttl_ms: 60_000 }.into());
    assert_eq!((begin(&mut cluster, "2", 3), whose(&cluster, 2)), (Err(RejectionKind::Unauthenticated), None));
    cluster.sound();

    link(&mut cluster, BOB, "2").expect("it is free again");
    cluster.must(command::RemoveAccount { user: ADA, username: "bob".to_owned(), heir: None }.into());
    assert_eq!(begin(&mut cluster, "2", 3), Err(RejectionKind::Forbidden));
    for _ in 0..10 {
        cluster.must(command::HandOver { limit: 250 }.into());
    }
    assert_eq!(cluster.store.scan(Table::Identities, &[], None, 9).expect("no fault").len(), 1, "ada's alone");
    cluster.sound();
}

#[test]
fn an_issuer_makes_admins_and_takes_back_only_what_it_gave() {
    let mut cluster = Cluster::new();
    link(&mut cluster, ADA, "1").expect("it is free");
    link(&mut cluster, BOB, "2").expect("it is free");
    let heed = |cluster: &mut Cluster, subject: &str, admin| {
        cluster.must(command::HeedIssuer { identity: identity(subject), admin, groups: Vec::new() }.into());
        cluster.sound();
    };
    heed(&mut cluster, "1", false);
    assert!(user(&cluster, "ada").admin, "the issuer has not made her one");
    heed(&mut cluster, "2", true);
    assert!(user(&cluster, "bob").admin);
    heed(&mut cluster, "2", false);
    assert!(!user(&cluster, "bob").admin);
    heed(&mut cluster, "2", true);
    // A local admin's decision overrides the provider.
    let set = command::SetAccount { user: ADA, username: "bob".to_owned(), disabled: None, admin: Some(true) };
    cluster.must(set.into());
    heed(&mut cluster, "2", false);
    assert!(user(&cluster, "bob").admin);
    cluster.must(command::UnlinkIdentity { user: BOB }.into());
    assert!(user(&cluster, "bob").admin);
    cluster.sound();
}

/// The members of a group, and whether the identity provider added each of them.
fn members(cluster: &Cluster, group: &str) -> Vec<(String, bool)> {
    let found = query::group_members(&cluster.store, ADA, group).expect("no fault").expect("she is an admin");
    found.into_iter().map(|member| (member.username, member.by_issuer)).collect()
}

fn hear(cluster: &mut Cluster, subject: &str, groups: &[&str]) -> query::Heard {
    let groups: Vec<_> = groups.iter().map(|name| (*name).to_owned()).collect();
    let user = query::user_by_identity(&cluster.store, &identity(subject)).expect("no fault").expect("it is linked");
    let heard = query::heard(&cluster.store, &user, user.admin, &groups).expect("no fault");
    let command = command::HeedIssuer { identity: identity(subject), admin: user.admin, groups: heard.groups.clone() };
    let outcome = cluster.must(command.into());
    assert_eq!(heard.is_change, outcome != ringmaster_domain::Outcome::Done, "what is told beforehand is what is done");
    cluster.sound();
    heard
}

#[test]
fn an_issuer_gives_groups_and_takes_back_only_those_that_it_gave() {
    let mut cluster = Cluster::new();
    link(&mut cluster, BOB, "2").expect("it is free");
    cluster.group("own", &["bob"]);
    cluster.group("both", &["bob"]);
    cluster.group("theirs", &[]);
    cluster.group("others", &["ada"]);
    let by = |name: &str, by_issuer| vec![(name.to_owned(), by_issuer)];
    let heard = hear(&mut cluster, "2", &["theirs", "both", "nowhere", "theirs"]);
    assert_eq!((heard.is_change, heard.unknown), (true, vec!["nowhere".to_owned()]));
    assert_eq!((members(&cluster, "theirs"), members(&cluster, "both")), (by("bob", true), by("bob", false)));
    assert!(!hear(&mut cluster, "2", &["both", "theirs"]).is_change, "the next login changes nothing");

    hear(&mut cluster, "2", &["others"]);
    assert_eq!(members(&cluster, "theirs"), []);
    assert_eq!((members(&cluster, "own"), members(&cluster, "both")), (by("bob", false), by("bob", false)));
    assert_eq!(members(&cluster, "others").len(), 2);
    // A local manager confirms the membership, which overrides the provider.
    let (group, username) = ("others".to_owned(), "bob".to_owned());
    cluster.must(command::SetGroupMember { user: ADA, group, username, manager: false }.into());
    hear(&mut cluster, "2", &["theirs"]);
    assert_eq!((members(&cluster, "others").len(), members(&cluster, "theirs").len()), (2, 1));
    // Unlinking the identity ends the memberships that the provider granted.
    cluster.must(command::UnlinkIdentity { user: BOB }.into());
    assert_eq!((members(&cluster, "others").len(), members(&cluster, "theirs").len()), (2, 0));
    cluster.sound();
}

#[test]
fn an_issuer_fills_no_group_beyond_its_bounds() {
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
    let heard = hear(&mut cluster, "2", &named);
    assert_eq!((heard.groups.len(), heard.full), (100, vec!["g100".to_owned(), "large".to_owned()]));
    assert_eq!(hear(&mut cluster, "2", &["g100"]).groups, ["g100"], "what is left makes room");
    let groups = named.iter().map(|name| (*name).to_owned()).collect();
    let many = command::HeedIssuer { identity: identity("2"), admin: false, groups };
    assert_eq!(cluster.run(many.into()).map_err(|no| no.kind), Err(RejectionKind::InvalidRequest));
}

#[test]
fn a_backup_has_who_is_let_in_by_whom() {
    let (mut old, mut new) = (Cluster::new(), crate::cases::backup::new_cluster());
    link(&mut old, BOB, "2").expect("it is free");
    old.group("editors", &[]);
    let groups = vec!["editors".to_owned()];
    old.must(command::HeedIssuer { identity: identity("2"), admin: true, groups }.into());
    let (rows, _) = crate::cases::backup::rows_of(&old.store);
    let backup = Sha256([5; 32]);
    new.must(crate::cases::backup::restore(backup, rows, &old));
    new.must(crate::cases::backup::seal(backup, &old));
    new.sound();
    begin(&mut new, "2", 1).expect("he is let in");
    assert_eq!(whose(&new, 1), Some(BOB));
    assert!(user(&new, "bob").admin_by_issuer);
    assert_eq!(members(&new, "editors"), [("bob".to_owned(), true)]);
}
