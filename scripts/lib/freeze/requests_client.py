"""The requests of the S3 and WebDAV compatibility gate, and a client that sends them exactly as they are described.

A variant is an addition to an operation's minimal request, written as text so that a release's results can name it:
`?query`, `header: value`, or several of these joined by ` & `. A value may have placeholders such as `{etag}`.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import http.client
import re
import time
import zlib
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Literal, Protocol
from urllib.parse import parse_qsl, quote, urlencode

from node_client import TIMEOUT_SECONDS, FreezeError, Response

# The variant that adds nothing.
MINIMAL = "minimal"
CONTENT = b"0123456789"
PAST = "Mon, 01 Jan 2001 00:00:00 GMT"
FUTURE = "Fri, 01 Jan 2100 00:00:00 GMT"
# Browsers, proxies and HTTP libraries add these in either protocol. The conditions are true wherever they can be.
HTTP_VARIANTS = [
    "accept: */*",
    "accept-encoding: gzip",
    "cache-control: no-cache",
    "content-md5: {md5}",
    "content-range: bytes 0-9/20",
    "content-type: application/octet-stream",
    "content-type: application/x-www-form-urlencoded",
    "content-type: text/xml; charset=utf-8",
    "cookie: a=b",
    "expect: 100-continue",
    "if-match: *",
    "if-match: {etag}",
    f"if-modified-since: {PAST}",
    'if-none-match: "other"',
    "if-none-match: *",
    "if-range: {etag}",
    f"if-unmodified-since: {FUTURE}",
    "origin: http://app.test",
    "range: bytes=0-4",
    "x-request-id: 1",
    "?123",
    "?download",
    "?e34853135f9e",
    "?utm_source=",
    "?v=2",
    "?x-mine",
]

Authentication = Literal["signed", "manage", "presigned", "anonymous", "basic"]


@dataclass(frozen=True)
class Request:
    """A request before it is signed. Header names are in lower case. `basic` selects WebDAV, and the others S3."""

    method: str
    target: str
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    authentication: Authentication = "signed"

    def with_query(self, query: str) -> Request:
        """Return a copy with more query parameters."""
        return replace(self, target=self.target + ("&" if "?" in self.target else "?") + query) if query else self

    def with_variant(self, variant: str, values: dict[str, str]) -> Request:
        """Return a copy with the variant's additions. A placeholder is one of `values`, or a digest of the body."""

        def fill(placeholder: re.Match[str]) -> str:
            return values.get(placeholder[1]) or digest(placeholder[1], self.body)

        request = self
        for addition in [] if variant == MINIMAL else re.sub(r"\{(\w+)\}", fill, variant).split(" & "):
            if addition.startswith("?"):
                request = request.with_query(addition[1:])
            else:
                name, _, value = addition.partition(":")
                request = replace(request, headers=request.headers | {name: value.strip()})
        return request


def reflected_crc(data: bytes, polynomial: int, length: int) -> bytes:
    """Return a CRC of `length` bytes whose initial value and final mask are all ones."""
    value = mask = (1 << 8 * length) - 1
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = (value >> 1) ^ (polynomial if value & 1 else 0)
    return (value ^ mask).to_bytes(length, "big")


CRCS: dict[str, Callable[[bytes], bytes]] = {
    "crc32": lambda data: zlib.crc32(data).to_bytes(4, "big"),
    "crc32c": lambda data: reflected_crc(data, 0x82F63B78, 4),
    "crc64nvme": lambda data: reflected_crc(data, 0x9A6C9329AC4BC9B5, 8),
}


def digest(name: str, data: bytes) -> str:
    """Return the data's `length`, or a checksum: in Base64, or in hexadecimal if the name ends in `_hex`."""
    if name == "length":
        return str(len(data))
    algorithm = name.removesuffix("_hex")
    value = CRCS[algorithm](data) if algorithm in CRCS else hashlib.new(algorithm, data).digest()
    return base64.b64encode(value).decode() if name == algorithm else value.hex()


@dataclass(frozen=True)
class AccessKey:
    """Credentials for S3 and WebDAV."""

    access: str
    secret: str


