//! `manifest.json` of a frozen release: how to start each fixture, and the responses that the release itself gave.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::release::Release;

#[derive(Deserialize)]
pub(super) struct Manifest {
    /// The password of every account.
    pub(super) password: String,
    pub(super) cluster: Fixture,
    pub(super) serve: Fixture,
    pub(super) backup: Fixture,
    /// A recovered cluster with four disks, and its index-only backup. Release 33ec411 has none of these features.
    pub(super) recovered: Option<Fixture>,
    pub(super) credentials: SavedLogins,
}

impl Manifest {
    pub(super) fn of(release: &Release) -> Self {
        release.json("manifest.json")
    }
}

#[derive(Deserialize)]
pub(super) struct Fixture {
    /// The ports in its configuration files, in ascending order.
    #[serde(default)]
    pub(super) ports: Vec<u16>,
    #[serde(default)]
    pub(super) servers: Vec<FixtureServer>,
    pub(super) crash: Option<CrashPosition>,
    pub(super) checks: Vec<RecordedRequest>,
}

#[derive(Clone, Deserialize)]
pub(super) struct FixtureServer {
    pub(super) name: String,
    pub(super) arguments: Vec<String>,
    /// The HTTP port; 0 for a file server.
    pub(super) port: u16,
    pub(super) metrics_port: u16,
}

/// The position of the first directory node in the Raft log when it was killed.
#[derive(Deserialize)]
pub(super) struct CrashPosition {
    pub(super) applied_index: u64,
    pub(super) last_log_index: u64,
}

/// The logins in the credentials file.
#[derive(Deserialize)]
pub(super) struct SavedLogins {
    pub(super) default_user: String,
    pub(super) profile: String,
    pub(super) profile_user: String,
}

/// One HTTP request. Checks run in order, because some change the state.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordedRequest {
    pub(super) method: String,
    pub(super) path: String,
    /// The account to log in with.
    pub(super) user: Option<String>,
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    /// A string is sent as it is, anything else as JSON.
    pub(super) body: Option<Value>,
    /// `status`, and any of `json`, `sha256` of the body, and response headers by name.
    pub(super) expect: Value,
}
