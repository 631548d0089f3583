//! The keys for metrics, client TLS, proxies and the public URL.

use super::ConfigDefault::{Absent, Value};
use super::ConfigValueType::{Address, Boolean, Networks, Path, Url};
use super::{ConfigKey, key};

pub(super) const METRICS_LISTEN: ConfigKey = key(
    "metrics.listen",
    Address,
    Absent("`127.0.0.1`, listen port + 100"),
    "plain HTTP address of `/metrics` and `/healthz`",
);
pub(super) const METRICS_TOKEN_FILE: ConfigKey = key(
    "metrics.token_file",
    Path,
    Absent("none: loopback only"),
    "file with the bearer token for `/metrics` (16+ letters and digits)",
);

pub(super) const TLS_CERTIFICATE: ConfigKey = key(
    "tls.certificate",
    Path,
    Absent("none: plain HTTP"),
    "PEM certificate chain for `node.listen`; reloaded on change and SIGHUP",
);
pub(super) const TLS_KEY: ConfigKey = key("tls.key", Path, Absent("none"), "PEM private key, mode 600");
pub(super) const INSECURE: ConfigKey = key(
    "insecure",
    Boolean,
    Value("false"),
    "serve other machines without TLS; safe only behind a TLS proxy on a private network",
);

pub(super) const PUBLIC_URL: ConfigKey =
    key("http.public_url", Url, Absent("the URL in use"), "base URL of public links");

pub(super) const TRUSTED_PROXIES: ConfigKey = key(
    "trusted_proxies",
    Networks,
    Value(""),
    "proxies whose `X-Forwarded-For` or `Forwarded` is trusted; the client is the rightmost other address",
);
