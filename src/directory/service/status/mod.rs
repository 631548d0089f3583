//! Status reports of a running cluster, as the types of `ringmaster_protocol::api`.

mod blockers;
mod cluster;
mod health;
mod release;
mod replication;
mod ring;

pub(crate) use replication::file_at_risk;
pub(crate) use ring::state;
