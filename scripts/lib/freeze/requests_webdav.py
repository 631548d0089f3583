"""The WebDAV requests of the compatibility gate: each method on each kind of resource, with each known header."""

from __future__ import annotations

from requests_client import CONTENT, HTTP_VARIANTS, Request, Session, failure

# From RFCs 3230, 4918, 8144 and 9530, and from the clients of Windows, macOS, ownCloud and sabre/dav.
VARIANTS = [
    *HTTP_VARIANTS,
    "brief: t & prefer: return=minimal & translate: f",
    "content-digest: sha-256=:{sha256}:",
    "content-encoding: gzip",
    "content-encoding: identity",
    "depth: 0",
    "depth: 1",
    "depth: Infinity",
    "depth: infinity",
    "digest: SHA={sha1}",
    "if: (Not <DAV:no-lock>)",
    "if: ([{etag}])",
    "oc-checksum: MD5:{md5_hex}",
    "oc-checksum: SHA1:{sha1_hex}",
    "oc-checksum: SHA3-256:{sha3_256_hex}",
    "oc-chunked: 1",
    "oc-total-length: {length}",
    "overwrite: F",
    "overwrite: T",
    "overwrite: t",
    "repr-digest: sha-512=:{sha512}:",
    "timeout: Infinite, Second-4100000000",
    "timeout: Second-600",
    "x-expected-entity-length: {length}",
    "x-oc-mtime: 978307200",
    "x-oc-mtime: 978307200.5",
    "x-update-range: append",
]
BODIES = {
    "LOCK": b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>',
    "PROPFIND": b'<propfind xmlns="DAV:"><allprop/></propfind>',
    "PROPPATCH": b'<propertyupdate xmlns="DAV:"><set><prop><a xmlns="urn:test">b</a></prop></set></propertyupdate>',
    "PUT": CONTENT,
}
# The resources of each method. `new` is an unused name, and `replacing` is a file whose destination exists.
RESOURCES = {
    "COPY": ["file", "folder", "replacing"],
    "DELETE": ["file", "folder"],
    "GET": ["file", "folder"],
    "HEAD": ["file", "folder"],
    "LOCK": ["file", "folder", "locked", "new"],
    "MKCOL": ["new"],
    "MOVE": ["file", "folder", "replacing"],
    "OPTIONS": ["file", "folder"],
    "PROPFIND": ["file", "folder"],
    "PROPPATCH": ["file", "folder"],
    "PUT": ["file", "locked", "new"],
    "UNLOCK": ["locked"],
}


def minimal_request(method: str, path: str) -> Request:
    """Return a request with the method's usual body."""
    return Request(method, path, {"depth": "1"} if method == "PROPFIND" else {}, BODIES.get(method, b""), "basic")


class WebDavOperation:
    """A method on one kind of resource."""

    def __init__(self, method: str, resource: str) -> None:
        """`resource` is a value of RESOURCES."""
        self.method, self.resource = method, resource
        self.name = f"{method}/{resource}"
        self.folder = f"/dav/{method}-{resource}"
        self.attempts = 0
        self.path = self.lock_token = ""

    def variants(self) -> list[str]:
        """Return the variants, which are the same for all methods."""
        return VARIANTS

    def attempt(self, session: Session, variant: str) -> str | None:
        """Create what the request needs, send it, and return its error."""
        if self.attempts == 0:
            session.call(minimal_request("MKCOL", self.folder))
            session.call(minimal_request("PUT", f"{self.folder}/replaced"))
        self.attempts += 1
        # Locks expire, so they are not reused either.
        if not self.path or self.resource in ("locked", "new") or self.method in ("DELETE", "LOCK", "MOVE"):
            self.create_resource(session)

        request = minimal_request(self.method, self.path)
        if self.name == "LOCK/locked":
            request = Request("LOCK", self.path, authentication="basic")
        if self.method in ("COPY", "MOVE"):
            name = "replaced" if self.resource == "replacing" else f"to-{self.attempts}"
            request.headers["destination"] = f"http://127.0.0.1:{session.webdav.port}{self.folder}/{name}"
        elif self.method == "UNLOCK":
            request.headers["lock-token"] = self.lock_token
        elif self.resource == "locked":
            request.headers["if"] = f"({self.lock_token})"
        values = {}
        if "{etag}" in variant:
            values["etag"] = session.send(minimal_request("HEAD", self.path)).headers.get("etag", '"none"')
        request = request.with_variant(variant, values)
        return failure(request, session.send(request))

    def create_resource(self, session: Session) -> None:
        """Create the resource under a new name. A folder gets one entry."""
        self.path = f"{self.folder}/{self.attempts}"
        if self.resource == "folder":
            self.path += "/"
            session.call(minimal_request("MKCOL", self.path))
            session.call(minimal_request("MKCOL", f"{self.path}entry"))
        elif self.resource == "locked":
            self.lock_token = session.call(minimal_request("LOCK", self.path)).headers["lock-token"]
        elif self.resource != "new":
            session.call(minimal_request("PUT", self.path))


def webdav_operations() -> list[WebDavOperation]:
    """Return every method with each of its resources."""
    return [WebDavOperation(method, resource) for method, resources in RESOURCES.items() for resource in resources]
