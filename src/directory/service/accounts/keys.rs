//! Access keys: a user lets programs act, within bounds.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::service::logins::Standing;
use ringmaster_domain::query::{self, KeyStat};
use ringmaster_domain::rows::{LinkTerms, UploadTerms};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{AccessKey, Asked, Outcome, Permission, Schema, WallTime, command};
use ringmaster_protocol::sealed::seal;

/// Of the mac that a secret key is made of, so many bytes: 160 bits.
const SECRET_BYTES: usize = 20;

/// A key that is to be made.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// What its user calls it.
    pub name: String,
    /// What it is bound to, if it is not to reach all that its user does.
    pub bound_to: Option<FileRef>,
    pub permission: Permission,
    pub expires_at: Option<WallTime>,
    /// What its link asks for beside the url.
    pub password: Option<String>,
    pub downloads: Option<u32>,
    /// The limits of an upload link.
    pub uploads: Option<UploadTerms>,
}

/// A new key with its secret.
pub struct MadeKey {
    pub access_key: AccessKey,
    pub secret_key: String,
    pub expires_at: Option<WallTime>,
}

impl Caller {
    /// Makes an access key. Both halves follow from the operation, as a lock token does: a repeat is answered with the same
    /// ones, though only the sealed secret is stored.
    ///
    /// # Errors
    /// When a program asks, what it is to be bound to is out of reach, or the caller has too many.
    pub async fn make_key(&self, new: NewKey) -> ApiResult<MadeKey> {
        let (node, actor, name) = (self.node(), self.actor().await?, self.name());
        let user = actor.user;
        let half = |of: &str| node.data_key().mac(of, &[&user.0.to_be_bytes(), name.id.as_bytes()]);
        let access_key = AccessKey(u128::from_be_bytes(*half("access key").first_chunk().unwrap_or(&[0; 16])));
        let secret_key = hex::encode(&half("secret key")[..SECRET_BYTES]);
        let NewKey { name: called, bound_to, permission, expires_at, password, downloads, uploads } = new;
        if password.as_ref().is_some_and(String::is_empty) {
            return Err(ApiError::invalid("the password is empty: omit it for a link without a password"));
        }
        if uploads.is_some() && self.read(|store, _| query::schema(store)).await? < Some(Schema::SECOND) {
            return Err(ApiError::invalid("upload links are not available until all directory nodes are upgraded"));
        }
        let asked = match uploads {
            Some(UploadTerms { max_files, max_bytes, .. }) => Asked::UploadLink {
                name: called.clone(),
                folder: bound_to.clone(),
                expires_at,
                password: password.clone(),
                max_files,
                max_bytes,
            },
            None => Asked::Key {
                name: called.clone(),
                bound_to: bound_to.clone(),
                permission,
                expires_at,
                password: password.clone(),
                downloads,
            },
        };
        let operation = Some(name.operation(node, user, &asked));
        let password_hash = match password {
            Some(password) => Some(node.passwords.hash(password, node.clock.random(), Standing::Known).await?),
            None => None,
        };
        let has_terms = password_hash.is_some() || downloads.is_some() || uploads.is_some();
        let make = command::MakeKey {
            user,
            access_key,
            name: called,
            bound_to,
            permission,
            sealed: seal(&node.data_key(), access_key, &secret_key, node.clock.random()),
            ttl_ms: expires_at.map(|end| end.0.saturating_sub(node.clock.agreed_ms())),
            terms: has_terms.then_some(LinkTerms { password_hash, downloads, downloaded: 0, uploads }),
        };
        match node.propose(actor.proposal(operation, make)).await? {
            Outcome::Key { access_key, expires_at } => Ok(MadeKey { access_key, secret_key, expires_at }),
            other => Err(ApiError::unexpected(&other)),
        }
    }

    /// The caller's keys that hold, the newest first.
    ///
    /// # Errors
    /// When a program asks.
    pub async fn keys(&self) -> ApiResult<Vec<KeyStat>> {
        let floor = self.node().handle().cluster_time();
        self.read_in_person(move |store, session| query::access_keys(store, session.user, floor)).await
    }

    /// Ends a key.
    ///
    /// # Errors
    /// When a program asks, or the caller has no such key.
    pub async fn revoke_key(&self, access_key: AccessKey) -> ApiResult<()> {
        self.change(|user| command::RevokeKey { user, access_key }.into()).await.map(drop)
    }
}
