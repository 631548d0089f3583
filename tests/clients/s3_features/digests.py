"""A bit that flips between the client and the node is refused, for every API and every way to declare a digest."""

import base64
import functools
import hashlib
import os
import zlib
from collections.abc import Callable, Iterator
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from common import ADMIN_TOKEN, API_URL, ENDPOINT, User, api, equal, http, keys, must, outcome, read, run, unique

EXTENT = 4 << 20
# A batched blob, a streamed blob, and two extents that end exactly where the body does.
BODIES = [os.urandom(size) for size in (1000, 300_000, 2 * EXTENT)]
Headers = dict[str, str]
# Sends the second body with the digest of the first.
Send = Callable[[str, bytes, bytes], Any]

must(api(ADMIN_TOKEN, "POST", "/admin/policy", {"extent_bytes": EXTENT}))
ann = User("ann")
signer = SigV4Auth(Credentials(*ann.key), "s3", "us-east-1")


def damaged(body: bytes) -> Iterator[bytes]:
    for at in (0, len(body) - 1):
        yield body[:at] + bytes([body[at] ^ 1]) + body[at + 1 :]


def crc(polynomial: int, size: int, body: bytes) -> bytes:
    table = [functools.reduce(lambda c, _: c >> 1 ^ polynomial * (c & 1), range(8), byte) for byte in range(256)]
    ones = (1 << 8 * size) - 1
    return (functools.reduce(lambda c, byte: table[(c ^ byte) & 255] ^ c >> 8, body, ones) ^ ones).to_bytes(size, "big")


@functools.cache
def digest(algorithm: str, body: bytes) -> str:
    compute = {
        "crc32": lambda: zlib.crc32(body).to_bytes(4, "big"),
        "crc32c": lambda: crc(0x82F63B78, 4, body),
        "crc64nvme": lambda: crc(0x9A6C9329AC4BC9B5, 8, body),
    }.get(algorithm, lambda: hashlib.new(algorithm, body).digest())
    return base64.b64encode(compute()).decode()


def sign(url: str, payload: str, headers: Headers) -> AWSRequest:
    request = AWSRequest("PUT", url, {"Content-Type": "text/plain", "X-Amz-Content-SHA256": payload, **headers})
    signer.add_auth(request)
    return request


def signed_payload(url: str, body: bytes, sent: bytes) -> Any:
    return http("PUT", url, sent, dict(sign(url, hashlib.sha256(body).hexdigest(), {}).headers))


def in_header(name: str, algorithm: str, url: str, body: bytes, sent: bytes) -> Any:
    return http("PUT", url, sent, dict(sign(url, "UNSIGNED-PAYLOAD", {name: digest(algorithm, body)}).headers))


def in_trailer(algorithm: str, url: str, body: bytes, sent: bytes) -> Any:
    name = f"x-amz-checksum-{algorithm}"
    headers = {"x-amz-trailer": name, "x-amz-decoded-content-length": str(len(body))}
    framed = b"%x\r\n%s\r\n0\r\n%s\r\n\r\n" % (len(sent), sent, f"{name}:{digest(algorithm, body)}".encode())
    return http("PUT", url, framed, dict(sign(url, "STREAMING-UNSIGNED-PAYLOAD-TRAILER", headers).headers))


