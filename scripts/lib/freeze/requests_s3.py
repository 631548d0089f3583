"""The S3 requests of the compatibility gate: each operation of botocore's model, with each header and parameter."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from functools import cache
from typing import Any
from urllib.parse import quote, urlencode

import botocore.serialize  # type: ignore[import-not-found]
import botocore.session  # type: ignore[import-not-found]
from requests_client import (
    CONTENT,
    CRCS,
    FUTURE,
    HTTP_VARIANTS,
    PAST,
    Authentication,
    Request,
    Session,
    digest,
    element,
    failure,
)

MODEL = botocore.session.get_session().get_service_model("s3")
MODEL_OPERATIONS = [MODEL.operation_model(name) for name in MODEL.operation_names]
SERIALIZER = botocore.serialize.create_serializer("rest-xml", include_validation=False)
ETAG = f'"{digest("md5_hex", CONTENT)}"'
CHECKSUMS = [*CRCS, "md5", "sha1", "sha256", "sha512"]
TOMORROW = (datetime.now(UTC) + timedelta(days=1)).strftime("%Y-%m-%dT%H:%M:%SZ")

# Valid values of headers and parameters for which the model's type is not enough, by the end of their name.
VALUES = {
    "-bucket-owner": "{owner}",
    "-if-match": ETAG,
    "-if-none-match": '"other"',
    "-if-unmodified-since": FUTURE,
    "-customer-algorithm": "AES256",
    "-initiated-time": "{initiated}",
    "-last-modified-time": "{modified}",
    "-retain-until-date": "{tomorrow}",
    "-version-id": "null",
    "bucket-region": "us-east-1",
    "content-encoding": "gzip",
    "delimiter": "/",
    "etag": ETAG,
    "response-content-type": "text/plain",
    "version-id-marker": "null",
    "versionId": "null",
    "x-amz-copy-source": "{bucket}/source",
    "x-amz-copy-source-range": "bytes=0-4",
    "x-amz-expiration": f'expiry-date="{FUTURE}", rule-id="x"',
    "x-amz-if-match-size": str(len(CONTENT)),
    "x-amz-mp-object-size": str(len(CONTENT)),
    "x-amz-tagging": "a=b",
    "x-amz-website-redirect-location": "/x",
    "x-amz-write-offset-bytes": str(len(CONTENT)),
    **{f"x-amz-checksum-{name}": f"{{{name}}}" for name in CHECKSUMS},
    **{f"-grant-{right}": 'id="{owner}"' for right in ["full-control", "read", "read-acp", "write", "write-acp"]},
}
# Headers that clients send although the model lacks them, and headers that are valid only together.
EXTRA_VARIANTS = [
    "?x-id={operation}",
    "amz-sdk-request: attempt=1 & x-amzn-trace-id: Root=1",
    "x-amz-api-version: 2006-03-01",
    "x-amz-checksum-algorithm: CRC32 & x-amz-checksum-type: FULL_OBJECT",
    "x-amz-checksum-crc32: {crc32} & x-amz-sdk-checksum-algorithm: CRC32",
    "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    "x-amz-decoded-content-length: {length}",
    "x-amz-id-2: x",
    "x-amz-meta-snowball-auto-extract: true",
    "x-amz-metadata-directive: REPLACE",
    "x-amz-object-lock-mode: GOVERNANCE & x-amz-object-lock-retain-until-date: {tomorrow}",
    "x-amz-request-id: x",
    "x-amz-security-token: x",
    "x-amz-storage-class:",
    "x-amz-tagging-directive: REPLACE",
    "x-amz-te: append-md5",
    "x-amz-user-agent: x",
    "x-minio-extract: true",
    "x-minio-force-create: true",
    "x-minio-force-delete: true",
    "x-minio-source-mtime: 2001-01-01T00:00:00Z",
]

LIFECYCLE = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 1}}]}
STATEMENT = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::{bucket}/*"}
# Bucket settings, which take a key with the manage right, and their arguments.
SETTINGS: dict[str, dict[str, Any]] = {
    "PutBucketCors": {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}},
    "PutBucketLifecycleConfiguration": {"LifecycleConfiguration": LIFECYCLE},
    "PutBucketNotificationConfiguration": {},
    "PutBucketOwnershipControls": {},
    "PutBucketPolicy": {"Policy": json.dumps({"Statement": [STATEMENT]})},
    "PutBucketTagging": {},
    "PutBucketVersioning": {"VersioningConfiguration": {"Status": "Enabled"}},
    "PutObjectLockConfiguration": {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}},
    "PutPublicAccessBlock": {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
}
# Arguments that an operation needs besides samples of its required members.
ARGUMENTS: dict[str, dict[str, Any]] = SETTINGS | {
    "CompleteMultipartUpload": {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": ETAG}]}},
    "DeleteObjects": {"Delete": {"Objects": [{"Key": "object"}]}},
    "PutBucketAcl": {"ACL": "private"},
    "PutObject": {"Body": CONTENT},
    "PutObjectAcl": {"ACL": "private"},
    "PutObjectLegalHold": {"LegalHold": {"Status": "ON"}},
    "PutObjectRetention": {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": TOMORROW}},
    "UploadPart": {"Body": CONTENT},
}
CREATES_OBJECT = {"CompleteMultipartUpload", "CopyObject", "CreateMultipartUpload", "PutObject"}


def sample(shape: Any) -> Any:
    """Return a minimal value of a shape."""
    if shape.type_name == "structure":
        return {name: sample(shape.members[name]) for name in shape.required_members}
    if shape.type_name == "list":
        return [sample(shape.member)]
    if shape.type_name == "string":
        return (shape.enum or ["x"])[0]
    return {"blob": b"x", "boolean": True, "map": {"x": "x"}, "timestamp": PAST}.get(shape.type_name, 1)


def member_variants(shape: Any) -> Iterator[list[str]]:
    """For each header and parameter of a request or response, yield one variant per value."""
    covered = {variant.partition(":")[0] for variant in HTTP_VARIANTS} | {"content-length"}
    for member in shape.members.values() if shape else []:
        location, name = member.serialization.get("location"), member.serialization.get("name", "")
        name = {"header": name.lower(), "headers": f"{name}x", "querystring": name}.get(location)
        # The prefix belongs to S3 Object Lambda, which has another endpoint and repeats every header.
        if not name or name in covered or name.startswith("x-amz-fwd-"):
            continue
        item = member.member if member.type_name == "list" else member
        by_type = {"boolean": ["true", "false"], "integer": ["1"], "long": ["1"], "timestamp": [PAST]}
        values = [value for suffix, value in VALUES.items() if name.endswith(suffix)]
        values = values or getattr(item, "enum", None) or by_type.get(item.type_name, ["x"])
        if location == "querystring":
            yield [f"?{name}={quote(value, safe='')}" for value in [*values, ""]]
        else:
            yield [f"{name}: {value}" for value in [*values, ""]]


@cache
def common_variants() -> set[str]:
    """Return one value of every header and parameter. Response headers count, because some clients send them back."""
    shapes = [shape for model in MODEL_OPERATIONS for shape in (model.input_shape, model.output_shape)]
    return {*HTTP_VARIANTS, *EXTRA_VARIANTS, *(each[0] for shape in shapes for each in member_variants(shape))}


def minimal_request(name: str, bucket: str, key: str = "object", upload: str = "x") -> Request:
    """Return the request that botocore sends for an operation, signed by a key with the manage right."""
    model = MODEL.operation_model(name)
    known = {"Bucket": bucket, "Key": key, "UploadId": upload, "CopySource": f"{bucket}/source"}
    arguments = {member: known.get(member, value) for member, value in sample(model.input_shape).items()}
    parts = SERIALIZER.serialize_to_request(arguments | ARGUMENTS.get(name, {}), model)
    headers = {header.lower(): str(value) for header, value in parts["headers"].items()}
    body = parts["body"].replace(b"{bucket}", bucket.encode())
    request = Request(parts["method"], parts["url_path"], headers, body, "manage")
    return request.with_query(urlencode(parts["query_string"]))


class S3Operation:
    """An operation of the model with one kind of authentication."""

    def __init__(self, action: str, authentication: Authentication) -> None:
        """`action` is the operation's name in the model."""
        self.action, self.authentication = action, authentication
        self.name = action if authentication == "signed" else f"{action}/{authentication}"
        self.model = MODEL.operation_model(action)
        self.buckets: set[str] = set()
        self.attempts = 0
        self.upload = ""

    def variants(self) -> list[str]:
        """Return the common variants, and every value of the operation's own headers and parameters."""
        variants = common_variants().union(*member_variants(self.model.input_shape))
        request = minimal_request(self.action, "bucket")
        query = request.target.partition("?")[2]
        if request.method in ("GET", "HEAD") and not query:
            # Added to other requests, a sub-resource would make them ambiguous or select another operation.
            uris = [model.http["requestUri"] for model in MODEL_OPERATIONS]
            variants |= {uri[uri.index("?") :] for uri in uris if "?" in uri}
        if self.authentication in ("presigned", "anonymous"):
            # SDKs move these headers into the query of a URL.
            moved = {variant for variant in variants if variant.startswith("x-amz-")}
            pairs = [variant.split(": ") for variant in moved if variant.count(": ") == 1 and "{" not in variant]
            variants = variants - moved | {f"?{name}={quote(value, safe='')}" for name, value in pairs}
        repeated = tuple(f"?{pair.partition('=')[0]}=" for pair in query.split("&"))
        return sorted(variant.strip() for variant in variants if not variant.startswith(repeated))

    def attempt(self, session: Session, variant: str) -> str | None:
        """Create what the request needs, send it, and return its error."""
        self.attempts += 1
        bucket, key = self.prepare_bucket(session, variant), "object"
        values = {"bucket": bucket, "etag": ETAG, "operation": self.action, "tomorrow": TOMORROW}
        values |= {"initiated": PAST, "modified": PAST}
        if "{owner}" in variant:
            values["owner"] = element(session.call(Request("GET", "/?max-buckets=1")), "ID")
        if variant == "if-none-match: *" and self.action in CREATES_OBJECT:
            key = "absent"
        elif "if-" in variant and "Key" in self.model.input_shape.members:
            # An earlier attempt may have replaced or deleted the object, which matters only to a condition.
            path = f"/{bucket}/{key}"
            if session.send(Request("HEAD", path)).headers.get("etag") != ETAG:
                session.call(Request("PUT", path, body=CONTENT))
            values["modified"] = session.call(Request("HEAD", path)).headers["last-modified"]
        if "UploadId" in self.model.input_shape.required_members:
            values |= self.prepare_upload(session, bucket, key, variant)

        request = replace(minimal_request(self.action, bucket, key, self.upload), authentication=self.authentication)
        if variant.startswith("x-amz-grant-"):
            request.headers.pop("x-amz-acl", None)
        request = request.with_variant(variant, values)
        response = session.send(request)
        error = failure(request, response)
        if key != "object" or (not error and self.action in ("AbortMultipartUpload", "CompleteMultipartUpload")):
            self.upload = ""
        if not error and self.action == "DeleteBucket":
            self.buckets.clear()
        return error

    def prepare_bucket(self, session: Session, variant: str) -> str:
        """Return the bucket to use. The first call creates it, with the setting that the operation reads."""
        needs_lock = self.action.endswith(("LegalHold", "LockConfiguration", "Retention"))
        needs_lock |= "x-amz-object-lock-" in variant and self.action in CREATES_OBJECT - {"CompleteMultipartUpload"}
        bucket = self.name.lower().replace("/", "-") + ("-lock" if needs_lock else "")
        if self.action == "CreateBucket":
            return f"{bucket}-{self.attempts}"
        if bucket in self.buckets:
            return bucket
        self.buckets.add(bucket)
        # A release without a feature refuses to set it up. The request under test then shows what it does instead.
        create = minimal_request("CreateBucket", bucket)
        with_lock = replace(create, headers={"x-amz-bucket-object-lock-enabled": "true"})
        if not needs_lock or session.send(with_lock).status != 200:
            session.call(create)
        if self.action != "DeleteBucket":
            for key in ("object", "source"):
                session.call(Request("PUT", f"/{bucket}/{key}", body=CONTENT))
        setter = "PutBucketPolicy" if self.authentication == "anonymous" else "Put" + self.action.removeprefix("Get")
        if setter in ARGUMENTS:
            session.send(minimal_request(setter, bucket))
        return bucket

    def prepare_upload(self, session: Session, bucket: str, key: str, variant: str) -> dict[str, str]:
        """Make sure that there is an unfinished upload, and return the placeholders that describe it."""
        if not self.upload or key != "object":
            self.upload = element(session.call(minimal_request("CreateMultipartUpload", bucket, key)), "UploadId")
            if self.action != "AbortMultipartUpload":
                session.call(minimal_request("UploadPart", bucket, key, self.upload))
        if "{initiated}" in variant:
            initiated = element(session.call(minimal_request("ListMultipartUploads", bucket)), "Initiated")
            # Release 33ec411 lists uploads without this date.
            return {"initiated": format_datetime(datetime.fromisoformat(initiated), usegmt=True)} if initiated else {}
        if self.action == "CompleteMultipartUpload" and variant.startswith("x-amz-checksum-"):
            # These headers describe the object and not the request's body.
            return {name: digest(name, CONTENT) for name in CHECKSUMS}
        return {}


def s3_operations() -> list[S3Operation]:
    """Return every operation with an ordinary key, and some with other kinds of authentication."""
    # On the wire, the deprecated operations are their successors, and ListDirectoryBuckets is ListBuckets.
    names = [model.name for model in MODEL_OPERATIONS if not model.deprecated and model.name != "ListDirectoryBuckets"]
    removals = {name.replace("Put", "Delete").removesuffix("Configuration") for name in SETTINGS}
    operations = [S3Operation(name, "signed") for name in names]
    operations += [S3Operation(name, "manage") for name in names if name in {*SETTINGS, *removals, "CreateBucket"}]
    operations += [S3Operation(name, "presigned") for name in ("GetObject", "PutObject")]
    operations.append(S3Operation("GetObject", "anonymous"))
    # ListBuckets is fastest before the other operations have created their buckets.
    return sorted(operations, key=lambda operation: operation.name != "ListBuckets")
