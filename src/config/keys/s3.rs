//! The keys for the port at which S3 is spoken.

use super::DefaultValue::{Absent, Value};
use super::Takes::{Address, Choice, Origins, Text};
use super::{Key, key};

pub(super) const LISTEN: Key = key(
    "s3.listen",
    Address,
    Absent("none: S3 is not spoken"),
    "address for clients of S3, with the same TLS as `node.listen`; see docs/use/s3.md",
);
pub(super) const DOMAIN: Key = key(
    "s3.domain",
    Text,
    Value(""),
    "the name below which each bucket has a name of its own, as in `bucket.s3.example.org`; buckets in the path work always",
);
pub(super) const CORS_ORIGINS: Key = key(
    "s3.cors_origins",
    Origins,
    Value(""),
    "origins of web pages that may call S3 and WebDAV from a browser, with an access key or a presigned URL of their own; `*` for all",
);
pub(super) const RETENTION: Key = key(
    "s3.retention",
    Choice(&["none", "inherit"]),
    Value("none"),
    "what a bucket that is made by S3 keeps of what is replaced and deleted in it: `none`, because clients that delete expect the room back; or, with `inherit`, what the cluster's policy says",
);
