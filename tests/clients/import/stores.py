"""Temporary MinIO and Ringmaster servers on loopback, and an S3 client that shares no code with the importer."""

import base64
import hashlib
import hmac
import http.client
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from email.header import decode_header, make_header
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_plus

BINARY = os.path.abspath(os.environ["RINGMASTER_BIN"])
ACCESS_KEY, SECRET_KEY = "photo-app", "the-minio-secret"
COMPARED_HEADERS = ("content-", "cache-control", "expires", "etag", "x-amz-meta-", "x-amz-object-lock-")
Texts = dict[str, str]


class Response(NamedTuple):
    status: int
    headers: Texts
    body: bytes


class Version(NamedTuple):
    key: str
    id: str
    is_marker: bool
    date: str


def wait_until(condition: Callable[[], object], what: str, seconds: int = 120) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.02)


def text(element: ET.Element, name: str) -> str:
    return element.findtext("{*}" + name) or ""


def sign(method: str, path: str, query: str, headers: Texts) -> str:
    names = ";".join(sorted(headers))
    lines = "".join(f"{name}:{' '.join(headers[name].split())}\n" for name in sorted(headers))
    digest = hashlib.sha256(f"{method}\n{path}\n{query}\n{lines}\n{names}\nUNSIGNED-PAYLOAD".encode()).hexdigest()
    scope, key = f"{headers['x-amz-date'][:8]}/us-east-1/s3/aws4_request", f"AWS4{SECRET_KEY}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{headers['x-amz-date']}\n{scope}\n{digest}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    return f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"


