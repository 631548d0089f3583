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
pub const CLIENT: &str = "files of the tests";
const SECRET: &str = "a:secret with/signs";

pub struct Issuer {
    pub url: String,
    state: Arc<Shared>,
    /// The runtime of the HTTP server, or `None` while the provider is stopped.
    runtime: Option<Runtime>,
    dir: TempDir,
}

struct Shared {
    url: String,
    told: Mutex<Told>,
    asked_for_keys: AtomicUsize,
}

struct Told {
    /// The claims that identify the user, in addition to the mandatory claims.
    person: Value,
    /// Claims that are applied last, to produce invalid tokens.
    lie: Value,
    /// Claims that only the UserInfo endpoint returns; `None` makes it fail.
    user_info: Option<Value>,
    /// The number of the signing key.
    key: u8,
    codes: HashMap<String, HashMap<String, String>>,
}

impl Shared {
    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().expect("nobody died in it")
    }
}

impl Issuer {
    pub fn start() -> Self {
        // Bind first, because the provider's URL contains the port.
        let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", free.local_addr().expect("it is bound"));
        let told =
            Told { person: json!({}), lie: json!({}), user_info: Some(json!({})), key: 1, codes: HashMap::new() };
        let state = Arc::new(Shared { url: url.clone(), told: Mutex::new(told), asked_for_keys: AtomicUsize::new(0) });
        let dir = TempDir::new().expect("a folder");
        let file = dir.path().join("client.secret");
        fs::write(&file, format!("{SECRET}\n")).expect("written");
        fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("its owner's alone");
        let mut issuer = Self { url, state, runtime: None, dir };
        issuer.serve(free);
        issuer
    }

