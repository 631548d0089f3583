"""The calls of S3, one by one, as boto3 sends them. ENDPOINTS are those of all nodes: what one has taken, the others show."""

import base64
import contextlib
import datetime
import hashlib
import os
import urllib.error
import urllib.request
import zlib

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

ENDPOINTS = os.environ["ENDPOINTS"].split()
RETRIES = {"max_attempts": 10, "mode": "standard"}


def client(endpoint):
    config = Config(signature_version="s3v4", s3={"addressing_style": "path"}, retries=RETRIES)
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", config=config)


nodes = [client(endpoint) for endpoint in ENDPOINTS]
one, other = nodes[0], nodes[-1]


@contextlib.contextmanager
def saying(client, call, headers):
    """Adds headers that this release of boto3 has no names for."""
    add = lambda params, **_: params["headers"].update(headers)
    client.meta.events.register(f"before-call.s3.{call}", add)
    yield
    client.meta.events.unregister(f"before-call.s3.{call}", add)


def refused(code, call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        found = error.response["Error"]["Code"]
        assert found in (code, code.split("/")[-1]), f"{call.__name__} {arguments}: {error}"
        return error.response
    raise AssertionError(f"{call.__name__} {arguments} was not refused")


# Buckets.
assert one.list_buckets()["Buckets"] == []
one.create_bucket(Bucket="photos")
# Whoever makes sure of a bucket finds it there.
other.create_bucket(Bucket="photos")
refused("InvalidBucketName", one.create_bucket, Bucket="Photos_2026")
assert [bucket["Name"] for bucket in other.list_buckets()["Buckets"]] == ["photos"]
other.head_bucket(Bucket="photos")
refused("404", other.head_bucket, Bucket="none")
refused("NoSuchBucket", other.list_objects_v2, Bucket="none")
refused("NoSuchBucket", other.put_object, Bucket="none", Key="a", Body=b"")
assert one.get_bucket_location(Bucket="photos")["LocationConstraint"] is None
assert "Status" not in one.get_bucket_versioning(Bucket="photos")
refused("AccessDenied", one.put_bucket_versioning, Bucket="photos", VersioningConfiguration={"Status": "Enabled"})

# Objects, and what is said of them.
body = os.urandom(300_000)
md5 = hashlib.md5(body).hexdigest()
put = one.put_object(
    Bucket="photos", Key="2026/june.jpg", Body=body, ContentType="image/jpeg", CacheControl="no-cache",
    Metadata={"camera": "old one"}, Tagging="place=sea&year=2026",
)
assert put["ETag"] == f'"{md5}"'
for node in nodes:
    got = node.get_object(Bucket="photos", Key="2026/june.jpg")
    assert got["Body"].read() == body and got["ETag"] == f'"{md5}"' and got["ContentType"] == "image/jpeg"
    assert got["Metadata"]["camera"] == "old one" and got["CacheControl"] == "no-cache" and got["TagCount"] == 2
    head = node.head_object(Bucket="photos", Key="2026/june.jpg")
    assert head["ContentLength"] == len(body)
part = other.get_object(Bucket="photos", Key="2026/june.jpg", Range="bytes=100-199")
assert part["Body"].read() == body[100:200] and part["ContentRange"] == f"bytes 100-199/{len(body)}"
assert other.get_object(Bucket="photos", Key="2026/june.jpg", Range="bytes=-10")["Body"].read() == body[-10:]
refused("InvalidRange", one.get_object, Bucket="photos", Key="2026/june.jpg", Range="bytes=300000-")
refused("NoSuchKey", one.get_object, Bucket="photos", Key="2026/july.jpg")
refused("NoSuchKey", one.get_object, Bucket="photos", Key="2026")
one.put_object(Bucket="photos", Key="empty", Body=b"")
assert other.get_object(Bucket="photos", Key="empty")["Body"].read() == b""

# Conditions.
refused("304", one.get_object, Bucket="photos", Key="2026/june.jpg", IfNoneMatch=put["ETag"])
refused("PreconditionFailed", one.get_object, Bucket="photos", Key="2026/june.jpg", IfMatch='"0"')
later = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
refused("304", one.head_object, Bucket="photos", Key="2026/june.jpg", IfModifiedSince=later)

# Names that a tree cannot hold.
for key in ["a\rb", "../a", "a/./b", "x" * 256]:
    refused("InvalidArgument", one.put_object, Bucket="photos", Key=key, Body=b"")
refused("OperationAborted", one.put_object, Bucket="photos", Key="2026/june.jpg/below", Body=b"")

# Tags.
tags = other.get_object_tagging(Bucket="photos", Key="2026/june.jpg")["TagSet"]
assert sorted(tag["Key"] for tag in tags) == ["place", "year"]
one.put_object_tagging(Bucket="photos", Key="2026/june.jpg", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
head = one.head_object(Bucket="photos", Key="2026/june.jpg")["ResponseMetadata"]["HTTPHeaders"]
assert head["x-amz-tagging-count"] == "1", head
assert other.get_object_tagging(Bucket="photos", Key="2026/june.jpg")["TagSet"] == [{"Key": "a", "Value": "b"}]
one.delete_object_tagging(Bucket="photos", Key="2026/june.jpg")
assert other.get_object_tagging(Bucket="photos", Key="2026/june.jpg")["TagSet"] == []

# A condition of a deletion is never passed over.
one.put_object(Bucket="photos", Key="kept", Body=b"kept")
changed = one.head_object(Bucket="photos", Key="kept")["ResponseMetadata"]["HTTPHeaders"]["last-modified"]
for wrong in [
    {"if-match": "0" * 32}, {"x-amz-if-match-size": "5"}, {"x-amz-if-match-last-modified-time": "Thu, 01 Jan 2015 00:00:00 GMT"}
]:
    with saying(other, "DeleteObject", wrong):
        refused("PreconditionFailed", other.delete_object, Bucket="photos", Key="kept")
with saying(other, "DeleteObject", {"x-amz-if-match-size": "4", "x-amz-if-match-last-modified-time": changed}):
    other.delete_object(Bucket="photos", Key="kept")
refused("404", one.head_object, Bucket="photos", Key="kept")

# Nor is one that names the owner of the bucket.
owner = one.list_buckets()["Owner"]["ID"]
assert other.head_object(Bucket="photos", Key="2026/june.jpg", ExpectedBucketOwner=owner)
refused("AccessDenied", other.get_object, Bucket="photos", Key="2026/june.jpg", ExpectedBucketOwner="123456789012")

# Copies.
source = {"Bucket": "photos", "Key": "2026/june.jpg"}
copied = other.copy_object(Bucket="photos", Key="copy.jpg", CopySource=source)
assert copied["CopyObjectResult"]["ETag"] == f'"{md5}"'
assert one.get_object(Bucket="photos", Key="copy.jpg")["Metadata"]["camera"] == "old one"
one.copy_object(
    Bucket="photos", Key="copy.jpg", CopySource={"Bucket": "photos", "Key": "copy.jpg"}, MetadataDirective="REPLACE",
    Metadata={"camera": "new"}, ContentType="image/png",
)
head = other.head_object(Bucket="photos", Key="copy.jpg")
assert head["Metadata"]["camera"] == "new" and head["ContentType"] == "image/png"
refused("InvalidRequest", one.copy_object, Bucket="photos", Key="copy.jpg", CopySource={"Bucket": "photos", "Key": "copy.jpg"})

# Lists, in the order of whole keys, page by page.
one.create_bucket(Bucket="keys")
keys = sorted(["a", "b/1", "b/2", "b-1", "b.txt", "b0", "c/d/e", "c/f", "ä/ö ü", "z+&<"])
for at, key in enumerate(keys):
    nodes[at % len(nodes)].put_object(Bucket="keys", Key=key, Body=key.encode())
for size in [1, 3, 1000]:
    pages = other.get_paginator("list_objects_v2").paginate(Bucket="keys", PaginationConfig={"PageSize": size})
    assert [found["Key"] for page in pages for found in page.get("Contents", [])] == keys, size
    pages = one.get_paginator("list_objects").paginate(Bucket="keys", PaginationConfig={"PageSize": size})
    assert [found["Key"] for page in pages for found in page.get("Contents", [])] == keys, size
page = other.list_objects_v2(Bucket="keys", Delimiter="/")
assert [found["Prefix"] for found in page["CommonPrefixes"]] == ["b/", "c/", "ä/"], page
assert [found["Key"] for found in page["Contents"]] == [key for key in keys if "/" not in key]
page = other.list_objects_v2(Bucket="keys", Prefix="c/", Delimiter="/")
assert [found["Prefix"] for found in page["CommonPrefixes"]] == ["c/d/"] and page["Contents"][0]["Key"] == "c/f"
assert [found["Key"] for found in other.list_objects_v2(Bucket="keys", StartAfter="b/1")["Contents"]][0] == "b/2"

# In parts, from all nodes, out of order, one replaced.
parts = [os.urandom(5 << 20), os.urandom(5 << 20), os.urandom(1000)]
upload = one.create_multipart_upload(Bucket="photos", Key="film", ContentType="video/mp4", Metadata={"a": "b"})["UploadId"]
tags = {}
for number, content in [(3, parts[2]), (1, b"wrong"), (2, parts[1]), (1, parts[0])]:
    node = nodes[number % len(nodes)]
    tags[number] = node.upload_part(Bucket="photos", Key="film", UploadId=upload, PartNumber=number, Body=content)["ETag"]
assert other.list_multipart_uploads(Bucket="photos")["Uploads"][0]["Key"] == "film"
listed = other.list_parts(Bucket="photos", Key="film", UploadId=upload)["Parts"]
assert [(part["PartNumber"], part["ETag"]) for part in listed] == sorted(tags.items())


def complete(numbers):
    listed = [{"PartNumber": number, "ETag": tags[number]} for number in numbers]
    return {"Bucket": "photos", "Key": "film", "UploadId": upload, "MultipartUpload": {"Parts": listed}}


refused("InvalidPartOrder", one.complete_multipart_upload, **complete([2, 1]))
small = one.upload_part(Bucket="photos", Key="film", UploadId=upload, PartNumber=4, Body=b"small")["ETag"]
tags[4] = small
refused("EntityTooSmall", one.complete_multipart_upload, **complete([1, 3, 4]))
wrong = {"Parts": [{"PartNumber": 1, "ETag": '"' + "0" * 32 + '"'}]}
refused("InvalidPart", one.complete_multipart_upload, **{**complete([1]), "MultipartUpload": wrong})
with saying(one, "CompleteMultipartUpload", {"x-amz-mp-object-size": "7"}):
    refused("InvalidRequest", one.complete_multipart_upload, **complete([1, 2, 3]))
with saying(other, "CompleteMultipartUpload", {"x-amz-mp-object-size": str(sum(len(part) for part in parts))}):
    done = other.complete_multipart_upload(**complete([1, 2, 3]))
whole = b"".join(parts)
joined = hashlib.md5(b"".join(hashlib.md5(part).digest() for part in parts)).hexdigest()
assert done["ETag"] == f'"{joined}-3"', done
got = one.get_object(Bucket="photos", Key="film")
assert got["Body"].read() == whole and got["Metadata"] == {"a": "b"} and got["ContentType"] == "video/mp4"
second = one.get_object(Bucket="photos", Key="film", PartNumber=2)
assert second["Body"].read() == parts[1] and second["PartsCount"] == 3
asked = ["ETag", "ObjectSize", "ObjectParts", "Checksum"]
said = other.get_object_attributes(Bucket="photos", Key="film", ObjectAttributes=asked)
assert said["ObjectSize"] == len(whole) and said["ETag"] == f"{joined}-3" and said["ObjectParts"]["TotalPartsCount"] == 3, said
assert [part["Size"] for part in said["ObjectParts"]["Parts"]] == [len(part) for part in parts], said
said = one.get_object_attributes(Bucket="photos", Key="film", ObjectAttributes=asked, MaxParts=1, PartNumberMarker=1)["ObjectParts"]
assert said["IsTruncated"] and said["NextPartNumberMarker"] == 2 and said["Parts"][0]["PartNumber"] == 2, said

# The checksum of a whole is made of those of its parts, and one that is another is refused.
upload = one.create_multipart_upload(Bucket="photos", Key="summed", ChecksumAlgorithm="CRC32")["UploadId"]
told = []
for number, content in enumerate(parts, 1):
    part = nodes[number % len(nodes)].upload_part(
        Bucket="photos", Key="summed", UploadId=upload, PartNumber=number, Body=content, ChecksumAlgorithm="CRC32"
    )
    told.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]})
