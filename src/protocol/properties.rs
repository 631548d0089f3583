//! The JSON of user-defined properties. As in `api`: a field may be added; none changes its meaning.

use serde::{Deserialize, Serialize};

use super::api::FileSelector;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PropertyInfo {
    /// 1 to 512 bytes without control characters.
    pub name: String,
    pub value: String,
}

/// An entry's properties, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PropertiesResponse {
    pub file_id: u64,
    pub properties: Vec<PropertyInfo>,
}

/// `POST /properties`: sets and removes properties atomically. The response is 204.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPropertiesRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set: Vec<PropertyInfo>,
    /// Removing a missing property is not an error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}
