//! Calls that transfer no file data: one method per user endpoint of the directory.

use std::time::Duration;

use futures_util::stream::{self, Stream, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use super::retry::AttemptFailure;
use ringmaster_protocol::accounts::{LoginRequest, SignupRequest};
use ringmaster_protocol::api;
use ringmaster_protocol::buckets::EntryInfoWithAcl;
use ringmaster_protocol::fs::{PosixInfo, WithPosix};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sharing;

/// Selects a page of a listing.
#[derive(Clone, Debug, Default)]
pub struct PageOptions {
    /// The `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// Maximum number of entries; `None` selects the server's default.
    pub limit: Option<u32>,
}

#[derive(Deserialize)]
struct PosixListing {
    files: Vec<WithPosix<api::EntryInfo>>,
    next_cursor: Option<String>,
}

impl DirectoryClient {
    /// Creates an account. A cluster's first account is its admin, and requires the setup code.
    ///
    /// # Errors
    /// `already_exists` if the name is taken, `forbidden` if the code or the invitation is wrong.
    pub async fn signup(&self, signup: &SignupRequest) -> Result<api::AccountResponse, ClientError> {
        let request = DirectoryRequest::change("/signup", self.next_key(), signup)?.anonymous();
        match self.call_json(&request).await {
            // An earlier attempt whose response was lost may have created the account, so the signup counts as
            // successful if the password works.
            Err(error) if error.after_unknown && error.code() == Some(Code::AlreadyExists) => {
                let Ok(login) = self.login(&signup.username, &signup.password).await else { return Err(error) };
                let user_id = login.user_id;
                if let Ok(directory) = self.clone().with_token(Some(login.token)) {
                    // The session only tested the password. If logout fails, the session expires.
                    let _ = directory.logout().await;
                }
                Ok(api::AccountResponse { user_id, username: signup.username.clone() })
            }
            result => result,
        }
    }

    /// Opens a session. The token is for [`DirectoryClient::with_token`].
    ///
    /// # Errors
    /// `unauthenticated` if the name or the password is wrong.
    pub async fn login(&self, username: &str, password: &str) -> Result<api::LoginResponse, ClientError> {
        self.login_with(LoginRequest {
            username: username.to_owned(),
            password: password.to_owned(),
            new_password: None,
        })
        .await
    }

    /// Opens a session with a one-time code and sets a new password.
    ///
    /// # Errors
    /// As [`Self::login`].
    pub async fn login_by_code(
        &self,
        username: &str,
        code: &str,
        new: String,
    ) -> Result<api::LoginResponse, ClientError> {
        let (username, password) = (username.to_owned(), code.to_owned());
        self.login_with(LoginRequest { username, password, new_password: Some(new) }).await
    }

    async fn login_with(&self, login: LoginRequest) -> Result<api::LoginResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/login", self.next_key(), &login)?.anonymous()).await
    }

    /// Ends the session of this client's token.
    ///
    /// # Errors
    /// `unauthenticated` if there is no session.
    pub async fn logout(&self) -> Result<(), ClientError> {
        match self.post_no_content("/logout", &serde_json::json!({})).await {
            // An attempt whose response was lost ended the session.
            Err(error) if error.after_unknown && error.code() == Some(Code::Unauthenticated) => Ok(()),
            result => result,
        }
    }

    /// # Errors
    /// Refused if the caller does not own the file, or the user does not exist.
    pub async fn share(&self, share: &sharing::ShareRequest) -> Result<sharing::ShareResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/share", self.next_key(), share)?).await
    }

    /// # Errors
    /// Refused if the caller does not own the file.
    pub async fn unshare(&self, unshare: &sharing::UnshareRequest) -> Result<(), ClientError> {
        self.post_no_content("/unshare", unshare).await
    }

    /// Lists the shares of a file or directory, including those of its ancestors.
    ///
    /// # Errors
    /// Refused if the caller is not the owner.
    pub async fn shares(&self, file: &api::FileSelector) -> Result<sharing::ShareList, ClientError> {
        self.call_json(&DirectoryRequest::get("/share").file(file)).await
    }

    /// One page of the entries shared with the user.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn shared(&self, page: &PageOptions) -> Result<api::EntryList, ClientError> {
        self.call_json(&DirectoryRequest::get("/shared").page(page)).await
    }

    /// Lists the shares that the user has not yet accepted or declined.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn waiting_shares(&self) -> Result<sharing::PendingShareList, ClientError> {
        self.call_json(&DirectoryRequest::get("/shares/waiting")).await
    }

    /// # Errors
    /// `not_found` if no share with that id is pending.
    pub async fn answer_share(&self, answer: &sharing::ShareDecisionRequest) -> Result<(), ClientError> {
        self.post_no_content("/shares/answer", answer).await
    }

    /// One page of the user's own and shared entries whose path starts with `prefix`.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn all(&self, prefix: Option<&str>, page: &PageOptions) -> Result<api::EntryList, ClientError> {
        self.call_json(&DirectoryRequest::get("/all").query_opt("prefix", prefix).page(page)).await
    }

    /// Streams the user's own and shared entries, fetching pages on demand.
    pub fn all_entries(
        &self,
        prefix: Option<String>,
    ) -> impl Stream<Item = Result<api::EntryInfo, ClientError>> + use<> {
        let directory = self.clone();
        entries(move |page| {
            let (directory, prefix) = (directory.clone(), prefix.clone());
            async move { directory.all(prefix.as_deref(), &page).await }
        })
    }

    /// One page of a directory's children.
    ///
    /// # Errors
    /// Refused if the entry is not a directory.
    pub async fn list(&self, directory: &api::FileSelector, page: &PageOptions) -> Result<api::EntryList, ClientError> {
        self.call_json(&DirectoryRequest::get("/list").file(directory).page(page)).await
    }

    /// One page of the entries at any depth below `directory` whose names contain `text`, ignoring case and Unicode
    /// normalization. A page may be empty and still have a next one.
    ///
    /// # Errors
    /// As for [`Self::list`], and when `text` is empty or longer than 1,024 bytes.
    pub async fn search(
        &self,
        directory: &api::FileSelector,
        text: &str,
        page: &PageOptions,
    ) -> Result<api::EntryList, ClientError> {
        self.call_json(&DirectoryRequest::get("/search").file(directory).query("q", text).page(page)).await
    }

    /// Streams a directory's children, fetching pages on demand.
    pub fn list_entries(
        &self,
        name: api::FileSelector,
    ) -> impl Stream<Item = Result<api::EntryInfo, ClientError>> + use<> {
        let directory = self.clone();
        entries(move |page| {
            let (directory, name) = (directory.clone(), name.clone());
            async move { directory.list(&name, &page).await }
        })
    }

    /// Like [`Self::list_entries`], with the POSIX attributes of the entries that have some.
    pub fn list_with_posix(
        &self,
        name: &api::FileSelector,
    ) -> impl Stream<Item = Result<(api::EntryInfo, Option<PosixInfo>), ClientError>> + use<> {
        let first = (self.clone(), DirectoryRequest::get("/list").file(name), Some(PageOptions::default()));
        stream::try_unfold(first, |(directory, request, page)| async move {
            let Some(page) = page else { return Ok::<_, ClientError>(None) };
            let listing: PosixListing = directory.call_json(&request.clone().page(&page)).await?;
            let next = listing.next_cursor.map(|cursor| PageOptions { cursor: Some(cursor), limit: None });
            let files = listing.files.into_iter().map(|file| Ok((file.entry, file.posix)));
            Ok(Some((stream::iter(files), (directory, request, next))))
        })
        .try_flatten()
    }

    /// Like [`Self::marked_stat`], with the POSIX attributes if the entry has some.
    ///
    /// # Errors
    /// As for [`Self::stat`].
    pub async fn stat_with_posix(
        &self,
        file: &api::FileSelector,
    ) -> Result<(EntryInfoWithAcl, Option<PosixInfo>), ClientError> {
        let found: WithPosix<EntryInfoWithAcl> = self.call_json(&DirectoryRequest::get("/stat").file(file)).await?;
        Ok((found.entry, found.posix))
    }

    /// # Errors
    /// `not_found` if the entry does not exist or is not visible to the caller.
    pub async fn stat(&self, file: &api::FileSelector) -> Result<api::EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::get("/stat").file(file)).await
    }

    /// # Errors
    /// `already_exists` if the path is taken.
    pub async fn mkdir(&self, mkdir: &api::MkdirRequest) -> Result<api::EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/mkdir", self.next_key(), mkdir)?).await
    }

    /// Moves or renames an entry.
    ///
    /// # Errors
    /// Refused if the target exists or the file is locked.
    pub async fn rename(&self, rename: &api::MoveRequest) -> Result<api::EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/move", self.next_key(), rename)?).await
    }

    /// # Errors
    /// Refused with `not_empty` for a directory with children without `recursive`.
    pub async fn delete(&self, delete: &api::DeleteRequest) -> Result<(), ClientError> {
        self.post_no_content("/delete", delete).await
    }

    /// # Errors
    /// `locked` if the file is already locked, even by the caller.
    pub async fn lock(
        &self,
        file: &api::FileSelector,
        ttl: Option<Duration>,
    ) -> Result<api::LockResponse, ClientError> {
        let body = api::LockRequest { file: file.clone(), ttl_ms: ttl.map(milliseconds), depth: None };
        self.call_json(&DirectoryRequest::change("/lock", self.next_key(), &body)?).await
    }

    /// # Errors
    /// `locked` if the token does not belong to an active lock.
    pub async fn renew(&self, lock_token: &str, ttl: Option<Duration>) -> Result<api::LockResponse, ClientError> {
        let body = api::RenewLockRequest { lock_token: Some(lock_token.to_owned()), ttl_ms: ttl.map(milliseconds) };
        self.call_json(&DirectoryRequest::change("/renew", self.next_key(), &body)?).await
    }

    /// # Errors
    /// As [`Self::renew`].
    pub async fn unlock(&self, lock_token: &str) -> Result<(), ClientError> {
        self.post_no_content("/unlock", &api::UnlockRequest { lock_token: Some(lock_token.to_owned()) }).await
    }

    /// Breaks another user's lock. Allowed for the owner of the tree and for admins.
    ///
    /// # Errors
    /// `not_found` if there is no lock.
    pub async fn break_lock(&self, file: &api::FileSelector) -> Result<(), ClientError> {
        self.post_no_content("/locks/break", &api::BreakLockRequest { file: file.clone() }).await
    }

    /// The caller's own locks, without their tokens.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn locks(&self) -> Result<api::HeldLockList, ClientError> {
        self.call_json(&DirectoryRequest::get("/locks")).await
    }

    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn cluster(&self) -> Result<api::ClusterResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/cluster")).await
    }

    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn ring(&self) -> Result<api::RingInfo, ClientError> {
        self.call_json(&DirectoryRequest::get("/ring")).await
    }

    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn replication(&self) -> Result<api::ReplicationResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/replication")).await
    }

    /// Checks that a node is alive, without retries, which would hide a failure. Use [`DirectoryClient::at`] to select
    /// the node.
    ///
    /// # Errors
    /// [`super::ClientErrorKind::Unavailable`] if the node is not alive.
    pub async fn healthz(&self) -> Result<(), ClientError> {
        self.probe("/healthz").await
    }

    /// Checks, without retries, that a node knows a leader, has applied the log and can write.
    ///
    /// # Errors
    /// [`super::ClientErrorKind::Unavailable`] if the node is not ready.
    pub async fn readyz(&self) -> Result<(), ClientError> {
        self.probe("/readyz").await
    }

    async fn probe(&self, path: &'static str) -> Result<(), ClientError> {
        let node = self.transport.nodes.choose(false);
        match self
            .attempt_buffered(&node, &DirectoryRequest::get(path).anonymous(), self.transport.limits.answer, 0)
            .await
        {
            Ok(_) => Ok(()),
            Err(AttemptFailure::Final(error)) => Err(error),
            Err(
                AttemptFailure::Unreachable { cause }
                | AttemptFailure::Interrupted { cause }
                | AttemptFailure::Unavailable { cause, .. }
                | AttemptFailure::Unknown { cause, .. },
            ) => {
                self.transport.nodes.failed(&node, false);
                Err(ClientError::unavailable(cause))
            }
        }
    }

    /// Sends a change whose response is 204 No Content.
    pub(super) async fn post_no_content(&self, path: &'static str, body: &impl Serialize) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change(path, self.next_key(), body)?).await.map(drop)
    }
}

impl DirectoryRequest {
    pub(super) fn page(self, page: &PageOptions) -> Self {
        self.query_opt("cursor", page.cursor.as_deref()).query_opt("limit", page.limit)
    }
}

/// The entries of all pages, in order.
fn entries<F, P>(fetch: F) -> impl Stream<Item = Result<api::EntryInfo, ClientError>>
where
    F: Fn(PageOptions) -> P,
    P: Future<Output = Result<api::EntryList, ClientError>>,
{
    stream::try_unfold(Some(PageOptions::default()), move |page| {
        let fetching = page.map(&fetch);
        async move {
            let Some(fetching) = fetching else { return Ok(None) };
            let listing = fetching.await?;
            let next = listing.next_cursor.map(|cursor| PageOptions { cursor: Some(cursor), limit: None });
            Ok(Some((stream::iter(listing.files.into_iter().map(Ok)), next)))
        }
    })
    .try_flatten()
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
