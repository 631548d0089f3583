//! Resolves the destination of an uploaded file.

use super::spot::{Found, look, place_at};
use super::upload_link::free_spot;
use crate::stop::Stop;
use crate::terms::{LockProof, PathRef, Replace};
use crate::{ReadStore, UserId};

/// The destination of a file: a free path, or the existing file if `replace` allows that. An upload link always gets a
/// free name.
pub(crate) fn place(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    replace: Option<&Replace>,
    shown: &[LockProof],
) -> Result<Found, Stop> {
    let found = match store.scope().filter(|scope| scope.upload_only) {
        Some(scope) => Found::Nothing(free_spot(store, scope, at)?),
        None => look(store, user, at)?,
    };
    place_at(store, user, found, replace, shown)
}
