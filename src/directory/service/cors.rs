//! Finds the CORS rules for a request that is not authenticated, because a browser cannot sign its preflight.

use crate::error::ApiResult;
use crate::node::SharedNode;
use ringmaster_domain::rows::{AccessKeyRow, Cors};
use ringmaster_domain::{Fault, ReadStore, ScopedStore, query};

/// The CORS rules of the bucket to which `name` resolves for the user of `access_key`. Without a valid key, `name` is
/// looked up among the bucket names that are published cluster-wide.
///
/// The rules grant no access, so this node's local state is recent enough, and the key's secret is not checked.
///
/// # Errors
/// When the node cannot read its state.
pub async fn rules(node: &SharedNode, access_key: Option<&str>, name: &str) -> ApiResult<Option<Cors>> {
    let (key, name, now) = (access_key.and_then(AccessKeyRow::key_of), name.to_owned(), node.handle().cluster_time());
    let find = move |store: &dyn ReadStore| -> Result<Option<Cors>, Fault> {
        let bucket = match key.map(|key| query::access_key(store, key, now)).transpose()?.flatten() {
            Some(key) => query::resolve_bucket(&ScopedStore::new(store, key.scope), Some(key.scope.user), &name)?,
            None => query::resolve_bucket(store, None, &name)?,
        };
        bucket.map_or(Ok(None), |bucket| query::bucket_cors(store, bucket.file_id))
    };
    Ok(node.handle().read_local(find).await?)
}
