"""Signature Version 2, unsigned requests, health paths and imported keys."""

import base64
import hashlib
import zlib

from common import ENDPOINT, User, client, equal, http, keys, must, outcome, read, refused, run, unique

ann = User("ann")
v2 = client(ann.key, signature_version="s3")


def test_version_2_in_a_header():
    bucket, key = unique("bucket"), "a b/ü+%.txt"
    v2.create_bucket(Bucket=bucket)
    v2.put_object(Bucket=bucket, Key=key, Body=b"data", ContentType="text/plain", Metadata={"b": "2", "a": "1"})
    v2.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": key})
    # In version 2, older botocore signs "?uploads" and "?delete" twice, and wrongly signs "?list-type=2".
    upload = {
        "Bucket": bucket,
        "Key": "parts",
        "UploadId": ann.s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"],
    }
    etag = v2.upload_part(PartNumber=1, Body=b"part", **upload)["ETag"]
    v2.complete_multipart_upload(MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}, **upload)
    v2.delete_object(Bucket=bucket, Key=key)
    listed = [item["Key"] for item in v2.list_objects(Bucket=bucket)["Contents"]]
    equal((listed, read(v2, bucket, "copy")), (["copy", "parts"], b"data"))
    refused("SignatureDoesNotMatch", client((ann.key[0], "wrong"), signature_version="s3").list_buckets)


def test_version_2_in_a_url():
    bucket = ann.bucket()
    named = {"Bucket": bucket, "Key": "k"}
    put = v2.generate_presigned_url("put_object", {**named, "ContentType": "text/plain", "Metadata": {"a": "x y"}})
    typed = {"Content-Type": "text/plain"}
    for added, headers in [
        ("&tagging", {}),
        ("&legal-hold", {}),
        ("", {"x-amz-acl": "public-read"}),
        ("", {"Content-Type": "text/html"}),
    ]:
        equal(outcome(http("PUT", put + added, b"data", {**typed, **headers})), "403 SignatureDoesNotMatch")
    equal(keys(ann.s3, bucket), [])
    equal(outcome(http("PUT", put, b"data", typed)), "200")
    get = v2.generate_presigned_url(
        "get_object", {**named, "ResponseContentDisposition": 'attachment; filename="a&b c"'}
    )
    status, headers, body = http("GET", get)
    equal((status, body, headers["x-amz-meta-a"], headers["Expires"]), (200, b"data", "x y", None))
    equal(headers["Content-Disposition"], 'attachment; filename="a&b c"')
    equal(outcome(http("DELETE", get)), "403 SignatureDoesNotMatch")
    equal(outcome(http("GET", v2.generate_presigned_url("get_object", named, ExpiresIn=-5))), "403 AccessDenied")


def test_unsigned_bodies_are_decoded_and_verified():
    bucket = ann.bucket(ACL="public-read-write")
    url, crc = f"{ENDPOINT}/{bucket}/k", base64.b64encode(zlib.crc32(b"data").to_bytes(4, "big"))
    equal(
        outcome(http("PUT", url, b"data", {"x-amz-content-sha256": hashlib.sha256(b"other").hexdigest()})),
        "400 XAmzContentSHA256Mismatch",
    )
    framing = {
        "Content-Encoding": "aws-chunked",
        "x-amz-decoded-content-length": "4",
        "x-amz-trailer": "x-amz-checksum-crc32",
    }
    chunked = b"4\r\ndata\r\n0\r\nx-amz-checksum-crc32:%s\r\n\r\n"
    equal(outcome(http("PUT", url, chunked % b"AAAAAA==", framing)), "400 BadDigest")
    signed_chunks = {**framing, "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"}
    equal(outcome(http("PUT", url, chunked % crc, signed_chunks)), "400 InvalidRequest")
    equal(keys(ann.s3, bucket), [])
    equal(outcome(http("PUT", url, chunked % crc, framing)), "200")
    equal(read(ann.s3, bucket, "k"), b"data")


def test_public_objects_are_sandboxed():
    bucket = ann.bucket()
    ann.s3.put_object(Bucket=bucket, Key="page", Body=b"<p>", ContentType="text/html", ACL="public-read")
    status, headers, _ = http("GET", f"{ENDPOINT}/{bucket}/page")
    policy = headers["Content-Security-Policy"].split()
    assert status == 200 and policy[0] == "sandbox" and "allow-same-origin" not in policy, policy
    equal(outcome(http("GET", f"{ENDPOINT}/{bucket}/page?response-content-type=application/pdf")), "400 InvalidRequest")


def test_presigned_reads_are_sandboxed() -> None:
    at = {"Bucket": ann.bucket(), "Key": "page"}
    ann.s3.put_object(**at, Body=b"<p>", ContentType="application/pdf")
    for s3 in (ann.s3, v2):
        pdf = http("GET", s3.generate_presigned_url("get_object", at))[1]
        equal((pdf["Content-Security-Policy"], pdf["X-Content-Type-Options"]), (None, "nosniff"))
        page = http("GET", s3.generate_presigned_url("get_object", at | {"ResponseContentType": "text/html"}))[1]
        policy = page["Content-Security-Policy"].split()
        assert policy[0] == "sandbox" and "allow-same-origin" not in policy, policy


def test_health_paths():
    for path in ("live", "ready", "cluster"):
        for method in ("GET", "HEAD"):
            equal(outcome(http(method, f"{ENDPOINT}/minio/health/{path}")), "200")
    equal(outcome(ann.signed("GET", "/minio/health/live")), "404 NoSuchBucket")


def test_imported_keys():
    bucket, access_key, secret_key = ann.bucket(), unique("Minio_user@example.org"), "wJalr/K7MDENG+bPxRfiCY"
    asked = {"name": "moved", "permission": "write", "access_key": access_key, "secret_key": secret_key}
    for wrong in (
        {"access_key": "ab"},
        {"access_key": "a/b"},
        {"secret_key": "short"},
        {"secret_key": None},
        {"manage": True, "permission": "read"},
        {"unknown": 1},
    ):
        equal(ann.api("POST", "/keys", {**asked, **wrong})[0], 400)
    equal(must(ann.api("POST", "/keys", asked))["access_key"], access_key)
    equal(User("bob").api("POST", "/keys", asked)[0], 409)
    listed = {key["access_key"]: (key["manage"], key["imported"]) for key in must(ann.api("GET", "/keys"))["keys"]}
    equal((listed[access_key], listed[ann.key[0]]), ((False, True), (True, False)))
    for version in ("s3", "s3v4"):
        s3 = client((access_key, secret_key), signature_version=version)
        s3.put_object(Bucket=bucket, Key=version, Body=b"data")
    refused("AccessDenied", s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    must(ann.api("DELETE", "/keys/" + access_key))
    refused("InvalidAccessKeyId", s3.list_buckets)


run(globals())
