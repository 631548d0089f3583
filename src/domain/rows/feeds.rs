//! The change feed of a user's tree, and the bucket notifications that consume it.

use crate::attributes::NamedText;
use crate::record::declare::{numbered, record};
use crate::terms::VersionId;
use crate::{ClusterTime, FileId, FilePath, Md5, Schema, UserId, Version, WallTime};

/// A feed ends a day after it was last renewed.
pub const FEED_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// The feed of one tree. Its events have the numbers `first..next`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Feed as "feed" {
        /// Unique to one uninterrupted subscription; 0 while the events of an ended one are being removed.
        pub epoch: u64 = 1,
        pub first: u64 = 2,
        pub next: u64 = 3,
        /// The stored size of the events.
        pub bytes: u64 = 4,
        pub expires_at: ClusterTime = 5,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum EventKind as "kind of event" {
        Created = 1,
        Updated = 2,
        Moved = 3,
        Deleted = 4,
        Attributes = 5,
        Grants = 6,
        /// A version was removed, or a delete marker added, without a visible change. Only bucket notifications report
        /// it.
        History = 7,
    }
}

numbered! {
    /// The operation behind an event, as far as S3's event names distinguish it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum EventCause as "cause of an event" {
        Copy = 1,
        Lifecycle = 2,
        /// A version was deleted by its id.
        DeletedVersion = 3,
        Multipart = 4,
    }
}

record! {
    /// Where an entry was at the time of an event.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EventLocation as "place of an event" {
        pub path: FilePath = 1,
        /// Its directories from the root: one id per component of `path`.
        pub above: Vec<FileId> = 2,
    }
}

record! {
    /// A file's current version after an event. After a deletion it is the delete marker, or else the deleted version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EventFile as "file of an event" {
        pub version: Version = 1,
        pub size: u64 = 2,
        /// This and `parts` form the S3 ETag. For a version without an MD5, this is the start of its SHA-256, or else
        /// its content id, and `parts` is 1.
        pub md5: Option<Md5> = 3,
        /// See `VersionAttributes::parts`.
        pub parts: u32 = 4,
        pub version_id: VersionId = 5,
        pub marker: bool = 6,
    }
}

record! {
    /// One change of one entry. An event on a directory stands for everything below it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FeedEvent as "event" {
        pub kind: EventKind = 1,
        pub file_id: FileId = 2,
        pub place: EventLocation = 3,
        /// The source of a move.
        pub from: Option<EventLocation> = 4,
        /// `None` for a directory.
        pub file: Option<EventFile> = 5,
        pub at: WallTime = 6,
        /// 0 for an anonymous client or the cluster itself.
        pub by: UserId = 7,
        pub cause: Option<EventCause> = 8,
        /// The users and groups that lost their grant.
        pub revoked: Vec<UserId> = 9,
        /// The version or delete marker that was destroyed in a versioned bucket. This field and the next are recorded
        /// only in buckets with notification rules.
        pub removed: Option<VersionId> = 85 since Schema::THIRD,
        pub metadata: Option<EventMetadata> = 86 since Schema::THIRD,
    }
}

record! {
    /// The description of a new object, which may be gone by the time of its notification.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EventMetadata as "metadata of an event" {
        pub content_type: String = 1,
        /// See `VersionAttributes::headers`.
        pub headers: Vec<NamedText> = 2,
        /// The ETag that an imported version has kept. Empty if `EventFile` determines it.
        pub etag: String = 3,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NotificationRule as "notification rule" {
        pub id: String = 1,
        /// The name of a webhook in the nodes' configuration.
        pub target: String = 2,
        /// The ARN by which the client named the target.
        pub arn: String = 3,
        /// S3 event names, such as `s3:ObjectCreated:*`.
        pub events: Vec<String> = 4,
        pub prefix: String = 5,
        pub suffix: String = 6,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeliveryCursor as "delivery" {
        pub target: String = 1,
        /// The first event of the owner's feed that the target may not have received.
        pub next: u64 = 2,
    }
}

record! {
    /// A bucket's notification rules. The row keeps the owner's feed alive, and can outlive the bucket.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Notifications as "notifications" {
        pub rules: Vec<NotificationRule> = 1,
        /// One per target of the rules.
        pub deliveries: Vec<DeliveryCursor> = 2,
    }
}
