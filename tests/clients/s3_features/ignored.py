"""Headers and parameters without a meaning for their operation are ignored. Those with a meaning are not."""

import re

from common import ENDPOINT, User, equal, http, outcome, read, run

ann = User("ann")
s3 = ann.s3
ABSENT = {"If-None-Match": "*"}


class Upload:
    """A multipart upload with one part. `headers` go with both requests."""

    def __init__(self, path: str, headers: dict[str, str]) -> None:
        begun = ann.signed("POST", f"{path}?uploads", b"", headers)
        equal(outcome(begun), "200")
        self.target = f"{path}?uploadId={re.findall('<UploadId>(.*?)<', begun[2].decode())[0]}"
        part = ann.signed("PUT", f"{self.target}&partNumber=1", b"part", headers)
        equal(outcome(part), "200")
        self.etag = part[1]["ETag"]

    def complete(self, headers: dict[str, str] | None = None) -> str:
        part = f"<Part><PartNumber>1</PartNumber><ETag>{self.etag}</ETag></Part>"
        body = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
        return str(outcome(ann.signed("POST", self.target, body, headers)))


def test_an_upload_may_repeat_the_headers_of_a_copy() -> None:
    bucket = ann.bucket()
    headers = {"x-amz-metadata-directive": "REPLACE", "x-amz-tagging-directive": "COPY", "x-amz-meta-owner": "7"}
    equal(Upload(f"/{bucket}/k", headers).complete(headers | {"x-amz-meta-owner": "8"}), "200")
    equal(s3.head_object(Bucket=bucket, Key="k")["Metadata"], {"owner": "7"})


def test_a_copy_may_echo_the_response_to_head() -> None:
    bucket, rule = ann.bucket(), {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 999}}
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", Tagging="a=b", ChecksumAlgorithm="CRC32")
    head = ann.signed("HEAD", f"/{bucket}/k", None, {"x-amz-checksum-mode": "ENABLED"})[1]
    echoed = {name: value for name, value in head.items() if name.startswith("x-amz-")}
    assert {"x-amz-expiration", "x-amz-version-id", "x-amz-checksum-crc32"} <= set(echoed), echoed
    copy = {"x-amz-copy-source": f"/{bucket}/k", "x-amz-metadata-directive": "REPLACE"}
    equal(outcome(ann.signed("PUT", f"/{bucket}/k", b"", echoed | copy)), "200")


def test_an_upload_that_began_with_if_none_match_replaces_nothing() -> None:
    bucket = ann.bucket()
    first, late = Upload(f"/{bucket}/k", ABSENT), Upload(f"/{bucket}/k", ABSENT)
    equal([first.complete(), first.complete()], ["200", "200"])
    s3.put_object(Bucket=bucket, Key="k", Body=b"kept")
    equal(outcome(ann.signed("POST", f"/{bucket}/k?uploads", b"", ABSENT)), "412 PreconditionFailed")
    for headers in ({}, ABSENT, {"If-Match": "*"}):
        equal(late.complete(headers), "412 PreconditionFailed")
    equal(read(s3, bucket, "k"), b"kept")


def test_an_upload_that_began_with_if_match_replaces_only_that_version() -> None:
    bucket = ann.bucket()
    for is_repeated in (False, True):
        same = {"If-Match": s3.put_object(Bucket=bucket, Key="k", Body=b"old")["ETag"]}
        first, late = Upload(f"/{bucket}/k", same), Upload(f"/{bucket}/k", same)
        equal(first.complete(same if is_repeated else {}), "200")
        for headers in ({}, same, {"If-Match": "*"}):
            equal(late.complete(headers), "412 PreconditionFailed")
        s3.delete_object(Bucket=bucket, Key="k")
        equal(late.complete(), "412 PreconditionFailed")


def test_a_read_ignores_words_that_name_no_sub_resource() -> None:
    bucket = ann.bucket()
    s3.put_object(Bucket=bucket, Key="font", Body=b"x", ACL="public-read")
    for query in ("e34853135f9e", "v2", "download", "utm_source=", "x-mine"):
        equal(http("GET", f"{ENDPOINT}/{bucket}/font?{query}")[2], b"x")
        equal(outcome(ann.signed("GET", f"/{bucket}?{query}")), "200")
    equal(outcome(http("GET", f"{ENDPOINT}/{bucket}/font?annotation")), "501 NotImplemented")


def test_a_read_refuses_encryption_headers() -> None:
    bucket = ann.bucket()
    s3.put_object(Bucket=bucket, Key="k")
    for name in ("x-amz-server-side-encryption", "x-amz-server-side-encryption-customer-algorithm"):
        equal(outcome(ann.signed("GET", f"/{bucket}/k", None, {name: "AES256"})), "400 InvalidRequest")


def test_a_copy_onto_itself_may_name_only_a_storage_class() -> None:
    bucket = ann.bucket()
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", Metadata={"a": "b"})
    s3.copy_object(Bucket=bucket, Key="k", CopySource=f"{bucket}/k", StorageClass="STANDARD_IA")
    equal((read(s3, bucket, "k"), s3.head_object(Bucket=bucket, Key="k")["Metadata"]), (b"x", {"a": "b"}))


run(globals())
