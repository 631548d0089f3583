//! Bucket settings, published names and their resolution, and all of these across a restore.

mod model;
mod restore;

use ringmaster_domain::attributes::{NamedText, Tags, VersionAttributes};
use ringmaster_domain::iam::CannedAcl;
use ringmaster_domain::query::ResolvedBucket;
use ringmaster_domain::rows::{
    BucketChange, Cors, CorsRule, DefaultLock, ObjectLockMode, ObjectLockSettings, Ownership, PublicAccessBlock,
    Versioning,
};
use ringmaster_domain::terms::{FileRef, NewContent, PathRef, Policy, SignupMode};
use ringmaster_domain::{
    AccessKey, Command, Permission, ReadStore, RejectionKind, Schema, ScopedStore, Table, UserId, command, query,
};

use crate::cases::backup::refused;
use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const CYD: UserId = UserId(3);
const ENABLE: BucketChange = BucketChange::Versioning(Versioning::Enabled);
const LOCK: BucketChange = BucketChange::ObjectLock(ObjectLockSettings { default: None });

/// Ada is the admin, and signup is closed.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.signup("cyd");
    cluster.raise_to_second_schema();
    set_signup(&mut cluster, SignupMode::Closed);
    cluster
}

fn set_signup(cluster: &mut Cluster, mode: SignupMode) {
    let policy = query::policy(&cluster.store).expect("no fault");
    cluster.must(command::SetPolicy(Policy { signup_mode: Some(mode), ..policy }).into());
}

fn create(user: UserId, name: &str, settings: Vec<BucketChange>) -> Command {
    command::CreateBucket { user, name: name.to_owned(), keeps_nothing: false, settings }.into()
}

fn set(user: UserId, name: &str, change: BucketChange) -> Command {
    command::SetBucket { user, bucket: file(name), change }.into()
}

fn share(user: UserId, name: &str, with: &str) -> Command {
    command::Share { user, file: file(name), with: with.to_owned(), permission: Permission::Write }.into()
}

fn attach(user: UserId, name: &str, attach: bool) -> Command {
    command::AttachBucket { user, name: name.to_owned(), attach }.into()
}

fn delete(user: UserId, name: &str) -> Command {
    let (file, precondition, lock) = (file(name), None, None);
    command::Delete { user, file, recursive: true, precondition, lock, permanently: false, break_locks: false }.into()
}

fn public(owner: UserId) -> BucketChange {
    BucketChange::Acl { to: CannedAcl::named("public-read").map(|canned| canned.acl(owner, owner)) }
}

fn cors(origin: &str, method: &str) -> BucketChange {
    let rule = CorsRule { origins: vec![origin.to_owned()], methods: vec![method.to_owned()], ..CorsRule::default() };
    BucketChange::Cors { to: Some(Cors { rules: vec![rule] }) }
}

fn tags(names: impl IntoIterator<Item = usize>) -> BucketChange {
    let tags = names.into_iter().map(|name| NamedText { name: name.to_string(), value: String::new() });
    BucketChange::Tags { to: Some(Tags(tags.collect())) }
}

fn resolve(cluster: &Cluster, user: Option<UserId>, name: &str) -> Option<ResolvedBucket> {
    query::resolve_bucket(&cluster.store, user, name).expect("no fault")
}

fn owner_for(cluster: &Cluster, user: Option<UserId>, name: &str) -> Option<UserId> {
    resolve(cluster, user, name).map(|bucket| bucket.owner_id)
}

/// All pages, as `owner:name`.
fn listed(store: &dyn ReadStore, user: UserId, prefix: &str, limit: usize) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), None::<String>);
    loop {
        let page = query::buckets(store, user, prefix, after.as_deref(), limit).expect("no fault").expect("a user");
        assert!(page.buckets.len() <= limit);
        found.extend(page.buckets.iter().map(|bucket| format!("{}:{}", bucket.owner, bucket.name)));
        after = page.next;
        if after.is_none() {
            return found;
        }
    }
}

fn make_key(cluster: &mut Cluster, user: UserId, key: u128, bound_to: Option<FileRef>, manage: bool) -> AccessKey {
    let (access_key, name, permission, sealed) = (AccessKey(key), "test".to_owned(), Permission::Write, vec![1; 68]);
    let (ttl_ms, terms, imported_id) = (None, None, None);
    let make =
        command::MakeKey { user, access_key, name, bound_to, permission, sealed, ttl_ms, terms, manage, imported_id };
    cluster.must(make.into());
    access_key
}

