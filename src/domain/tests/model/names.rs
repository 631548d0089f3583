//! Translates the users and paths of the model to those of the state machine.

use ringmaster_domain::terms::PathRef;
use ringmaster_domain::{FilePath, UserId};

use crate::model::actions::{PathNames, USERS};

pub(crate) fn username(user: usize) -> String {
    format!("user{user}")
}

/// The name of a user or a group.
pub(crate) fn name(with: usize) -> String {
    if with < USERS { username(with) } else { format!("group{with}") }
}

/// Accounts get their ids in order.
pub(crate) fn user_id(user: usize) -> UserId {
    UserId(user as u64 + 1)
}

pub(crate) fn path_ref(owner: usize, names: &PathNames) -> PathRef {
    PathRef { owner: Some(username(owner)), path: path(names) }
}

pub(crate) fn path(names: &PathNames) -> FilePath {
    FilePath::parse(&format!("/{}", names.join("/"))).expect("the names are valid")
}
