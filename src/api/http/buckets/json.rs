//! Parses the JSON value of a bucket setting.

use serde::de::DeserializeOwned;
use serde_json::Value;

use ringmaster_directory::error::{ApiError, ApiResult};

/// `None` for null.
pub(super) fn parse<T: DeserializeOwned>(value: Value) -> ApiResult<Option<T>> {
    // Truncate the error, because it quotes the input, which may be long. Replace its backticks, because the web page
    // treats text in backticks as a shell command and omits it.
    let invalid = |error: serde_json::Error| {
        format!("the value is not valid for this setting: {:.300}", error.to_string().replace('`', "\""))
    };
    serde_json::from_value(value).map_err(|error| ApiError::invalid(invalid(error)))
}
