"""The systems that scripts/compare measures: how to address, fill, verify and empty each of them."""

import contextlib
import hashlib
import hmac
import http.client
import json
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urlsplit
from xml.etree import ElementTree

from machine import MIB, Failure, Servers

BUCKET = "bench"
REGION = "us-east-1"
# Logs and indexes grow a little with every upload, and deleting the objects does not shrink them.
METADATA_ALLOWANCE = 16 * MIB


def connect(url: str) -> contextlib.closing[http.client.HTTPConnection]:
    return contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=60))


def send(
    connection: http.client.HTTPConnection,
    method: str,
    target: str,
    body: bytes | None = None,
    headers: dict[str, str] | None = None,
) -> http.client.HTTPResponse:
    """Sends a request that must succeed."""
    connection.request(method, target, body, headers or {})
    response = connection.getresponse()
    if response.status >= 300:
        raise Failure(f"{method} {target.partition('?')[0]}: status {response.status} {response.read(300)!r}")
    return response


def send_all(url: str, method: str, targets: Sequence[str], body: bytes | None = None) -> None:
    """Sends a request to each target, 32 at a time."""

    def send_share(first: int) -> None:
        with connect(url) as connection:
            for target in targets[first::32]:
                send(connection, method, target, body).read()

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(send_share, range(32)))


class System:
    """A running system. `protocols` names the rows that it takes part in."""

    protocols: tuple[str, ...] = ()
    url = ""
    authorization = ""

    def __init__(self, title: str, folder: Path) -> None:
        self.title = title
        self.servers = Servers(folder)
        if not self.servers.processes:
            raise Failure(f"no process of {title} is running")

    def before_turn(self) -> None:
        """Updates the addresses that the next turn uses."""

    def target(self, protocol: str, method: str, key: str) -> str:
        """The path and query of a request for one file."""
        raise NotImplementedError

    def endpoint(self, protocol: str) -> str:
        return self.url

    def mount_command(self, point: Path, cache: Path) -> tuple[list[str], dict[str, str]]:
        """The command and environment of a FUSE client that stays in the foreground."""
        raise NotImplementedError

    def fill(self, keys: Sequence[str], content: bytes) -> None:
        protocol = self.protocols[0]
        send_all(self.endpoint(protocol), "PUT", [self.target(protocol, "PUT", key) for key in keys], content)


class SeaweedFS(System):
    protocols = ("http",)

    def __init__(self, title: str, folder: Path, url: str) -> None:
        super().__init__(title, folder)
        self.url = url

    def target(self, protocol: str, method: str, key: str) -> str:
        return f"/{BUCKET}/{key}" + ("?fsync=true" if method == "PUT" else "")


class MooseFS(System):
    protocols = ("mount", "fuse")

    def __init__(self, title: str, folder: Path, pid: str) -> None:
        super().__init__(title, folder)
        self.pid = pid

    def mount_command(self, point: Path, cache: Path) -> tuple[list[str], dict[str, str]]:
        # moosefs-inside.sh gives the master this address in its network namespace.
        return ["nsenter", "--target", self.pid, "--net", "mfsmount", str(point), "-f", "-H", "10.77.0.1"], {}


class S3System(System):
    """A system with an S3 API, which is called with presigned URLs."""

    protocols: tuple[str, ...] = ("s3",)
    s3_url = access_key = secret_key = ""

    def endpoint(self, protocol: str) -> str:
        return self.s3_url if protocol == "s3" else self.url

    def target(self, protocol: str, method: str, key: str) -> str:
        return self.presign(method, f"/{BUCKET}/{key}")

    def presign(self, method: str, path: str, parameters: dict[str, str] | None = None) -> str:
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope = f"{now[:8]}/{REGION}/s3/aws4_request"
        fields = {
            "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
            "X-Amz-Credential": f"{self.access_key}/{scope}",
            "X-Amz-Date": now,
            "X-Amz-Expires": "3600",
            "X-Amz-SignedHeaders": "host",
            **(parameters or {}),
        }
        query = urlencode(sorted(fields.items()), quote_via=quote)
        request = f"{method}\n{path}\n{query}\nhost:{urlsplit(self.s3_url).netloc}\n\nhost\nUNSIGNED-PAYLOAD"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = f"AWS4{self.secret_key}".encode()
        for part in [*scope.split("/"), text]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        return f"{path}?{query}&X-Amz-Signature={signature.hex()}"

    def create_bucket(self) -> None:
        send_all(self.s3_url, "PUT", [self.presign("PUT", f"/{BUCKET}")])

    def verify(self, key: str, source: Path, content: bool) -> None:
        """Compares the size of an object with that of `source`, and optionally its content."""
        method = "GET" if content else "HEAD"
        with connect(self.s3_url) as connection, source.open("rb") as file:
            response = send(connection, method, self.target("s3", method, key))
            if response.headers["Content-Length"] != str(source.stat().st_size):
                raise Failure(f"{key} has {response.headers['Content-Length']} bytes")
            while content and (expected := file.read(MIB)):
                if response.read(len(expected)) != expected:
                    raise Failure(f"{key} differs from the uploaded file")

    def list_keys(self, prefix: str) -> list[str]:
        """The first page of keys that start with `prefix`."""
        with connect(self.s3_url) as connection:
            page = send(connection, "GET", self.presign("GET", f"/{BUCKET}", {"list-type": "2", "prefix": prefix}))
            return [key.text or "" for key in ElementTree.fromstring(page.read()).iterfind(".//{*}Key")]

    def delete(self, prefix: str) -> None:
        while keys := self.list_keys(prefix):
            send_all(self.s3_url, "DELETE", [self.target("s3", "DELETE", key) for key in keys])

    def reclaim(self, prefix: str, limit: int) -> None:
        """Deletes the objects below `prefix` and waits until the system stores at most `limit` bytes."""
        self.delete(prefix)
        deadline = time.monotonic() + 60
        while self.servers.stored_bytes() > limit:
            if time.monotonic() > deadline:
                raise Failure(f"deleted objects still use disk space in {self.title} after 60 s")
            time.sleep(0.2)

    @contextlib.contextmanager
    def temporary(self, prefix: str) -> Iterator[None]:
        """On exit, deletes the objects below `prefix` and waits until their disk space is free."""
        before = self.servers.stored_bytes()
        try:
            yield
        finally:
            self.reclaim(prefix, before + METADATA_ALLOWANCE)
            self.servers.settle()


