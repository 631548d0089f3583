//! MinIO's health paths, which existing health checks and `mc ready` use.

use http::request::Parts;
use http::{Method, StatusCode};

use ringmaster_directory::node::SharedNode;

/// The status for a health check, or `None` for any other request. `head` must be unsigned and in path style, so the
/// keys of a bucket named `minio` stay reachable with a signature.
pub(super) fn status(node: &SharedNode, head: &Parts) -> Option<StatusCode> {
    if head.method != Method::GET && head.method != Method::HEAD {
        return None;
    }
    let is_healthy = match head.uri.path().strip_prefix("/minio/health/")? {
        "live" => true,
        "ready" | "cluster" | "cluster/read" => node.is_ready().is_ok() && !node.is_being_set_up(),
        _ => return None,
    };
    Some(if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE })
}
