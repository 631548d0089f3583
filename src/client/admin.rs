//! The calls that only an admin may make.

use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use ringmaster_protocol::cluster_health::ClusterHealth;
use ringmaster_protocol::safe_mode::{SafeMode, SafeModeChange};
use ringmaster_protocol::{admin, api};

/// Files of a plan that are named.
const MOST_NAMED: usize = 20;

impl Directory {
    /// # Errors
    /// Refused with `forbidden` where the caller is no admin, as all of these.
    pub async fn policy(&self) -> Result<admin::Policy, ClientError> {
        self.call_json(&Request::get("/admin/policy")).await
    }

    /// Changes what is given, and answers with the whole.
    ///
    /// # Errors
    /// Refused with `invalid_request` where a value is out of bounds.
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
    /// As every call.
    pub async fn ring_status(&self) -> Result<admin::RingStatus, ClientError> {
        self.call_json(&Request::get("/ring")).await
    }

    /// As [`Self::ring_status`], with the free space of each file server.
    ///
    /// # Errors
    /// As every call.
    pub async fn ring_report(&self) -> Result<admin::RingReport, ClientError> {
        self.call_json(&Request::get("/ring")).await
    }

    /// Has a file server emptied, or takes it back.
    ///
    /// # Errors
    /// Refused with `not_found` where there is no such server.
    pub async fn drain(&self, drain: &admin::Drain) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&Request::change("/admin/drain", self.next_key(), drain)?).await
    }

    /// Announces that a file server is restarted.
    ///
    /// # Errors
    /// Refused with `not_found` where there is no such server, with `invalid_request` for more than a day.
    pub async fn restart(&self, restart: &admin::Restart) -> Result<api::ServerInfo, ClientError> {
        self.call_json(&Request::change("/admin/restart", self.next_key(), restart)?).await
    }

    /// A token with which one new file server joins.
    ///
    /// # Errors
    /// Refused with `invalid_request` where it is to hold for too long.
    pub async fn join_token(&self, asked: &admin::JoinTokenAsked) -> Result<admin::JoinTokenMade, ClientError> {
        self.call_json(&Request::change("/admin/join-token", self.next_key(), asked)?).await
    }

    /// Has the cluster secret changed, where that is not under way.
    ///
    /// # Errors
    /// Refused with `invalid_request` where a directory node cannot take part.
    pub async fn change_secret(&self) -> Result<api::SecretChange, ClientError> {
        self.call_json(&Request::change("/admin/secret", self.next_key(), &serde_json::json!({}))?).await
    }

    /// How far a change of the cluster secret is.
    ///
    /// # Errors
    /// As every call.
    pub async fn secret_change(&self) -> Result<api::SecretChange, ClientError> {
        self.call_json(&Request::get("/admin/secret")).await
    }

    /// Which failures the cluster survives now, and what to do. Any user may ask, also while there is no leader.
    ///
    /// # Errors
    /// As every call.
    pub async fn health(&self) -> Result<ClusterHealth, ClientError> {
        self.call_json(&Request::get("/health")).await
    }

    /// Whether safe mode is on, and what waits to be deleted. Any user may ask.
    ///
    /// # Errors
    /// As every call.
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

    /// Forgets a file server on which nothing is left.
    ///
    /// # Errors
    /// Refused with `not_empty` while a file has a copy there, with `invalid_request` while it is in use.
    pub async fn remove_server(&self, server_id: u64) -> Result<(), ClientError> {
        self.nothing("/admin/remove", &admin::Remove { server_id }).await
    }

    /// Begins to level the file servers out, or stops that.
    ///
    /// # Errors
    /// As every call.
    pub async fn rebalance(&self, stop: bool) -> Result<(), ClientError> {
        self.nothing("/admin/rebalance", &admin::Rebalance { stop }).await
    }

    /// Has one file server, or all that are up, check everything that they hold.
    ///
    /// # Errors
    /// Refused with `not_found` where there is no such server.
    pub async fn scrub(&self, server_id: Option<u64>) -> Result<admin::Scrubbing, ClientError> {
        self.call_json(&Request::change("/admin/scrub", self.next_key(), &admin::Scrub { server_id })?).await
    }

    /// What would become of files without some file servers: the whole of it.
    ///
    /// # Errors
    /// Refused with `not_found` where there is no such server.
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

    /// Takes a directory node in. The answer says how far that is; the same call again goes on with it.
    ///
    /// # Errors
    /// Refused with `invalid_request` where it cannot be taken in, with `change_under_way` while another change runs.
    pub async fn add_member(&self, member: &admin::AddMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/members", self.next_key(), member)?).await
    }

    /// Who the directory nodes are, and an id for one more. For an operator, at the port for members.
    ///
    /// # Errors
    /// As every call.
    pub async fn members(&self) -> Result<admin::Members, ClientError> {
        self.call_json(&Request::get("/members")).await
    }

    /// As [`Self::add_member`], for an operator.
    ///
    /// # Errors
    /// As there.
    pub async fn take_in(&self, member: &admin::AddMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/members", self.next_key(), member)?).await
    }

    /// Lets a directory node go for good. As [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` where too few nodes would be left, with `change_under_way` while another change
    /// runs.
    pub async fn remove_member(&self, member: &admin::RemoveMember) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/members/remove", self.next_key(), member)?).await
    }

    /// Has the cluster know a directory node at other addresses. As [`Self::add_member`].
    ///
    /// # Errors
    /// Refused with `invalid_request` where that node does not answer there, or says otherwise of itself.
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

    /// Has another directory node lead.
    ///
    /// # Errors
    /// Refused with `invalid_request` where that node cannot.
    pub async fn transfer(&self, node_id: Option<u64>) -> Result<admin::MemberProgress, ClientError> {
        self.call_json(&Request::change("/admin/transfer", self.next_key(), &admin::Transfer { node_id })?).await
    }
}
