//! Clients for directory nodes, file servers and identity providers.

pub use ringmaster_client::{
    ClientError, Directory, Downloaded, ErrorKind, Limits, Page, Progress, ReadHead, ReadOptions, Source, SourceReader,
    UpdateOptions, WriteOptions, etag, restored_row,
};

pub mod blobs {
    pub use ringmaster_client::blobs::{
        BlobError, Blobs, Body, CopyOrder, OpenCopy, PutCopy, ServerAddress, StoredCopy,
    };

    pub mod http {
        pub use ringmaster_client::blobs::http::{HttpBlobs, Signer};
    }
}

pub mod issuer {
    pub use ringmaster_client::oidc::{
        Attempt, Claims, Client, Fault, IdentityProvider as Issuer, IdentityProviderError as IssuerError,
    };
}

pub mod request_id {
    pub use ringmaster_client::request_id::{Carried, carried, current, in_request};
}