listed = {"Bucket": "photos", "Key": "summed", "UploadId": upload, "MultipartUpload": {"Parts": told}}
refused("BadDigest", other.complete_multipart_upload, **listed, ChecksumCRC32="AAAAAA==")
sums = b"".join(base64.b64decode(part["ChecksumCRC32"]) for part in told)
expected = base64.b64encode(zlib.crc32(sums).to_bytes(4, "big")).decode() + "-3"
assert other.complete_multipart_upload(**listed, ChecksumCRC32=expected)["ChecksumCRC32"] == expected
assert one.head_object(Bucket="photos", Key="summed", ChecksumMode="ENABLED")["ChecksumCRC32"] == expected
third = other.get_object(Bucket="photos", Key="summed", PartNumber=3, ChecksumMode="ENABLED")
assert third["ChecksumCRC32"] == told[2]["ChecksumCRC32"] and third["Body"].read() == parts[2], third
upload = one.create_multipart_upload(Bucket="photos", Key="none")["UploadId"]
one.upload_part_copy(
    Bucket="photos", Key="none", UploadId=upload, PartNumber=1, CopySource=source, CopySourceRange="bytes=0-99"
)
other.abort_multipart_upload(Bucket="photos", Key="none", UploadId=upload)
refused("NoSuchUpload", one.list_parts, Bucket="photos", Key="none", UploadId=upload)