def sign(request: Request, host: str, key: AccessKey) -> Request:
    """Add a version 4 signature that covers every header."""
    algorithm, now = "AWS4-HMAC-SHA256", time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    is_presigned = request.authentication == "presigned"
    own = {} if is_presigned else {"x-amz-date": now, "x-amz-content-sha256": digest("sha256_hex", request.body)}
    headers = dict(sorted(({"host": host} | own | request.headers).items()))
    fields = {"Credential": f"{key.access}/{scope}", "SignedHeaders": ";".join(headers)}
    if is_presigned:
        fields |= {"Algorithm": algorithm, "Date": now, "Expires": "600"}
        request = request.with_query(urlencode({f"X-Amz-{name}": value for name, value in fields.items()}))

    path, _, query = request.target.partition("?")
    query = urlencode(sorted(parse_qsl(query, keep_blank_values=True)), quote_via=quote)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    payload = headers.get("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
    canonical = "\n".join([request.method, path, query, lines, fields["SignedHeaders"], payload]).encode()
    signature = f"AWS4{key.secret}".encode()
    for part in [*scope.split("/"), "\n".join([algorithm, now, scope, digest("sha256_hex", canonical)])]:
        signature = hmac.digest(signature, part.encode(), "sha256")

    if is_presigned:
        return request.with_query(f"X-Amz-Signature={signature.hex()}")
    listed = ", ".join(f"{name}={value}" for name, value in (fields | {"Signature": signature.hex()}).items())
    return replace(request, headers=headers | {"authorization": f"{algorithm} {listed}"})


class Session:
    """Persistent connections to `ringmaster serve` on the loopback interface, for one thread."""

    def __init__(self, port: int, key: AccessKey, manage_key: AccessKey) -> None:
        """`port` is the HTTP port. S3 is on the next one."""
        self.key, self.manage_key = key, manage_key
        self.webdav = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
        self.s3 = http.client.HTTPConnection("127.0.0.1", port + 1, timeout=TIMEOUT_SECONDS)

    def close(self) -> None:
        """Close the connections. The next request opens one again."""
        self.webdav.close()
        self.s3.close()

    def send(self, request: Request) -> Response:
        """Send a request. It is retried after 503, which depends on the machine's load and not on the request."""
        connection = self.s3
        if request.authentication == "basic":
            connection = self.webdav
            encoded = base64.b64encode(f"{self.key.access}:{self.key.secret}".encode()).decode()
            request = replace(request, headers=request.headers | {"authorization": f"Basic {encoded}"})
        elif request.authentication != "anonymous":
            key = self.manage_key if request.authentication == "manage" else self.key
            request = sign(request, f"127.0.0.1:{connection.port}", key)

        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            try:
                response = exchange(connection, request)
            except ConnectionError:
                # A server that has responded without reading a body closes the connection without notice.
                connection.close()
                response = exchange(connection, request)
            if response.status != 503:
                return response
            time.sleep(0.1)
        raise FreezeError(f"{request.method} {request.target}: the server stays unavailable")

    def call(self, request: Request) -> Response:
        """Send a request that must succeed."""
        response = self.send(request)
        if error := failure(request, response):
            raise FreezeError(f"{request.method} {request.target}: {error}")
        return response


def exchange(connection: http.client.HTTPConnection, request: Request) -> Response:
    """Send a request once and read its response."""
    connection.request(request.method, request.target, request.body or None, request.headers)
    response = connection.getresponse()
    return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())


def element(response: Response, name: str) -> str:
    """Return the text of the first XML element of this name, or an empty string."""
    found = re.search(f"<{name}>(.*?)</{name}>", response.body.decode(errors="replace"))
    return found[1] if found else ""


def failure(request: Request, response: Response) -> str | None:
    """Describe the error, if the response is one. Both protocols also report errors in the body of a 2xx response."""
    # In the response to PROPFIND, 404 only says that a property is not set.
    has_failed_part = request.method != "PROPFIND" and re.search(rb"<Error>|HTTP/1\.1 [45]", response.body)
    if (response.status < 300 or response.status == 304) and not has_failed_part:
        return None
    message = element(response, "Message") or element(response, "Code") or response.body.decode(errors="replace")
    return f"{response.status} {message[:200]}".strip()


class Operation(Protocol):
    """One kind of request. It works on its own bucket or folder, so operations can run at the same time."""

    name: str

    def variants(self) -> list[str]:
        """Return the variants to record, other than MINIMAL."""

    def attempt(self, session: Session, variant: str) -> str | None:
        """Send the request and return its error, if any. The result must not depend on earlier attempts."""
