//! The keys that limit a node's concurrent requests, by class.

use super::ConfigDefault::Value;
use super::ConfigValueType::Integer;
use super::{ConfigKey, key};

pub(super) const READS: ConfigKey = key("shedding.reads", Integer, Value("1024"), "concurrent reads");
pub(super) const WRITES: ConfigKey = key("shedding.writes", Integer, Value("512"), "concurrent metadata changes");
pub(super) const UPLOADS: ConfigKey = key("shedding.uploads", Integer, Value("512"), "concurrent uploads");
pub(super) const DOWNLOADS: ConfigKey =
    key("shedding.downloads", Integer, Value("384"), "concurrent downloads; one user gets a quarter");
pub(super) const LISTINGS: ConfigKey = key("shedding.listings", Integer, Value("64"), "concurrent listings");
pub(super) const LOGINS: ConfigKey = key("shedding.logins", Integer, Value("64"), "concurrent logins and signups");