def signed_chunks(url: str, body: bytes, sent: bytes) -> Any:
    request = sign(url, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", {"x-amz-decoded-content-length": str(len(body))})
    signature, size, framed = request.headers["Authorization"].rpartition("=")[2], 1 << 16, []
    for at in [*range(0, len(body), size), len(body)]:
        hashes = [hashlib.sha256(part).hexdigest() for part in (b"", body[at : at + size])]
        scope = [request.context["timestamp"], signer.credential_scope(request)]
        signature = signer.signature("\n".join(["AWS4-HMAC-SHA256-PAYLOAD", *scope, signature, *hashes]), request)
        chunk = sent[at : at + size]
        framed.append(b"%x;chunk-signature=%s\r\n%s\r\n" % (len(chunk), signature.encode(), chunk))
    return http("PUT", url, b"".join(framed), dict(request.headers))


def s3_cases() -> Iterator[tuple[bytes, Send, str]]:
    """A body, a way to send it, and the response if it is damaged."""
    for body in BODIES:
        yield body, signed_payload, "400 XAmzContentSHA256Mismatch"
        yield body, signed_chunks, "403 SignatureDoesNotMatch"
        yield body, functools.partial(in_header, "Content-MD5", "md5"), "400 BadDigest"
        # Python is too slow to compute these two for the largest body.
        slow = ["crc32c", "crc64nvme"] if len(body) < EXTENT else []
        for algorithm in ["crc32", "sha1", "sha256", *slow]:
            yield body, functools.partial(in_header, f"x-amz-checksum-{algorithm}", algorithm), "400 BadDigest"
            yield body, functools.partial(in_trailer, algorithm), "400 BadDigest"


def etag(body: bytes) -> str:
    return f'"{hashlib.md5(body).hexdigest()}"'


def test_s3_objects() -> None:
    bucket = ann.bucket()
    for body, send, refusal in s3_cases():
        url = f"{ENDPOINT}/{bucket}/k"
        for sent in damaged(body):
            equal((send, outcome(send(url, body, sent))), (send, refusal))
        equal(keys(ann.s3, bucket), [])
        equal((send, send(url, body, body)[1]["ETag"]), (send, etag(body)))
        assert read(ann.s3, bucket, "k") == body
        ann.s3.delete_object(Bucket=bucket, Key="k")


def test_s3_parts() -> None:
    bucket = ann.bucket()
    for body, send, refusal in s3_cases():
        upload = ann.s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"]
        url = f"{ENDPOINT}/{bucket}/k?partNumber=1&uploadId={upload}"
        for sent in damaged(body):
            equal((send, outcome(send(url, body, sent))), (send, refusal))
        equal(ann.s3.list_parts(Bucket=bucket, Key="k", UploadId=upload).get("Parts", []), [])
        equal((send, send(url, body, body)[1]["ETag"]), (send, etag(body)))
        ann.s3.abort_multipart_upload(Bucket=bucket, Key="k", UploadId=upload)


def test_s3_documents() -> None:
    document = b"<Tagging><TagSet><Tag><Key>a</Key><Value>0</Value></Tag></TagSet></Tagging>"
    url = f"{ENDPOINT}/{ann.bucket()}?tagging"
    equal(outcome(signed_payload(url, document, document.replace(b"0", b"1"))), "400 XAmzContentSHA256Mismatch")
    assert signed_payload(url, document, document)[0] < 300


def multipart_form(content: bytes) -> bytes:
    return b'--edge\r\nContent-Disposition: form-data; name="file"\r\n\r\n%s\r\n--edge--\r\n' % content


def http_target(kind: str, size: int) -> tuple[str, str, Headers]:
    """The method, URL and headers of a new upload. Each except a part can succeed only once."""
    name, headers = unique("file"), {"Authorization": f"Bearer {ann.token}", "Content-Type": "text/plain"}
    if kind == "form":
        return "POST", f"/write?path=/{name}", {**headers, "Content-Type": "multipart/form-data; boundary=edge"}
    if kind == "part":
        upload = must(ann.api("POST", "/uploads/parts", {"path": f"/{name}"}))["upload_id"]
        return "PUT", f"/uploads/parts/{upload}?part=1", headers
    if kind == "link":
        must(ann.api("POST", "/mkdir", {"path": f"/{name}"}))
        link = must(ann.api("POST", "/links/upload", {"path": f"/{name}", "name": "test", "max_files": 1}))["link"]
        return "PUT", f"/link/{link.rpartition('/')[2]}/file", {"Content-Type": "text/plain"}
    if kind == "dav":
        basic = base64.b64encode(":".join(ann.key).encode()).decode()
        return "PUT", f"/dav/{name}", {**headers, "Authorization": f"Basic {basic}", "If-None-Match": "*"}
    if kind == "tus":
        headers["Tus-Resumable"] = "1.0.0"
        created = http("POST", f"{API_URL}/uploads?path=/{name}", b"", {**headers, "Upload-Length": str(size)})
        patch = {**headers, "Upload-Offset": "0", "Content-Type": "application/offset+octet-stream"}
        return "PATCH", created[1]["Location"].removeprefix(API_URL), patch
    return "PUT", f"/write?path=/{name}", headers


def test_http_webdav_and_tus() -> None:
    for body in BODIES:
        declarations = [
            {"Repr-Digest": f"sha-256=:{digest('sha256', body)}:"},
            {"Content-Digest": f"sha-512=:{digest('sha512', body)}:"},
            {"Digest": f"SHA={digest('sha1', body)}"},
            {"Upload-Checksum": f"sha256 {digest('sha256', body)}"},
            {"Content-MD5": digest("md5", body)},
        ]
        for kind in ("write", "form", "part", "link", "dav", "tus"):
            wrap = multipart_form if kind == "form" else bytes
            for declared in declarations:
                method, path, headers = http_target(kind, len(body))
                send = functools.partial(http, method, API_URL + path, headers=headers | declared)
                *refused, stored = [send(wrap(sent))[0] for sent in [*damaged(body), body]]
                assert refused == [422, 422] and stored < 300, (kind, len(body), declared, refused, stored)


run(globals())