class MinIO(S3System):
    def __init__(self, title: str, folder: Path, url: str, secret: str) -> None:
        super().__init__(title, folder)
        self.s3_url, self.access_key, self.secret_key = url, "bench", secret
        self.create_bucket()

    def delete(self, prefix: str) -> None:
        # A plain DELETE can fail on an upload that the end of a turn interrupted. This header removes the whole prefix.
        with connect(self.s3_url) as connection:
            target = self.target("s3", "DELETE", prefix.rstrip("/"))
            send(connection, "DELETE", target, headers={"x-minio-force-delete": "true"})
        # MinIO empties these folders only every five minutes, which would fill the disk and hit any system's turn.
        self.servers.settle()
        for deleted in self.servers.folder.glob("drive-*/.minio.sys/tmp/.trash/*"):
            shutil.rmtree(deleted, ignore_errors=True)


class Ringmaster(S3System):
    """A cluster of scripts/cluster, which defines the port offsets."""

    protocols = ("s3", "http", "commit", "fuse")

    def __init__(self, title: str, folder: Path, port_base: str, setup_code: str) -> None:
        super().__init__(title, folder)
        self.port_base = int(port_base)
        self.node = 1
        self.before_turn()
        account = {"username": "bench", "password": "correct horse battery"}
        self.call("/signup", {**account, "setup_code": setup_code})
        self.authorization = f"Bearer {self.call('/login', account)['token']}"
        key = self.call("/keys", {"name": "bench", "permission": "write"})
        self.access_key, self.secret_key = key["access_key"], key["secret_key"]
        self.create_bucket()

    def address(self, offset: int) -> str:
        return f"http://127.0.0.1:{self.port_base + offset + self.node}"

    def before_turn(self) -> None:
        """Selects a follower: most clients reach one, and it is slower than the leader."""
        with connect(self.address(140)) as connection:
            if b"\nringmaster_raft_is_leader 1" in send(connection, "GET", "/metrics").read():
                self.node = self.node % 3 + 1
        self.url, self.s3_url = self.address(40), self.address(60)

    def mount_command(self, point: Path, cache: Path) -> tuple[list[str], dict[str, str]]:
        binary = str((self.servers.processes[0] / "exe").readlink())
        environment = {"RINGMASTER_URL": self.url, "RINGMASTER_TOKEN": self.authorization.removeprefix("Bearer ")}
        return [binary, "mount", f"/{BUCKET}", str(point), "--cache-dir", str(cache)], environment

    def call(self, path: str, document: dict[str, Any] | None = None) -> Any:
        headers = {"Content-Type": "application/json"}
        if self.authorization:
            headers["Authorization"] = self.authorization
        method, body = ("POST", json.dumps(document).encode()) if document else ("GET", None)
        with connect(self.url) as connection:
            return json.loads(send(connection, method, path, body, headers).read() or "null")

    def target(self, protocol: str, method: str, key: str) -> str:
        if protocol == "s3":
            return super().target(protocol, method, key)
        if protocol == "commit":
            return "/mkdir " + json.dumps({"path": "/" + key.replace("/", "-")})
        return f"/{'write' if method == 'PUT' else 'read'}?path=/{BUCKET}/{key}"

    @contextlib.contextmanager
    def garbage_linger(self, milliseconds: int) -> Iterator[None]:
        before = self.call("/admin/policy")["garbage_linger_ms"]
        self.call("/admin/policy", {"garbage_linger_ms": milliseconds})
        try:
            yield
        finally:
            self.call("/admin/policy", {"garbage_linger_ms": before})

    def reclaim(self, prefix: str, limit: int) -> None:
        # Turns run with the default, because a download that outlasts half of this time costs an extra commit.
        with self.garbage_linger(0):
            super().reclaim(prefix, limit)


KNOWN: dict[str, tuple[str, Callable[..., System]]] = {
    "ours": ("Ringmaster", Ringmaster),
    "baseline": ("baseline", Ringmaster),
    "minio": ("MinIO", MinIO),
    "seaweedfs": ("SeaweedFS", SeaweedFS),
    "moosefs": ("MooseFS", MooseFS),
}


def load(work: Path) -> list[System]:
    """The systems that scripts/compare registered in WORK/systems, one per line: NAME KEY=VALUE..."""
    systems = []
    for line in (work / "systems").read_text().splitlines():
        name, *settings = line.split()
        title, create = KNOWN[name]
        systems.append(create(title, work / name, **dict(setting.split("=", 1) for setting in settings)))
    return systems
