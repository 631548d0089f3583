//! Changes that arrive twice, late or concurrently: they take effect once, and are judged by the state at their commit.

use ringmaster_domain::rows::{SecretRotation, SweepKind, WrappedKey};
use ringmaster_domain::terms::{Operation, Policy};
use ringmaster_domain::{
    Command, ContentId, HoldId, PolicyUpdate, Proposal, RejectionKind, Schema, SecretId, ServerId, Sha256, UserId,
    command, query,
};

use crate::cases::cluster::{ADA, BOB, Cluster};

impl Cluster {
    pub(crate) fn raise_to_second_schema(&mut self) {
        self.must(command::RaiseSchema { to: command::TargetSchema(Schema::SECOND) }.into());
    }

    pub(crate) fn change_policy(&mut self, values: PolicyUpdate) {
        self.must(command::ChangePolicy { admin: ADA, values }.into());
    }
}

fn at_second_schema() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster
}

/// Proposes `command` under an operation of `user`, on a copy of the cluster.
fn request(cluster: &Cluster, user: UserId, command: Command) -> Result<(), RejectionKind> {
    let (id, fingerprint) = ("request".to_owned(), Sha256([1; 32]));
    let operation =
        Operation { keeps_parents: false, user, id, fingerprint, from: String::new(), shown: Vec::new(), until: None };
    let proposal = Proposal { operation: Some(operation), ..Proposal::new(command) };
    cluster.clone().propose(proposal).map(drop).map_err(|rejection| rejection.kind)
}

#[test]
fn changes_of_different_policy_values_are_merged() {
    let mut cluster = at_second_schema();
    let before = query::policy(&cluster.store).expect("no fault");
    cluster.change_policy(PolicyUpdate { versions_keep: Some(7), ..PolicyUpdate::default() });
    cluster.change_policy(PolicyUpdate { min_copies: Some(2), ..PolicyUpdate::default() });
    assert_eq!(query::policy(&cluster.store), Ok(Policy { versions_keep: 7, min_copies: Some(2), ..before }));
    for min_copies in [0, 6] {
        let values = PolicyUpdate { min_copies: Some(min_copies), ..PolicyUpdate::default() };
        assert_eq!(cluster.rejection_kind(command::ChangePolicy { admin: ADA, values }), RejectionKind::InvalidRequest);
    }
}

#[test]
fn the_admin_of_every_admin_command_is_judged_in_the_commit() {
    let (server_id, kind, hold_id) = (ServerId(1), SweepKind::Balance, HoldId(1));
    let commands: [Command; 10] = [
        command::SetPolicy(Policy::default()).into(),
        command::SetQuota { user: BOB, max_bytes: Some(1), max_files: None }.into(),
        command::Drain { server_id }.into(),
        command::Undrain { server_id }.into(),
        command::AwaitReturn { server_id, within_ms: 1000 }.into(),
        command::RemoveServer { server_id: ServerId(9) }.into(),
        command::StartSweep { kind }.into(),
        command::StopSweep { kind }.into(),
        command::Hold { hold_id, ttl_ms: 60_000, renew: false }.into(),
        command::Release { hold_id }.into(),
    ];
    let (old, new) = (Cluster::new(), at_second_schema());
    for command in commands {
        assert_eq!(request(&new, ADA, command.clone()), Ok(()), "{command:?}");
        assert_eq!(request(&new, BOB, command.clone()), Err(RejectionKind::Forbidden), "{command:?}");
        assert_eq!(request(&old, BOB, command.clone()), Ok(()), "schema 1 applies as it always did: {command:?}");
    }
    let change = command::ChangePolicy { admin: BOB, values: PolicyUpdate::default() };
    assert_eq!(request(&new, BOB, change.into()), Err(RejectionKind::Forbidden));
}

#[test]
fn a_rotation_never_goes_back_to_the_old_secret() {
    let wrapped = |by| WrappedKey { by: SecretId(by), sealed: vec![1] };
    let mut cluster = at_second_schema();
    cluster.must(command::WrapKey { before: None, next: wrapped(1) }.into());
    cluster.must(command::RotateSecret { user: ADA }.into());
    let next = Some(SecretRotation { to: Some(SecretId(2)) });
    cluster.must(command::FollowRotation { before: SecretRotation { to: None }, next }.into());
    cluster.must(command::WrapKey { before: Some(wrapped(1)), next: wrapped(2) }.into());
    let back = command::WrapKey { before: Some(wrapped(2)), next: wrapped(1) };
    assert_eq!(cluster.rejection_kind(back), RejectionKind::StaleState);
    assert_eq!(query::data_key(&cluster.store), Ok(Some(wrapped(2))));
}

#[test]
fn a_finished_upload_is_remembered_after_its_file_is_gone() {
    let (mut cluster, id) = (at_second_schema(), ContentId(0xc0));
    let stat = cluster.write_large(id, "/file", &[64, 3]);
    cluster.delete_permanently("/file");
    cluster.run_maintenance();
    let (remembered, size) = query::finished(&cluster.store, ADA, id).expect("no fault").expect("it is remembered");
    assert_eq!((remembered.file_id, size), (stat.file_id, 67));
    assert_eq!(query::finished(&cluster.store, BOB, id), Ok(None));
    cluster.assert_consistent();
}
