//! Reads the value of a setting.

use serde::de::DeserializeOwned;
use serde_json::Value;

use ringmaster_directory::error::{ApiError, ApiResult};

/// `None` for null.
pub(super) fn parse<T: DeserializeOwned>(value: Value) -> ApiResult<Option<T>> {
    // The error quotes the offending input, which may be long.
    // Backticks mark commands in a message, and the web page leaves those out.
    let invalid = |error: serde_json::Error| {
        format!("the value is not valid for this setting: {:.300}", error.to_string().replace('`', "\""))
    };
    serde_json::from_value(value).map_err(|error| ApiError::invalid(invalid(error)))
}
