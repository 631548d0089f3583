"""One row for each route outside S3: the actions whose Deny refuses it, and a request that otherwise succeeds.

A row prepares its files and returns a probe. The policy is set in between, so a row also covers what was obtained
earlier: ids, uploads, drafts, locks, tickets, cursors and links.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any
from urllib.parse import urlencode

from common import API_URL, User, http, must

# Whether the request had its effect, or revealed what it asks for.
Probe = Callable[[], bool]
Json = dict[str, Any]

IMAGE = base64.b64decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7")
NAME = "picture.gif"
TUS = {"Tus-Resumable": "1.0.0"}
DAV_LOCK = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
DAV_SET = b'<propertyupdate xmlns="DAV:"><set><prop><a xmlns="x:">b</a></prop></set></propertyupdate>'


@dataclass
class Sender:
    """A user's session, or one of that user's keys."""

    user: User
    key: tuple[str, str] | None = None

    def send(self, method: str, route: str, body: Json | bytes | None = None, headers: Json | None = None) -> Any:
        basic = base64.b64encode(":".join(self.key or ()).encode()).decode()
        sent = {
            "Content-Type": "application/json" if isinstance(body, dict) else "image/gif",
            "Referer": "https://app/",
        }
        if not route.startswith("/link/") and "ticket=" not in route:
            sent["Authorization"] = f"Basic {basic}" if self.key else f"Bearer {self.user.token}"
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        return http(method, API_URL + route, data, {**sent, **(headers or {})})


class Cell:
    """The folder in which one sender tries one row. Its contents are created when the row first names them."""

    def __init__(self, owner: User, sender: Sender, path: str, route: str) -> None:
        self.owner, self.sender, self.path = owner, sender, path
        self.method, self.route = route.split()[:2]
        self.bucket = "/" + path.split("/")[1]

    def at(self, path: str) -> Json:
        return {"owner": self.owner.name, "path": path}

    def copy(self) -> Any:
        return must(self.owner.api("POST", "/copy", {"path": f"/{NAME}", "to": f"{self.path}/{NAME}", "replace": True}))

    @cached_property
    def id(self) -> int:
        return int(self.copy()["file_id"])

    @property
    def file(self) -> Json:
        return {"file_id": self.id}

    @property
    def old(self) -> Json:
        file = self.file
        self.copy()
        return {**file, "version": 1}

    @cached_property
    def folder(self) -> Json:
        return {"file_id": must(self.owner.api("GET", f"/stat?path={self.inside('').rstrip('/')}"))["file_id"]}

    @property
    def new(self) -> Json:
        return self.at(f"{self.path}/new")

    def inside(self, name: str) -> str:
        assert self.id
        return f"{self.path}/{name}"

    def child(self, name: str = NAME) -> Json:
        return {"parent": self.folder["file_id"], "name": name}

    def dav(self, name: str = NAME) -> str:
        return ("/dav" if self.sender.user is self.owner else f"/shared/{self.owner.name}") + self.inside(name)

    def prepare(self, method: str, route: str, body: Json | bytes | None = None, headers: Json | None = None) -> Any:
        status, received, content = self.sender.send(method, route, body, headers)
        assert status < 300, (route, status, content)
        return received.get("Location") if route.startswith("/uploads") else json.loads(content)

    def tus(self) -> str:
        return str(self.prepare("POST", f"/uploads?{urlencode(self.new)}", b"", {**TUS, "Upload-Length": "1"}))

    def unfinished(self) -> str:
        """A complete upload whose name was taken meanwhile."""
        route = self.tus()
        self.prepare("PUT", f"/write?{urlencode(self.new)}", b"x")
        self.sender.send("PATCH", route, b"x", TUS_DATA)
        return route.rsplit("/", 1)[1]

    def parts(self) -> str:
        route = str(self.prepare("POST", "/uploads/parts", self.new))
        self.prepare("PUT", f"{route}?part=1", b"x")
        return route

    def range_lock(self) -> Json:
        lease = self.prepare("POST", "/fs/lease", {})["id"]
        return {**self.file, "lease": lease, "holder": 1, "start": 0, "end": 1, "type": "exclusive", "pid": 1}

    def link(self, route: str, fields: Json) -> str:
        return str(self.prepare("POST", route, {"name": "link", **fields})["link"])

    def ask(
        self,
        query: Json | None = None,
        body: Json | bytes | None = None,
        *,
        route: str = "",
        method: str = "",
        headers: Json | None = None,
        shows: bytes = b"",
        refusal: int = 403,
    ) -> Probe:
        def probe() -> bool:
            url = (route or self.route) + (f"?{urlencode(query)}" if query else "")
            status, _, content = self.sender.send(method or self.method, url, body, headers)
            assert status < 400 or status in (403, refusal), (status, content)
            return status < 400 and shows in content

        return probe

    def post(self, body: Json) -> Probe:
        return self.ask(body=body)


@dataclass
class Row:
    route: str
    actions: str
    prepare: Callable[[Cell], Probe]
    # "owner" or "session" if only these senders can use the route. "link" is a session whose link sends the request.
    only: str = ""


def changes(c: Cell) -> Probe:
    cursor = c.prepare("GET", f"/changes?{urlencode(c.at(c.bucket))}")["cursor"]
    return c.ask({**c.at(c.bucket), "cursor": cursor}, shows=c.inside(NAME).encode())


def uploads(c: Cell) -> Probe:
    return c.ask({"limit": 1000}, shows=c.tus().rsplit("/", 1)[1].encode())


def renewal(c: Cell) -> Probe:
    return c.ask(
        body={"lock_token": c.prepare("POST", "/lock", {**c.file, "ttl_ms": 300_000})["lock_token"]}, refusal=423
    )


def move(c: Cell, source: str) -> Probe:
    return c.post({"owner": c.owner.name, "from": source.rstrip("/"), "to": f"{c.path}-moved"})


def download_link(c: Cell, entry: Json, query: Json, shows: bytes) -> Probe:
    return c.ask(query, route=c.link("/keys", {"permission": "read", **entry}), shows=shows, refusal=404)


ONE_PART = {"parts": [{"part": 1, "sha256": hashlib.sha256(b"x").hexdigest()}]}
EXPIRY = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
TUS_DATA = {**TUS, "Upload-Offset": "0", "Content-Type": "application/offset+octet-stream"}
GET, PUT, LIST = "GetObject", "PutObject", "ListBucket"
CHANGE, DELETE, OLD = f"{GET} {PUT}", f"{GET} DeleteObject", f"{GET} GetObjectVersion"
MOVE = f"{DELETE} {PUT}"
MOVE_ALL = f"{MOVE} {OLD} {LIST} ListBucketVersions"
SEEN = NAME.encode()
ABOUT_A_FILE = ["read", "stat", "extents", "properties", "readable", "thumbnail", "retention", "fs/inode"]

ROWS = [
    *(Row(f"GET /{route}", GET, lambda c: c.ask(c.file)) for route in ABOUT_A_FILE),
    Row("HEAD /read", GET, lambda c: c.ask(c.file)),
    Row("GET /read of a version", OLD, lambda c: c.ask(c.old)),
    Row("GET /thumbnail of a version", OLD, lambda c: c.ask(c.old)),
    Row("GET /versions", f"{OLD} ListBucketVersions", lambda c: c.ask(c.file)),
    Row("POST /versions/restore", f"{OLD} {PUT}", lambda c: c.post(c.old)),
    Row(
        "POST /ticket", GET, lambda c: c.ask(route=c.prepare("POST", "/ticket", c.file)["url"], method="GET"), "session"
    ),
    Row("GET /zip", f"{GET} {LIST}", lambda c: c.ask(c.folder, shows=IMAGE)),
    Row("GET /list", LIST, lambda c: c.ask(c.folder, shows=SEEN)),
    Row("GET /search", LIST, lambda c: c.ask({**c.folder, "q": "pic"}, shows=SEEN)),
    Row("GET /all", LIST, lambda c: c.ask({"prefix": c.inside("")}, shows=SEEN)),
    Row("GET /changes", LIST, changes),
    *(Row(f"{method} /write", PUT, lambda c: c.ask(c.new, b"x")) for method in ("PUT", "POST")),
    *(Row(f"{method} /update", CHANGE, lambda c: c.ask(c.file, b"x")) for method in ("PUT", "POST")),
    Row("POST /patch", CHANGE, lambda c: c.ask({**c.file, "offset": 0}, b"x")),
    Row("POST /properties", CHANGE, lambda c: c.post({**c.file, "set": [{"name": "a", "value": "b"}]})),
    Row("POST /mkdir", PUT, lambda c: c.post(c.new)),
    Row("POST /copy", CHANGE, lambda c: c.post({**c.file, "to": c.inside("new"), "to_owner": c.owner.name})),
    Row("POST /move", MOVE, lambda c: move(c, c.inside(NAME))),
    Row("POST /move of a folder", MOVE_ALL, lambda c: move(c, c.inside("")), "owner"),
    Row("POST /delete", DELETE, lambda c: c.post(c.file)),
    Row("POST /delete of a folder", "DeleteObject", lambda c: c.post({**c.folder, "recursive": True}), "owner"),
    Row("POST /lock", CHANGE, lambda c: c.post(c.file)),
    Row("POST /renew", CHANGE, renewal),
    Row("GET /buckets/settings", "GetLifecycleConfiguration", lambda c: c.ask(c.at(c.bucket)), "owner"),
    Row(
        "POST /buckets/dry-run",
        f"GetLifecycleConfiguration {LIST} ListBucketVersions ListBucketMultipartUploads",
        lambda c: c.post({"path": c.bucket, "lifecycle": {"Rules": [EXPIRY]}}),
        "owner",
    ),
    # tus and multipart uploads
    Row("GET /uploads", "ListBucketMultipartUploads", uploads),
    Row("POST /uploads", PUT, lambda c: c.ask(c.new, headers={**TUS, "Upload-Length": "1"})),
    Row("HEAD /uploads/{upload_id}", PUT, lambda c: c.ask(route=c.tus(), headers=TUS)),
    Row("PATCH /uploads/{upload_id}", PUT, lambda c: c.ask(body=b"x", route=c.tus(), headers=TUS_DATA)),
    Row("DELETE /uploads/{upload_id}", "AbortMultipartUpload", lambda c: c.ask(route=c.tus(), headers=TUS)),
    Row("POST /uploads/finish", PUT, lambda c: c.post({"upload_id": c.unfinished(), **c.at(f"{c.path}/other")})),
    Row("POST /uploads/parts", PUT, lambda c: c.post(c.new)),
    Row("GET /uploads/parts/{upload_id}", "ListMultipartUploadParts", lambda c: c.ask(route=c.parts())),
    Row("PUT /uploads/parts/{upload_id}", PUT, lambda c: c.ask({"part": 1}, b"y", route=c.parts())),
    Row("DELETE /uploads/parts/{upload_id}", "AbortMultipartUpload", lambda c: c.ask(route=c.parts())),
    Row("POST /uploads/parts/{upload_id}/complete", PUT, lambda c: c.ask(body=ONE_PART, route=f"{c.parts()}/complete")),
    # The mount
    Row("GET /fs/lookup", GET, lambda c: c.ask(c.child())),
    Row("GET /fs/list", LIST, lambda c: c.ask(c.folder, shows=SEEN)),
    Row("GET /fs/read", GET, lambda c: c.ask({**c.file, "offset": 0, "length": 1})),
    Row(
        "GET /fs/read of a draft",
        GET,
        lambda c: c.ask({"draft": c.prepare("POST", "/fs/draft/open", c.file)["id"], "offset": 0, "length": 1}),
    ),
    Row("POST /fs/create", CHANGE, lambda c: c.post({"at": c.child("new"), "kind": "file"})),
    Row("POST /fs/attributes", CHANGE, lambda c: c.post({**c.file, "set": {"mode": 0o600}})),
    Row("POST /fs/unlink", DELETE, lambda c: c.post({"at": c.child()})),
    Row("POST /fs/rename", MOVE, lambda c: c.post({"from": c.child(), "to": c.child("new")})),
    Row("POST /fs/draft/open", CHANGE, lambda c: c.post(c.file)),
    Row("GET /fs/lock", GET, lambda c: c.ask({**c.range_lock(), "flock": "false"})),
    # A lease is short, so it is opened with the request.
    Row("POST /fs/lock", CHANGE, lambda c: lambda: c.post({**c.range_lock(), "flock": False})()),
    # Links
    Row("GET /link/{link}", GET, lambda c: download_link(c, c.file, {}, IMAGE), "link"),
    Row("GET /link/{link} to a folder", LIST, lambda c: download_link(c, c.folder, {}, SEEN), "link"),
    Row(
        "GET /link/{link} inside", f"{GET} {LIST}", lambda c: download_link(c, c.folder, {"path": NAME}, IMAGE), "link"
    ),
    Row(
        "PUT /link/{link}/{name}",
        PUT,
        lambda c: c.ask(body=b"x", route=c.link("/links/upload", c.folder) + "/a"),
        "link",
    ),
    # WebDAV
    *(Row(f"{method} /dav", GET, lambda c: c.ask(route=c.dav())) for method in ("GET", "HEAD")),
    Row("PUT /dav", PUT, lambda c: c.ask(body=b"x", route=c.dav("new"))),
    Row("MKCOL /dav", PUT, lambda c: c.ask(route=c.dav("new"))),
    Row("DELETE /dav", DELETE, lambda c: c.ask(route=c.dav())),
    Row("DELETE /dav of a folder", "DeleteObject", lambda c: c.ask(route=c.dav("")), "owner"),
    Row("COPY /dav", CHANGE, lambda c: c.ask(route=c.dav(), headers={"Destination": c.dav("new")})),
    Row("MOVE /dav", MOVE, lambda c: c.ask(route=c.dav(), headers={"Destination": c.dav("new")})),
    Row("PROPFIND /dav", LIST, lambda c: c.ask(route=c.dav(""), headers={"Depth": "1"}, shows=SEEN)),
    Row("PROPPATCH /dav", CHANGE, lambda c: c.ask(body=DAV_SET, route=c.dav(), shows=b"200 OK")),
    Row("LOCK /dav", CHANGE, lambda c: c.ask(body=DAV_LOCK, route=c.dav())),
]

# These act on the sender's own tree. The test checks that a key without the manage right cannot use them.
NOT_FOR_KEYS: dict[str, Callable[[Cell], Probe]] = {
    "GET /trash": lambda c: c.ask(),
    "POST /trash/restore": lambda c: c.post(c.file),
    "POST /trash/empty": lambda c: c.post({}),
    "POST /retention": lambda c: c.post({**c.folder, "trash_ms": 0}),
    "POST /share": lambda c: c.post({**c.file, "username": "admin", "permission": "read"}),
    "POST /unshare": lambda c: c.post({**c.file, "username": "admin"}),
    "POST /locks/break": lambda c: c.post(c.file),
    "POST /keys": lambda c: c.post({"name": "key", "permission": "write", "manage": True}),
    "POST /links/upload": lambda c: c.post({"name": "link", **c.folder}),
    "POST /buckets/settings": lambda c: c.post({"path": c.bucket, "setting": "policy", "value": None}),
}

# Prefixes of the routes for admins, members and single sign-on.
ADMINISTRATION = ("/admin", "/oidc/", "/restore", "/members")
# Routes that neither show nor change an object, by what they concern.
UNRELATED = {
    "accounts": """POST /signup, POST /login, POST /logout, POST /password, GET /account, POST /account, GET /sessions,
        POST /sessions/end, GET /keys, DELETE /keys/{access_key}, GET /links, GET /groups, GET /groups/members,
        POST /groups/members, POST /groups/members/remove, GET /usage, GET /retention/all""",
    "shares and bucket names": """GET /share, GET /shared, GET /shares/given, GET /shares/waiting, POST /shares/answer,
        POST /shares/leave, GET /buckets, POST /buckets/attach, POST /buckets/detach, GET /public-access-block""",
    "the sender's own locks, leases, drafts and passes": """GET /locks, POST /unlock, UNLOCK /dav, POST /fs/lease,
        POST /fs/lease/end, POST /fs/draft/patch, POST /fs/draft/close, POST /link/{link}""",
    "the cluster": """GET /cluster, GET /ring, GET /replication, GET /health, GET /safe-mode, GET /endpoints,
        GET /healthz, GET /readyz, POST /access, GET /, GET /docs, GET /openapi.json, GET /web/{folder}/{file},
        OPTIONS /dav""",
}
