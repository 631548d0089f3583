//! The public paths that need the `server` feature.

/// Raft replication. Later releases may add fields and variants.
pub mod consensus {
    pub use ringmaster_consensus::{
        AnswerBody, AskError, Handle, Inspection, KeepLog, Member, MemberCalls, MemberStatus, MembershipChange,
        MembershipError, MembershipProgress, Metrics, Options, PeerService, ProposeError, QueryKind, ReadError, Role,
        Room, Seen, Stage, Status, StepDownReason, Tuning, inspect,
    };
}

/// The directory node. Later releases may add fields and variants.
pub mod directory {
    pub use ringmaster_directory::{Directory, Options, Reload, Routers as Doors, start};

    pub mod placer {
        pub use ringmaster_directory::placement::placer::{LEASE, NoPlace, Placer, Reading, Survey, Wish};

        pub mod message {
            pub use ringmaster_directory::placement::placer::message::{
                PlacementAnswer, PlacementRequest, PlacerCall, PlacerReply, RENEW_EVERY, Release, Renew, Target,
            };
        }
    }

    pub mod transfer {

        pub mod digest {
            pub use ringmaster_directory::transfer::digest::HashState;
        }

        pub mod download {
            pub use ringmaster_directory::transfer::download::{
                Blob, Download, DownloadError, SourceFailed, download, download_from_the_dead,
            };
        }

        pub mod even {
            pub use ringmaster_directory::transfer::even::Even;
        }

        pub mod repeat {
            pub use ringmaster_directory::transfer::retry::{Summary, hash_only};
        }

        pub mod replay {
            pub use ringmaster_directory::transfer::replay::{KEPT_BYTES, Replay};
        }

        pub mod stretch {
            pub use ringmaster_directory::transfer::stretch::Stretches;
        }

        pub mod upload {
            pub use ringmaster_directory::transfer::upload::{
                Restored, Upload, UploadError, Uploaded, discard, restore_copies, upload,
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
    pub use ringmaster_fileserver::{FileServer, Options, Scrubbing, start, uuid_of};
}

/// The HTTP listener. Later releases may add fields and variants.
pub mod listener {
    pub use ringmaster_listener::{Arriving, Counts, Gate, Limits};

    pub mod descriptors {
        pub use ringmaster_listener::descriptors::{allowed, raise};
    }
}

/// The metrics listener.
pub mod monitoring {
    pub use ringmaster_listener::monitoring::Monitoring;
}

/// Logging and metrics.
pub mod telemetry {
    pub use ringmaster_telemetry::{
        Counter, EncodeLabelSet, Family, Gauge, Histogram, LOG_VARIABLE, LogLines, METRICS_MEDIA_TYPE, Metrics,
        exponential_buckets, start_logging,
    };
}
