//! Route definitions, and the router that is built from them.

use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get, post, put};

use super::accepted::{Accepted, METHOD_OVERRIDE, guard};
use super::layers::{Callers, Layers, around};
use crate::error::HttpError;
use crate::http::state::ApiState;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::node::App;
use ringmaster_directory::service::shedding::Class;
use ringmaster_protocol::problem::Code;

/// A path with its methods, handlers and load-shedding class.
pub(crate) struct Route {
    path: &'static str,
    /// The supported methods, as the value of `Allow`.
    allow: &'static str,
    answer: MethodRouter<ApiState>,
    /// The load-shedding class. The default depends on the method.
    class: Class,
    /// Whether `X-HTTP-Method-Override` replaces the method, as tus requires.
    method_override: bool,
    accepted: Option<Accepted>,
}

impl Route {
    pub(crate) fn get<T: 'static>(path: &'static str, answer: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "GET, HEAD", get(answer)).of(Class::Reads)
    }

    pub(crate) fn post<T: 'static>(path: &'static str, answer: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "POST", post(answer)).of(Class::Writes)
    }

    pub(crate) fn put<T: 'static>(path: &'static str, answer: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "PUT", put(answer))
    }

    pub(crate) fn put_or_post<T: 'static>(path: &'static str, answer: impl Handler<T, ApiState>) -> Self {
        Self::with(path, "PUT, POST", put(answer.clone()).post(answer))
    }

    /// Creates a route with a custom set of methods, which `allow` must list.
    pub(crate) const fn with(path: &'static str, allow: &'static str, answer: MethodRouter<ApiState>) -> Self {
        Self { path, allow, answer, class: Class::Uploads, method_override: false, accepted: None }
    }

    pub(crate) fn get_and_post<T: 'static, U: 'static>(
        path: &'static str,
        shows: impl Handler<T, ApiState>,
        changes: impl Handler<U, ApiState>,
    ) -> Self {
        Self::with(path, "GET, HEAD, POST", get(shows).post(changes)).of(Class::Writes)
    }

    /// The path, and the methods that it takes.
    pub(crate) const fn call(&self) -> (&'static str, &'static str) {
        (self.path, self.allow)
    }

    pub(crate) fn of(self, class: Class) -> Self {
        Self { class, ..self }
    }

    pub(super) fn with_method_override(self) -> Self {
        Self { method_override: true, ..self }
    }

    /// Refuses the parameters and headers that the call would ignore, if it can change data.
    pub(super) fn guarded(self) -> Self {
        let accepted = Some(Accepted::by(self.path));
        if !self.method_override {
            return Self { accepted, ..self };
        }
        // The guard has to see the overriding method.
        let guard = middleware::from_fn(move |request: Request, next: Next| guard(accepted, request, next));
        Self { answer: self.answer.layer(guard), ..self }
    }
}

/// Serves the routes, each inside its layers.
pub(crate) fn router_of(callers: Callers, routes: Vec<Route>, node: App) -> Router {
    let layers = |class, accepted| {
        middleware::from_fn_with_state(Layers { node: node.clone(), callers, class, accepted }, around)
    };
    let add = |router: Router<ApiState>, Route { path, allow, answer, class, method_override, accepted }| {
        let answer = answer.fallback(move |method: Method| other_method(method, allow));
        let answer = if method_override { overridable(answer) } else { answer };
        router.route(path, answer.layer(layers(Some(class), accepted)))
    };
    // A router's layer does not apply to the routes that are added after it.
    let unknown = Router::new().fallback(no_such_call).layer(layers(None, None));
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
async fn other_method(method: Method, allowed: &'static str) -> Response {
    let mut response = if method == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        let detail = format!("method not allowed: use one of {allowed}");
        HttpError(ApiError::new(Code::MethodNotAllowed, detail)).into_response()
    };
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}

async fn no_such_call(method: Method) -> HttpError {
    ApiError::new(Code::NotFound, format!("there is no such endpoint ({method}): see docs/use/http-api.md")).into()
}
