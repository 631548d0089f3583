//! PROPPATCH: sets and removes client-defined properties.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};

use super::conditions::Shown;
use super::error::Answer;
use super::listing::{multistatus, one};
use super::live;
use super::url::Place;
use super::xml::Name;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::rows::Property;

/// Applies all changes atomically.
pub(super) async fn set(
    caller: &Caller,
    place: &Place,
    changes: Vec<(Name, Option<String>)>,
    headers: &HeaderMap,
    shown: &Shown,
) -> Answer {
    // Changes are in document order, so the last change to each property wins.
    let changes: BTreeMap<Name, Option<String>> = changes.into_iter().collect();
    let element = |name: &Name| name.element("");
    let stat = caller.stat(place.file()).await?;
    let href = place.href(&stat.path, stat.content.is_none());
    let (ours, theirs): (Vec<_>, Vec<_>) = changes.keys().partition(|name| live::is_live(name));
    if !ours.is_empty() {
        let mut refused = vec![(StatusCode::FORBIDDEN, ours.into_iter().map(element).collect())];
        if !theirs.is_empty() {
            refused.push((StatusCode::FAILED_DEPENDENCY, theirs.into_iter().map(element).collect()));
        }
        return Ok(multistatus(Body::from(one(&href, &refused))));
    }
    let done = changes.keys().map(element).collect();
    let (mut set, mut remove) = (Vec::new(), Vec::new());
    for (name, value) in changes {
        match value {
            Some(value) => set.push(Property { name: name.stored(), value }),
            None => remove.push(name.stored()),
        }
    }
    let precondition = shown.expected(caller, place, headers).await?.precondition();
    caller.set_properties(place.file(), (set, remove), precondition, shown.proof()).await?;
    Ok(multistatus(Body::from(one(&href, &[(StatusCode::OK, done)]))))
}
