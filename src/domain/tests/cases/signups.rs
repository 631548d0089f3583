//! With open signup, unused accounts expire and leave no rows behind.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::{Operation, Policy, SignupAdmission};
use ringmaster_domain::{Command, HoldId, Permission, Proposal, ReadStore, Sha256, Table, UserId, command, query};

use crate::cases::cluster::{ADA, Cluster, at, file};

const HOUR: u64 = 60 * 60 * 1000;
const DAY: u64 = 24 * HOUR;
/// Longer than an unused account is kept after its last session has ended.
const PAST_EXPIRY: u64 = 8 * DAY;

/// Signs up under an operation, as a node proposes a client's request.
fn enroll(cluster: &mut Cluster, name: &str) -> UserId {
    let command =
        command::Enroll { username: name.to_owned(), password_hash: "hash".to_owned(), by: SignupAdmission::Open };
    let operation = Operation {
        user: UserId(0),
        id: name.to_owned(),
        fingerprint: Sha256([0; 32]),
        from: "192.0.2.1".to_owned(),
        shown: Vec::new(),
        until: None,
        keeps_parents: false,
    };
    let proposal = Proposal { operation: Some(operation), ..Proposal::new(command.into()) };
    match cluster.propose(proposal) {
        Ok(Outcome::User { user_id, .. }) => user_id,
        other => panic!("a signup was answered {other:?}"),
    }
}

fn log_in(cluster: &mut Cluster, user: UserId, mark: u64) {
    let mut token_hash = [7; 32];
    token_hash[..8].copy_from_slice(&mark.to_be_bytes());
    let (password_hash, from, agent) = ("hash".to_owned(), "192.0.2.1".to_owned(), "curl".to_owned());
    let begin = command::BeginSession { user, token_hash: Sha256(token_hash), password_hash, from, agent };
    cluster.must(begin.into());
}

fn mkdir(user: UserId, path: &str) -> Command {
    command::Mkdir { user, at: at(path), keeps_nothing: false }.into()
}

/// Runs the leader's periodic `Expire` and `Reap` jobs to completion.
fn run_maintenance(cluster: &mut Cluster) {
    for command in
        [Command::from(command::Expire { limit: 500 }), command::Reap { limit: 1000, ..Default::default() }.into()]
    {
        while let Outcome::Progress { more: true, .. } = cluster.must(command.clone()) {
            assert!(cluster.touched <= 1100, "{}", cluster.touched);
        }
    }
    cluster.assert_consistent();
}

/// Row counts by table, except for the audit log, which has its own limit, and `Meta`, which holds the cursors of jobs.
fn rows(cluster: &Cluster) -> Vec<(Table, usize)> {
    let tables = Table::KNOWN.into_iter().filter(|table| !matches!(table, Table::Audit | Table::Meta));
    let count = |table| cluster.store.scan(table, &[], None, usize::MAX).expect("no fault").len();
    tables.map(|table| (table, count(table))).collect()
}

/// An action that is taken by or for an account.
type AccountAction = fn(&mut Cluster, UserId);

fn user_exists(cluster: &Cluster, name: &str) -> bool {
    query::user_by_name(&cluster.store, name).expect("no fault").is_some()
}

#[test]
fn unused_signups_do_not_grow_the_index() {
    let mut cluster = Cluster::new();
    let before = rows(&cluster);
    let mut signups = 0;
    for _ in 0..24 {
        // The hourly limit for three addresses at one node.
        for _ in 0..60 {
            signups += 1;
            let user = enroll(&mut cluster, &format!("stranger-{signups}"));
            log_in(&mut cluster, user, signups);
        }
        cluster.now += HOUR;
        run_maintenance(&mut cluster);
    }
    assert!(user_exists(&cluster, "stranger-1"));
    let session_ttl_ms = query::policy(&cluster.store).expect("no fault").session_ttl_ms;
    for _ in 0..(session_ttl_ms + PAST_EXPIRY) / DAY {
        cluster.now += DAY;
        run_maintenance(&mut cluster);
    }
    assert_eq!(rows(&cluster), before);
    enroll(&mut cluster, "stranger-1");
    cluster.assert_consistent();
}

