//! Finds a node's peer URL from its HTTP URL.

use reqwest::header::HeaderName;
use url::Url;

use super::request::DirectoryRequest;
use super::{ClientError, DirectoryClient};
use ringmaster_protocol::member_url::{MEMBER_URL, PROOF, proof};
use ringmaster_protocol::secret::ClusterSecret;

impl DirectoryClient {
    /// The peer URL of one of the nodes, for [`DirectoryClient::of_member`]. `None` if the node has another secret or
    /// is of a release that does not report it.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn member_url(&self, secret: &ClusterSecret) -> Result<Option<Url>, ClientError> {
        let mut request = DirectoryRequest::get("/healthz").anonymous();
        request.set(HeaderName::from_static(PROOF), &proof(secret))?;
        let response = self.call(&request).await?;
        Ok(response.headers.get(MEMBER_URL).and_then(|url| url.to_str().ok()?.parse().ok()))
    }
}