fn rows(cluster: &Cluster) -> [usize; 3] {
    [Table::Buckets, Table::BucketDocuments, Table::BucketNames]
        .map(|table| cluster.store.scan(table, &[], None, usize::MAX).expect("no fault").len())
}

#[test]
fn only_the_owner_changes_settings_and_a_key_needs_manage() {
    let mut cluster = cluster();
    cluster.mkdir("/team/inner");
    cluster.must(share(ADA, "team", "bob"));
    let bucket = FileRef::Path(PathRef { owner: Some("ada".to_owned()), ..at("team") });
    let by_bob = command::SetBucket { user: BOB, bucket, change: ENABLE };
    assert_eq!(refused(&mut cluster, by_bob.into()), RejectionKind::Forbidden);
    assert_eq!(refused(&mut cluster, set(ADA, "team/inner", ENABLE)), RejectionKind::InvalidPath);

    let (plain, manager) = (make_key(&mut cluster, ADA, 1, None, false), make_key(&mut cluster, ADA, 2, None, true));
    assert!(
        cluster.run_with_key(plain, set(ADA, "team", ENABLE)).expect_err("it is refused").detail.contains("manage")
    );
    assert_eq!(cluster.refused_by(plain, create(ADA, "vault", vec![ENABLE, LOCK])), RejectionKind::Forbidden);
    cluster.run_with_key(plain, set(ADA, "team", BucketChange::Acl { to: None })).expect("it changes nothing");
    cluster.run_with_key(manager, set(ADA, "team", public(ADA))).expect("the key may manage");
    assert_eq!(cluster.refused_by(plain, set(ADA, "team", BucketChange::Acl { to: None })), RejectionKind::Forbidden);
    let inner = make_key(&mut cluster, ADA, 3, Some(file("team/inner")), true);
    assert_eq!(cluster.refused_by(inner, set(ADA, "team", ENABLE)), RejectionKind::NotFound);
    cluster.assert_consistent();
}

#[test]
fn the_first_public_object_of_a_shared_bucket_needs_manage() {
    let mut cluster = cluster();
    cluster.mkdir("/team");
    cluster.share("/team", "bob");
    let (plain, manager) = (make_key(&mut cluster, ADA, 1, None, false), make_key(&mut cluster, ADA, 2, None, true));
    for (key, path, is_allowed) in [(plain, "team/a", false), (manager, "team/b", true), (plain, "team/c", true)] {
        let acl = CannedAcl::named("public-read").map(|canned| canned.acl(ADA, ADA));
        let content = NewContent {
            attributes: VersionAttributes { acl, ..VersionAttributes::default() }.kept(),
            ..cluster.content()
        };
        assert_eq!(
            cluster.run_with_key(key, command::Write::new(ADA, at(path), content)).is_ok(),
            is_allowed,
            "{path}"
        );
    }
}

#[test]
fn public_objects_are_reported_while_their_acls_apply() {
    let mut cluster = cluster();
    let reported = |cluster: &Cluster, bucket: &str| {
        let stat = query::stat(&cluster.store, ADA, &file(&format!("{bucket}/a"))).expect("no fault").expect("a file");
        let files = query::public_files(&cluster.store, query::PublicAclFile::of(&stat).as_slice()).expect("no fault");
        let bucket = resolve(cluster, Some(ADA), bucket).expect("a bucket");
        (bucket.may_have_public_objects(), files.contains(&stat.file_id))
    };
    cluster.must(create(ADA, "site", vec![BucketChange::Publish]));
    let acl = CannedAcl::named("public-read").map(|canned| canned.acl(ADA, ADA));
    let content = NewContent {
        attributes: VersionAttributes { acl, ..VersionAttributes::default() }.kept(),
        ..cluster.content()
    };
    cluster.must(command::Write::new(ADA, at("site/a"), content).into());
    assert_eq!(reported(&cluster, "site"), (true, true));

    // The ACL applies again under the next published name.
    cluster.relocate("/site", "/www").expect("it is renamed");
    assert_eq!(reported(&cluster, "www"), (false, false));
    cluster.assert_consistent();
    cluster.must(share(ADA, "www", "bob"));
    assert_eq!(reported(&cluster, "www"), (true, true));

    cluster.must(create(ADA, "other", vec![BucketChange::Publish]));
    cluster.relocate("/www/a", "/other/a").expect("it is moved");
    assert_eq!(reported(&cluster, "other"), (false, false));
    cluster.assert_consistent();
}

