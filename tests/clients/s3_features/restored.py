"""The steps of tests/cluster/bucket_backup.rs, which runs one on the old cluster and the others on restored ones."""

from datetime import UTC, datetime

from common import ADMIN_TOKEN, api, client, equal, keys, must, read, refused, run

made = must(api(ADMIN_TOKEN, "POST", "/keys", {"name": "test", "permission": "write", "manage": True}))
s3 = client((made["access_key"], made["secret_key"]))
UNTIL = datetime(2099, 1, 1, tzinfo=UTC)
TAGS = [{"Key": "team", "Value": "legal"}]


def test_before():
    s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    s3.put_bucket_tagging(Bucket="vault", Tagging={"TagSet": TAGS})
    for key in ["deep/deleted", "replaced"]:
        s3.put_object(
            Bucket="vault", Key=key, Body=b"locked", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=UNTIL
        )
    s3.delete_object(Bucket="vault", Key="deep/deleted")
    s3.put_object(Bucket="vault", Key="replaced", Body=b"x" * 50_000)
    s3.create_bucket(Bucket="site", ACL="public-read")
    s3.put_object(Bucket="site", Key="index.html", Body=b"hello", ACL="public-read")


def check_restored(live):
    equal(read(client(), "site", "index.html"), b"hello")
    equal(s3.get_bucket_tagging(Bucket="vault")["TagSet"], TAGS)
    equal(keys(s3, "vault"), live)
    locked = [version for version in s3.list_object_versions(Bucket="vault")["Versions"] if not version["IsLatest"]]
    equal([version["Key"] for version in locked], ["deep/deleted", "replaced"])
    for version in locked:
        named = {"Bucket": "vault", "Key": version["Key"], "VersionId": version["VersionId"]}
        refused("AccessDenied", s3.delete_object, BypassGovernanceRetention=True, **named)
        found = s3.get_object(**named)
        equal((found["Body"].read(), found["ObjectLockRetainUntilDate"]), (b"locked", UNTIL))
    assert api(ADMIN_TOKEN, "POST", "/delete", {"path": "/vault", "recursive": True, "permanently": True})[0] >= 400


def test_intact():
    check_restored(["replaced"])


def test_after_skipping_the_largest_file():
    check_restored([])


run(globals())
