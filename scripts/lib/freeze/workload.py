"""Fills a cluster with every kind of stored row, and lists the checks that read it all back.

When a release adds a table or a stored format, extend this file: `tests/compat/data/coverage.rs` fails while a table is
empty in all fixtures of a release.
"""

from __future__ import annotations

import base64
import hashlib
from dataclasses import dataclass, field
from urllib.parse import quote

from checks import Check
from node_client import PASSWORD, Client

KIB = 1 << 10
MIB = 1 << 20
HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS
# The smallest extent that the policy allows.
EXTENT_BYTES = 4 * MIB
TUS = {"Tus-Resumable": "1.0.0"}
TUS_PATCH = TUS | {"Content-Type": "application/offset+octet-stream"}
MULTI_EXTENT_FILE = "/large/extents.bin"
# Most expiry uses cluster time, which stands still while a cluster is stopped, so a one-hour lock is enough.
POLICY = {
    "extent_bytes": EXTENT_BYTES,
    "part_min_bytes": KIB,
    # Sessions also expire by the wall clock. This is the longest lifetime that the policy allows.
    "session_ttl_ms": 10 * YEAR_MS,
    "versions_ms": YEAR_MS,
    "trash_ms": YEAR_MS,
    "audit_ms": 10 * YEAR_MS,
    "audit_files": True,
    "signup_mode": "open",
}


def content(label: str, size: int) -> bytes:
    """Return bytes that compress well but differ in every 64 KiB block, so that misplaced blocks are detected."""
    block = 64 * KIB
    return b"".join(f"{label} {offset}\n".encode().ljust(block, b".") for offset in range(0, size, block))[:size]


