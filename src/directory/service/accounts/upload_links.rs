//! Uploads through a link. The state machine chooses the name and enforces the limits on files and bytes; this module
//! bounds concurrency, and keeps errors from telling the visitor anything about the directory or its owner.

use std::task::Poll;

use futures_util::{StreamExt as _, stream};

use super::links::{VisitedLink, invalid_link};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::service::files::{DeclaredLength, StoreRequest, StoreTarget, path_ref};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::Sha256;
use ringmaster_protocol::problem::Code;

/// A visitor's media type is not trusted. Readers infer the type of such a file from its name.
const MEDIA_TYPE: &str = "application/octet-stream";

/// The declared properties of a visitor's file.
pub struct LinkUpload<'a> {
    pub name: &'a str,
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
}

impl Caller {
    /// Stores a new file in the directory of an upload link, and returns its size.
    ///
    /// # Errors
    /// When the link is not an upload link or still needs its password, when a limit is reached, and as for
    /// [`Self::store`].
    pub async fn upload_by_link(
        &self,
        link: &VisitedLink,
        upload: LinkUpload<'_>,
        body: UploadBody<'_>,
    ) -> ApiResult<u64> {
        if link.uploads.is_none() {
            return Err(ApiError::new(Code::Forbidden, "this link does not accept uploads"));
        }
        if link.terms.is_some() {
            return Err(ApiError::new(Code::Forbidden, "this link needs a password: open the link and enter it first"));
        }
        let at = path_ref(&format!("/{}", upload.name), None)?;
        if at.path.components().len() != 1 {
            return Err(ApiError::new(Code::InvalidPath, "a file name must not be empty or contain a slash"));
        }
        let _in_progress = self.node().shedding.begin_link_upload(link.key)?;
        let length = upload.length.map_or(DeclaredLength::Unknown, DeclaredLength::Known);
        let request = StoreRequest { target: StoreTarget::New(at), length, digest: upload.digest };
        let mut received = 0_u64;
        let stored = {
            let mut counted = stream::poll_fn(|cx| {
                let frame = body.poll_next_unpin(cx);
                if let Poll::Ready(Some(Ok(bytes))) = &frame {
                    received += bytes.len() as u64;
                }
                frame
            });
            self.store(request, MEDIA_TYPE.to_owned().into(), &mut counted).await
        };
        match stored {
            Ok(stat) => Ok(stat.content.map_or(0, |content| content.size)),
            Err(error) => Err(self.for_visitor(error, upload.length.unwrap_or(received)).await),
        }
    }

    /// Replaces the messages that could name a path, a user or the owner's free space. The file has at least `size`
    /// bytes.
    async fn for_visitor(&self, error: ApiError, size: u64) -> ApiError {
        let detail = match error.code {
            Code::Unauthenticated | Code::NotFound => return invalid_link(),
            Code::Forbidden => "the folder does not accept this file: ask the person who sent you the link".to_owned(),
            Code::Locked => "the folder does not accept files at the moment: try again later".to_owned(),
            Code::QuotaExceeded => match self.link(None).await {
                Ok(link) => link.uploads.and_then(|limits| limits.refusal(size)).unwrap_or_else(|| {
                    "the recipient's storage quota is exceeded: tell the person who sent you the link".to_owned()
                }),
                Err(error) => return error,
            },
            _ => return error,
        };
        ApiError::new(error.code, detail)
    }
}
