//! Links: whoever has the url reads one file or folder, and may first have to know a password, or be one of so many.

use std::time::Instant;

use super::block;
use super::signup::NOBODY;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, OperationName};
use ringmaster_domain::query::StandingKey;
use ringmaster_domain::rows::LinkTerms;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{AccessKey, Asked, Command, FileId, Permission, Proposal, command};
use ringmaster_protocol::keys::Visit;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::visit::{is_pass, pass};

/// A link that holds.
pub struct Link {
    /// What it opens.
    pub top: FileId,
    /// What the visitor has to meet first.
    pub terms: Option<LinkTerms>,
    key: AccessKey,
}

impl Caller {
    /// The link that the caller follows. `shown` is the pass of who has met its terms before.
    ///
    /// # Errors
    /// When it has ended, or never was one.
    pub async fn link(&self, shown: Option<&str>) -> ApiResult<Link> {
        let standing = match self.access_key().await {
            Err(error) if error.code == Code::Unauthenticated => return Err(no_link()),
            standing => standing?,
        };
        // A key that does more is no link: nobody is to put one into a url.
        let reads = standing.filter(|key| key.scope.permission == Permission::Read);
        let Some(StandingKey { scope, terms, .. }) = reads else { return Err(no_link()) };
        let (node, top) = (self.node(), scope.bound_to.ok_or_else(no_link)?);
        let is_let_in = shown.is_some_and(|shown| is_pass(&node.data_key(), scope.key, shown, node.clock.agreed_ms()));
        Ok(Link { top, terms: terms.filter(|_| !is_let_in), key: scope.key })
    }

    /// Lets a visitor in who meets the link's terms, for an hour: answers with the pass. One who has it already is not counted
    /// again.
    ///
    /// # Errors
    /// When the password is wrong, there were too many wrong ones, or no download is left.
    pub async fn visit(&self, link: &Link, visit: Visit) -> ApiResult<Option<String>> {
        let Some(terms) = &link.terms else { return Ok(None) };
        let node = self.node();
        // What is out of reach uses nothing up.
        self.stat(FileRef::Id(link.top)).await?;
        if let Some(hash) = &terms.password_hash {
            let budget = format!("link {}", link.key);
            let guess = node.guesses.begin(&budget, block(self.connection()), Instant::now())?;
            let right =
                node.passwords.is_right(visit.password.unwrap_or_default(), Some(hash.clone()), guess.whose()).await?;
            guess.ends(right, Instant::now());
            if !right {
                let detail = "this is not the link's password: ask whoever gave you the link";
                return Err(ApiError::new(Code::Forbidden, detail));
            }
        }
        if terms.downloads.is_some() {
            let command = Command::from(command::CountDownload { access_key: link.key });
            let name = OperationName::of_visit(node, link.key, visit.visitor.as_deref(), self.connection());
            let operation = Some(name.operation(node, NOBODY, &Asked::change(command.clone())));
            node.propose(Proposal { operation, key: None, session: None, command }).await?;
        }
        Ok(Some(pass(&node.data_key(), link.key, node.clock.agreed_ms())))
    }
}

/// The same words whatever is wrong with it.
pub fn no_link() -> ApiError {
    ApiError::new(Code::NotFound, "this link has ended, or never was one: ask whoever gave it to you for another")
}
