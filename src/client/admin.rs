//! The calls that only an admin may make.

use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use ringmaster_protocol::cluster_health::ClusterHealth;
use ringmaster_protocol::safe_mode::{SafeMode, SafeModeChange};
use ringmaster_protocol::{admin, api};

/// The most files that a ring plan lists.
const MOST_NAMED: usize = 20;

impl Directory {
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin, as are all admin calls.
    pub async fn policy(&self) -> Result<admin::Policy, ClientError> {
        self.call_json(&Request::get("/admin/policy")).await
    }

    /// Changes the given values, and returns the complete policy.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a value is out of bounds.
    pub async fn set_policy(&self, change: &admin::PolicyChange) -> Result<admin::Policy, ClientError> {
        self.call_json(&Request::change("/admin/policy", self.next_key(), change)?).await
    }

    /// As [`Self::policy`], with `min_copies` and `garbage_quarantine_ms`.
    ///
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin.
    pub async fn full_policy(&self) -> Result<admin::FullPolicy, ClientError> {
        self.call_json(&Request::get("/admin/policy")).await
    }

    /// As [`Self::set_policy`], with `min_copies` and `garbage_quarantine_ms`.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a value is out of range, or needs an upgrade of all directory nodes.
    pub async fn set_full_policy(&self, change: &admin::FullPolicyChange) -> Result<admin::FullPolicy, ClientError> {
        self.call_json(&Request::change("/admin/policy", self.next_key(), change)?).await
    }

