//! A permit is authorised at its position in the log, and confines a delegated request to its bucket.

use ringmaster_domain::iam::{Action, CannedAcl, ConditionContext, PatternSyntax, compile_pattern};
use ringmaster_domain::rows::{
    BucketChange, BucketPolicy, ConditionTest, PolicyCondition, PolicyEffect, PolicyStatement,
};
use ringmaster_domain::terms::{PathRef, UploadPurpose};
use ringmaster_domain::{
    AccessKey, ClientInfo, Command, CommandResult, ContentId, Permission, Permit, PolicyHeader, Proposal,
    RejectionKind, Schema, UserId, command, query,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const ADAS: AccessKey = AccessKey(1);
const BOBS: AccessKey = AccessKey(2);

/// Ada's bucket `drop`, which everybody may write, and an anonymous client's permit to put the key `a` there.
fn open_bucket() -> (Cluster, Permit) {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    let bucket = cluster.mkdir("/drop");
    set(&mut cluster, BucketChange::Acl { to: CannedAcl::named("public-read-write").map(|it| it.acl(ADA, ADA)) });
    let (key, actions, context) = (Some("a".to_owned()), vec![Action::PutObject], Some(ConditionContext::default()));
    (cluster, Permit { bucket, owner: ADA, key, version: None, actions, context, is_delegated: true })
}

fn set(cluster: &mut Cluster, change: BucketChange) {
    cluster.must(command::SetBucket { user: ADA, bucket: file("/drop"), change }.into());
}

fn deny_puts(cluster: &mut Cluster) {
    deny_puts_if(cluster, Vec::new());
}

fn deny_puts_if(cluster: &mut Cluster, conditions: Vec<PolicyCondition>) {
    let patterns = |text| Vec::from_iter(compile_pattern(text, PatternSyntax { wildcards: true, variables: false }));
    let statement = PolicyStatement {
        effect: PolicyEffect::Deny,
        everybody: true,
        principals: Vec::new(),
        not_principals: false,
        actions: patterns("putobject"),
        not_actions: false,
        resources: patterns("drop/*"),
        not_resources: false,
        conditions,
    };
    let policy = BucketPolicy { text: "{}".to_owned(), bucket: "drop".to_owned(), statements: vec![statement] };
    set(cluster, BucketChange::Policy { to: Some(policy) });
}

fn make_key(
    cluster: &mut Cluster,
    user: UserId,
    access_key: AccessKey,
    bound_to: Option<&str>,
    permission: Permission,
) {
    let (name, sealed, bound_to) = ("test".to_owned(), vec![1; 68], bound_to.map(file));
    let (ttl_ms, terms, manage, imported_id) = (None, None, false, None);
    let make =
        command::MakeKey { user, access_key, name, bound_to, permission, sealed, ttl_ms, terms, manage, imported_id };
    cluster.must(make.into());
}

fn send(cluster: &mut Cluster, key: Option<AccessKey>, permit: &Permit, command: Command) -> CommandResult {
    cluster.propose(Proposal { key, permit: Some(Box::new(permit.clone())), ..Proposal::new(command) })
}

/// Writes as ada, and returns the kind of the refusal.
fn put(cluster: &mut Cluster, key: Option<AccessKey>, permit: &Permit, path: &str) -> Option<RejectionKind> {
    let write = command::Write::new(ADA, at(path), cluster.content());
    send(cluster, key, permit, write.into()).err().map(|refused| refused.kind)
}

#[test]
fn a_delegated_write_records_its_true_author() {
    let (mut cluster, permit) = open_bucket();
    make_key(&mut cluster, BOB, BOBS, None, Permission::Write);
    for (key, path, author) in [(None, "/drop/a", "(account 0)"), (Some(BOBS), "/drop/b", "bob")] {
        assert_eq!(put(&mut cluster, key, &permit, path), None);
        let page = query::versions(&cluster.store, ADA, &file(path), None, 1).expect("no fault");
        assert_eq!(page.expect("it was written").versions[0].made_by, author);
    }
    cluster.assert_consistent();
}

#[test]
fn a_write_is_refused_if_access_ends_before_its_commit() {
    let (mut cluster, permit) = open_bucket();
    set(&mut cluster, BucketChange::Acl { to: None });
    assert_eq!(put(&mut cluster, None, &permit, "/drop/a"), Some(RejectionKind::Forbidden));

    let (mut cluster, permit) = open_bucket();
    deny_puts(&mut cluster);
    assert_eq!(put(&mut cluster, None, &permit, "/drop/a"), Some(RejectionKind::Forbidden));

    let (mut cluster, permit) = open_bucket();
    cluster.delete("/drop").expect("the bucket is ada's");
    cluster.mkdir("/drop");
    assert_eq!(put(&mut cluster, None, &permit, "/drop/a"), Some(RejectionKind::NotFound));
}

#[test]
fn an_owners_request_without_a_context_must_be_repeated_under_a_new_deny() {
    let (mut cluster, permit) = open_bucket();
    make_key(&mut cluster, ADA, ADAS, None, Permission::Write);
    deny_puts(&mut cluster);
    let own = Permit { is_delegated: false, ..permit };
    assert_eq!(put(&mut cluster, Some(ADAS), &own, "/drop/a"), Some(RejectionKind::Forbidden));
    let early = Permit { context: None, ..own };
    assert_eq!(put(&mut cluster, Some(ADAS), &early, "/drop/a"), Some(RejectionKind::StaleState));
}

#[test]
fn a_delegated_request_stays_inside_its_bucket() {
    let (mut cluster, permit) = open_bucket();
    cluster.write("/private/secret");
    assert_eq!(put(&mut cluster, None, &permit, "/private/a"), Some(RejectionKind::NotFound));
    let copy = command::CopyFile::new(ADA, file("/private/secret"), at("/drop/a"));
    let share = command::Share { user: ADA, file: file("/drop"), with: "bob".into(), permission: Permission::Write };
    let change = command::SetBucket { user: ADA, bucket: file("/drop"), change: BucketChange::Acl { to: None } };
    for command in [copy.into(), share.into(), change.into()] {
        send(&mut cluster, None, &permit, command).expect_err("it exceeds the permit");
    }
    for invalid in [
        Permit { is_delegated: false, ..permit.clone() },
        Permit { actions: Vec::new(), ..permit.clone() },
        Permit { owner: BOB, ..permit.clone() },
    ] {
        assert!(put(&mut cluster, None, &invalid, "/drop/a").is_some(), "{invalid:?}");
    }
}

#[test]
fn a_delegated_request_keeps_the_limits_of_its_key() {
    let (mut cluster, permit) = open_bucket();
    cluster.must(command::Mkdir { user: BOB, at: at("/own"), keeps_nothing: false }.into());
    make_key(&mut cluster, BOB, BOBS, Some("/own"), Permission::Write);
    make_key(&mut cluster, BOB, AccessKey(3), None, Permission::Read);
    for key in [BOBS, AccessKey(3)] {
        assert_eq!(put(&mut cluster, Some(key), &permit, "/drop/a"), Some(RejectionKind::Forbidden));
    }
}

#[test]
fn guests_leave_half_of_the_uploads_to_the_owner() {
    let (mut cluster, permit) = open_bucket();
    let begin = |number| -> Command {
        let (upload_id, content_type, purpose) =
            (ContentId(number), String::new(), UploadPurpose::write(at("/drop/a")));
        command::BeginParts { user: ADA, upload_id, content_type, idle_ms: 1000, attributes: None, purpose }.into()
    };
    assert_eq!((1..=501).filter(|number| send(&mut cluster, None, &permit, begin(*number)).is_ok()).count(), 500);
    cluster.must(begin(502));
}

#[test]
fn a_deny_binds_other_users_without_a_permit_but_not_the_owner() {
    let (mut cluster, _) = open_bucket();
    let share = command::Share { user: ADA, file: file("/drop"), with: "bob".into(), permission: Permission::Write };
    cluster.must(share.into());
    deny_puts(&mut cluster);
    let write = command::Write::new(BOB, PathRef { owner: Some("ada".into()), ..at("/drop/a") }, cluster.content());
    assert_eq!(cluster.run(write.into()).expect_err("it is denied").kind, RejectionKind::Forbidden);
    cluster.write("/drop/a");
}

#[test]
fn a_permit_needs_the_second_schema_and_survives_the_log() {
    let command = command::Mkdir { user: ADA, at: at("/drop/a"), keeps_nothing: false }.into();
    let permit = Some(Box::new(open_bucket().1));
    let proposal = Proposal { permit, ..Proposal::new(command) };
    proposal.encode_for(Schema::FIRST).expect_err("older nodes cannot read it");
    assert_eq!(Proposal::decode(&proposal.encode()).expect("it is valid"), proposal);
}

fn raise_to_third_schema(cluster: &mut Cluster) {
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
}

/// A write with ada's key outside S3.
fn write_from(cluster: &mut Cluster, client: Option<ClientInfo>, path: &str) -> CommandResult {
    let write = command::Write::new(ADA, at(path), cluster.content());
    cluster.propose(Proposal { key: Some(ADAS), client: client.map(Box::new), ..Proposal::new(write.into()) })
}

fn client_with(referer: &str) -> ClientInfo {
    let mut client = ClientInfo::new(Some([192, 0, 2, 1].into()), true);
    client.add_header(PolicyHeader::Referer, referer.as_bytes());
    client.add_header(PolicyHeader::UserAgent, b"an agent");
    client
}

fn equals(key: &str, value: &str) -> Vec<PolicyCondition> {
    let patterns = Vec::from_iter(compile_pattern(value, PatternSyntax { wildcards: false, variables: false }));
    let test = ConditionTest::Text { patterns };
    vec![PolicyCondition { key: key.to_owned(), test, negated: false, for_all: false, if_absent: false }]
}

#[test]
fn a_deny_binds_the_owners_key_from_the_third_schema_on() {
    let (mut cluster, _) = open_bucket();
    make_key(&mut cluster, ADA, ADAS, None, Permission::Write);
    deny_puts_if(&mut cluster, equals("aws:securetransport", "false"));
    write_from(&mut cluster, None, "/drop/a").expect("old entries apply as before");
    raise_to_third_schema(&mut cluster);
    for client in [None, Some(ClientInfo::new(None, false))] {
        assert_eq!(
            write_from(&mut cluster, client, "/drop/b").expect_err("it is denied").kind,
            RejectionKind::Forbidden
        );
    }
    write_from(&mut cluster, Some(ClientInfo::new(None, true)), "/drop/b").expect("it has TLS");
}

#[test]
fn apply_asks_only_for_a_header_that_the_policy_tests() {
    let (mut cluster, _) = open_bucket();
    raise_to_third_schema(&mut cluster);
    make_key(&mut cluster, ADA, ADAS, None, Permission::Write);
    deny_puts_if(&mut cluster, equals("aws:referer", "bad"));
    let mut write = |referer, disclosed: &[PolicyHeader], path| {
        write_from(&mut cluster, Some(client_with(referer).disclosing(disclosed)), path)
    };
    write("bad", &[], "/other/a").expect("it has no policy");
    let refused = write("bad", &[], "/drop/a").expect_err("the header is withheld");
    assert_eq!((PolicyHeader::requested_by(&refused), refused.kind.is_final()), (Some(PolicyHeader::Referer), false));
    let refused = write("bad", &[PolicyHeader::Referer], "/drop/a").expect_err("it is denied");
    assert_eq!(refused.kind, RejectionKind::Forbidden);
    write("good", &[PolicyHeader::Referer], "/drop/a").expect("the refusals changed nothing");
}

#[test]
fn a_client_adds_few_bytes_to_the_log() {
    let plain = Proposal::new(command::CheckState {}.into());
    let client = Some(Box::new(client_with(&"private".repeat(100)).disclosing(&[])));
    let proposal = Proposal { client, ..plain.clone() };
    assert_eq!(proposal.encode().len() - plain.encode().len(), 18);
    proposal.encode_for(Schema::SECOND).expect_err("older nodes cannot read it");
    for referer in ["", "a"] {
        let proposal = Proposal { client: Some(Box::new(client_with(referer))), ..plain.clone() };
        assert_eq!(Proposal::decode(&proposal.encode()).expect("it is valid"), proposal);
    }
}
