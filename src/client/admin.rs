//! The calls that only an admin may make.

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::cluster_health::ClusterHealth;
use ringmaster_protocol::safe_mode::{SafeModeChange, SafeModeResponse};
use ringmaster_protocol::{admin, api};

/// The most files that a ring plan lists.
const MAX_PLAN_FILES: usize = 20;

impl DirectoryClient {
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin, as are all admin calls.
    pub async fn policy(&self) -> Result<admin::PolicyResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/policy")).await
    }

    /// Changes the given values, and returns the complete policy.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a value is out of bounds.
    pub async fn set_policy(&self, change: &admin::PolicyChange) -> Result<admin::PolicyResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/policy", self.next_key(), change)?).await
    }

    /// As [`Self::policy`], with `min_copies` and `garbage_quarantine_ms`.
    ///
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin.
    pub async fn full_policy(&self) -> Result<admin::FullPolicy, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/policy")).await
    }

    /// As [`Self::set_policy`], with `min_copies` and `garbage_quarantine_ms`.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a value is out of range, or needs an upgrade of all directory nodes.
    pub async fn set_full_policy(&self, change: &admin::FullPolicyChange) -> Result<admin::FullPolicy, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/policy", self.next_key(), change)?).await
    }

    /// As [`Self::ring`], with the machines and the warnings about them. Any user may call it.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn ring_status(&self) -> Result<admin::RingStatus, ClientError> {
        self.call_json(&DirectoryRequest::get("/ring")).await
    }

    /// As [`Self::ring_status`], with the free space of each file server.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn ring_report(&self) -> Result<admin::RingReport, ClientError> {
        self.call_json(&DirectoryRequest::get("/ring")).await
    }

    /// Starts or cancels the drain of a file server.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn drain(&self, drain: &admin::DrainRequest) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/drain", self.next_key(), drain)?).await
    }

    /// Announces that a file server is restarted.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server, with `invalid_request` for more than a day.
    pub async fn restart(&self, restart: &admin::RestartRequest) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/restart", self.next_key(), restart)?).await
    }

    /// A token with which one new file server joins.
    ///
    /// # Errors
    /// Refused with `invalid_request` if the lifetime is too long.
    pub async fn join_token(&self, request: &admin::JoinTokenRequest) -> Result<admin::JoinTokenResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/join-token", self.next_key(), request)?).await
    }

    /// Starts a rotation of the cluster secret, unless one is in progress.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a directory node cannot take part.
    pub async fn change_secret(&self) -> Result<api::SecretRotationInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/secret", self.next_key(), &serde_json::json!({}))?).await
    }

    /// The progress of the secret rotation.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn secret_change(&self) -> Result<api::SecretRotationInfo, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/secret")).await
    }

    /// Which failures the cluster survives now, and what to do. Any user may ask, also while there is no leader.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn health(&self) -> Result<ClusterHealth, ClientError> {
        self.call_json(&DirectoryRequest::get("/health")).await
    }

    /// Whether safe mode is on, and the pending deletions. Any user may call it.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn safe_mode(&self) -> Result<SafeModeResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/safe-mode")).await
    }

    /// Turns safe mode on or off.
    ///
    /// # Errors
    /// Refused with `version_conflict` if safe mode has a cause that `change` does not accept.
    pub async fn set_safe_mode(&self, change: &SafeModeChange) -> Result<SafeModeResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/safe-mode", self.next_key(), change)?).await
    }

    /// Removes an empty file server from the cluster.
    ///
    /// # Errors
    /// Refused with `not_empty` while a file has a copy there, with `invalid_request` while it is in use.
    pub async fn remove_server(&self, server_id: u64) -> Result<(), ClientError> {
        self.post_no_content("/admin/remove", &admin::RemoveServerRequest { server_id }).await
    }

    /// Starts or stops a rebalance.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn rebalance(&self, stop: bool) -> Result<(), ClientError> {
        self.post_no_content("/admin/rebalance", &admin::RebalanceRequest { stop }).await
    }

    /// Starts a scrub on one file server, or on all that are up.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn scrub(&self, server_id: Option<u64>) -> Result<admin::ScrubResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/scrub", self.next_key(), &admin::ScrubRequest { server_id })?)
            .await
    }

    /// Predicts the effect of losing the servers in `without`, summed over all pages.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn ring_plan(&self, without: &[u64]) -> Result<admin::RingPlan, ClientError> {
        let without = without.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let mut plan = admin::RingPlan::default();
        loop {
            let request = DirectoryRequest::get("/admin/ring-plan").query("without", &without);
            let page: admin::RingPlan = self.call_json(&request.query_opt("cursor", plan.next_cursor.take())).await?;
            plan.unreadable += page.unreadable;
            plan.unreadable_bytes += page.unreadable_bytes;
            plan.copies += page.copies;
            plan.bytes += page.bytes;
            plan.room = page.room;
            plan.files.extend(page.files);
            plan.files.truncate(MAX_PLAN_FILES);
            plan.next_cursor = page.next_cursor;
            if plan.next_cursor.is_none() {
                return Ok(plan);
            }
        }
    }

    /// Adds a directory node and returns the progress. Repeat the call to follow the change.
    ///
    /// # Errors
    /// Refused with `invalid_request` if the node cannot be added, and with `change_under_way` while another change
    /// runs.
    pub async fn add_member(&self, member: &admin::AddMemberRequest) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/members", self.next_key(), member)?).await
    }

    /// The directory nodes, and an unused node id. For an operator, on the peer port.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn members(&self) -> Result<admin::MembersResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/members")).await
    }

    /// As [`Self::add_member`], for an operator.
    ///
    /// # Errors
    /// As for `add_member`.
    pub async fn take_in(&self, member: &admin::AddMemberRequest) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&DirectoryRequest::change("/members", self.next_key(), member)?).await
    }

    /// Removes a directory node permanently. Reports progress like [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` if too few nodes would be left, with `change_under_way` while another change
    /// runs.
    pub async fn remove_member(
        &self,
        member: &admin::RemoveMemberRequest,
    ) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/members/remove", self.next_key(), member)?).await
    }

    /// Changes a directory node's addresses. Reports progress like [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` if the node does not respond there, or advertises other addresses.
    pub async fn set_address(&self, member: &admin::SetAddressRequest) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/members/address", self.next_key(), member)?).await
    }

    /// Starts a full check of the directory's replicas. Follow it with [`Self::replica_check`].
    ///
    /// # Errors
    /// Refused with `invalid_request` until every directory node runs a release that supports it.
    pub async fn start_replica_check(&self) -> Result<admin::ReplicaCheckResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/check", self.next_key(), &serde_json::json!({}))?).await
    }

    /// The results of the most recent full check.
    ///
    /// # Errors
    /// Refused with `forbidden` unless the caller is an admin.
    pub async fn replica_check(&self) -> Result<admin::ReplicaCheckResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/check")).await
    }

    /// Transfers leadership to another directory node.
    ///
    /// # Errors
    /// Refused with `invalid_request` if that node cannot lead.
    pub async fn transfer(&self, node_id: Option<u64>) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&DirectoryRequest::change(
            "/admin/transfer",
            self.next_key(),
            &admin::TransferLeadershipRequest { node_id },
        )?)
        .await
    }
}