#[test]
fn any_key_may_tag_a_new_bucket_from_the_third_schema_on() {
    let mut cluster = cluster();
    let plain = make_key(&mut cluster, ADA, 1, None, false);
    assert_eq!(cluster.refused_by(plain, create(ADA, "team", vec![tags(0..1)])), RejectionKind::Forbidden);
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
    cluster.run_with_key(plain, create(ADA, "team", vec![tags(0..1)])).expect("tags need no manage right");
}

#[test]
fn invalid_settings_change_nothing() {
    let mut cluster = cluster();
    cluster.must(create(ADA, "plain", Vec::new()));
    cluster.must(create(ADA, "vault", vec![ENABLE, LOCK, public(ADA)]));
    let period = |days, years| {
        let default = Some(DefaultLock { mode: ObjectLockMode::Governance, days, years });
        BucketChange::ObjectLock(ObjectLockSettings { default })
    };
    let before = (rows(&cluster), resolve(&cluster, Some(ADA), "vault"));
    for (name, change) in [
        ("plain", LOCK),
        ("plain", cors("*", "PATCH")),
        ("plain", cors("https://*.*.org", "GET")),
        ("plain", cors("a\r\nb", "GET")),
        ("plain", cors(&"a".repeat(70_000), "GET")),
        ("plain", BucketChange::Cors { to: Some(Cors { rules: Vec::new() }) }),
        ("plain", tags(0..51)),
        ("plain", tags([1, 1])),
        ("plain", public(BOB)),
        ("vault", BucketChange::Versioning(Versioning::Suspended)),
        ("vault", BucketChange::Ownership { to: Some(Ownership::BucketOwnerEnforced) }),
        ("vault", BucketChange::Unpublish),
        ("vault", period(0, 0)),
        ("vault", period(1, 1)),
        ("vault", period(0, 101)),
    ] {
        assert_eq!(refused(&mut cluster, set(ADA, name, change.clone())), RejectionKind::InvalidRequest, "{change:?}");
    }
    assert_eq!(refused(&mut cluster, create(ADA, "half", vec![ENABLE, tags(0..51)])), RejectionKind::InvalidRequest);
    assert_eq!(refused(&mut cluster, create(ADA, "a/b", Vec::new())), RejectionKind::InvalidPath);
    assert_eq!(resolve(&cluster, Some(ADA), "half"), None);
    assert_eq!((rows(&cluster), resolve(&cluster, Some(ADA), "vault")), before);
    cluster.assert_consistent();
}

#[test]
fn removing_the_last_setting_or_the_bucket_leaves_no_rows() {
    let mut cluster = cluster();
    cluster.must(create(ADA, "site", vec![tags(0..50)]));
    cluster.must(set(ADA, "site", BucketChange::Tags { to: None }));
    assert_eq!(rows(&cluster), [0, 0, 0]);
    cluster.must(set(ADA, "site", cors("*", "GET")));
    assert_eq!(rows(&cluster), [1, 1, 1]);
    cluster.must(delete(ADA, "site"));
    assert_eq!(resolve(&cluster, None, "site"), None);
    cluster.must(command::Reap { limit: 100, unread_before: cluster.time() }.into());
    assert_eq!(rows(&cluster), [0, 0, 0]);
    cluster.assert_consistent();
}

#[test]
fn a_published_name_applies_only_to_users_who_trust_its_owner() {
    let mut cluster = cluster();
    cluster.must(create(BOB, "backups", Vec::new()));
    assert_eq!(owner_for(&cluster, None, "backups"), None);
    assert_eq!(refused(&mut cluster, attach(CYD, "backups", true)), RejectionKind::NotFound);
    cluster.must(share(BOB, "backups", "cyd"));
    assert_eq!(owner_for(&cluster, None, "backups"), Some(BOB));
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), None, "a share alone does not capture the name");
    assert_eq!(refused(&mut cluster, attach(ADA, "backups", true)), RejectionKind::NotFound);

    cluster.must(attach(CYD, "backups", true));
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), Some(BOB));
    assert_eq!(refused(&mut cluster, create(CYD, "backups", Vec::new())), RejectionKind::AlreadyExists);
    cluster.must(attach(CYD, "backups", false));
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), None);

    cluster.group("sales", &["cyd"]);
    cluster.must(share(BOB, "backups", "sales"));
    cluster.group("staff", &["bob", "cyd"]);
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), None, "bob is not in the group that he shared with");
    cluster.must(share(BOB, "backups", "staff"));
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), Some(BOB));
    cluster.must(command::Mkdir { user: CYD, at: at("backups"), keeps_nothing: false }.into());
    assert_eq!(owner_for(&cluster, Some(CYD), "backups"), Some(CYD), "the own bucket comes first");

    cluster.must(create(ADA, "site", vec![BucketChange::Publish]));
    assert_eq!(owner_for(&cluster, Some(CYD), "site"), Some(ADA), "an admin's name applies to everybody");
    cluster.assert_consistent();
}

