//! The keys for the S3 API.

use super::ConfigDefault::{Absent, Value};
use super::ConfigValueType::{Address, Boolean, Choice, Integer, Origins, Text, Webhooks};
use super::{ConfigKey, key};

pub(super) const LISTEN: ConfigKey =
    key("s3.listen", Address, Absent("none: S3 disabled"), "S3 listen address; same TLS as `node.listen`");
pub(super) const DOMAIN: ConfigKey = key("s3.domain", Text, Value(""), "base domain for virtual-hosted-style buckets");
pub(super) const CORS_ORIGINS: ConfigKey =
    key("s3.cors_origins", Origins, Value(""), "CORS origins for S3 and WebDAV; `*` for all");
pub(super) const SIGNATURE_V2: ConfigKey =
    key("s3.signature_v2", Boolean, Value("true"), "accept AWS Signature Version 2");
pub(super) const WEBHOOKS: ConfigKey =
    key("s3.webhooks", Webhooks, Absent("none"), "targets of bucket notifications; same on all nodes");
pub(super) const RETENTION: ConfigKey = key(
    "s3.retention",
    Choice(&["none", "inherit"]),
    Value("none"),
    "versions and trash in buckets created by S3: none, or as the cluster policy says",
);
pub(super) const MAX_RETENTION_DAYS: ConfigKey = key(
    "s3.max_retention_days",
    Integer,
    Absent("no limit"),
    "longest object lock that can be requested; same on all nodes",
);
