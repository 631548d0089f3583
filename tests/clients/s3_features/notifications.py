"""Notifications. tests/cluster/webhooks.rs configures the webhooks `app`, `minio` and `private` at WEBHOOK_URL."""

import json
import os
import time
from typing import Any

from common import User, client, equal, http, must, refused, run

ARN = "arn:minio:sqs::app:webhook"
EVENTS = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"]
user = User()
s3 = user.s3


def queue(**fields: Any) -> dict[str, Any]:
    return {"QueueConfigurations": [{"Id": "rule", "QueueArn": ARN, "Events": EVENTS, **fields}]}


def key_filter(*rules: tuple[str, str]) -> dict[str, Any]:
    return {"Key": {"FilterRules": [{"Name": name, "Value": value} for name, value in rules]}}


def configure(bucket: str, configuration: dict[str, Any]) -> str:
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=configuration)
    return bucket


def received(bucket: str, *expected: str, hook: str = "app") -> list[dict[str, Any]]:
    """Waits for exactly these events, each given as "NAME KEY", and returns their records."""
    deadline = time.monotonic() + 60
    while True:
        records = json.loads(http("GET", os.environ["WEBHOOK_URL"] + "/" + hook)[2])
        records = [record for record in records if record["s3"]["bucket"]["name"] == bucket]
        if len(records) >= len(expected) or time.monotonic() > deadline:
            equal([f"{record['eventName']} {record['s3']['object']['key']}" for record in records], list(expected))
            return records
        time.sleep(0.05)


def test_round_trip_of_all_forms() -> None:
    bucket = user.bucket()
    full = queue(Filter=key_filter(("prefix", "a/"), ("suffix", ".jpg"))) | {
        "TopicConfigurations": [{"Id": "t", "TopicArn": "arn:aws:sns:us-east-1:1:app", "Events": EVENTS}],
        "LambdaFunctionConfigurations": [
            {"Id": "f", "LambdaFunctionArn": "arn:aws:lambda:us-east-1:1:function:app", "Events": EVENTS}
        ],
    }
    for configuration in [full, {}]:
        stored = s3.get_bucket_notification_configuration(Bucket=configure(bucket, configuration))
        del stored["ResponseMetadata"]
        equal(stored, configuration)


def test_refusals() -> None:
    bucket = user.bucket()
    for configuration in [
        queue(QueueArn="arn:minio:sqs::unknown:webhook"),
        queue(QueueArn="arn:minio:sqs::private:webhook"),
        queue(QueueArn="arn:minio:sqs::app:kafka"),
        queue(QueueArn="arn:aws:sns:us-east-1:1:app"),
        queue(QueueArn=os.environ["WEBHOOK_URL"]),
        queue(Events=[*EVENTS, "s3:ObjectAccessed:*"]),
        queue(Events=["s3:ObjectCreated:Post"]),
        queue(Filter=key_filter(("infix", "a"))),
        queue(Filter=key_filter(("prefix", "a"), ("Prefix", "b"))),
        queue(Filter=key_filter(("prefix", "a" * 20_000))),
        {"QueueConfigurations": queue()["QueueConfigurations"] * 2},
    ]:
        refused("InvalidArgument", configure, bucket=bucket, configuration=configuration)
    refused("NotImplemented", configure, bucket=bucket, configuration={"EventBridgeConfiguration": {}})
    refused("NoSuchBucket", configure, bucket="missing", configuration=queue())
    for other in [client(), client(user.make_key())]:
        put = other.put_bucket_notification_configuration
        refused("AccessDenied", put, Bucket=bucket, NotificationConfiguration=queue())
    equal(list(s3.get_bucket_notification_configuration(Bucket=bucket)), ["ResponseMetadata"])