class Store:
    """An S3 endpoint. A path is `bucket` or `bucket/key`."""

    def __init__(self, port: int) -> None:
        self.host, self.url, self.local = f"127.0.0.1:{port}", f"http://127.0.0.1:{port}", threading.local()

    def send(self, method: str, target: str, body: bytes, headers: dict[str, bytes]) -> Response:
        # Servers close idle connections, and often those of refused requests.
        if time.monotonic() > getattr(self.local, "fresh_until", 0):
            self.local.connection = http.client.HTTPConnection(self.host, timeout=120)
        self.local.fresh_until = 0
        self.local.connection.request(method, target, body or None, headers)
        response = self.local.connection.getresponse()
        self.local.fresh_until = time.monotonic() + 1 if response.status < 300 else 0
        return Response(response.status, {k.lower(): v for k, v in response.getheaders()}, response.read())

    def attempt(
        self, method: str, path: str, body: bytes = b"", headers: Texts | None = None, /, **query: str
    ) -> Response:
        path = "/" + quote(path)
        pairs = "&".join(f"{name.replace('_', '-')}={quote(query[name], safe='')}" for name in sorted(query))
        sent = {"host": self.host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", **(headers or {})}
        sent["x-amz-date"] = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        if method == "PUT":
            sent["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
        sent["authorization"] = sign(method, path, pairs, sent)
        return self.send(method, f"{path}?{pairs}".rstrip("?"), body, {k: v.encode() for k, v in sent.items()})

    def call(
        self, method: str, path: str, body: bytes = b"", headers: Texts | None = None, /, **query: str
    ) -> Response:
        response = self.attempt(method, path, body, headers, **query)
        assert response.status < 300, (self.url, method, path, query, response)
        return response

    def put(self, path: str, body: bytes = b"", headers: Texts | None = None, /, **query: str) -> str:
        return self.call("PUT", path, body, headers, **query).headers.get("x-amz-version-id", "null")

    def get(self, path: str, /, **query: str) -> bytes | None:
        response = self.attempt("GET", path, **query)
        assert response.status in (200, 404), response
        return response.body if response.status == 200 else None

    def anonymous(self, path: str) -> int:
        try:
            return self.send("GET", "/" + quote(path), b"", {}).status
        except ConnectionError:
            return 0

    def versioning(self, bucket: str, status: str = "Enabled") -> None:
        document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        self.put(bucket, document.encode(), versioning="")

    def tag(self, path: str, value: str) -> None:
        document = f"<Tagging><TagSet><Tag><Key>class</Key><Value>{value}</Value></Tag></TagSet></Tagging>"
        self.put(path, document.encode(), tagging="")

    def put_parts(self, path: str, headers: Texts | None = None) -> None:
        upload = text(ET.fromstring(self.call("POST", path, b"", headers, uploads="").body), "UploadId")
        parts = ""
        for number, size in (("1", (5 << 20) + 1), ("2", 1000)):
            etag = self.call("PUT", path, os.urandom(size), uploadId=upload, partNumber=number).headers["etag"]
            parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        self.call("POST", path, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode(), uploadId=upload)

    def versions(self, bucket: str) -> list[Version]:
        found: list[Version] = []
        position: Texts = {}
        while True:
            page = ET.fromstring(self.call("GET", bucket, versions="", encoding_type="url", **position).body)
            for entry in page:
                if key := unquote_plus(text(entry, "Key")):
                    is_marker = entry.tag.endswith("DeleteMarker")
                    found.append(Version(key, text(entry, "VersionId"), is_marker, text(entry, "LastModified")))
            if text(page, "IsTruncated") != "true":
                return sorted(found, key=lambda version: version.key)
            position["key_marker"] = unquote_plus(text(page, "NextKeyMarker"))
            position["version_id_marker"] = text(page, "NextVersionIdMarker")

    def describe(self, bucket: str, version: Version) -> list[object]:
        """Everything about a version that must survive an import."""
        facts: list[object] = [version.key, version.is_marker, version.date, version.id == "null"]
        if version.is_marker:
            return facts
        path = f"{bucket}/{version.key}"
        _, headers, body = self.call("GET", path, versionId=version.id)
        for name in sorted(name for name in headers if name.startswith(COMPARED_HEADERS)):
            facts.append((name, str(make_header(decode_header(headers[name].encode("latin-1").decode())))))
        if "x-amz-tagging-count" in headers:
            tags = ET.fromstring(self.call("GET", path, tagging="", versionId=version.id).body).findall(".//{*}Tag")
            facts.append(sorted((text(tag, "Key"), text(tag, "Value")) for tag in tags))
        return [*facts, hashlib.sha256(body).hexdigest()]


def assert_equal(old: Store, new: Store, bucket: str) -> int:
    """Compares all versions in order, and returns their number."""

    def compare(original: Version, copy: Version) -> None:
        expected, found = old.describe(bucket, original), new.describe(bucket, copy)
        assert expected == found, f"\n{expected}\n{found}"

    originals, copies = old.versions(bucket), new.versions(bucket)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(compare, originals, copies))
    assert len(originals) == len(copies), (len(originals), len(copies))
    return len(copies)


class Outcome(NamedTuple):
    # The kind of each finding, by `bucket/key`, `bucket setting` or `bucket`.
    left: Texts
    copied: int
    output: str


def environment(home: Path) -> Texts:
    key = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_EC2_METADATA_DISABLED": "true"}
    return {"PATH": os.environ["PATH"], "HOME": str(home), **key}


class Ringmaster(Store):
    def __init__(self, port: int, home: Path) -> None:
        super().__init__(port + 1)
        self.home, self.env = home, {**environment(home), "RINGMASTER_URL": f"http://127.0.0.1:{port}"}

    def cli(self, *words: str, code: int = 0, stdin: str = "") -> subprocess.CompletedProcess[str]:
        done = subprocess.run([BINARY, *words], env=self.env, input=stdin, capture_output=True, text=True)
        assert done.returncode == code, f"{words} ended with {done.returncode}:\n{done.stdout[-4000:]}{done.stderr}"
        return done

    def imports(self, source: Store, *words: str, code: int = 0) -> Outcome:
        done = self.cli("--json", "import", source.url, *words, code=code)
        lines = [json.loads(line) for line in done.stdout.split("\n") if line]
        left = {}
        for line in (line for line in lines if "kind" in line):
            subject = f"/{line['key']}" if line["key"] else f" {line['setting']}" if line["setting"] else ""
            left[line["bucket"] + subject] = line["kind"]
        return Outcome(left, sum(line.get("copied", 0) for line in lines), done.stdout + done.stderr)

    def journals(self, bucket: str) -> list[Path]:
        return list(self.home.glob(f".local/state/ringmaster/import/*/{bucket}.journal"))


@contextmanager
def running(command: list[str], env: Texts, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Kills the process and its children at the end."""
    with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL, start_new_session=True, **options) as child:
        try:
            yield child
        finally:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)


@contextmanager
def minio(port: int) -> Iterator[Store]:
    with tempfile.TemporaryDirectory() as home:
        env = {**environment(Path(home)), "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
        env.update(MINIO_UPDATE="off", MINIO_BROWSER="off", MINIO_CALLHOME_ENABLE="off")
        env["MINIO_KMS_SECRET_KEY"] = "test:" + base64.b64encode(os.urandom(32)).decode()
        store = Store(port)
        with running(["minio", "server", "--quiet", "--address", store.host, f"{home}/data"], env):
            wait_until(lambda: store.anonymous("minio/health/cluster") == 200, "MinIO is ready")
            yield store


@contextmanager
def ringmaster(port: int) -> Iterator[Ringmaster]:
    with tempfile.TemporaryDirectory() as home:
        store, password = Ringmaster(port, Path(home)), "correct horse battery"
        env = {**store.env, "RINGMASTER_S3_ACCESS_KEY": ACCESS_KEY, "RINGMASTER_S3_SECRET_KEY": SECRET_KEY}
        env["RINGMASTER_ADMIN_PASSWORD"] = password
        with running([BINARY, "serve", f"{home}/drive", "--port", str(port)], env, stderr=subprocess.DEVNULL):
            wait_until(lambda: store.anonymous("minio/health/ready") == 200, "Ringmaster is ready")
            store.cli("login", "admin", "--password-stdin", stdin=password)
            yield store
