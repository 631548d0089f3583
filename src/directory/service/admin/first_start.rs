//! Operations that `ringmaster serve` performs on its own node before an admin account exists.

use std::sync::atomic::Ordering;

use crate::DirectoryServer;
use crate::error::ApiResult;
use crate::node::{DirectoryNode, SharedNode};
use ringmaster_domain::terms::{Policy, SignupMode};
use ringmaster_domain::{command, query};

impl DirectoryServer {
    /// The node's shared state. It keeps the databases open until it is dropped.
    #[doc(hidden)]
    pub fn node(&self) -> SharedNode {
        self.node.clone()
    }
}

impl DirectoryNode {
    /// Whether this node has a leader, has caught up, and has the cluster's data key.
    pub fn accepts_logins(&self) -> bool {
        self.handle().status().ready && self.secrets.require_data_key().is_ok()
    }

    /// Whether a file server has registered, as far as this node has applied the log.
    pub async fn has_file_server(&self) -> bool {
        self.handle().read_local(|store| query::servers(store)).await.is_ok_and(|servers| !servers.is_empty())
    }

    /// Like [`Self::has_file_server`], for the file server that advertises `url`.
    pub async fn has_file_server_at(&self, url: &str) -> bool {
        let servers = self.handle().read_local(|store| query::servers(store)).await;
        servers.is_ok_and(|servers| servers.iter().any(|server| server.url == url.trim_end_matches('/')))
    }

    /// Who may sign up, as far as this node has applied the log. It needs no leader.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub async fn signup_mode(&self) -> ApiResult<SignupMode> {
        Ok(self.handle().read_local(|store| query::policy(store)).await?.signup())
    }

    /// While paused, this node refuses signups without an invitation or setup code, whatever the policy says.
    pub fn pause_open_signups(&self, paused: bool) {
        self.open_signups_paused.store(paused, Ordering::SeqCst);
    }

    /// While this is set, the S3 health paths report the node as not ready, so that applications wait until the first
    /// start has created their access key.
    pub fn set_being_set_up(&self, is_being_set_up: bool) {
        self.being_set_up.store(is_being_set_up, Ordering::SeqCst);
    }

    /// See [`Self::set_being_set_up`].
    pub fn is_being_set_up(&self) -> bool {
        self.being_set_up.load(Ordering::SeqCst)
    }

    /// Requires invitations for signups, unless an admin has chosen a mode.
    ///
    /// It replaces the whole policy, because a change of one value needs an admin's account. Call it only at startup,
    /// when no other change of the policy is expected.
    ///
    /// # Errors
    /// When there is no leader.
    pub async fn default_to_invitations(&self) -> ApiResult<()> {
        let policy = self.handle().read(|store| query::policy(store)).await?;
        if policy.signup_mode.is_some() {
            return Ok(());
        }
        self.command(command::SetPolicy(Policy { signup_mode: Some(SignupMode::Invite), ..policy }).into()).await
    }
}
