//! Access keys: a user lets programs act, within bounds.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, SecretKey};
use crate::service::logins::Standing;
use ringmaster_domain::query::{self, KeyStat};
use ringmaster_domain::rows::{LinkTerms, ProgramKey, UploadTerms};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{AccessKey, Asked, Outcome, Permission, Schema, WallTime, command};
use ringmaster_protocol::sealed::seal;

/// Of the mac that a secret key is made of, so many bytes: 160 bits.
const SECRET_BYTES: usize = 20;

/// The access key ID and the secret of a key from another store.
#[derive(Clone, Debug)]
pub struct ImportedKey {
    id: String,
    key: AccessKey,
    secret: SecretKey,
}

impl ImportedKey {
    /// # Errors
    /// When the ID or the secret has an unsupported length or character. The shortest secret is MinIO's.
    pub fn new(id: String, secret: &str) -> ApiResult<Self> {
        let key = ProgramKey::key_of(&id).ok_or_else(|| ApiError::invalid(ProgramKey::ID_RULE))?;
        if !(8..=128).contains(&secret.len()) || secret.chars().any(char::is_control) {
            return Err(ApiError::invalid("a secret key must have 8 to 128 bytes and no control characters"));
        }
        Ok(Self { id, key, secret: SecretKey(secret.into()) })
    }
}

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
    /// See [`ProgramKey::manage`].
    pub manage: bool,
    /// Replaces the generated ID and secret.
    pub imported: Option<ImportedKey>,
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
        let NewKey { name: called, bound_to, permission, expires_at, password, downloads, uploads, manage, imported } =
            new;
        let (imported_id, access_key, secret_key) = match imported {
            Some(ImportedKey { id, key, secret }) => (Some(id), key, secret.0.to_string()),
            None => {
                let key = AccessKey(u128::from_be_bytes(*half("access key").first_chunk().unwrap_or(&[0; 16])));
                (None, key, hex::encode(&half("secret key")[..SECRET_BYTES]))
            }
        };
        if password.as_ref().is_some_and(String::is_empty) {
            return Err(ApiError::invalid("the password is empty: omit it for a link without a password"));
        }
        let newer = [
            (uploads.is_some(), "upload links"),
            (manage, "keys with the manage right"),
            (imported_id.is_some(), "imported keys"),
        ];
        if let Some((_, feature)) = newer.into_iter().find(|(is_used, _)| *is_used)
            && self.read(|store, _| query::schema(store)).await? < Some(Schema::SECOND)
        {
            return Err(ApiError::invalid(format!(
                "{feature} are not available until all directory nodes are upgraded"
            )));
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
                manage,
                imported_id: imported_id.clone(),
                imported_secret: imported_id.as_ref().map(|_| secret_key.clone()),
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
            manage,
            imported_id,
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
