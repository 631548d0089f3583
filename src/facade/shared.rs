//! The public paths of the smaller crates that clients and servers share.

/// The backup format.
pub mod backup {
    pub use ringmaster_backup::{
        BackupBlobStatus as Fetched, BackupContent as NamedContent, BackupExtent as NamedExtent,
        BackupFileFault as FileFault, BackupFolder as Folder, BackupIndex as Index, BackupIndexHeader as Head,
        BackupScanProgress as Seen, BackupSweepStats as Swept, BackupVerifyReport as Verified, DAMAGE_ADVICE as ADVICE,
        MAX_LISTED_FAULTS as MAX_NAMED, VerifiedBlobIds as Named, contents, extents, file_sha256,
        list_faults as name_faults, verify_index, write_index,
    };
}

/// The `ringmaster` command.
pub mod cli {
    pub use ringmaster_cli::main;
}

/// Time and randomness.
pub mod clock {
    pub use ringmaster_platform::clock::{CLOCK_SKEW_WARNING_MS as WRONG_MS, Clock, SharedClock};
}

/// Configuration. Later releases may add fields.
pub mod config {
    pub use ringmaster_config::{
        BaseUrl, BucketRetention, ConfigDefault as DefaultValue, ConfigError, ConfigKey as Key,
        ConfigValueType as Takes, ConnectionsSection as Connections, CorsOrigins as Origins,
        DetectionSection as Detection, DirectoryClusterSection as DirectoryCluster, DirectoryConfig, ENV_PREFIX,
        FileServerClusterSection as FileServerCluster, FileServerConfig, GarbageSection as Garbage,
        HttpSection as Http, InitialMember as Member, LimitsSection as Limits, LogFormat, LogSection as Log,
        LoginsSection as Logins, MemberUrl, MetricsSection as Metrics, NodeSection as Node, OidcSection as Oidc,
        OidcSignupMode as IssuerSignup, PlacementSection as Placement, ProcessRole as Role, RaftSection as Raft,
        ReplicationSection as Replication, S3Section as S3, ScrubSection as Scrub, ServerSection as Server,
        SheddingSection as Shedding, StorageSection as Storage, StoreSection as Store, TestSection as Test,
        TlsSection as Tls, WriteRouting, environment, environment_of, reference,
    };
}

/// Private files on this machine.
pub mod local {
    pub use ringmaster_platform::local::{
        LocalFileKind as Kind, create_private, flags, folder_of, make_folder_private as close_folder, make_folders,
        modified_ms, open_file, open_private, private, read_secret, set_modified_ms, sync_folder,
    };
}

/// Certificates and TLS.
pub mod trust {
    pub use ringmaster_trust::{
        AuthenticatedPeer as Proven, CertificateAuthority as Authority, CertificateKeyPair as Pair,
        ConnectionPool as Pool, ExpectedPeer as Expected, IssuedCertificate as Issued, LIFETIME_MS,
        MemberClients as Members, MemberCredentials as Credentials, MemberIdentity as Identity,
        MemberTlsConfigSource as Meeting, PostError, PostRequest as Post, USERS_LIFETIME_MS, UsersCa as UsersAuthority,
        describe_http_error as why, describe_tls_error as distrust, http, provider, user_client_builder as for_users,
    };

    pub mod pem {
        pub use ringmaster_trust::pem::{certificate, key};
    }
}
