//! The configuration of a file server, apart from its monitoring.

use std::path::PathBuf;

use super::scrub::ScrubOptions;
use ringmaster_listener::ListenerLimits;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::SignedJoinToken;

/// As [`FileServerOptions`](crate::FileServerOptions), with a port in place of the sockets.
#[derive(Clone)]
pub struct FileServerSettings {
    pub port: u16,
    pub data_dir: PathBuf,
    pub advertise: String,
    pub zone: String,
    pub machine: String,
    pub directory: Vec<String>,
    pub join_token: Option<SignedJoinToken>,
    pub clock: SharedClock,
    pub capacity: Option<u64>,
    pub pack_below: u64,
    pub scrub: ScrubOptions,
    pub limits: ListenerLimits,
}
