//! The APIs of a directory node: HTTP, S3, WebDAV, the web page, and the calls of cluster members.
//!
//! Each API parses a request, identifies the caller, calls `ringmaster_directory::service` and encodes the result. It
//! holds no business rules and never proposes a command itself. Start with [`ROUTERS`], then [`http`].

mod dav;
mod error;
pub(crate) mod headers;
pub mod http;
mod markup;
mod media_type;
pub mod members;
mod s3;
mod web;
mod xml;

use std::sync::{Arc, OnceLock};

use ::http::{Extensions, HeaderMap};
use axum::Router;

use ringmaster_directory::ApiRouters;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::caller::{Caller, CallerCredential, ClientConnection};
use ringmaster_directory::service::shedding::RequestSlotClaim;
use ringmaster_domain::{ClientInfo, PolicyHeader};
use ringmaster_listener::{ClientOrigin, ConnectionLease};

/// The routers that a directory node serves.
pub const ROUTERS: ApiRouters = ApiRouters { users, s3: s3::router, members: members::router };

/// The router of the users' port.
fn users(node: SharedNode) -> Router {
    http::router(node.clone()).merge(dav::router(node))
}

/// Collects the connection details that the listener has attached to a request.
pub(crate) fn connection(extensions: &Extensions) -> ClientConnection {
    ClientConnection {
        lease: extensions.get::<ConnectionLease>().cloned(),
        address: extensions.get::<ClientOrigin>().map(|origin| origin.address),
        in_flight: Arc::new(extensions.get::<RequestSlotClaim>().cloned().map_or_else(OnceLock::new, OnceLock::from)),
        client: None,
    }
}

/// The sender of a request to the users' port, with the facts that bucket policies can test.
pub(crate) fn caller_of(
    node: &SharedNode,
    proof: CallerCredential,
    headers: &HeaderMap,
    extensions: &Extensions,
) -> Caller {
    let connection = connection(extensions);
    let is_secure = extensions.get::<ClientOrigin>().and_then(|origin| origin.https).unwrap_or(node.serves_tls);
    let mut client = ClientInfo::new(connection.address, is_secure);
    for header in PolicyHeader::ALL {
        headers.get_all(header.name()).iter().for_each(|value| client.add_header(header, value.as_bytes()));
    }
    Caller::new(node.clone(), proof, ClientConnection { client: Some(Arc::new(client)), ..connection })
}
