//! Clients for directory nodes, file servers and identity providers.

pub use ringmaster_client::{
    ClientError, ClientErrorKind as ErrorKind, ClientTimeouts as Limits, DirectoryClient as Directory,
    DownloadSummary as Downloaded, PageOptions as Page, ProgressCallback as Progress, ReadHead, ReadOptions,
    SourceReader, UpdateOptions, UploadSource as Source, WriteOptions, etag, restored_row,
};

pub mod blobs {
    pub use ringmaster_client::blobs::{
        BlobClient as Blobs, BlobError, BlobStream as Body, OpenCopy, PutCopy, ServerAddress,
        ServerCopyRequest as CopyOrder, StoredCopy,
    };

    pub mod http {
        pub use ringmaster_client::blobs::http::{HttpBlobs, Signer};
    }
}

pub mod issuer {
    pub use ringmaster_client::oidc::{
        IdentityProvider as Issuer, IdentityProviderError as IssuerError, OidcClaims as Claims,
        OidcClientConfig as Client, OidcLoginAttempt as Attempt, OidcTokenError as Fault,
    };
}

pub mod request_id {
    pub use ringmaster_client::request_id::{
        RequestIdStream as Carried, current, in_request, with_current_id as carried,
    };
}
