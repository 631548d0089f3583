//! Access keys, with which programs act for a user within a restricted scope.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, SecretKey};
use crate::service::logins::HashPriority;
use ringmaster_domain::query::{self, AccessKeyStat};
use ringmaster_domain::rows::{AccessKeyRow, LinkTerms, UploadTerms};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{AccessKey, FingerprintInput, Outcome, Permission, Schema, WallTime, command};
use ringmaster_protocol::sealed::seal;

/// The length of a secret key, which is a MAC truncated to 160 bits.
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
        let key = AccessKeyRow::key_of(&id).ok_or_else(|| ApiError::invalid(AccessKeyRow::ID_RULE))?;
        if !(8..=128).contains(&secret.len()) || secret.chars().any(char::is_control) {
            return Err(ApiError::invalid("a secret key must have 8 to 128 bytes and no control characters"));
        }
        Ok(Self { id, key, secret: SecretKey(secret.into()) })
    }
}

/// The parameters of a new access key.
#[derive(Clone, Debug)]
pub struct AccessKeySpec {
    /// A label chosen by the user.
    pub name: String,
    /// The file or folder to which the key is restricted, if any.
    pub bound_to: Option<FileRef>,
    pub permission: Permission,
    pub expires_at: Option<WallTime>,
    /// The password that visitors of the key's link must enter.
    pub password: Option<String>,
    pub downloads: Option<u32>,
    /// The limits of an upload link.
    pub uploads: Option<UploadTerms>,
    /// See [`AccessKeyRow::manage`].
    pub manage: bool,
    /// Replaces the generated ID and secret.
    pub imported: Option<ImportedKey>,
}

/// A new key with its secret.
pub struct IssuedAccessKey {
    pub access_key: AccessKey,
    pub secret_key: String,
    pub expires_at: Option<WallTime>,
}

impl Caller {
    /// Creates an access key. The ID and the secret derive from the operation id, so a retry returns the same pair
    /// although only the encrypted secret is stored.
    ///
    /// # Errors
    /// When the caller uses an access key, cannot access `bound_to`, or has too many keys.
    pub async fn create_key(&self, new: AccessKeySpec) -> ApiResult<IssuedAccessKey> {
        let (node, actor, name) = (self.node(), self.actor().await?, self.operation_key());
        let user = actor.user;
        let derive = |label: &str| node.data_key().mac(label, &[&user.0.to_be_bytes(), name.id.as_bytes()]);
        let AccessKeySpec {
            name: key_name,
            bound_to,
            permission,
            expires_at,
            password,
            downloads,
            uploads,
            manage,
            imported,
        } = new;
        let (imported_id, access_key, secret_key) = match imported {
            Some(ImportedKey { id, key, secret }) => (Some(id), key, secret.0.to_string()),
            None => {
                let key = AccessKey(u128::from_be_bytes(*derive("access key").first_chunk().unwrap_or(&[0; 16])));
                (None, key, hex::encode(&derive("secret key")[..SECRET_BYTES]))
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
        let request = match uploads {
            Some(UploadTerms { max_files, max_bytes, .. }) => FingerprintInput::UploadLink {
                name: key_name.clone(),
                folder: bound_to.clone(),
                expires_at,
                password: password.clone(),
                max_files,
                max_bytes,
            },
            None => FingerprintInput::Key {
                name: key_name.clone(),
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
        let operation = Some(name.operation(node, user, &request));
        let password_hash = match password {
            Some(password) => Some(node.passwords.hash(password, node.clock.random(), HashPriority::Known).await?),
            None => None,
        };
        let has_terms = password_hash.is_some() || downloads.is_some() || uploads.is_some();
        let make = command::MakeKey {
            user,
            access_key,
            name: key_name,
            bound_to,
            permission,
            sealed: seal(&node.data_key(), access_key, &secret_key, node.clock.random()),
            ttl_ms: expires_at.map(|end| end.0.saturating_sub(node.clock.agreed_ms())),
            terms: has_terms.then_some(LinkTerms { password_hash, downloads, downloaded: 0, uploads }),
            manage,
            imported_id,
        };
        match node.propose(actor.proposal(operation, make)).await? {
            Outcome::Key { access_key, expires_at } => Ok(IssuedAccessKey { access_key, secret_key, expires_at }),
            other => Err(ApiError::unexpected(&other)),
        }
    }

    /// The caller's valid keys, the newest first.
    ///
    /// # Errors
    /// When the caller uses an access key.
    pub async fn keys(&self) -> ApiResult<Vec<AccessKeyStat>> {
        let min_time = self.node().handle().cluster_time();
        self.read_with_session(move |store, session| query::access_keys(store, session.user, min_time)).await
    }

    /// # Errors
    /// When the caller uses an access key, or has no such key.
    pub async fn revoke_key(&self, access_key: AccessKey) -> ApiResult<()> {
        self.change(|user| command::RevokeKey { user, access_key }.into()).await.map(drop)
    }
}
