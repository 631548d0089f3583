"""MinIO's Python SDK with default settings, on objects above its 5 MiB part size."""

import io
import os

from minio import Minio
from minio.commonconfig import REPLACE, ComposeSource, CopySource, SnowballObject, Tags
from minio.error import S3Error

BUCKET = "multipart"
LARGE = os.urandom(11 << 20)
TAGS = Tags.new_object_tags()
TAGS["place"] = "sea"

host = os.environ["ENDPOINT"].removeprefix("http://")
client = Minio(host, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"], secure=False)


def expect(key: str, content: bytes, camera: str) -> None:
    response = client.get_object(BUCKET, key)
    assert response.read() == content, key
    assert response.headers["x-amz-meta-camera"] == camera, (key, response.headers)
    assert client.get_object_tags(BUCKET, key) == TAGS, key


client.make_bucket(BUCKET)
stored = client.put_object(BUCKET, "large", io.BytesIO(LARGE), len(LARGE), metadata={"camera": "old"}, tags=TAGS)
assert stored.etag.endswith("-3"), stored.etag
expect("large", LARGE, "old")

client.copy_object(BUCKET, "copy", CopySource(BUCKET, "large"), metadata={"camera": "new"}, metadata_directive=REPLACE)
expect("copy", LARGE, "new")

sources = [ComposeSource(BUCKET, "large"), ComposeSource(BUCKET, "copy", offset=1, length=100)]
client.compose_object(BUCKET, "composed", sources, metadata={"camera": "both"}, tags=TAGS)
expect("composed", LARGE + LARGE[1:101], "both")

# The SDK sends an archive for the server to unpack. Success must mean that the object exists.
try:
    client.upload_snowball_objects(BUCKET, [SnowballObject("packed", data=io.BytesIO(LARGE), length=len(LARGE))])
except S3Error as error:
    assert error.code == "NotImplemented", error
else:
    assert client.get_object(BUCKET, "packed").read() == LARGE
assert {found.object_name for found in client.list_objects(BUCKET)} - {"packed"} == {"composed", "copy", "large"}
