//! The cluster's secrets.

use super::*;
use crate::SecretId;
use crate::rows::{SecretRotation, WrappedKey};

fn wrapped() -> WrappedKey {
    WrappedKey { by: SecretId(0xab), sealed: vec![1, 2, 3] }
}

pub(super) fn rows(golden: &mut GoldenRecords) {
    golden.add("row.data_key", &wrapped());
    golden.add("row.rotation", &SecretRotation { to: Some(SecretId(0xcd)) });
    golden.add("row.rotation.begun", &SecretRotation { to: None });
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    golden.command("wrap_key", command::WrapKey { before: None, next: wrapped() }.into());
    let next = WrappedKey { by: SecretId(0xcd), ..wrapped() };
    golden.command("wrap_key.anew", command::WrapKey { before: Some(wrapped()), next }.into());
    golden.command("rotate_secret", command::RotateSecret { user: UserId(1) }.into());
    let (begun, to) = (SecretRotation { to: None }, SecretRotation { to: Some(SecretId(0xcd)) });
    golden.command("follow_rotation", command::FollowRotation { before: begun, next: Some(to) }.into());
    golden.command("follow_rotation.ended", command::FollowRotation { before: to, next: None }.into());
    golden.command("end_credentials", command::EndCredentials { users: vec![UserId(1), UserId(7)] }.into());
}
