//! A mock OpenID Connect provider with real keys and a real socket. The test chooses the user who logs in, and can
//! override any claim.

use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The cluster's client id and client secret at the provider.
pub const CLIENT_ID: &str = "files of the tests";
const CLIENT_SECRET: &str = "a:secret with/signs";

pub struct MockIdentityProvider {
    pub url: String,
    state: Arc<MockProviderState>,
    /// The runtime of the HTTP server, or `None` while the provider is stopped.
    runtime: Option<Runtime>,
    dir: TempDir,
}

struct MockProviderState {
    url: String,
    settings: Mutex<MockProviderSettings>,
    key_requests: AtomicUsize,
}

struct MockProviderSettings {
    /// The claims that identify the user, in addition to the mandatory claims.
    user_claims: Value,
    /// Claims that are applied last, to produce invalid tokens.
    overrides: Value,
    /// Claims that only the UserInfo endpoint returns; `None` makes it fail.
    user_info: Option<Value>,
    /// The number of the signing key.
    key: u8,
    codes: HashMap<String, HashMap<String, String>>,
}

impl MockProviderState {
    fn settings(&self) -> MutexGuard<'_, MockProviderSettings> {
        self.settings.lock().expect("nobody died in it")
    }
}

impl MockIdentityProvider {
    pub fn start() -> Self {
        // Bind first, because the provider's URL contains the port.
        let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", free.local_addr().expect("it is bound"));
        let settings = MockProviderSettings {
            user_claims: json!({}),
            overrides: json!({}),
            user_info: Some(json!({})),
            key: 1,
            codes: HashMap::new(),
        };
        let state = Arc::new(MockProviderState {
            url: url.clone(),
            settings: Mutex::new(settings),
            key_requests: AtomicUsize::new(0),
        });
        let dir = TempDir::new().expect("a folder");
        let file = dir.path().join("client.secret");
        fs::write(&file, format!("{CLIENT_SECRET}\n")).expect("written");
        fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("its owner's alone");
        let mut provider = Self { url, state, runtime: None, dir };
        provider.serve(free);
        provider
    }

    /// The environment variables that configure a directory node for this provider.
    pub fn environment(&self) -> [(&'static str, String); 3] {
        [
            ("RINGMASTER__OIDC__ISSUER", self.url.clone()),
            ("RINGMASTER__OIDC__CLIENT_ID", CLIENT_ID.to_owned()),
            ("RINGMASTER__OIDC__CLIENT_SECRET_FILE", self.dir.path().join("client.secret").display().to_string()),
        ]
    }

    fn serve(&mut self, listener: std::net::TcpListener) {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads");
        listener.set_nonblocking(true).expect("a socket of tokio's");
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(discovery))
            .route("/keys", get(keys))
            .route("/authorize", get(authorize))
            .route("/token", post(token))
            .route("/userinfo", get(user_info))
            .with_state(self.state.clone());
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).expect("a socket of tokio's");
            axum::serve(listener, router).await.expect("it serves");
        });
        self.runtime = Some(runtime);
    }

    /// Stops the server and closes all its connections.
    pub fn stop(&mut self) {
        let runtime = self.runtime.take().expect("it runs");
        // The provider must not respond once this returns. A runtime cannot be dropped inside another runtime, so use a
        // thread.
        std::thread::spawn(move || drop(runtime)).join().expect("its threads end");
    }

    pub fn restart(&mut self) {
        let address = self.url.strip_prefix("http://").expect("it is one").to_owned();
        let started = std::time::Instant::now();
        let listener = loop {
            match std::net::TcpListener::bind(&address) {
                Ok(listener) => break listener,
                Err(error) => assert!(started.elapsed() < Duration::from_secs(30), "{address}: {error}"),
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        self.serve(listener);
    }

    /// Sets the user for all later logins.
    pub fn set_user(&self, subject: &str, name: &str, extra: Value) {
        let mut user_claims = json!({"sub": subject, "preferred_username": name});
        merge(&mut user_claims, &extra);
        self.state.settings().user_claims = user_claims;
    }

    /// Overrides these claims in all later tokens.
    pub fn override_claims(&self, overrides: Value) {
        self.state.settings().overrides = overrides;
    }

    /// Sets the claims that the UserInfo endpoint returns in addition to `sub`. With `None` it responds with 503.
    pub fn set_user_info(&self, claims: Option<Value>) {
        self.state.settings().user_info = claims;
    }

    pub fn key_requests(&self) -> usize {
        self.state.key_requests.load(Ordering::Relaxed)
    }

    /// A signed token with these additional claims, as a program would present it.
    pub fn token(&self, claims: &Value) -> String {
        let settings = self.state.settings();
        let mut all = self.state.claims(&settings, None);
        merge(&mut all, claims);
        signed(settings.key, &json!({"alg": "EdDSA", "kid": settings.key.to_string()}), &all)
    }

    /// A token with the given header, signed with the given key.
    pub fn forged(&self, header: &Value, key: u8) -> String {
        signed(key, header, &self.state.claims(&self.state.settings(), None))
    }
}

impl Drop for MockIdentityProvider {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl MockProviderState {
    fn claims(&self, settings: &MockProviderSettings, nonce: Option<&String>) -> Value {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let mut claims = json!({"iss": self.url, "aud": CLIENT_ID, "iat": now, "exp": now + 300});
        if let Some(nonce) = nonce {
            claims["nonce"] = json!(nonce);
        }
        merge(&mut claims, &settings.user_claims);
        merge(&mut claims, &settings.overrides);
        claims
    }
}

fn merge(into: &mut Value, extra: &Value) {
    for (name, value) in extra.as_object().into_iter().flatten() {
        into[name] = value.clone();
    }
}

fn key_of(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).expect("a seed of 32 bytes")
}

fn signed(key: u8, header: &Value, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let message = format!("{}.{}", part(header), part(claims));
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(key_of(key).sign(message.as_bytes())))
}