#[test]
fn a_bound_key_finds_its_bucket_in_another_tree_before_the_own_one() {
    let mut cluster = cluster();
    let inner = cluster.mkdir("/data/inner");
    cluster.share("/data/inner", "bob");
    cluster.must(create(BOB, "data", Vec::new()));
    let key = make_key(&mut cluster, BOB, 1, Some(FileRef::Id(inner)), false);
    let standing = query::access_key(&cluster.store, key, cluster.time()).expect("no fault").expect("the key holds");
    let store = ScopedStore::new(&cluster.store, standing.scope);
    let found = query::resolve_bucket(&store, Some(BOB), "data").expect("no fault");
    assert_eq!(found.map(|bucket| bucket.owner_id), Some(ADA));
    assert_eq!(listed(&store, BOB, "", 10), ["ada:data"]);
}

#[test]
fn a_taken_name_refuses_public_settings_but_not_shares() {
    let mut cluster = cluster();
    cluster.must(create(BOB, "site", vec![cors("*", "GET")]));
    cluster.must(create(CYD, "site", Vec::new()));
    assert_eq!(refused(&mut cluster, set(CYD, "site", public(CYD))), RejectionKind::AlreadyExists);
    assert_eq!(refused(&mut cluster, set(CYD, "site", cors("*", "GET"))), RejectionKind::AlreadyExists);
    cluster.must(share(CYD, "site", "ada"));
    assert_eq!(owner_for(&cluster, None, "site"), Some(BOB));
    // A name that has never been public is free as soon as its bucket is deleted, even before the bucket is reaped.
    cluster.must(delete(BOB, "site"));
    cluster.must(set(CYD, "site", public(CYD)));
    assert_eq!(owner_for(&cluster, None, "site"), Some(CYD));
    cluster.assert_consistent();
}

#[test]
fn a_name_that_has_been_public_stays_reserved_until_an_admin_frees_it() {
    let mut cluster = cluster();
    cluster.must(create(BOB, "site", vec![public(BOB)]));
    cluster.must(delete(BOB, "site"));
    cluster.must(create(BOB, "site", vec![BucketChange::Publish]));
    cluster.must(set(BOB, "site", BucketChange::Unpublish));
    assert_eq!(refused(&mut cluster, create(CYD, "site", vec![public(CYD)])), RejectionKind::AlreadyExists);
    cluster.assert_consistent();
    let free = |user| Command::from(command::FreeBucketName { user, name: "site".to_owned() });
    assert_eq!(refused(&mut cluster, free(BOB)), RejectionKind::Forbidden);
    cluster.must(free(ADA));
    assert_eq!(refused(&mut cluster, free(ADA)), RejectionKind::NotFound);
    cluster.must(create(CYD, "site", vec![public(CYD)]));
    cluster.must(free(ADA));
    assert_eq!(resolve(&cluster, None, "site"), None);
    cluster.assert_consistent();
}

#[test]
fn with_open_signup_only_admins_publish() {
    let mut cluster = cluster();
    set_signup(&mut cluster, SignupMode::Open);
    cluster.must(create(BOB, "site", Vec::new()));
    assert_eq!(refused(&mut cluster, set(BOB, "site", public(BOB))), RejectionKind::Forbidden);
    cluster.must(share(BOB, "site", "cyd"));
    assert_eq!(rows(&cluster), [0, 0, 0]);
    cluster.must(create(ADA, "site", vec![public(ADA)]));
}

#[test]
fn a_share_at_the_first_schema_publishes_nothing() {
    let mut cluster = Cluster::new();
    cluster.mkdir("/team");
    cluster.share("/team", "bob");
    assert_eq!(rows(&cluster), [0, 0, 0]);
}

