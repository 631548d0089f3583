//! The keys that limit a node's concurrent requests, by class.

use super::DefaultValue::Value;
use super::Takes::Integer;
use super::{Key, key};

pub(super) const READS: Key = key("shedding.reads", Integer, Value("1024"), "concurrent reads");
pub(super) const WRITES: Key = key("shedding.writes", Integer, Value("512"), "concurrent metadata changes");
pub(super) const UPLOADS: Key = key("shedding.uploads", Integer, Value("512"), "concurrent uploads");
pub(super) const DOWNLOADS: Key =
    key("shedding.downloads", Integer, Value("384"), "concurrent downloads; one user gets a quarter");
pub(super) const LISTINGS: Key = key("shedding.listings", Integer, Value("64"), "concurrent listings");
pub(super) const LOGINS: Key = key("shedding.logins", Integer, Value("64"), "concurrent logins and signups");