    /// As [`Self::ring`], with the machines and the warnings about them. Any user may call it.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn ring_status(&self) -> Result<admin::RingStatus, ClientError> {
        self.call_json(&Request::get("/ring")).await
    }

    /// As [`Self::ring_status`], with the free space of each file server.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn ring_report(&self) -> Result<admin::RingReport, ClientError> {
        self.call_json(&Request::get("/ring")).await
    }

    /// Starts or cancels the drain of a file server.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn drain(&self, drain: &admin::Drain) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&Request::change("/admin/drain", self.next_key(), drain)?).await
    }

    /// Announces that a file server is restarted.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server, with `invalid_request` for more than a day.
    pub async fn restart(&self, restart: &admin::Restart) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&Request::change("/admin/restart", self.next_key(), restart)?).await
    }

    /// A token with which one new file server joins.
    ///
    /// # Errors
    /// Refused with `invalid_request` if the lifetime is too long.
    pub async fn join_token(&self, asked: &admin::JoinTokenAsked) -> Result<admin::JoinTokenMade, ClientError> {
        self.call_json(&Request::change("/admin/join-token", self.next_key(), asked)?).await
    }

    /// Starts a rotation of the cluster secret, unless one is in progress.
    ///
    /// # Errors
    /// Refused with `invalid_request` if a directory node cannot take part.
    pub async fn change_secret(&self) -> Result<api::SecretChange, ClientError> {
        self.call_json(&Request::change("/admin/secret", self.next_key(), &serde_json::json!({}))?).await
    }

    /// The progress of the secret rotation.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn secret_change(&self) -> Result<api::SecretChange, ClientError> {
        self.call_json(&Request::get("/admin/secret")).await
    }

    /// Which failures the cluster survives now, and what to do. Any user may ask, also while there is no leader.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn health(&self) -> Result<ClusterHealth, ClientError> {
        self.call_json(&Request::get("/health")).await
    }

    /// Whether safe mode is on, and the pending deletions. Any user may call it.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn safe_mode(&self) -> Result<SafeMode, ClientError> {
        self.call_json(&Request::get("/safe-mode")).await
    }

    /// Turns safe mode on or off.
    ///
    /// # Errors
    /// Refused with `version_conflict` if safe mode has a cause that `change` does not accept.
    pub async fn set_safe_mode(&self, change: &SafeModeChange) -> Result<SafeMode, ClientError> {
        self.call_json(&Request::change("/admin/safe-mode", self.next_key(), change)?).await
    }

    /// Removes an empty file server from the cluster.
    ///
    /// # Errors
    /// Refused with `not_empty` while a file has a copy there, with `invalid_request` while it is in use.
    pub async fn remove_server(&self, server_id: u64) -> Result<(), ClientError> {
        self.nothing("/admin/remove", &admin::Remove { server_id }).await
    }

    /// Starts or stops a rebalance.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn rebalance(&self, stop: bool) -> Result<(), ClientError> {
        self.nothing("/admin/rebalance", &admin::Rebalance { stop }).await
    }

    /// Starts a scrub on one file server, or on all that are up.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn scrub(&self, server_id: Option<u64>) -> Result<admin::Scrubbing, ClientError> {
        self.call_json(&Request::change("/admin/scrub", self.next_key(), &admin::Scrub { server_id })?).await
    }

    /// Predicts the effect of losing the servers in `without`, summed over all pages.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such server.
    pub async fn ring_plan(&self, without: &[u64]) -> Result<admin::RingPlan, ClientError> {
        let without = without.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let mut whole = admin::RingPlan::default();
        loop {
            let asked = Request::get("/admin/ring-plan").query("without", &without);
            let page: admin::RingPlan = self.call_json(&asked.query_opt("cursor", whole.next_cursor.take())).await?;
            whole.unreadable += page.unreadable;
            whole.unreadable_bytes += page.unreadable_bytes;
            whole.copies += page.copies;
            whole.bytes += page.bytes;
            whole.room = page.room;
            whole.files.extend(page.files);
            whole.files.truncate(MOST_NAMED);
            whole.next_cursor = page.next_cursor;
            if whole.next_cursor.is_none() {
                return Ok(whole);
            }
        }
    }

    /// Adds a directory node and returns the progress. Repeat the call to follow the change.
    ///
    /// # Errors
    /// Refused with `invalid_request` if the node cannot be added, and with `change_under_way` while another change
    /// runs.
    pub async fn add_member(&self, member: &admin::AddMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/members", self.next_key(), member)?).await
    }

    /// The directory nodes, and an unused node id. For an operator, on the peer port.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn members(&self) -> Result<admin::Members, ClientError> {
        self.call_json(&Request::get("/members")).await
    }

    /// As [`Self::add_member`], for an operator.
    ///
    /// # Errors
    /// As for `add_member`.
    pub async fn take_in(&self, member: &admin::AddMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/members", self.next_key(), member)?).await
    }

    /// Removes a directory node permanently. Reports progress like [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` if too few nodes would be left, with `change_under_way` while another change
    /// runs.
    pub async fn remove_member(&self, member: &admin::RemoveMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/members/remove", self.next_key(), member)?).await
    }

    /// Changes a directory node's addresses. Reports progress like [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` if the node does not respond there, or advertises other addresses.
    pub async fn set_address(&self, member: &admin::SetAddress) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/members/address", self.next_key(), member)?).await
    }

    /// Starts a full check of the directory's replicas. Follow it with [`Self::replica_check`].
    ///
    /// # Errors
    /// Refused with `invalid_request` until every directory node runs a release that supports it.
    pub async fn start_replica_check(&self) -> Result<admin::ReplicaCheck, ClientError> {
        self.call_json(&Request::change("/admin/check", self.next_key(), &serde_json::json!({}))?).await
    }

    /// The results of the most recent full check.
    ///
    /// # Errors
    /// Refused with `forbidden` unless the caller is an admin.
    pub async fn replica_check(&self) -> Result<admin::ReplicaCheck, ClientError> {
        self.call_json(&Request::get("/admin/check")).await
    }

    /// Transfers leadership to another directory node.
    ///
    /// # Errors
    /// Refused with `invalid_request` if that node cannot lead.
    pub async fn transfer(&self, node_id: Option<u64>) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/transfer", self.next_key(), &admin::Transfer { node_id })?).await
    }
}
