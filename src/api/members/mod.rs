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
use super::http::request::{Json, UnauthenticatedJson};
use super::http::route::{ApiRoute, router_of};
use crate::error::HttpResult;
use crate::http::layers::PortAudience;
use crate::http::state::ApiState;
use callers::{LockServiceCaller, OperatorCaller};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::membership::{self, FileServerCaller};
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::accounts;
use ringmaster_directory::service::shedding::RequestClass;
use ringmaster_protocol::accounts::AdminResetRequest;
use ringmaster_protocol::admin::{AddMemberRequest, MembersResponse};
use ringmaster_protocol::api::{AccessRequest, AccessResponse, AccountResponse, MAX_JSON_BYTES};
use ringmaster_protocol::inventory::{InventoryReport, InventoryResponse, InventorySum, InventorySumResponse};
use ringmaster_protocol::join::{JoinRequest, JoinResponse, MAX_JOIN_BYTES};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::registration::{HeartbeatRequest, HeartbeatResponse, RegisterRequest, RegisterResponse};
use ringmaster_trust::AuthenticatedPeer;

/// Described in `docs/openapi.json` and `docs/use/http-api.md`, as the users' calls are.
fn routes() -> Vec<ApiRoute> {
    vec![
        ApiRoute::post("/join", join).class(RequestClass::Cluster),
        ApiRoute::post("/register", register).class(RequestClass::Cluster),
        ApiRoute::post("/heartbeat", heartbeat).class(RequestClass::Cluster),
        ApiRoute::post("/inventory", inventory).class(RequestClass::Cluster),
        ApiRoute::post("/inventory/sum", compare).class(RequestClass::Cluster),
        ApiRoute::post("/access", access).class(RequestClass::Cluster),
        ApiRoute::post("/admin-reset", reset_admin).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/members", list_members, add_member).class(RequestClass::Cluster),
        ApiRoute::get("/restore", restore::status).class(RequestClass::Cluster),
        ApiRoute::post("/restore/rows", restore::rows).class(RequestClass::Cluster),
        ApiRoute::post("/restore/missing", restore::missing).class(RequestClass::Cluster),
        ApiRoute::put("/restore/content", restore::content).class(RequestClass::Cluster),
        ApiRoute::post("/restore/done", restore::done).class(RequestClass::Cluster),
    ]
}

/// The paths that only the members' port serves, with the methods of each.
pub fn calls() -> Vec<(&'static str, &'static str)> {
    routes().iter().map(ApiRoute::call).collect()
}

pub(crate) fn router(node: SharedNode) -> Router {
    router_of(PortAudience::Members, routes(), node.clone())
        .layer(middleware::map_response_with_state(node, add_generation_headers))
}

/// Adds the node's generation, a counter that each disaster recovery raises, to a response. File servers adopt a newer
/// generation, and otherwise ignore responses from a generation other than their own.
async fn add_generation_headers(State(node): State<SharedNode>, mut response: Response) -> Response {
    for (name, value) in node.stamp().headers() {
        response.headers_mut().insert(name, HeaderValue::try_from(value).expect("a stamp is visible ASCII"));
    }
    response
}

async fn join(State(node): State<SharedNode>, request: Request) -> HttpResult<Body<JoinResponse>> {
    let Ok(_permit) = node.joining.try_acquire() else {
        return Err(
            ApiError::new(Code::Overloaded, "too many machines are joining at once: try again in a moment").into()
        );
    };
    let caller = request.extensions().get::<AuthenticatedPeer>().cloned();
    let body = body::read(request.into_body(), MAX_JOIN_BYTES).await?;
    let params: JoinRequest = serde_json::from_slice(&body)
        .map_err(|error| ApiError::invalid(format!("the body is not valid JSON for this endpoint: {error}")))?;
    Ok(Body(membership::join(&node, params, caller).await?))
}

async fn register(
    State(state): State<ApiState>,
    server: FileServerCaller,
    request: Request,
) -> HttpResult<Body<RegisterResponse>> {
    let (parts, body) = request.into_parts();
    let request = Request::from_parts(parts, body::read(body, MAX_JSON_BYTES).await?.into());
    let Json(params) = Json::<RegisterRequest>::from_request(request, &state).await?;
    Ok(Body(server.register(params).await?))
}

async fn heartbeat(
    server: FileServerCaller,
    Json(request): Json<HeartbeatRequest>,
) -> HttpResult<Body<HeartbeatResponse>> {
    Ok(Body(server.heartbeat(request).await?))
}

async fn inventory(
    server: FileServerCaller,
    Json(report): Json<InventoryReport>,
) -> HttpResult<Body<InventoryResponse>> {
    Ok(Body(server.inventory(&report).await?))
}

async fn compare(server: FileServerCaller, Json(sum): Json<InventorySum>) -> HttpResult<Body<InventorySumResponse>> {
    Ok(Body(server.compare(sum).await?))
}

async fn access(
    State(node): State<SharedNode>,
    _: LockServiceCaller,
    Json(params): Json<AccessRequest>,
) -> HttpResult<Body<AccessResponse>> {
    Ok(Body(membership::access(&node, params).await?))
}

/// Lists the members, for a machine that has the cluster secret and is joining as a directory node.
async fn list_members(State(node): State<SharedNode>, _: OperatorCaller) -> HttpResult<Body<MembersResponse>> {
    Ok(Body(membership::members(&node)?))
}

async fn add_member(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    Json(params): Json<AddMemberRequest>,
) -> nodes::MemberProgressResult {
    Ok(nodes::progress_response(membership::admit_node(&node, params).await?))
}

/// Resets the admin account, for an operator who has lost access to it.
async fn reset_admin(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    UnauthenticatedJson(params): UnauthenticatedJson<AdminResetRequest>,
) -> HttpResult<Body<AccountResponse>> {
    let (user_id, username) = accounts::reset_admin(&node, params.username, params.password).await?;
    Ok(Body(AccountResponse { user_id: user_id.0, username }))
}
