"""Reads and copies the patched object of tests/cluster/patched.rs, whose bytes are in the file `expected`."""

import os
from pathlib import Path
from zipfile import ZipFile

import boto3  # type: ignore[import-not-found]

s3 = boto3.client("s3", endpoint_url=os.environ["ENDPOINT"], region_name="us-east-1")
expected = Path("expected").read_bytes()


def read(key: str, **options: str) -> bytes:
    return bytes(s3.get_object(Bucket="data", Key=key, **options)["Body"].read())


with ZipFile("file.zip") as archive:
    assert archive.read(archive.namelist()[-1]) == expected

# The first run records the ETag, which neither compaction nor the digest may change.
etag = Path("etag")
if not etag.exists():
    etag.write_text(s3.head_object(Bucket="data", Key="file")["ETag"])
assert read("file", IfMatch=etag.read_text()) == expected
assert read("file", Range="bytes=5-70000") == expected[5:70001]
assert s3.list_objects_v2(Bucket="data", Prefix="file")["Contents"][0]["ETag"] == etag.read_text()

s3.copy_object(Bucket="data", Key="copy", CopySource="data/file")
assert read("copy") == expected
upload = {"Bucket": "data", "Key": "copy"}
upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
part = s3.upload_part_copy(**upload, PartNumber=1, CopySource="data/file", CopySourceRange="bytes=9-99999")
parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
assert read("copy") == expected[9:100000]
s3.delete_object(Bucket="data", Key="copy")