async fn discovery(State(provider): State<Arc<MockProviderState>>) -> Json<Value> {
    let at = |path: &str| format!("{}/{path}", provider.url);
    Json(json!({
        "issuer": provider.url,
        "authorization_endpoint": at("authorize?tenant=1"),
        "token_endpoint": at("token"),
        "jwks_uri": at("keys"),
        "userinfo_endpoint": at("userinfo"),
        "id_token_signing_alg_values_supported": ["RS256", "EdDSA", "HS256"],
        "authorization_response_iss_parameter_supported": true,
        "something_else": [1],
    }))
}

async fn keys(State(provider): State<Arc<MockProviderState>>) -> Json<Value> {
    provider.key_requests.fetch_add(1, Ordering::Relaxed);
    let number = provider.settings().key;
    let x = URL_SAFE_NO_PAD.encode(key_of(number).public_key());
    Json(json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": number.to_string(), "x": x}]}))
}

async fn user_info(State(provider): State<Arc<MockProviderState>>) -> Response {
    let settings = provider.settings();
    let Some(extra) = &settings.user_info else { return StatusCode::SERVICE_UNAVAILABLE.into_response() };
    let mut claims = json!({"sub": settings.user_claims["sub"]});
    merge(&mut claims, extra);
    Json(claims).into_response()
}

fn fields(text: &str) -> HashMap<String, String> {
    url::form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

/// The authorization endpoint. It requires no password.
async fn authorize(State(provider): State<Arc<MockProviderState>>, RawQuery(query): RawQuery) -> Response {
    let params = fields(&query.unwrap_or_default());
    let is = |name: &str, value: &str| params.get(name).is_some_and(|actual| actual == value);
    let is_valid = is("tenant", "1")
        && is("response_type", "code")
        && is("client_id", CLIENT_ID)
        && is("code_challenge_method", "S256");
    if !is_valid {
        return (StatusCode::BAD_REQUEST, format!("{params:?}")).into_response();
    }
    let mut settings = provider.settings();
    let code = format!("code-{}-{}", settings.codes.len(), "c".repeat(1500));
    let mut redirect = url::Url::parse(&params["redirect_uri"]).expect("it is one");
    redirect
        .query_pairs_mut()
        .append_pair("code", &code)
        .append_pair("state", &params["state"])
        .append_pair("iss", &provider.url)
        .append_pair("session_state", "of no use");
    settings.codes.insert(code, params);
    (StatusCode::FOUND, [(header::LOCATION, redirect.to_string())]).into_response()
}

/// The token endpoint. A code is valid once, and only for the client that started the login.
async fn token(State(provider): State<Arc<MockProviderState>>, headers: HeaderMap, body: String) -> Response {
    let refused = |error: &str| (StatusCode::BAD_REQUEST, Json(json!({"error": error}))).into_response();
    let encoded = |text: &str| url::form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let basic = format!("Basic {}", STANDARD.encode(format!("{}:{}", encoded(CLIENT_ID), encoded(CLIENT_SECRET))));
    if headers.get(header::AUTHORIZATION).is_none_or(|actual| actual.as_bytes() != basic.as_bytes()) {
        return refused("invalid_client");
    }
    let form = fields(&body);
    let mut settings = provider.settings();
    let Some(params) = form.get("code").and_then(|code| settings.codes.get_mut(code)) else {
        return refused("invalid_grant");
    };
    let started = std::mem::take(params);
    let challenge = form.get("code_verifier").map(|verifier| URL_SAFE_NO_PAD.encode(Sha256::digest(verifier)));
    let is_same_client =
        started.get("code_challenge") == challenge.as_ref() && started.get("redirect_uri") == form.get("redirect_uri");
    if started.is_empty() || !is_same_client {
        return refused("invalid_grant");
    }
    let claims = provider.claims(&settings, started.get("nonce"));
    let id_token = signed(settings.key, &json!({"alg": "EdDSA", "kid": settings.key.to_string()}), &claims);
    Json(json!({"access_token": "of no use", "token_type": "Bearer", "id_token": id_token})).into_response()
}
