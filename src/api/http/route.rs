//! Route definitions, and the router that is built from them.

use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get, post, put};

use super::layers::{PortAudience, RouteMiddleware, around};
use super::parameter_guard::{AcceptedParameters, METHOD_OVERRIDE, guard};
use crate::error::HttpError;
use crate::http::state::ApiState;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::shedding::RequestClass;
use ringmaster_protocol::problem::Code;

/// A path with its methods, handlers and load-shedding class.
pub(crate) struct ApiRoute {
    path: &'static str,
    /// The supported methods, as the value of `Allow`.
    allow: &'static str,
    handler: MethodRouter<ApiState>,
    /// The load-shedding class. The default depends on the method.
    class: RequestClass,
    /// Whether `X-HTTP-Method-Override` replaces the method, as tus requires.
    method_override: bool,
    accepted: Option<AcceptedParameters>,
}

impl ApiRoute {
    pub(crate) fn get<T: 'static>(path: &'static str, handler: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "GET, HEAD", get(handler)).class(RequestClass::Reads)
    }

    pub(crate) fn post<T: 'static>(path: &'static str, handler: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "POST", post(handler)).class(RequestClass::Writes)
    }

    pub(crate) fn put<T: 'static>(path: &'static str, handler: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "PUT", put(handler))
    }

    pub(crate) fn put_or_post<T: 'static>(path: &'static str, handler: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "PUT, POST", put(handler.clone()).post(handler))
    }

    /// Creates a route with a custom set of methods, which `allow` must list.
    pub(crate) const fn with(path: &'static str, allow: &'static str, handler: MethodRouter<ApiState>) -> Self {
        Self { path, allow, handler, class: RequestClass::Uploads, method_override: false, accepted: None }
    }

    pub(crate) fn get_and_post<T: 'static, U: 'static>(
        path: &'static str,
        get_handler: impl Handler<T, ApiState>,
        post_handler: impl Handler<U, ApiState>,
    ) -> Self {
        Self::with(path, "GET, HEAD, POST", get(get_handler).post(post_handler)).class(RequestClass::Writes)
    }

    /// The path, and the methods that it takes.
    pub(crate) const fn call(&self) -> (&'static str, &'static str) {
        (self.path, self.allow)
    }

    pub(crate) fn class(self, class: RequestClass) -> Self {
        Self { class, ..self }
    }

    pub(super) fn with_method_override(self) -> Self {
        Self { method_override: true, ..self }
    }

    /// Makes the route refuse a write request with significant parameters or headers that its handler would ignore.
    pub(super) fn guarded(self) -> Self {
        let accepted = Some(AcceptedParameters::for_route(self.path));
        if !self.method_override {
            return Self { accepted, ..self };
        }
        // Attach the guard to the handler, so that it runs after `X-HTTP-Method-Override` has replaced the method.
        let guard = middleware::from_fn(move |request: Request, next: Next| guard(accepted, request, next));
        Self { handler: self.handler.layer(guard), ..self }
    }
}

/// Serves the routes, each inside its layers.
pub(crate) fn router_of(audience: PortAudience, routes: Vec<ApiRoute>, node: SharedNode) -> Router {
    let layers = |class, accepted| {
        middleware::from_fn_with_state(RouteMiddleware { node: node.clone(), audience, class, accepted }, around)
    };
    let add = |router: Router<ApiState>, ApiRoute { path, allow, handler, class, method_override, accepted }| {
        let handler = handler.fallback(move |method: Method| unsupported_method(method, allow));
        let handler = if method_override { overridable(handler) } else { handler };
        router.route(path, handler.layer(layers(Some(class), accepted)))
    };
    // A router's layer does not apply to the routes that are added after it.
    let unknown = Router::new().fallback(not_found).layer(layers(None, None));
    routes.into_iter().fold(unknown, add).with_state(ApiState(node))
}

/// Dispatches by `X-HTTP-Method-Override`. A layer cannot do this, because it runs after the method has been matched.
fn overridable(methods: MethodRouter<ApiState>) -> MethodRouter<ApiState> {
    any(move |State(state): State<ApiState>, mut request: Request| async move {
        let named = request.headers().get(METHOD_OVERRIDE).map(|name| Method::from_bytes(name.as_bytes()));
        if let Some(Ok(method)) = named {
            *request.method_mut() = method;
        }
        Handler::<(), ApiState>::call(methods, request, state).await
    })
}

/// Responds to a method that the route lacks with the `Allow` header: 204 for `OPTIONS`, otherwise 405.
async fn unsupported_method(method: Method, allowed: &'static str) -> Response {
    let mut response = if method == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        let detail = format!("method not allowed: use one of {allowed}");
        HttpError(ApiError::new(Code::MethodNotAllowed, detail)).into_response()
    };
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}

async fn not_found(method: Method) -> HttpError {
    ApiError::new(Code::NotFound, format!("there is no such endpoint ({method}): see docs/use/http-api.md")).into()
}
