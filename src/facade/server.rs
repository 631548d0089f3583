//! The public paths that need the `server` feature.

/// Raft replication. Later releases may add fields and variants.
pub mod consensus {
    pub use ringmaster_consensus::{
        ClusterMember as Member, ConsensusHandle as Handle, ConsensusMetrics as Metrics, ConsensusOptions as Options,
        ConsensusStatus as Status, ConsensusTuning as Tuning, FreeSpaceLevel as Room, LogRetention as KeepLog,
        MemberRequestHandler as MemberCalls, MemberResponseBody as AnswerBody, MemberStatus, MembershipChange,
        MembershipError, MembershipProgress, MembershipStage as Stage, ObservedIndex as Seen,
        PeerRequestError as AskError, PeerService, ProposeError, QueryKind, RaftRole as Role, ReadError,
        StateInspection as Inspection, StepDownReason, inspect,
    };
}

/// The directory node. Later releases may add fields and variants.
pub mod directory {
    pub use ringmaster_directory::{
        ApiRouters as Doors, DirectoryOptions as Options, DirectoryServer as Directory, ReloadHandle as Reload, start,
    };

    pub mod placer {
        pub use ringmaster_directory::placement::placer::{
            LEASE, PlacementError as NoPlace, PlacementSnapshot as Survey, PlacementSpec as Wish, Placer,
            RingReadGuard as Reading,
        };

        pub mod message {
            pub use ringmaster_directory::placement::placer::message::{
                PlacementRequest, PlacementResponse as PlacementAnswer, PlacementTarget as Target, PlacerCall,
                PlacerReply, RENEW_EVERY, ReleasePlacement as Release, RenewPlacement as Renew,
            };
        }
    }

    pub mod transfer {

        pub mod digest {
            pub use ringmaster_directory::transfer::digest::HashState;
        }

        pub mod download {
            pub use ringmaster_directory::transfer::download::{
                DownloadError, DownloadStream as Download, ExpectedBlob as Blob, SourceFailure as SourceFailed,
                download, download_from_down_servers as download_from_the_dead,
            };
        }

        pub mod even {
            pub use ringmaster_directory::transfer::aligned::BlockAlignedBody as Even;
        }

        pub mod repeat {
            pub use ringmaster_directory::transfer::retry::{BodySummary as Summary, hash_only};
        }

        pub mod replay {
            pub use ringmaster_directory::transfer::replay::{
                REPLAY_BUFFER_BYTES as KEPT_BYTES, ReplayableBody as Replay,
            };
        }

        pub mod stretch {
            pub use ringmaster_directory::transfer::sections::SectionedBody as Stretches;
        }

        pub mod upload {
            pub use ringmaster_directory::transfer::upload::{
                BlobUpload as Upload, ReplacementCopies as Restored, UploadError, UploadedBlob as Uploaded, discard,
                restore_copies, upload,
            };
        }
    }
}

/// The HTTP, S3 and WebDAV APIs.
pub mod doors {
    pub use ringmaster_api::ROUTERS as OPEN;

    pub mod http {
        pub use ringmaster_api::http::calls;
    }

    pub mod members {
        pub use ringmaster_api::members::calls;
    }
}

/// The file server. Later releases may add fields and variants.
pub mod fileserver {
    pub use ringmaster_fileserver::{
        FileServer, FileServerOptions as Options, ScrubOptions as Scrubbing, start, uuid_of,
    };
}

/// The HTTP listener. Later releases may add fields and variants.
pub mod listener {
    pub use ringmaster_listener::{
        ConnectionLimiter as Gate, ListenerLimits as Limits, ListenerMetrics as Counts, TimedRequestBody as Arriving,
    };

    pub mod descriptors {
        pub use ringmaster_listener::descriptors::{allowed, raise};
    }
}

/// The metrics listener.
pub mod monitoring {
    pub use ringmaster_listener::monitoring::MonitoringListener as Monitoring;
}

/// Logging and metrics.
pub mod telemetry {
    pub use ringmaster_telemetry::{
        Counter, EncodeLabelSet, Family, Gauge, Histogram, LOG_VARIABLE, LogLineFormat as LogLines, METRICS_MEDIA_TYPE,
        Metrics, exponential_buckets, start_logging,
    };
}
