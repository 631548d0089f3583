//! The state of the HTTP routers.

use std::ops::Deref;

use axum::extract::FromRef;
use ringmaster_directory::node::App;

/// Wraps [`App`] in a type of this crate, which the orphan rule requires for extractors of the directory's own types.
#[derive(Clone)]
pub(crate) struct ApiState(pub(crate) App);

impl Deref for ApiState {
    type Target = App;

    fn deref(&self) -> &App {
        &self.0
    }
}

impl FromRef<ApiState> for App {
    fn from_ref(state: &ApiState) -> Self {
        state.0.clone()
    }
}
