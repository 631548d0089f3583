//! Upload links: keys whose holders add files to one directory and learn nothing about its contents.
//!
//! The name of a file is chosen when the file is committed. Concurrent uploads of one name therefore all succeed, and
//! no rejection reveals that a name is in use.

use super::denial::{PolicyDenials, refuse_if};
use super::resolve::{access_through, not_found, resolve_id};
use super::vacant_path::VacantPath;
use crate::iam::Action;
use crate::path::{MAX_COMPONENT_BYTES, MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::response::AccessLevel;
use crate::rows::UploadTerms;
use crate::rule_error::{RuleError, reject, require};
use crate::tables::{self, IdCounter};
use crate::terms::{PathRef, UploadPurpose};
use crate::{AccessScope, Command, FilePath, ReadStore, RejectionKind};

/// If a name is taken, a number is added to it. This many numbers are tried starting at 2, and then as many starting at
/// the next file id.
const NAME_ATTEMPTS: u64 = 32;
/// A longer ending is treated as a part of the name and not as its extension.
const MAX_EXTENSION_BYTES: usize = 16;

/// Whether a command is a step of storing a new file.
pub(super) const fn only_adds_a_file(command: &Command) -> bool {
    const fn is_new(purpose: &UploadPurpose) -> bool {
        matches!(purpose, UploadPurpose::Write { replace: None, locked: None, .. })
    }
    match command {
        Command::Write(write) => write.replace.is_none() && write.locked.is_none(),
        Command::BeginUpload(begin) => is_new(&begin.purpose),
        Command::AddExtents(_) => true,
        Command::FinishUpload(finish) => matches!(&finish.purpose, Some(purpose) if is_new(purpose)),
        _ => false,
    }
}

/// The limits of the request's upload link, if they allow one more file of `size` bytes. `None` for any other request.
pub(crate) fn check_upload_link(store: &dyn ReadStore, size: u64) -> Result<Option<UploadTerms>, RuleError> {
    let Some(scope) = store.scope().filter(|scope| scope.upload_only) else { return Ok(None) };
    let limits = tables::access_key(store, scope.key)?.and_then(|row| row.terms?.uploads).ok_or_else(not_found)?;
    match limits.refusal(size) {
        Some(detail) => Err(reject(RejectionKind::QuotaExceeded, detail)),
        None => Ok(Some(limits)),
    }
}

/// A free name in the link's directory, wherever that is by now. Only the last component of `at` is used.
pub(super) fn free_path(store: &dyn ReadStore, scope: &AccessScope, at: &PathRef) -> Result<VacantPath, RuleError> {
    let (_, wanted) = at.path.split_last().ok_or_else(|| reject(RejectionKind::InvalidPath, "the file has no name"))?;
    let folder = resolve_id(store, scope.user, scope.bound_to.ok_or_else(not_found)?)?;
    let denials = folder.denials(store, scope.user)?.filter(|it| it.has_third_schema).map(PolicyDenials::creating);
    // If a policy applies, ignore its effect on the directory and use the access from ownership and shares. The policy
    // is checked against the new file's key below.
    let access = match denials {
        Some(_) => access_through(store, scope.user, folder.entry.owner, &Vec::from_iter(folder.directories()))?,
        None => Some(folder.access),
    };
    if !folder.entry.is_directory() || access < Some(AccessLevel::Write) {
        return Err(not_found());
    }
    // Checked for the longest name, so that the result does not depend on whether a number is added.
    let mut components = folder.path.components().to_vec();
    let fits =
        components.len() < MAX_COMPONENTS && folder.path.to_string().len() + MAX_COMPONENT_BYTES < MAX_PATH_BYTES;
    let too_deep = "the folder of this upload link is nested too deeply: ask the person who sent you the link";
    require(fits, RejectionKind::InvalidPath, too_deep)?;

    let check_name = |name: &str| {
        let path = [folder.path.components(), &[name.to_owned()]].concat();
        refuse_if(denials.as_ref().is_some_and(|it| it.denies(Action::PutObject, &path, false, &[])), Action::PutObject)
    };
    check_name(wanted)?;

    let next_id = IdCounter::File.peek(store)?;
    let numbers = (2..2 + NAME_ATTEMPTS).chain(next_id..next_id.saturating_add(NAME_ATTEMPTS));
    for name in std::iter::once(wanted.to_owned()).chain(numbers.map(|number| numbered(wanted, number))) {
        if tables::child(store, folder.entry.file_id, &name)?.is_some() {
            continue;
        }
        check_name(&name)?;
        components.push(name);
        let path = FilePath::from_components(components).ok_or_else(|| reject(RejectionKind::InvalidPath, too_deep))?;
        let ancestors = folder.ancestors.iter().rev().copied().chain([folder.entry.file_id]).collect();
        return Ok(VacantPath {
            owner: folder.entry.owner,
            path,
            access: folder.access,
            nearest: folder.entry,
            ancestors,
        });
    }
    Err(reject(RejectionKind::TooManyRequests, "the file could not be stored: try again under another name"))
}

/// `report (2).pdf` for `report.pdf`, shortened to the longest allowed name.
fn numbered(name: &str, number: u64) -> String {
    let dot = name.rfind('.').filter(|&dot| dot > 0 && name.len() - dot <= MAX_EXTENSION_BYTES);
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let ending = format!(" ({number}){extension}");
    format!("{}{ending}", &stem[..stem.floor_char_boundary(MAX_COMPONENT_BYTES - ending.len())])
}