#[test]
fn the_clusters_block_applies_to_every_bucket() {
    let mut cluster = cluster();
    cluster.must(create(BOB, "site", vec![public(BOB)]));
    let is_public = |cluster: &Cluster| resolve(cluster, None, "site").is_some_and(|bucket| bucket.is_public());
    assert!(is_public(&cluster));
    let block = PublicAccessBlock { block_public_acls: true, ignore_public_acls: true, ..Default::default() };
    let by = |user| Command::from(command::SetPublicAccessBlock { user, block });
    assert_eq!(refused(&mut cluster, by(BOB)), RejectionKind::Forbidden);
    cluster.must(by(ADA));
    cluster.must(set(BOB, "site", BucketChange::PublicAccessBlock { to: Some(PublicAccessBlock::default()) }));
    assert!(!is_public(&cluster));
    assert_eq!(refused(&mut cluster, create(BOB, "other", vec![public(BOB)])), RejectionKind::Forbidden);
}

#[test]
fn a_moved_bucket_gives_up_its_name_and_keeps_its_settings_or_stays() {
    let mut cluster = cluster();
    cluster.must(create(ADA, "team", vec![tags([1])]));
    cluster.must(create(ADA, "site", vec![public(ADA)]));
    cluster.must(share(ADA, "team", "bob"));
    cluster.relocate("/team", "/crew").expect("it is renamed");
    assert_eq!((resolve(&cluster, None, "team"), resolve(&cluster, None, "crew")), (None, None));
    assert!(resolve(&cluster, Some(ADA), "crew").is_some_and(|bucket| bucket.settings.has_tags));
    cluster.relocate("/crew", "/old/crew").expect_err("its settings would be lost");
    cluster.relocate("/site", "/www").expect_err("its public URLs would break");
    cluster.assert_consistent();
}

#[test]
fn renaming_a_bucket_with_settings_needs_manage() {
    let mut cluster = cluster();
    cluster.must(create(ADA, "vault", vec![ENABLE]));
    cluster.must(create(ADA, "site", vec![public(ADA), BucketChange::Acl { to: None }]));
    cluster.must(create(ADA, "team", vec![BucketChange::Ownership { to: Some(Ownership::BucketOwnerEnforced) }]));
    cluster.share("/team", "bob");
    let (plain, manager) = (make_key(&mut cluster, ADA, 1, None, false), make_key(&mut cluster, ADA, 2, None, true));
    let rename = |name: &str| command::Move::new(ADA, file(name), at(&format!("{name}2")));
    for name in ["vault", "site"] {
        assert_eq!(cluster.refused_by(plain, rename(name)), RejectionKind::Forbidden, "{name}");
        cluster.run_with_key(manager, rename(name)).expect("the key may manage");
    }
    cluster.run_with_key(plain, rename("team")).expect("it is only shared");
    cluster.assert_consistent();
}

#[test]
fn lists_own_and_shared_buckets_in_order_for_every_page_size() {
    let mut cluster = cluster();
    for name in ["a1", "c1", "e", "private"] {
        cluster.must(create(ADA, name, Vec::new()));
    }
    for name in ["a2", "b", "c1", "not a bucket", "z"] {
        cluster.must(command::Mkdir { user: BOB, at: at(name), keeps_nothing: false }.into());
    }
    for name in ["a1", "c1", "e"] {
        cluster.share(name, "bob");
    }
    cluster.must(set(ADA, "private", BucketChange::Publish));
    cluster.must(create(CYD, "offered", Vec::new()));
    cluster.must(share(CYD, "offered", "bob"));
    for limit in 1..10 {
        assert_eq!(listed(&cluster.store, BOB, "", limit), ["ada:a1", "bob:a2", "bob:b", "bob:c1", "ada:e", "bob:z"]);
        assert_eq!(listed(&cluster.store, BOB, "a", limit), ["ada:a1", "bob:a2"]);
    }
}

#[test]
fn shares_leave_half_of_a_users_rows_for_settings() {
    let mut cluster = cluster();
    for number in 0..201 {
        cluster.must(create(ADA, &number.to_string(), Vec::new()));
        cluster.share(&number.to_string(), "bob");
    }
    assert_eq!(rows(&cluster), [100, 0, 100]);
    for number in 100..200 {
        cluster.must(set(ADA, &number.to_string(), ENABLE));
    }
    assert_eq!(refused(&mut cluster, set(ADA, "200", ENABLE)), RejectionKind::QuotaExceeded);
    cluster.must(set(ADA, "0", ENABLE));
    cluster.assert_consistent();
}
