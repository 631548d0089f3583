//! The monitoring listener of a process: `/metrics` for Prometheus, `/healthz` for liveness probes, and on a file
//! server `/readyz` for readiness probes.
//!
//! The metrics reveal the cluster's topology, size and current failures. The listener therefore has its own port, and
//! is on loopback unless a token is configured.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper_util::service::TowerToHyperService;
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{ClientKind, ConnectionLease, ConnectionLimiter, ListenerLimits, ListenerMetrics};
use ringmaster_platform::local;
use ringmaster_telemetry::{METRICS_MEDIA_TYPE, RequestCoalescer};

/// A token must be too long to guess, and fit into a header.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 16..=1024;
/// The shutdown grace period is short, because a scrape in flight is not worth waiting for.
const GRACE: Duration = Duration::from_secs(1);

/// Renders the metrics page, or returns an error message.
pub type MetricsRenderer = Box<dyn Fn() -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// The socket and optional access token for a process's metrics and health probes.
#[derive(Debug)]
pub struct MonitoringListener {
    listener: TcpListener,
    token: Option<MetricsToken>,
    readiness: Option<ReadinessCheck>,
}

/// Returns the reason why the process is not ready, if there is one.
#[derive(Clone)]
struct ReadinessCheck(Arc<dyn Fn() -> Option<&'static str> + Send + Sync>);

impl fmt::Debug for ReadinessCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Readiness")
    }
}

struct MetricsToken(String);

impl fmt::Debug for MetricsToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MetricsToken(…)")
    }
}

impl MetricsToken {
    fn read(file: &Path) -> anyhow::Result<Self> {
        let shown = file.display();
        let advice = "create one with `(umask 077; openssl rand -hex 32 >FILE)`";
        let text = local::read_secret(file).map_err(|error| {
            let is_missing = error.kind() == std::io::ErrorKind::NotFound;
            let advice = if is_missing { format!(": {advice}") } else { String::new() };
            let context = format!("cannot read {shown} (`metrics.token_file`){advice}");
            anyhow::Error::new(error).context(context)
        })?;
        let token = text.trim();
        ensure!(
            TOKEN_BYTES.contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()),
            "{shown} (`metrics.token_file`) must contain a token of {} to {} letters, digits and symbols: {advice}",
            TOKEN_BYTES.start(),
            TOKEN_BYTES.end(),
        );
        Ok(Self(token.to_owned()))
    }

    fn matches(&self, headers: &HeaderMap) -> bool {
        let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        sent.is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case("bearer") && token.trim().as_bytes().ct_eq(self.0.as_bytes()).into()
        })
    }
}

struct MonitoringState {
    token: Option<MetricsToken>,
    render: MetricsRenderer,
    /// Concurrent scrapes share one result, because rendering reads the index.
    rendering: RequestCoalescer<Result<Bytes, String>>,
}

impl MonitoringListener {
    /// Serves every client that can reach `listener`, without a token.
    pub const fn open(listener: TcpListener) -> Self {
        Self { listener, token: None, readiness: None }
    }

    /// Requires the token in `token_file`, if one is given.
    ///
    /// # Errors
    /// When the file cannot be read, may be read by others than its owner, or holds no token.
    pub fn new(listener: TcpListener, token_file: Option<&Path>) -> anyhow::Result<Self> {
        Ok(Self { token: token_file.map(MetricsToken::read).transpose()?, ..Self::open(listener) })
    }

    /// Adds `/readyz`: 503 with the reason while `obstacle` returns one, otherwise 200. It needs no token.
    #[doc(hidden)]
    #[must_use]
    pub fn with_readiness(self, obstacle: impl Fn() -> Option<&'static str> + Send + Sync + 'static) -> Self {
        Self { readiness: Some(ReadinessCheck(Arc::new(obstacle))), ..self }
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// When the socket is gone.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves requests until `stop`.
    #[doc(hidden)]
    pub async fn serve(self, counts: ListenerMetrics, render: MetricsRenderer, stop: CancellationToken) {
        let state = Arc::new(MonitoringState { token: self.token, render, rendering: RequestCoalescer::default() });
        let mut router = Router::new().route("/metrics", get(metrics)).route("/healthz", get(healthz));
        if let Some(readiness) = self.readiness {
            router = router.route("/readyz", get(readyz).with_state(readiness));
        }
        let router = router.fallback(not_found).layer(middleware::map_response(add_nosniff)).with_state(state);
        let limiter = ConnectionLimiter::new("metrics", ListenerLimits::for_monitoring(), counts);
        crate::serve_on(self.listener.into(), limiter, None, TowerToHyperService::new(router), stop, GRACE).await;
    }
}

async fn healthz() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], "{\"status\":\"ok\"}\n").into_response()
}

async fn readyz(State(readiness): State<ReadinessCheck>) -> Response {
    match (readiness.0)() {
        None => "ready\n".into_response(),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")).into_response(),
    }
}

async fn metrics(
    State(state): State<Arc<MonitoringState>>,
    lease: Option<Extension<ConnectionLease>>,
    request: Request,
) -> Response {
    if let Some(token) = &state.token {
        if !token.matches(request.headers()) {
            let message = "send the token from `metrics.token_file` as `Authorization: Bearer TOKEN`\n";
            return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], message).into_response();
        }
        // Counting the client as a member protects it from eviction. Members are never refused a slot.
        if let Some(Err(crowded)) = lease.map(|Extension(lease)| lease.authenticate(ClientKind::Member)) {
            tracing::warn!(?crowded, "no connection slot for an authenticated metrics client: this is a bug");
        }
    }
    match state.rendering.get((state.render)()).await {
        Ok(text) => ([(header::CONTENT_TYPE, METRICS_MEDIA_TYPE)], text).into_response(),
        Err(error) => {
            tracing::error!(error, "the metrics cannot be read");
            (StatusCode::INTERNAL_SERVER_ERROR, "the metrics cannot be read: see the log for the reason\n")
                .into_response()
        }
    }
}

async fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "this port serves /metrics, /healthz and, on a file server, /readyz\n").into_response()
}

/// Keeps browsers from interpreting a response as HTML.
async fn add_nosniff(mut response: Response) -> Response {
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn requires_long_token_in_private_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("token");
        let read = |text: &str, mode: u32| {
            std::fs::write(&file, text).expect("written");
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).expect("set");
            MetricsToken::read(&file).map_err(|error| format!("{error:#}"))
        };
        let good = read("  0123456789abcdef\n", 0o600).expect("a token");
        let headers = |text: &str| HeaderMap::from_iter([(header::AUTHORIZATION, text.parse().expect("a value"))]);
        assert!(good.matches(&headers("Bearer 0123456789abcdef")) && good.matches(&headers("bearer 0123456789abcdef")));
        for wrong in ["Bearer 0123456789abcdeF", "Bearer 0123456789abcde", "Basic 0123456789abcdef", "Bearer "] {
            assert!(!good.matches(&headers(wrong)), "{wrong}");
        }
        assert!(!good.matches(&HeaderMap::new()));
        for text in ["", "short", "has some spaces in it", "nicht-ganz-ümlautfrei"] {
            let message = read(text, 0o600).expect_err(text);
            assert!(message.contains("openssl rand -hex 32"), "{message}");
        }
        for mode in [0o640, 0o604] {
            let message = read("0123456789abcdef", mode).expect_err("others may read it");
            assert!(message.contains(&format!("chmod 600 {}", file.display())), "{message}");
        }
        std::fs::remove_file(&file).expect("gone");
        assert!(MetricsToken::read(&file).is_err());
    }
}
