//! PROPPATCH: sets and removes client-defined properties.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};

use super::conditions::MatchedConditions;
use super::error::DavResult;
use super::listing::{multistatus, single_response};
use super::live;
use super::url::DavPath;
use super::xml::DavPropertyName;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::rows::Property;

/// Applies all changes atomically.
pub(super) async fn set(
    caller: &Caller,
    target: &DavPath,
    changes: Vec<(DavPropertyName, Option<String>)>,
    headers: &HeaderMap,
    matched: &MatchedConditions,
) -> DavResult {
    // Changes are in document order, so the last change to each property wins.
    let changes: BTreeMap<DavPropertyName, Option<String>> = changes.into_iter().collect();
    let element = |name: &DavPropertyName| name.element("");
    let stat = caller.stat(target.file()).await?;
    let href = target.href(&stat.path, stat.content.is_none());
    let (live_names, dead_names): (Vec<_>, Vec<_>) = changes.keys().partition(|name| live::is_live(name));
    if !live_names.is_empty() {
        let mut refused = vec![(StatusCode::FORBIDDEN, live_names.into_iter().map(element).collect())];
        if !dead_names.is_empty() {
            refused.push((StatusCode::FAILED_DEPENDENCY, dead_names.into_iter().map(element).collect()));
        }
        return Ok(multistatus(Body::from(single_response(&href, &refused))));
    }
    let done = changes.keys().map(element).collect();
    let (mut set, mut remove) = (Vec::new(), Vec::new());
    for (name, value) in changes {
        match value {
            Some(value) => set.push(Property { name: name.stored(), value }),
            None => remove.push(name.stored()),
        }
    }
    let precondition = matched.expected(caller, target, headers).await?.precondition();
    caller.set_properties(target.file(), (set, remove), precondition, matched.proof()).await?;
    Ok(multistatus(Body::from(single_response(&href, &[(StatusCode::OK, done)]))))
}
