//! The public paths of the smaller crates that clients and servers share.

/// The backup format.
pub mod backup {
    pub use ringmaster_backup::{
        ADVICE, Fetched, FileFault, Folder, Head, Index, MAX_NAMED, Named, NamedContent, NamedExtent, Seen, Swept,
        Verified, contents, extents, file_sha256, name_faults, verify_index, write_index,
    };
}

/// The `ringmaster` command.
pub mod cli {
    pub use ringmaster_cli::main;
}

/// Time and randomness.
pub mod clock {
    pub use ringmaster_platform::clock::{Clock, SharedClock, WRONG_MS};
}

/// Configuration. Later releases may add fields.
pub mod config {
    pub use ringmaster_config::{
        BaseUrl, BucketRetention, ConfigError, Connections, DefaultValue, Detection, DirectoryCluster, DirectoryConfig,
        ENV_PREFIX, FileServerCluster, FileServerConfig, Garbage, Http, IssuerSignup, Key, Limits, Log, LogFormat,
        Logins, Member, MemberUrl, Metrics, Node, Oidc, Origins, Placement, Raft, Replication, Role, S3, Scrub, Server,
        Shedding, Storage, Store, Takes, Test, Tls, WriteRouting, environment, environment_of, reference,
    };
}

/// Private files on this machine.
pub mod local {
    pub use ringmaster_platform::local::{
        Kind, close_folder, create_private, flags, folder_of, make_folders, modified_ms, open_file, open_private,
        private, read_secret, set_modified_ms, sync_folder,
    };
}

/// Certificates and TLS.
pub mod trust {
    pub use ringmaster_trust::{
        CertificateAuthority as Authority, Credentials, Expected, Identity, Issued, LIFETIME_MS, Meeting, Members,
        Pair, Pool, Post, PostError, Proven, USERS_LIFETIME_MS, UsersCa as UsersAuthority, distrust, for_users, http,
        provider, why,
    };

    pub mod pem {
        pub use ringmaster_trust::pem::{certificate, key};
    }
}