@dataclass
class Workload:
    """Writes through the HTTP API and collects the matching checks."""

    admin: Client
    # Checks of what a backup contains. They change nothing.
    durable: list[Check] = field(default_factory=list)
    # Checks of what a backup omits: sessions, locks, uploads and so on. They run in order after `durable`.
    transient: list[Check] = field(default_factory=list)

    def sign_up(self, username: str) -> Client:
        """Create an account and return a session of it."""
        Client(self.admin.port).post("/signup", {"username": username, "password": PASSWORD})
        return self.admin.login(username)

    def store(self, client: Client, path: str, data: bytes, headers: dict[str, str] | None = None) -> None:
        """Create or replace a file."""
        client.call("PUT", f"/write?replace=true&path={quote(path)}", data, headers)

    def expect_file(self, user: str, path: str, data: bytes) -> list[Check]:
        """Return the checks of a file's bytes and extents."""
        query = f"path={quote(path)}"
        return [Check(f"/read?{query}", user, content=data), Check(f"/extents?{query}", user)]

    def expect(self, user: str, *paths: str) -> None:
        """Record the responses to these GET requests as durable."""
        self.durable += [Check(path, user) for path in paths]

    def files(self, client: Client, user: str) -> None:
        """Store packed, unpacked, multi-extent and multipart files, with versions, trash and properties."""
        sizes = {
            "/empty": 0,
            "/docs/packed.txt": 900,
            "/docs/Größe 日本.txt": 70 * KIB,
            "/large/blob.bin": 300 * KIB,
            MULTI_EXTENT_FILE: 3 * EXTENT_BYTES + 5,
        }
        for path, size in sizes.items():
            self.store(client, path, content(path, size), {"Content-Type": "text/x-compat", "X-OC-Mtime": "1000000000"})
            self.durable += self.expect_file(user, path, content(path, size))
        first, last = EXTENT_BYTES - 10, EXTENT_BYTES + 99
        across = content(MULTI_EXTENT_FILE, sizes[MULTI_EXTENT_FILE])[first : last + 1]
        ranged = {"Range": f"bytes={first}-{last}"}
        self.durable.append(Check(f"/read?path={MULTI_EXTENT_FILE}", user, headers=ranged, status=206, content=across))

        parts = [content("part 1", 200 * KIB), content("part 2", 2 * KIB), content("part 3", 10)]
        upload, listed = self.upload_parts(client, "/large/parts.bin", parts)
        client.post(f"/uploads/parts/{upload}/complete", listed)
        # A restore stores a multipart file as one piece, so its extents are not durable.
        read, extents = self.expect_file(user, "/large/parts.bin", b"".join(parts))
        self.durable.append(read)
        self.transient.append(extents)

        for version in (1, 2, 3):
            data = content(f"version {version}", 100 * version)
            self.store(client, "/docs/versions.txt", data)
            self.durable.append(Check(f"/read?path=/docs/versions.txt&version={version}", user, content=data))
        client.post("/copy", {"path": "/large/blob.bin", "to": "/docs/copy.bin"})
        client.post("/move", {"from": "/docs/copy.bin", "to": "/moved/copy.bin"})
        self.durable += self.expect_file(user, "/moved/copy.bin", content("/large/blob.bin", 300 * KIB))
        client.post("/mkdir", {"path": "/bare/directory"})
        client.post("/retention", {"path": "/docs", "versions_keep": 9, "trash_ms": 2 * YEAR_MS})
        for path in ("/docs", "/docs/packed.txt"):
            client.post("/properties", {"path": path, "set": [{"name": "colour", "value": f"grün {path}"}]})
            self.expect(user, f"/properties?path={path}")

        self.store(client, "/old/trashed.txt", b"in the trash\n")
        trashed = client.get("/stat?path=/old")["file_id"]
        client.post("/delete", {"path": "/old", "recursive": True})
        self.expect(user, "/all", "/list", "/list?path=/bare", "/versions?path=/docs/versions.txt", "/trash")
        self.expect(user, "/retention/all", "/account")
        self.transient += [
            Check("/usage", user),
            Check("/trash/restore", user, "POST", body={"file_id": trashed}),
            Check("/read?path=/old/trashed.txt", user, content=b"in the trash\n"),
        ]

    def upload_parts(self, client: Client, path: str, parts: list[bytes]) -> tuple[str, object]:
        """Upload parts without completing the upload. Return its id and the request body that completes it."""
        upload: str = client.post("/uploads/parts", {"path": path})["upload_id"]
        listed = []
        for number, part in enumerate(parts, 1):
            client.call("PUT", f"/uploads/parts/{upload}?part={number}", part)
            listed.append({"part": number, "sha256": hashlib.sha256(part).hexdigest()})
        return upload, {"parts": listed}

    def unfinished_uploads(self, client: Client, user: str) -> None:
        """Leave a resumable upload and a multipart upload for the reader of the fixture to finish."""
        head, tail = content("resumable", EXTENT_BYTES + 1000), "the last bytes\n"
        length = {"Upload-Length": str(len(head) + len(tail))}
        location = client.call("POST", "/uploads?path=/resumed.bin", None, TUS | length).headers["location"]
        client.call("PATCH", location, head, TUS_PATCH | {"Upload-Offset": "0"})
        parts = [content("open part 1", 150 * KIB), content("open part 2", 20)]
        upload, listed = self.upload_parts(client, "/completed.bin", parts)
        self.transient += [
            Check("/uploads", user),
            Check(location, user, "HEAD", TUS),
            Check(location, user, "PATCH", TUS_PATCH | {"Upload-Offset": str(len(head))}, tail, status=204),
            Check("/read?path=/resumed.bin", user, content=head + tail.encode()),
            Check("/stat?path=/resumed.bin", user, ignore=frozenset({"file_id", "created_at", "modified_at"})),
            Check(f"/uploads/parts/{upload}", user),
            Check(f"/uploads/parts/{upload}/complete", user, "POST", body=listed),
            Check("/read?path=/completed.bin", user, content=b"".join(parts)),
        ]

    def sharing(self, ann: Client, bob: Client) -> None:
        """Share ann's files with a user, a group, an access key and a link. Requires `files`."""
        packed = content("/docs/packed.txt", 900)
        self.admin.post("/admin/groups", {"name": "editors"})
        self.admin.post("/groups/members", {"group": "editors", "username": "bob", "manager": True})
        ann.post("/share", {"path": "/docs", "username": "bob", "permission": "read"})
        ann.post("/share", {"path": "/moved", "username": "editors", "permission": "write"})
        self.sign_up("cat").post("/account", {"asks_first": True})
        ann.post("/share", {"path": "/empty", "username": "cat", "permission": "read"})
        self.store(bob, "/private.txt", b"bob's\n")

        key = ann.post("/keys", {"name": "script", "permission": "read", "path": "/docs"})
        basic = {
            "Authorization": "Basic " + base64.b64encode(f"{key['access_key']}:{key['secret_key']}".encode()).decode()
        }
        link = ann.post("/keys", {"name": "link", "permission": "read", "path": "/docs/packed.txt"})["link"]
        ann.post(
            "/keys", {"name": "guarded", "permission": "read", "path": "/empty", "password": PASSWORD, "downloads": 3}
        )
        self.expect("ann", "/share?path=/docs", "/share?path=/moved", "/keys")
        self.expect("bob", "/shared", "/groups", "/groups/members?group=editors")
        self.expect("cat", "/shares/waiting")
        self.expect("admin", "/admin/groups")
        self.durable += [
            Check("/read?owner=ann&path=/docs/packed.txt", "bob", content=packed),
            Check("/stat?owner=ann&path=/moved/copy.bin", "bob"),
            Check("/read?owner=bob&path=/private.txt", "ann", status=404),
            Check("/read?path=/docs/packed.txt", headers=basic, content=packed),
            Check("/read?path=/large/blob.bin", headers=basic, status=404),
        ]
        self.transient.append(Check(link, content=packed))

    def accounts(self, ann: Client) -> None:
        """Store a quota, a disabled account, a one-time code, an invitation, a session and an idempotency record."""
        self.admin.post("/admin/quota", {"username": "bob", "max_bytes": 1 << 30, "max_files": 1000})
        code = self.admin.post("/admin/users", {"username": "dan"})["code"]
        self.admin.post("/admin/users", {"username": "eve"})
        self.admin.post("/admin/users/set", {"username": "eve", "disabled": True})
        invite = self.admin.post("/admin/invites", {})["invite"]
        retry = {"Idempotency-Key": "compat-1"}
        ann.call("POST", "/mkdir", {"path": "/once"}, retry)
        self.expect("admin", *(f"/admin/users?username={name}" for name in ("bob", "eve")), "/admin/policy")
        self.transient += [
            Check("/account", headers={"Authorization": f"Bearer {ann.token}"}),
            Check("/admin/audit?limit=20", "admin"),
            Check("/admin/invites", "admin"),
            Check("/mkdir", "ann", "POST", retry, {"path": "/once"}, status=201),
            Check("/mkdir", "ann", "POST", retry, {"path": "/twice"}, status=422),
            Check("/login", None, "POST", body={"username": "dan", "password": code, "new_password": PASSWORD}),
            Check(
                "/signup", None, "POST", body={"username": "fay", "password": PASSWORD, "invite": invite}, status=201
            ),
        ]

    def locks(self, client: Client, user: str) -> None:
        """Lock a file and a directory."""
        self.store(client, "/locked.txt", b"locked\n")
        token = client.post("/lock", {"path": "/locked.txt", "ttl_ms": HOUR_MS})["lock_token"]
        client.post("/lock", {"path": "/bare", "ttl_ms": HOUR_MS, "depth": "infinity"})
        self.transient += [
            Check("/locks", user),
            Check("/mkdir", user, "POST", body={"path": "/bare/other"}, status=423),
            Check("/update?path=/locked.txt", user, "PUT", body="changed\n", status=423),
            Check("/update?path=/locked.txt", user, "PUT", {"Lock-Token": token}, "changed\n"),
        ]

    def garbage(self, client: Client) -> None:
        """Permanently delete a small file and a multi-extent file, whose bytes then wait for garbage collection."""
        for path, size in (("/garbage.txt", 50), ("/garbage.bin", EXTENT_BYTES + 1)):
            self.store(client, path, content(path, size))
            client.post("/delete", {"path": path, "permanently": True})
