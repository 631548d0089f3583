//! The state of the HTTP routers.

use std::ops::Deref;

use axum::extract::FromRef;
use ringmaster_directory::node::SharedNode;

/// Wraps [`SharedNode`] in a type of this crate, which the orphan rule requires for extractors of the directory's own
/// types.
#[derive(Clone)]
pub(crate) struct ApiState(pub(crate) SharedNode);

impl Deref for ApiState {
    type Target = SharedNode;

    fn deref(&self) -> &SharedNode {
        &self.0
    }
}

impl FromRef<ApiState> for SharedNode {
    fn from_ref(state: &ApiState) -> Self {
        state.0.clone()
    }
}
