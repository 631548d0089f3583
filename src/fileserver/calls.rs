//! The calls that a file server makes to directory nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use reqwest::{Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::generation::GenerationGuard;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::inventory::{InventoryReport, InventoryResponse, InventorySum, InventorySumResponse};
use ringmaster_protocol::join::{JoinRequest, JoinResponse};
use ringmaster_protocol::problem::Problem;
use ringmaster_protocol::registration::{
    DISK_HEADER, HeartbeatRequest, HeartbeatResponse, LOAD_HEADER, MACHINE_HEADER, MAX_DISK_BYTES, RegisterRequest,
    RegisterResponse,
};
use ringmaster_trust::{ExpectedPeer, HttpSendError, MemberClients, MemberCredentials};
use ringmaster_types::{ClusterId, Generation, PublicKey};

/// A later response is useless, because the next heartbeat has been sent by then.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);
/// Registration needs a long timeout, because the directory calls this server back and waits for a quorum before it
/// responds.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);
/// An inventory report needs a long timeout, because the directory may have to commit a change for each listed copy.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for the addresses of ten thousand file servers.
const MAX_RESPONSE_BYTES: usize = 2 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryCallError {
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    #[error("it refused the call ({status}): {detail}")]
    Refused { status: StatusCode, detail: String },
    #[error("its response is invalid: {0}")]
    InvalidResponse(String),
    #[error("{0}")]
    Generation(String),
}

#[derive(Clone)]
pub(super) struct DirectoryPeerClient {
    credentials: MemberCredentials,
    members: MemberClients,
    /// Sent with every call; see [`MACHINE_HEADER`].
    machine: String,
    /// Sent with every call; see [`DISK_HEADER`].
    disk: String,
    /// Sent with heartbeats; see [`LOAD_HEADER`].
    load: Option<u8>,
    /// `None` for a client that only asks for certificates.
    guard: Option<Arc<GenerationGuard>>,
}

impl DirectoryPeerClient {
    pub(super) fn new(credentials: MemberCredentials) -> Self {
        let build = |client: reqwest::ClientBuilder| client.tcp_nodelay(true).connect_timeout(CONNECT_TIMEOUT);
        Self {
            members: MemberClients::new(credentials.clone(), build),
            credentials,
            machine: String::new(),
            disk: String::new(),
            load: None,
            guard: None,
        }
    }

    pub(super) fn on_machine(self, machine: String) -> Self {
        Self { machine, ..self }
    }

    pub(super) fn on_disk(self, data_dir: &Path) -> Self {
        // A header cannot hold control characters.
        let mut disk = data_dir.to_string_lossy().replace(char::is_control, "?");
        disk.truncate(disk.floor_char_boundary(MAX_DISK_BYTES));
        Self { disk, ..self }
    }

    /// Names this server's generation in each call, and ignores responses from another generation.
    pub(super) fn guarded_by(self, guard: Arc<GenerationGuard>) -> Self {
        Self { guard: Some(guard), ..self }
    }

    pub(super) fn stamp(&self) -> GenerationStamp {
        self.guard.as_ref().map(|guard| guard.own()).unwrap_or_default()
    }

    /// Records the cluster that has admitted this server.
    pub(super) fn bind(&self, cluster_id: ClusterId) {
        if let Some(guard) = &self.guard {
            guard.bind(cluster_id);
        }
    }

    /// The public keys of the CAs that this server trusts.
    pub(super) fn trusted_cas(&self) -> Vec<PublicKey> {
        self.credentials.authorities()
    }

    /// Registers with a node of `generation`, after asking it to accept this server's key if `readmission` is given.
    pub(super) async fn register(
        &self,
        node: &str,
        generation: Generation,
        readmission: Option<&JoinRequest>,
        registration: &RegisterRequest,
    ) -> Result<RegisterResponse, DirectoryCallError> {
        if let Some(request) = readmission {
            self.join(node, request).await?;
        }
        let result = self.post(format!("{node}/register"), registration, REGISTER_TIMEOUT).await;
        self.check_unchanged(generation)?;
        result
    }

    /// Fails if this server has left `generation` since the request was sent. The response must then be ignored, even
    /// if it is a refusal.
    fn check_unchanged(&self, generation: Generation) -> Result<(), DirectoryCallError> {
        let now = self.stamp().generation;
        if now == generation {
            return Ok(());
        }
        Err(DirectoryCallError::Generation(format!("generation {now} began during the call")))
    }

    /// The only call that needs no client certificate.
    pub(super) async fn join(&self, node: &str, request: &JoinRequest) -> Result<JoinResponse, DirectoryCallError> {
        self.post(format!("{node}/join"), request, REGISTER_TIMEOUT).await
    }

    pub(super) async fn heartbeat(
        mut self,
        node: &str,
        beat: &HeartbeatRequest,
        load: u8,
    ) -> Result<HeartbeatResponse, DirectoryCallError> {
        self.load = Some(load);
        self.post(format!("{node}/heartbeat"), beat, HEARTBEAT_TIMEOUT).await
    }

    pub(super) async fn inventory(
        &self,
        node: &str,
        report: &InventoryReport,
    ) -> Result<InventoryResponse, DirectoryCallError> {
        self.post(format!("{node}/inventory"), report, INVENTORY_TIMEOUT).await
    }

    pub(super) async fn compare(
        &self,
        node: &str,
        sum: &InventorySum,
    ) -> Result<InventorySumResponse, DirectoryCallError> {
        self.post(format!("{node}/inventory/sum"), sum, INVENTORY_TIMEOUT).await
    }

    async fn post<T: DeserializeOwned>(
        &self,
        url: String,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, DirectoryCallError> {
        let client = self.members.client(ExpectedPeer::AnyDirectory);
        let client = client.map_err(|error| DirectoryCallError::Unreachable(format!("{error:#}")))?;
        let sent = self.stamp();
        let request = client.post(url).header(MACHINE_HEADER, &self.machine).header(DISK_HEADER, &self.disk);
        let mut request = request.json(body).timeout(timeout);
        if let Some(load) = self.load {
            request = request.header(LOAD_HEADER, load.to_string());
        }
        let request = sent.headers().fold(request, |request, (name, value)| request.header(name, value));
        let response = request.send().await.map_err(|error| DirectoryCallError::Unreachable(describe_error(&error)))?;
        let status = response.status();
        // Server errors skip the generation check, because a node that is still starting responds without generation
        // headers.
        if let Some(guard) = self.guard.as_ref().filter(|_| !status.is_server_error()) {
            guard.check(response.headers()).await.map_err(DirectoryCallError::Generation)?;
            self.check_unchanged(sent.generation)?;
        }
        let body = read(response).await?;
        if status != StatusCode::OK {
            let detail = serde_json::from_slice::<Problem>(&body).map_or_else(|_| String::new(), |it| it.detail);
            return Err(DirectoryCallError::Refused { status, detail });
        }
        serde_json::from_slice(&body).map_err(|error| DirectoryCallError::InvalidResponse(error.to_string()))
    }
}

async fn read(mut response: Response) -> Result<Vec<u8>, DirectoryCallError> {
    let mut body = Vec::new();
    while let Some(chunk) =
        response.chunk().await.map_err(|error| DirectoryCallError::Unreachable(describe_error(&error.into())))?
    {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(DirectoryCallError::InvalidResponse("it is too large".to_owned()));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn describe_error(error: &HttpSendError) -> String {
    if error.is_timeout() { "the request timed out".to_owned() } else { error.to_string() }
}