#[test]
fn account_that_owns_or_received_anything_is_kept() {
    let mut cluster = Cluster::new();
    let policy = query::policy(&cluster.store).expect("no fault");
    cluster.must(command::SetPolicy(Policy { trash_ms: 365 * DAY, ..policy }).into());
    let actions: [(&str, AccountAction); 7] = [
        ("mkdir", |cluster, user| {
            cluster.must(mkdir(user, "/d"));
        }),
        ("trash", |cluster, user| {
            let content = cluster.content();
            cluster.must(command::Write::new(user, at("/f"), content).into());
            cluster.must(
                command::Delete {
                    user,
                    file: file("/f"),
                    recursive: false,
                    precondition: None,
                    lock: None,
                    permanently: false,
                    break_locks: false,
                }
                .into(),
            );
        }),
        ("share", |cluster, _| {
            cluster.must(mkdir(ADA, "/shared"));
            let with = "share".to_owned();
            cluster
                .must(command::Share { user: ADA, file: file("/shared"), with, permission: Permission::Read }.into());
        }),
        ("group", |cluster, _| cluster.group("team", &["group"])),
        ("quota", |cluster, user| {
            cluster.must(command::SetQuota { user, max_bytes: Some(1), max_files: None }.into());
        }),
        ("disabled", |cluster, _| {
            let username = "disabled".to_owned();
            cluster.must(command::SetAccount { user: ADA, username, disabled: Some(true), admin: None }.into());
        }),
        ("admin", |cluster, _| {
            let username = "admin".to_owned();
            cluster.must(command::SetAccount { user: ADA, username, disabled: None, admin: Some(true) }.into());
        }),
    ];
    for (name, give) in actions {
        let user = enroll(&mut cluster, name);
        give(&mut cluster, user);
    }
    enroll(&mut cluster, "nothing");
    cluster.now += PAST_EXPIRY;
    run_maintenance(&mut cluster);
    for (name, _) in actions {
        assert!(user_exists(&cluster, name), "{name}");
    }
    assert!(!user_exists(&cluster, "nothing"));
    // An account that once owned something no longer counts as unused.
    cluster.must(
        command::SetAccount { user: ADA, username: "disabled".to_owned(), disabled: Some(false), admin: None }.into(),
    );
    cluster.now += PAST_EXPIRY;
    run_maintenance(&mut cluster);
    assert!(user_exists(&cluster, "disabled"));
}

/// A backup reads accounts and their directories at different times.
#[test]
fn no_account_expires_during_a_backup() {
    let mut cluster = Cluster::new();
    enroll(&mut cluster, "eve");
    cluster.now += PAST_EXPIRY;
    cluster.must(command::Hold { hold_id: HoldId(1), ttl_ms: HOUR, renew: false }.into());
    run_maintenance(&mut cluster);
    assert!(user_exists(&cluster, "eve"));
    cluster.now += PAST_EXPIRY;
    run_maintenance(&mut cluster);
    assert!(!user_exists(&cluster, "eve"));
}

#[test]
fn invited_and_added_accounts_do_not_expire() {
    let mut cluster = Cluster::new();
    let hash = Sha256([1; 32]);
    cluster.must(command::MakeInvite { user: ADA, hash, ttl_ms: HOUR }.into());
    let (username, password_hash) = ("invited".to_owned(), "hash".to_owned());
    cluster.must(command::Enroll { username, password_hash, by: SignupAdmission::Invite(hash) }.into());
    cluster.now += PAST_EXPIRY;
    run_maintenance(&mut cluster);
    assert!(user_exists(&cluster, "invited"));
}
