//! The API for file servers, the lock service and operators, served at `node.peer_listen`.
//!
//! This API is not for users: callers authenticate with certificates, and both ends run this program. It lives in this
//! crate because it shares request parsing, problem documents, request ids and deadlines with `http`. The logic is in
//! `directory::members`.

mod body;
mod callers;
mod restore;

use axum::extract::{FromRequest, Request, State};
use axum::http::HeaderValue;
use axum::response::Response;
use axum::{Json as Body, Router, middleware};

use super::http::nodes;
use super::http::request::{Json, StrangersJson};
use super::http::route::{Route, router_of};
use crate::error::HttpResult;
use crate::http::layers::Callers;
use crate::http::state::ApiState;
use callers::{LockService, Operator};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::membership::{self, FileServer};
use ringmaster_directory::node::App;
use ringmaster_directory::service::accounts;
use ringmaster_directory::service::shedding::Class;
use ringmaster_protocol::accounts::AdminReset;
use ringmaster_protocol::admin::{AddMember, Members};
use ringmaster_protocol::api::{AccessAnswer, AccessRequest, Account, MAX_JSON_BYTES};
use ringmaster_protocol::inventory::{InventoryAgreement, InventoryAnswer, InventoryReport, InventorySum};
use ringmaster_protocol::join::{JoinAnswer, JoinRequest, MAX_JOIN_BYTES};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::registration::{HeartbeatAnswer, HeartbeatRequest, RegisterAnswer, RegisterRequest};
use ringmaster_trust::Proven;

/// Described in `docs/openapi.json` and `docs/use/http-api.md`, as the users' calls are.
fn routes() -> Vec<Route> {
    vec![
        Route::post("/join", join).of(Class::Cluster),
        Route::post("/register", register).of(Class::Cluster),
        Route::post("/heartbeat", heartbeat).of(Class::Cluster),
        Route::post("/inventory", inventory).of(Class::Cluster),
        Route::post("/inventory/sum", compare).of(Class::Cluster),
        Route::post("/access", access).of(Class::Cluster),
        Route::post("/admin-reset", reset_admin).of(Class::Cluster),
        Route::get_and_post("/members", known, take_in).of(Class::Cluster),
        Route::get("/restore", restore::status).of(Class::Cluster),
        Route::post("/restore/rows", restore::rows).of(Class::Cluster),
        Route::post("/restore/missing", restore::missing).of(Class::Cluster),
        Route::put("/restore/content", restore::content).of(Class::Cluster),
        Route::post("/restore/done", restore::done).of(Class::Cluster),
    ]
}

/// The paths that only the members' port serves, with the methods of each.
pub fn calls() -> Vec<(&'static str, &'static str)> {
    routes().iter().map(Route::call).collect()
}

pub(crate) fn router(node: App) -> Router {
    router_of(Callers::Members, routes(), node.clone())
        .layer(middleware::map_response_with_state(node, name_generation))
}

/// File servers ignore responses from another generation than their own, and adopt a newer one.
async fn name_generation(State(node): State<App>, mut response: Response) -> Response {
    for (name, value) in node.stamp().headers() {
        response.headers_mut().insert(name, HeaderValue::try_from(value).expect("a stamp is visible ASCII"));
    }
    response
}

async fn join(State(node): State<App>, request: Request) -> HttpResult<Body<JoinAnswer>> {
    let Ok(_place) = node.joining.try_acquire() else {
        return Err(
            ApiError::new(Code::Overloaded, "too many machines are joining at once: try again in a moment").into()
        );
    };
    let caller = request.extensions().get::<Proven>().cloned();
    let body = body::read(request.into_body(), MAX_JOIN_BYTES).await?;
    let asked: JoinRequest = serde_json::from_slice(&body)
        .map_err(|error| ApiError::invalid(format!("the body is not valid JSON for this endpoint: {error}")))?;
    Ok(Body(membership::join(&node, asked, caller).await?))
}

async fn register(
    State(state): State<ApiState>,
    server: FileServer,
    request: Request,
) -> HttpResult<Body<RegisterAnswer>> {
    let (parts, body) = request.into_parts();
    let request = Request::from_parts(parts, body::read(body, MAX_JSON_BYTES).await?.into());
    let Json(asked) = Json::<RegisterRequest>::from_request(request, &state).await?;
    Ok(Body(server.register(asked).await?))
}

async fn heartbeat(server: FileServer, Json(told): Json<HeartbeatRequest>) -> HttpResult<Body<HeartbeatAnswer>> {
    Ok(Body(server.heartbeat(told).await?))
}

async fn inventory(server: FileServer, Json(report): Json<InventoryReport>) -> HttpResult<Body<InventoryAnswer>> {
    Ok(Body(server.inventory(&report).await?))
}

async fn compare(server: FileServer, Json(sum): Json<InventorySum>) -> HttpResult<Body<InventoryAgreement>> {
    Ok(Body(server.compare(sum).await?))
}

async fn access(
    State(node): State<App>,
    _: LockService,
    Json(asked): Json<AccessRequest>,
) -> HttpResult<Body<AccessAnswer>> {
    Ok(Body(membership::access(&node, asked).await?))
}

/// Lists the members, for a machine that has the cluster secret and is joining as a directory node.
async fn known(State(node): State<App>, _: Operator) -> HttpResult<Body<Members>> {
    Ok(Body(membership::members(&node)?))
}

async fn take_in(State(node): State<App>, _: Operator, Json(asked): Json<AddMember>) -> nodes::Answer {
    Ok(nodes::shown(membership::take_in(&node, asked).await?))
}

/// Resets the admin account, for an operator who has lost access to it.
async fn reset_admin(
    State(node): State<App>,
    _: Operator,
    StrangersJson(asked): StrangersJson<AdminReset>,
) -> HttpResult<Body<Account>> {
    let (user_id, username) = accounts::reset_admin(&node, asked.username, asked.password).await?;
    Ok(Body(Account { user_id: user_id.0, username }))
}
