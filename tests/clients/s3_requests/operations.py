"""Sends every operation of botocore's S3 model, and every optional header and parameter of those that change data.

Whatever the tables below do not list must get NotImplemented and change nothing, so a newer botocore extends the test.
"""

import base64
import hashlib
from typing import Any
from urllib.parse import urlencode

import botocore.serialize  # type: ignore[import-not-found]
import botocore.session  # type: ignore[import-not-found]
from wire import Response, call, finish_upload, must

MODEL = botocore.session.get_session().get_service_model("s3")
SERIALIZER = botocore.serialize.create_serializer("rest-xml", include_validation=False)
PAST, FUTURE = "2001-01-01T00:00:00Z", "2100-01-01T00:00:00Z"
PARTS = {"Parts": [{"PartNumber": 1, "ETag": hashlib.md5(b"first").hexdigest()}]}

# The implemented reads, and some text of their response.
READS = {
    "GetBucketAccelerateConfiguration": b"AccelerateConfiguration",
    "GetBucketAcl": b"FULL_CONTROL",
    "GetBucketLocation": b"LocationConstraint",
    "GetBucketLogging": b"BucketLoggingStatus",
    "GetBucketNotification": b"NotificationConfiguration",
    "GetBucketNotificationConfiguration": b"NotificationConfiguration",
    "GetBucketPolicyStatus": b"<IsPublic>false<",
    "GetBucketRequestPayment": b"BucketOwner",
    "GetBucketVersioning": b"VersioningConfiguration",
    "GetObject": b"old bytes",
    "GetObjectAcl": b"FULL_CONTROL",
    "GetObjectAttributes": b"<ObjectSize>9<",
    "GetObjectTagging": b"<Key>old<",
    "HeadBucket": b"",
    "HeadObject": b"",
    "ListBuckets": b"<Name>empty<",
    "ListMultipartUploads": b"<Key>object<",
    "ListObjectVersions": b"<Key>object<",
    "ListObjects": b"<Key>object<",
    "ListObjectsV2": b"<Key>object<",
    "ListParts": b"<PartNumber>1<",
}
# Implemented operations that fail in a bucket without settings. The scripts in s3_features test them with settings.
UNSET = {
    "GetBucketCors": "NoSuchCORSConfiguration",
    "GetBucketEncryption": "ServerSideEncryptionConfigurationNotFoundError",
    "GetBucketLifecycle": "NoSuchLifecycleConfiguration",
    "GetBucketLifecycleConfiguration": "NoSuchLifecycleConfiguration",
    "GetBucketOwnershipControls": "OwnershipControlsNotFoundError",
    "GetBucketPolicy": "NoSuchBucketPolicy",
    "GetBucketReplication": "ReplicationConfigurationNotFoundError",
    "GetBucketTagging": "NoSuchTagSet",
    "GetBucketWebsite": "NoSuchWebsiteConfiguration",
    "GetObjectLegalHold": "InvalidRequest",
    "GetObjectLockConfiguration": "ObjectLockConfigurationNotFoundError",
    "GetObjectRetention": "InvalidRequest",
    "GetPublicAccessBlock": "NoSuchPublicAccessBlockConfiguration",
}
# Writes of settings that a key without the manage right must not make, with valid arguments.
RULES = {"Rules": [{"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}]}
POLICY = '{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::model/*"}]}'
MANAGED: dict[str, dict[str, Any]] = {
    "DeleteBucketCors": {},
    "DeleteBucketLifecycle": {},
    "DeleteBucketOwnershipControls": {},
    "DeleteBucketPolicy": {},
    "DeleteBucketTagging": {},
    "DeletePublicAccessBlock": {},
    "PutBucketCors": {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}},
    "PutBucketLifecycle": {"LifecycleConfiguration": RULES},
    "PutBucketLifecycleConfiguration": {"LifecycleConfiguration": RULES},
    "PutBucketNotification": {},
    "PutBucketNotificationConfiguration": {},
    "PutBucketOwnershipControls": {},
    "PutBucketPolicy": {"Policy": POLICY},
    "PutBucketTagging": {},
    "PutBucketVersioning": {"VersioningConfiguration": {"Status": "Enabled"}},
    "PutObjectLockConfiguration": {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}},
    "PutPublicAccessBlock": {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
}
# Writes that need a bucket with object lock.
LOCKING = {
    "PutObjectLegalHold": {"LegalHold": {"Status": "ON"}},
    "PutObjectRetention": {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE}},
}
# The other implemented writes: their arguments, and the parts of the state that they change.
WRITES: dict[str, tuple[dict[str, Any], set[str]]] = {
    "AbortMultipartUpload": ({}, {"uploads", "parts"}),
    "CompleteMultipartUpload": ({"MultipartUpload": PARTS}, {"objects", "tags", "uploads", "parts"}),
    "CopyObject": ({"MetadataDirective": "REPLACE", "TaggingDirective": "REPLACE"}, {"objects", "tags"}),
    "CreateBucket": ({"Bucket": "new"}, {"buckets"}),
    "CreateMultipartUpload": ({}, {"uploads"}),
    "DeleteBucket": ({"Bucket": "empty"}, {"buckets"}),
    "DeleteObject": ({}, {"objects", "tags"}),
    "DeleteObjectTagging": ({}, {"tags"}),
    "DeleteObjects": ({"Delete": {"Objects": [{"Key": "object"}]}}, {"objects", "tags"}),
    "PutBucketAcl": ({"ACL": "private"}, set()),
    "PutObject": ({"Body": b"new bytes"}, {"objects", "tags"}),
    "PutObjectAcl": ({"ACL": "private"}, set()),
    "PutObjectTagging": ({}, {"tags"}),
    "UploadPart": ({"Body": b"second"}, {"parts"}),
    "UploadPartCopy": ({}, {"parts"}),
}


def zeros(length: int) -> str:
    return base64.b64encode(bytes(length)).decode()


# Members that are evaluated: a value that must stop the request, and the error.
STOPPING: dict[str, tuple[Any, str]] = {
    "ACL": ("other", "InvalidArgument"),
    "BucketNamespace": ("account-regional", "NotImplemented"),
    "ChecksumCRC32": (zeros(4), "BadDigest"),
    "ChecksumCRC32C": (zeros(4), "BadDigest"),
    "ChecksumCRC64NVME": (zeros(8), "BadDigest"),
    "ChecksumSHA1": (zeros(20), "BadDigest"),
    "ChecksumSHA256": (zeros(32), "BadDigest"),
    "ChecksumType": ("OTHER", "InvalidArgument"),
    "ContentMD5": (zeros(16), "BadDigest"),
    "CopySourceIfMatch": ('"0"', "PreconditionFailed"),
    "CopySourceIfModifiedSince": (FUTURE, "PreconditionFailed"),
    "CopySourceIfNoneMatch": ("*", "PreconditionFailed"),
    "CopySourceIfUnmodifiedSince": (PAST, "PreconditionFailed"),
    "CopySourceRange": ("bytes=0-999", "InvalidRange"),
    "ExpectedBucketOwner": ("123456789012", "AccessDenied"),
    "ExpectedSourceBucketOwner": ("123456789012", "AccessDenied"),
    "IfMatch": ('"0"', "PreconditionFailed"),
    "IfMatchInitiatedTime": (PAST, "PreconditionFailed"),
    "IfMatchLastModifiedTime": (PAST, "PreconditionFailed"),
    "IfMatchSize": (999, "PreconditionFailed"),
    "IfNoneMatch": ("*", "PreconditionFailed"),
    "MetadataDirective": ("OTHER", "InvalidArgument"),
    "MpuObjectSize": (999, "InvalidRequest"),
    "ObjectLockEnabledForBucket": (True, "AccessDenied"),
    "ObjectLockLegalHoldStatus": ("ON", "InvalidRequest"),
    "ObjectLockMode": ("COMPLIANCE", "InvalidArgument"),
    "ObjectLockRetainUntilDate": (FUTURE, "InvalidArgument"),
    "ObjectOwnership": ("OTHER", "InvalidArgument"),
    "TaggingDirective": ("OTHER", "InvalidArgument"),
    "VersionId": ("7", "InvalidArgument"),
} | {
    f"Grant{right}": ("id=999999", "InvalidArgument")
    for right in ["FullControl", "Read", "ReadACP", "Write", "WriteACP"]
}
# Members that are stored, and the header with which the object is then served.
STORED = {
    "CacheControl": ("cache-control", "x"),
    "ContentDisposition": ("content-disposition", "x"),
    "ContentEncoding": ("content-encoding", "x"),
    "ContentLanguage": ("content-language", "x"),
    "ContentType": ("content-type", "x"),
    "Expires": ("expires", "Mon, 01 Jan 2001 00:00:00 GMT"),
    "Metadata": ("x-amz-meta-x", "x"),
    "Tagging": ("x-amz-tagging-count", "1"),
    "WebsiteRedirectLocation": ("x-amz-website-redirect-location", "x"),
}
# Members that concern billing, object locks, MFA or annotations, none of which exist here.
WITHOUT_EFFECT = {"AnnotationDirective", "BypassGovernanceRetention", "MFA", "RequestPayer"}


def sample(shape: Any) -> Any:
    """A valid value. Of an enumeration it is the last, which is the newest."""
    if shape.type_name == "structure":
        return {name: sample(shape.members[name]) for name in shape.required_members}
    if shape.type_name == "list":
        return [sample(shape.member)]
    if shape.type_name == "string":
        return (shape.enum or ["x"])[-1]
    return {"blob": b"x", "boolean": True, "map": {"x": "x"}, "timestamp": PAST}.get(shape.type_name, 1)


class Store:
    """An empty bucket, and one with a tagged object and an unfinished upload to its key."""

    def __init__(self) -> None:
        must("PUT", "/model")
        must("PUT", "/model/source", body=b"source")
        self.upload = ""
        self.reset({"buckets", "objects", "uploads"})

    def reset(self, changed: set[str]) -> None:
        if "buckets" in changed:
            call("DELETE", "/new")
            must("PUT", "/empty")
        if changed & {"objects", "tags"}:
            must("PUT", "/model/object", {"x-amz-tagging": "old=tag"}, b"old bytes")
        if changed & {"uploads", "parts"}:
            for upload in must("GET", "/model?uploads").elements("UploadId"):
                must("DELETE", f"/model/object?uploadId={upload}")
            begun = must("POST", "/model/object?uploads", {"x-amz-checksum-algorithm": "CRC32"})
            self.upload = begun.elements("UploadId")[0]
            must("PUT", f"/model/object?partNumber=1&uploadId={self.upload}", body=b"first")
        if changed:
            self.before = self.state()

    def state(self) -> dict[str, list[str]]:
        objects = must("GET", "/model")
        return {
            "buckets": must("GET", "/").elements("Name"),
            "objects": objects.elements("Key") + objects.elements("ETag"),
            "tags": call("GET", "/model/object?tagging").elements("Tag"),
            "uploads": must("GET", "/model?uploads").elements("UploadId"),
            "parts": call("GET", f"/model/object?uploadId={self.upload}").elements("ETag"),
        }

    def changed(self) -> set[str]:
        return {name for name, now in self.state().items() if now != self.before[name]}

    def send(self, operation: Any, more: dict[str, Any]) -> Response:
        arguments = sample(operation.input_shape)
        known = {"Bucket": "model", "Key": "object", "UploadId": self.upload, "CopySource": "model/source"}
        arguments |= {name: value for name, value in known.items() if name in arguments}
        request = SERIALIZER.serialize_to_request(arguments | more, operation)
        target = request["url_path"]
        if request["query_string"]:
            target += ("&" if "?" in target else "?") + urlencode(request["query_string"], doseq=True)
        headers = {name: str(value) for name, value in request["headers"].items()}
        return call(request["method"], target, headers, request["body"])


store = Store()
failures: list[str] = []


def expect(operation: Any, arguments: dict[str, Any], code: str | None, changes: set[str], member: str = "") -> None:
    """Sends a request that must fail with `code`, or succeed if that is None, and make exactly these changes."""
    response = store.send(operation, arguments)
    changed = store.changed()
    if (None if response.status < 300 else response.code) != code or changed != changes:
        failures.append(f"{operation.name} {member}: expected {code} {changes}, changed {changed}, got {response}")
    elif code is None and member in STORED:
        for upload in response.elements("UploadId"):
            finish_upload("/model/object", upload)
            changed.add("objects")
        name, value = STORED[member]
        if must("HEAD", "/model/object").headers.get(name) != value:
            failures.append(f"{operation.name} {member}: not stored")
    store.reset(changed)


def try_members(operation: Any) -> None:
    arguments, changes = WRITES[operation.name]
    shape = operation.input_shape
    for name, member in shape.members.items():
        is_in_head = member.serialization.get("location") in ("header", "headers", "querystring")
        if not is_in_head or name in shape.required_members or name == "ContentLength":
            continue
        value, code = STOPPING.get(name, (sample(member), "NotImplemented"))
        # Grants cannot be combined with a canned ACL.
        if name.startswith("Grant") and "ACL" in arguments:
            code = "InvalidRequest"
        if name in STORED or name in WITHOUT_EFFECT:
            expect(operation, arguments | {name: value}, None, changes, name)
        else:
            expect(operation, arguments | {name: value}, code, set(), name)


assert set(MODEL.operation_names) >= {*READS, *UNSET, *MANAGED, *LOCKING, *WRITES}
assert set(MODEL.operation_names) >= {"PutObjectAnnotation", "RenameObject"}
for operation in map(MODEL.operation_model, MODEL.operation_names):
    if operation.name in READS:
        response = store.send(operation, {})
        if response.status != 200 or READS[operation.name] not in response.body:
            failures.append(f"{operation.name}: {response}")
    elif operation.name in WRITES:
        expect(operation, WRITES[operation.name][0], None, WRITES[operation.name][1])
        try_members(operation)
    elif operation.name in UNSET:
        expect(operation, {}, UNSET[operation.name], set())
    elif operation.name in MANAGED:
        expect(operation, MANAGED[operation.name], "AccessDenied", set())
    elif operation.name in LOCKING:
        expect(operation, LOCKING[operation.name], "InvalidRequest", set())
    # On the wire this one is ListBuckets: only the endpoint differs.
    elif operation.name != "ListDirectoryBuckets":
        # A request that is mistaken for DeleteBucket does harm only in an empty bucket.
        is_about_bucket = "Bucket" in operation.input_shape.members and "Key" not in operation.input_shape.members
        expect(operation, {"Bucket": "empty"} if is_about_bucket else {}, "NotImplemented", set())
assert not failures, "\n".join(failures)