# Urls that stand for themselves.
url = other.generate_presigned_url("get_object", Params={"Bucket": "photos", "Key": "2026/june.jpg"}, ExpiresIn=600)
assert urllib.request.urlopen(url).read() == body
url = one.generate_presigned_url("put_object", Params={"Bucket": "photos", "Key": "sent"}, ExpiresIn=600)
sent = urllib.request.urlopen(urllib.request.Request(url, data=b"by url", method="PUT"))
assert sent.status == 200 and other.get_object(Bucket="photos", Key="sent")["Body"].read() == b"by url"
steal = urllib.request.Request(url, data=b"", method="PUT", headers={"x-amz-copy-source": "/photos/film"})
try:
    urllib.request.urlopen(steal)
    raise AssertionError("who holds a url for one thing has done another")
except urllib.error.HTTPError as error:
    assert error.code == 403, error

# Directories are objects when somebody has asked for them, and go with what is in them otherwise.
one.put_object(Bucket="keys", Key="folder/", Body=b"")
assert "folder/" in [found["Key"] for found in other.list_objects_v2(Bucket="keys")["Contents"]]
refused("BucketNotEmpty", one.delete_bucket, Bucket="keys")
versions = one.list_object_versions(Bucket="keys", MaxKeys=3)
assert versions["IsTruncated"] and versions["NextVersionIdMarker"] == "null", versions
assert all(version["VersionId"] == "null" and version["IsLatest"] for version in versions["Versions"]), versions
gone = other.delete_objects(Bucket="keys", Delete={"Objects": [{"Key": key} for key in [*keys, "folder/", "never"]]})
assert len(gone["Deleted"]) == len(keys) + 2 and not gone.get("Errors"), gone
assert one.list_objects_v2(Bucket="keys")["KeyCount"] == 0
other.delete_bucket(Bucket="keys")
assert [bucket["Name"] for bucket in one.list_buckets()["Buckets"]] == ["photos"]