def test_event_names_and_fields() -> None:
    bucket = configure(user.bucket(), queue())
    tags = [s3.put_object(Bucket=bucket, Key="a//b c+ü", Body=b"abc")["ETag"]]
    s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "a//b c+ü"})
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = s3.upload_part(**upload, PartNumber=1, Body=b"abc")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part}]})
    must(user.api("PUT", f"/write?path=/{bucket}/rest", b"abc"))
    tags += [s3.head_object(Bucket=bucket, Key=key)["ETag"] for key in ["copy", "parts", "rest"]]
    s3.put_object_tagging(Bucket=bucket, Key="rest", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
    must(user.api("POST", "/move", {"from": f"/{bucket}/rest", "to": f"/{bucket}/moved"}))
    s3.delete_object(Bucket=bucket, Key="a//b c+ü")
    records = received(
        bucket,
        "ObjectCreated:Put a//b+c%2B%C3%BC",
        "ObjectCreated:Copy copy",
        "ObjectCreated:CompleteMultipartUpload parts",
        "ObjectCreated:Put rest",
        "ObjectRemoved:Delete rest",
        "ObjectCreated:Copy moved",
        "ObjectRemoved:Delete a//b+c%2B%C3%BC",
    )
    objects = [record["s3"]["object"] for record in records]
    equal([(item["eTag"], item["size"]) for item in objects[:4]], [(tag.strip('"'), 3) for tag in tags])
    equal(sorted(objects[-1]), ["key", "sequencer"])
    assert objects[0]["sequencer"] < objects[-1]["sequencer"]
    first = records[0]
    equal((list(first["envelope"]), sorted(objects[0])), (["Records"], ["eTag", "key", "sequencer", "size"]))
    equal((first["eventVersion"], first["eventSource"], first["authorization"]), ("2.1", "aws:s3", "Bearer sesame"))
    equal((first["userIdentity"]["principalId"], first["s3"]["configurationId"]), (user.name, "rule"))


def test_filters() -> None:
    bucket, other = user.bucket(), user.bucket()
    s3.put_object(Bucket=bucket, Key="in/before.jpg")
    configure(bucket, queue(Events=["s3:ObjectCreated:Put"], Filter=key_filter(("Prefix", "in/"), ("Suffix", ".jpg"))))
    s3.put_object(Bucket=other, Key="in/other.jpg")
    s3.delete_object(Bucket=bucket, Key="in/before.jpg")
    for key in ["out/a.jpg", "in/a.png", "in/a.jpg"]:
        s3.put_object(Bucket=bucket, Key=key)
    received(bucket, "ObjectCreated:Put in/a.jpg")
    received(other)


def test_versions() -> None:
    bucket = configure(user.bucket(), queue())
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    ids = [call(Bucket=bucket, Key="k")["VersionId"] for call in [s3.put_object, s3.delete_object]]
    for version in reversed(ids):
        s3.delete_object(Bucket=bucket, Key="k", VersionId=version)
    s3.delete_bucket(Bucket=bucket)
    deleted = "ObjectRemoved:Delete k"
    records = received(bucket, "ObjectCreated:Put k", "ObjectRemoved:DeleteMarkerCreated k", deleted, deleted)
    equal([record["s3"]["object"].get("versionId") for record in records], [*ids, *reversed(ids)])


def test_old_versions_and_further_markers() -> None:
    at = {"Bucket": user.bucket(), "Key": "k"}
    s3.put_object(**at)
    s3.put_bucket_versioning(Bucket=at["Bucket"], VersioningConfiguration={"Status": "Enabled"})
    newest = s3.put_object(**at)["VersionId"]
    bucket = configure(at["Bucket"], queue())
    s3.delete_object(**at, VersionId=newest)
    markers = [s3.delete_object(Bucket=bucket, Key=key)["VersionId"] for key in ["k", "k", "absent"]]
    s3.delete_object(**at, VersionId="null")
    s3.delete_object(Bucket=bucket, Key="absent", VersionId=markers[2])
    marked, deleted = "ObjectRemoved:DeleteMarkerCreated ", "ObjectRemoved:Delete "
    records = received(bucket, deleted + "k", *[marked + "k"] * 2, marked + "absent", deleted + "k", deleted + "absent")
    equal([record["s3"]["object"].get("versionId") for record in records], [newest, *markers, "null", markers[2]])


def test_encoded_filter_with_a_wildcard() -> None:
    bucket = configure(user.bucket(), queue(Filter=key_filter(("prefix", "u/*/year%3D2026+"))))
    for key in ["u/ann/year=2025 a", "u/ann/year=2026 a"]:
        s3.put_object(Bucket=bucket, Key=key)
    received(bucket, "ObjectCreated:Put u/ann/year%3D2026+a")


def test_copy_that_computes_a_checksum() -> None:
    bucket = configure(user.bucket(), queue())
    s3.put_object(Bucket=bucket, Key="a", Body=b"abc")
    s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", ChecksumAlgorithm="SHA1")
    s3.put_object(Bucket=bucket, Key="b")
    received(bucket, "ObjectCreated:Put a", "ObjectCreated:Copy b", "ObjectCreated:Put b")


def test_minio_format() -> None:
    bucket = configure(user.bucket(), queue(QueueArn="arn:minio:sqs::minio:webhook", Events=EVENTS[:2]))
    s3.put_object(Bucket=bucket, Key="a/b c", ContentType="a/b", CacheControl="no-cache", Metadata={"my-lens": "x"})
    rule = {"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    put, expired = received(bucket, "s3:ObjectCreated:Put a%2Fb+c", "s3:ObjectRemoved:Delete a%2Fb+c", hook="minio")
    equal(put["envelope"], {"EventName": "s3:ObjectCreated:Put", "Key": f"{bucket}/a/b c", "Records": [None]})
    equal((put["eventSource"], put["s3"]["object"]["contentType"]), ("minio:s3", "a/b"))
    metadata = {"content-type": "a/b", "cache-control": "no-cache", "X-Amz-Meta-My-Lens": "x"}
    equal(put["s3"]["object"]["userMetadata"], metadata)
    equal(sorted(expired["s3"]["object"]), ["key", "sequencer"])


def test_expiry_of_versions() -> None:
    bucket = user.bucket()
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(Bucket=bucket, Key="k")["VersionId"]
    rule = {"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}
    rules = {"Rules": [rule | {"NoncurrentVersionExpiration": {"NoncurrentDays": 1}}]}
    s3.put_bucket_lifecycle_configuration(Bucket=configure(bucket, queue()), LifecycleConfiguration=rules)
    records = received(bucket, "LifecycleExpiration:DeleteMarkerCreated k", *["LifecycleExpiration:Delete k"] * 2)
    marker, *removed = [record["s3"]["object"]["versionId"] for record in records]
    equal(removed, [version, marker])


def test_lifecycle() -> None:
    bucket = configure(user.bucket(), queue())
    s3.put_object(Bucket=bucket, Key="k")
    rule = {"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    received(bucket, "ObjectCreated:Put k", "LifecycleExpiration:Delete k")


run(globals())
