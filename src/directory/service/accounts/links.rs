//! Public links: listing them for their creator, and admitting visitors. A link is an access key embedded in a URL. Its
//! *terms* can require a password and limit the downloads.

use tokio::time::Instant;

use super::address_block;
use super::signup::NOBODY;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, OperationKey};
use ringmaster_domain::query::{AccessKeyStat, ValidAccessKey};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{LinkTerms, UploadTerms};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{AccessKey, Command, FileId, FingerprintInput, Permission, Proposal, command};
use ringmaster_protocol::keys::{LinkVisitForm, encode_link};
use ringmaster_protocol::link_pass::{issue_pass, verify_pass};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sealed::unseal;

/// A valid link, as one visitor finds it.
pub struct VisitedLink {
    /// The linked file or directory.
    pub root: FileId,
    /// The username of its creator.
    pub sender: String,
    /// The password and download limit, unless the link has neither or the visitor has passed them.
    pub terms: Option<LinkTerms>,
    /// Present for an upload link. Its visitor must be shown nothing of the directory but the name.
    pub uploads: Option<UploadTerms>,
    pub has_password: bool,
    pub(super) key: AccessKey,
}

/// A link as its creator sees it.
pub struct OwnLink {
    pub key: AccessKeyStat,
    /// The last segment of its URL; `None` if the secret cannot be decrypted.
    pub secret: Option<String>,
}

/// Whether an access key can serve as a link. It must be restricted to one file or directory, and allow only reading or
/// only uploading new files.
fn is_link(bound_to: Option<FileId>, permission: Permission, terms: Option<&LinkTerms>) -> bool {
    bound_to.is_some() && (permission == Permission::Read || terms.is_some_and(|terms| terms.uploads.is_some()))
}

/// Whether a link is to `item`, or is a download link to a directory above it.
fn leads_to(link: &AccessKeyStat, item: &Stat) -> bool {
    let is_above = link
        .place
        .as_ref()
        .is_some_and(|(owner, path)| *owner == item.owner && item.path.components().starts_with(path.components()));
    link.row.bound_to == Some(item.file_id) || (is_above && link.row.permission == Permission::Read)
}

impl Caller {
    /// The caller's links, the newest first; with `of`, those to that item and those that expose it.
    ///
    /// The secrets are shown again because a login session could create an equal link at any time.
    ///
    /// # Errors
    /// For an access key, and when `of` does not exist.
    pub async fn links(&self, of: Option<FileRef>) -> ApiResult<Vec<OwnLink>> {
        let mut keys = self.keys().await?;
        keys.retain(|AccessKeyStat { row, .. }| is_link(row.bound_to, row.permission, row.terms.as_ref()));
        // `CallerCredential::check` never accepts an imported key as a link.
        keys.retain(|key| key.row.imported_id.is_none());
        if let Some(file) = of {
            let item = self.stat(file).await?;
            keys.retain(|key| leads_to(key, &item));
        }
        let data_key = self.node().data_key();
        let with_secret = |key: AccessKeyStat| {
            let secret = unseal(&data_key, key.access_key, &key.row.sealed);
            OwnLink { secret: secret.map(|secret| encode_link(key.access_key, &secret)), key }
        };
        Ok(keys.into_iter().map(with_secret).collect())
    }

    /// The link that the caller is visiting. `visitor_pass` proves that its terms were met earlier.
    ///
    /// # Errors
    /// When the link is invalid, expired or revoked.
    pub async fn link(&self, visitor_pass: Option<&str>) -> ApiResult<VisitedLink> {
        let active_key = match self.access_key().await {
            Err(error) if error.code == Code::Unauthenticated => return Err(invalid_link()),
            active_key => active_key?,
        };
        let link = active_key.filter(|key| is_link(key.scope.bound_to, key.scope.permission, key.terms.as_ref()));
        let Some(ValidAccessKey { scope, terms, username, .. }) = link else { return Err(invalid_link()) };
        let (node, root) = (self.node(), scope.bound_to.ok_or_else(invalid_link)?);
        let has_pass = visitor_pass
            .is_some_and(|visitor_pass| verify_pass(&node.data_key(), scope.key, visitor_pass, node.clock.agreed_ms()));
        let uploads = terms.as_ref().and_then(|terms| terms.uploads);
        let has_password = terms.as_ref().is_some_and(|terms| terms.password_hash.is_some());
        let terms = terms.filter(|terms| !has_pass && (has_password || terms.downloads.is_some()));
        Ok(VisitedLink { root, sender: username, terms, uploads, has_password, key: scope.key })
    }

    /// Admits a visitor who meets the link's terms, and returns a pass that is valid for an hour. A visitor with a pass
    /// is not counted again.
    ///
    /// # Errors
    /// When the password is wrong, too many attempts have failed, or no download is left.
    pub async fn visit(&self, link: &VisitedLink, visit: LinkVisitForm) -> ApiResult<Option<String>> {
        let Some(terms) = &link.terms else { return Ok(None) };
        let node = self.node();
        // An inaccessible target must not use up a download or a password attempt.
        self.stat(FileRef::Id(link.root)).await?;
        if let Some(hash) = &terms.password_hash {
            let budget = format!("link {}", link.key);
            let attempt = node.login_throttle.begin(&budget, address_block(self.connection()), Instant::now())?;
            let is_correct = node
                .passwords
                .verify(visit.password.unwrap_or_default(), Some(hash.clone()), attempt.priority())
                .await?;
            attempt.finish(is_correct, Instant::now());
            if !is_correct {
                let detail = "the password is incorrect: ask the person who sent you the link";
                return Err(ApiError::new(Code::Forbidden, detail));
            }
        }
        if terms.downloads.is_some() {
            let command = Command::from(command::CountDownload { access_key: link.key });
            let name = OperationKey::for_visit(node, link.key, visit.visitor.as_deref(), self.connection());
            let operation = Some(name.operation(node, NOBODY, &FingerprintInput::change(command.clone())));
            node.propose(Proposal { operation, ..Proposal::new(command) }).await?;
        }
        Ok(Some(issue_pass(&node.data_key(), link.key, node.clock.agreed_ms())))
    }
}

/// The error for any unusable link, which does not reveal the cause.
pub fn invalid_link() -> ApiError {
    ApiError::new(Code::NotFound, "this link is invalid, has expired or was revoked: ask the sender for a new one")
}
