//! Compiles bucket policies, and looks up the users and groups that policies and ACLs name.
//!
//! Parsing happens here and not in `apply`, so replicas of different releases cannot disagree about a document.

mod conditions;
mod json;
mod statements;
#[cfg(test)]
mod tests;

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, Principal, PrincipalRef};
use ringmaster_domain::rows::BucketPolicy;
use ringmaster_domain::{Fault, UserId};
use statements::UnresolvedPolicy;

impl Caller {
    /// Compiles the JSON text of a policy for the bucket of this name. Principals are stored by id, so an account that
    /// later takes the name of a removed one inherits nothing.
    ///
    /// # Errors
    /// `InvalidRequest` if the policy is malformed, exceeds a limit, or names an unknown user or group.
    pub async fn compile_policy(&self, bucket: &str, text: String) -> ApiResult<BucketPolicy> {
        let draft = UnresolvedPolicy::parse(bucket, text).map_err(ApiError::invalid)?;
        let found = self.principals(draft.principals()).await?;
        draft.resolve(found).map_err(ApiError::invalid)
    }

    /// The ids of users or groups, in the order of `names`.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn account_ids(&self, names: Vec<String>) -> ApiResult<Vec<Option<UserId>>> {
        let found = self.principals(names.into_iter().map(PrincipalRef::Name).collect()).await?;
        Ok(found.into_iter().map(|found| found.map(|principal| principal.id)).collect())
    }

    /// The names of users or groups, in the order of `ids`.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn account_names(&self, ids: Vec<UserId>) -> ApiResult<Vec<Option<String>>> {
        let found = self.principals(ids.into_iter().map(PrincipalRef::Id).collect()).await?;
        Ok(found.into_iter().map(|found| found.map(|principal| principal.name)).collect())
    }

    /// Looks up users and groups, in the order of `wanted`.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn principals(&self, wanted: Vec<PrincipalRef>) -> ApiResult<Vec<Option<Principal>>> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        self.read_many(move |store, _| {
            wanted.iter().map(|each| query::principal(store, each)).collect::<Result<Vec<_>, Fault>>()
        })
        .await
    }
}