    /// The environment variables that configure a directory node for this provider.
    pub fn environment(&self) -> [(&'static str, String); 3] {
        [
            ("RINGMASTER__OIDC__ISSUER", self.url.clone()),
            ("RINGMASTER__OIDC__CLIENT_ID", CLIENT.to_owned()),
            ("RINGMASTER__OIDC__CLIENT_SECRET_FILE", self.dir.path().join("client.secret").display().to_string()),
        ]
    }

    fn serve(&mut self, listener: std::net::TcpListener) {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads");
        listener.set_nonblocking(true).expect("a socket of tokio's");
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(describe))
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

    pub fn start_again(&mut self) {
        let address = self.url.strip_prefix("http://").expect("it is one").to_owned();
        let begun = std::time::Instant::now();
        let listener = loop {
            match std::net::TcpListener::bind(&address) {
                Ok(listener) => break listener,
                Err(error) => assert!(begun.elapsed() < Duration::from_secs(30), "{address}: {error}"),
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        self.serve(listener);
    }

    /// Sets the user for all later logins.
    pub fn lets_in(&self, subject: &str, name: &str, more: Value) {
        let mut person = json!({"sub": subject, "preferred_username": name});
        put(&mut person, &more);
        self.state.told().person = person;
    }

    /// Overrides these claims in all later tokens.
    pub fn lies(&self, lie: Value) {
        self.state.told().lie = lie;
    }

    /// Sets the claims that the UserInfo endpoint returns in addition to `sub`. With `None` it responds with 503.
    pub fn set_user_info(&self, claims: Option<Value>) {
        self.state.told().user_info = claims;
    }

    pub fn times_asked_for_keys(&self) -> usize {
        self.state.asked_for_keys.load(Ordering::Relaxed)
    }

    /// A signed token with these additional claims, as a program would present it.
    pub fn token(&self, claims: &Value) -> String {
        let told = self.state.told();
        let mut all = self.state.claims(&told, None);
        put(&mut all, claims);
        signed(told.key, &json!({"alg": "EdDSA", "kid": told.key.to_string()}), &all)
    }

    /// A token with the given header, signed with the given key.
    pub fn forged(&self, head: &Value, key: u8) -> String {
        signed(key, head, &self.state.claims(&self.state.told(), None))
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Shared {
    fn claims(&self, told: &Told, nonce: Option<&String>) -> Value {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let mut claims = json!({"iss": self.url, "aud": CLIENT, "iat": now, "exp": now + 300});
        if let Some(nonce) = nonce {
            claims["nonce"] = json!(nonce);
        }
        put(&mut claims, &told.person);
        put(&mut claims, &told.lie);
        claims
    }
}

fn put(into: &mut Value, more: &Value) {
    for (name, value) in more.as_object().into_iter().flatten() {
        into[name] = value.clone();
    }
}

fn key_of(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).expect("a seed of 32 bytes")
}

fn signed(key: u8, head: &Value, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let message = format!("{}.{}", part(head), part(claims));
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(key_of(key).sign(message.as_bytes())))
}

async fn describe(State(issuer): State<Arc<Shared>>) -> Json<Value> {
    let at = |path: &str| format!("{}/{path}", issuer.url);
    Json(json!({
        "issuer": issuer.url,
        "authorization_endpoint": at("authorize?tenant=1"),
        "token_endpoint": at("token"),
        "jwks_uri": at("keys"),
        "userinfo_endpoint": at("userinfo"),
        "id_token_signing_alg_values_supported": ["RS256", "EdDSA", "HS256"],
        "authorization_response_iss_parameter_supported": true,
        "something_else": [1],
    }))
}

async fn keys(State(issuer): State<Arc<Shared>>) -> Json<Value> {
    issuer.asked_for_keys.fetch_add(1, Ordering::Relaxed);
    let number = issuer.told().key;
    let x = URL_SAFE_NO_PAD.encode(key_of(number).public_key());
    Json(json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": number.to_string(), "x": x}]}))
}

async fn user_info(State(issuer): State<Arc<Shared>>) -> Response {
    let told = issuer.told();
    let Some(more) = &told.user_info else { return StatusCode::SERVICE_UNAVAILABLE.into_response() };
    let mut claims = json!({"sub": told.person["sub"]});
    put(&mut claims, more);
    Json(claims).into_response()
}

fn fields(text: &str) -> HashMap<String, String> {
    url::form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

/// The authorization endpoint. It requires no password.
async fn authorize(State(issuer): State<Arc<Shared>>, RawQuery(query): RawQuery) -> Response {
    let asked = fields(&query.unwrap_or_default());
    let is = |name: &str, value: &str| asked.get(name).is_some_and(|said| said == value);
    let whole = is("tenant", "1")
        && is("response_type", "code")
        && is("client_id", CLIENT)
        && is("code_challenge_method", "S256");
    if !whole {
        return (StatusCode::BAD_REQUEST, format!("{asked:?}")).into_response();
    }
    let mut told = issuer.told();
    let code = format!("code-{}-{}", told.codes.len(), "c".repeat(1500));
    let mut back = url::Url::parse(&asked["redirect_uri"]).expect("it is one");
    back.query_pairs_mut()
        .append_pair("code", &code)
        .append_pair("state", &asked["state"])
        .append_pair("iss", &issuer.url)
        .append_pair("session_state", "of no use");
    told.codes.insert(code, asked);
    (StatusCode::FOUND, [(header::LOCATION, back.to_string())]).into_response()
}

/// The token endpoint. A code is valid once, and only for the client that started the login.
async fn token(State(issuer): State<Arc<Shared>>, headers: HeaderMap, body: String) -> Response {
    let refused = |error: &str| (StatusCode::BAD_REQUEST, Json(json!({"error": error}))).into_response();
    let encoded = |text: &str| url::form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let basic = format!("Basic {}", STANDARD.encode(format!("{}:{}", encoded(CLIENT), encoded(SECRET))));
    if headers.get(header::AUTHORIZATION).is_none_or(|said| said.as_bytes() != basic.as_bytes()) {
        return refused("invalid_client");
    }
    let form = fields(&body);
    let mut told = issuer.told();
    let Some(asked) = form.get("code").and_then(|code| told.codes.get_mut(code)) else {
        return refused("invalid_grant");
    };
    let begun = std::mem::take(asked);
    let challenge = form.get("code_verifier").map(|verifier| URL_SAFE_NO_PAD.encode(Sha256::digest(verifier)));
    let own =
        begun.get("code_challenge") == challenge.as_ref() && begun.get("redirect_uri") == form.get("redirect_uri");
    if begun.is_empty() || !own {
        return refused("invalid_grant");
    }
    let claims = issuer.claims(&told, begun.get("nonce"));
    let id_token = signed(told.key, &json!({"alg": "EdDSA", "kid": told.key.to_string()}), &claims);
    Json(json!({"access_token": "of no use", "token_type": "Bearer", "id_token": id_token})).into_response()
}
