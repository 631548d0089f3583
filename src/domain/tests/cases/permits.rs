//! A permit is authorised at its position in the log, and confines a delegated request to its bucket.

use ringmaster_domain::iam::{Action, CannedAcl, Context, Syntax, compile_pattern};
use ringmaster_domain::rows::{BucketChange, BucketPolicy, Effect, Statement};
use ringmaster_domain::terms::{PathRef, Purpose};
use ringmaster_domain::{
    AccessKey, Command, CommandResult, ContentId, Permission, Permit, Proposal, RejectionKind, Schema, UserId, command,
    query,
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
    let (key, actions, context) = (Some("a".to_owned()), vec![Action::PutObject], Some(Context::default()));
    (cluster, Permit { bucket, owner: ADA, key, version: None, actions, context, is_delegated: true })
}

fn set(cluster: &mut Cluster, change: BucketChange) {
    cluster.must(command::SetBucket { user: ADA, bucket: file("/drop"), change }.into());
}

fn deny_puts(cluster: &mut Cluster) {
    let patterns = |text| Vec::from_iter(compile_pattern(text, Syntax { wildcards: true, variables: false }));
    let statement = Statement {
        effect: Effect::Deny,
        everybody: true,
        principals: Vec::new(),
        not_principals: false,
        actions: patterns("putobject"),
        not_actions: false,
        resources: patterns("drop/*"),
        not_resources: false,
        conditions: Vec::new(),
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
    cluster.propose(Proposal { operation: None, key, session: None, permit: Some(Box::new(permit.clone())), command })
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
    cluster.sound();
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
        let (upload_id, content_type, purpose) = (ContentId(number), String::new(), Purpose::write(at("/drop/a")));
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
    let proposal = Proposal { operation: None, key: None, session: None, permit, command };
    proposal.encode_for(Schema::FIRST).expect_err("older nodes cannot read it");
    assert_eq!(Proposal::decode(&proposal.encode()).expect("it is valid"), proposal);
}
