"""Object lock on folder objects, and `s3.max_retention_days`, which must be 30."""

from datetime import UTC, datetime, timedelta
from typing import Any

from common import User, equal, keys, must, refused, run

user = User()
s3 = user.s3


def after(days: int) -> datetime:
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)


def test_folder_objects() -> None:
    at = {"Bucket": user.bucket(ObjectLockEnabledForBucket=True), "Key": "folder/"}
    s3.put_object(**at, ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=after(1))
    equal(s3.head_object(**at)["ObjectLockMode"], "GOVERNANCE")
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": after(2)}
    s3.put_object_retention(**at, Retention=retention)
    s3.put_object_legal_hold(**at, LegalHold={"Status": "ON"})
    s3.put_object(**at, ObjectLockLegalHoldStatus="OFF")
    equal(s3.get_object_retention(**at)["Retention"], retention)
    refused("AccessDenied", s3.delete_object, **at, VersionId="null", BypassGovernanceRetention=True)
    s3.put_object_legal_hold(**at, LegalHold={"Status": "OFF"})
    refused("AccessDenied", s3.delete_object, **at, VersionId="null")
    # An error would end `mc rm -r` before the remaining batches.
    equal(s3.delete_objects(Bucket=at["Bucket"], Delete={"Objects": [{"Key": "folder/"}]}).get("Errors"), None)
    equal(s3.get_object_retention(**at)["Retention"], retention)
    s3.delete_object(**at, VersionId="null", BypassGovernanceRetention=True)
    equal(keys(s3, at["Bucket"]), [])


def test_maximum_of_a_date() -> None:
    at = {"Bucket": user.bucket(ObjectLockEnabledForBucket=True), "Key": "k"}
    s3.put_object(**at, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=after(30))
    lock = {**at, "ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": after(31)}
    refused("InvalidArgument", s3.put_object, **lock)
    refused("InvalidArgument", s3.put_object, **lock | {"Key": "folder/"})
    refused("InvalidArgument", s3.create_multipart_upload, **lock)
    refused("InvalidArgument", s3.copy_object, **lock | {"Key": "copy"}, CopySource=at)
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": after(31)}
    refused("InvalidArgument", s3.put_object_retention, **at, Retention=retention)


def test_maximum_of_a_default() -> None:
    bucket = user.bucket(ObjectLockEnabledForBucket=True)

    def configure(**period: int) -> Any:
        value = {"Mode": "COMPLIANCE", **period}
        return user.api("POST", "/buckets/settings", {"path": f"/{bucket}", "setting": "object_lock", "value": value})

    must(configure(Days=30))
    for status, problem in [configure(Days=31), configure(Years=1)]:
        assert status == 400 and "s3.max_retention_days" in problem["detail"], problem
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 31}}}
    refused("InvalidBucketState", s3.put_object_lock_configuration, Bucket=bucket, ObjectLockConfiguration=default)


run(globals())
