"""Requests whose responses go into the manifest. `tests/compat/data/replay.rs` repeats them."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field

from node_client import Client, FreezeError

# Response fields that legitimately differ between runs: wording, placement, and times computed from the current clock.
VOLATILE = frozenset({"detail", "title", "request_id", "replicas", "seen_at", "expires_at", "held_up", "next_cursor"})
# Also volatile in the response to a request that changes something.
VOLATILE_AFTER_WRITE = frozenset({"created_at", "modified_at", "file_id", "user_id", "token"})
RECORDED_HEADERS = ("upload-offset", "upload-length")


@dataclass(frozen=True)
class Check:
    """One request and what the generator already knows about its response."""

    path: str
    # Logs in with this user's password. Stored sessions and access keys go into `headers` instead.
    user: str | None = None
    method: str = "GET"
    headers: dict[str, str] = field(default_factory=dict)
    # Sent as it is if it is a string, and as JSON otherwise.
    body: object = None
    status: int = 200
    # The file content that the response must have.
    content: bytes | None = None
    ignore: frozenset[str] = frozenset()


def without(value: object, keys: frozenset[str]) -> object:
    """Return a JSON value without these object keys, at any depth."""
    if isinstance(value, dict):
        return {key: without(item, keys) for key, item in value.items() if key not in keys}
    if isinstance(value, list):
        return [without(item, keys) for item in value]
    return value


def record(port: int, checks: list[Check], ignore: frozenset[str] = frozenset()) -> list[dict[str, object]]:
    """Run the checks in order and return them as manifest entries, each with the response to expect."""
    clients: dict[str | None, Client] = {None: Client(port)}
    entries: list[dict[str, object]] = []
    for check in checks:
        if check.user is not None and check.user not in clients:
            clients[check.user] = Client(port).login(check.user)
        body = check.body.encode() if isinstance(check.body, str) else check.body
        response = clients[check.user].send(check.method, check.path, body, check.headers)
        if response.status != check.status or check.content not in (None, response.body):
            raise FreezeError(f"{check.method} {check.path}: unexpected {response.status} {response.body[:300]!r}")

        expected: dict[str, object] = {"status": response.status}
        if check.content is not None:
            expected["sha256"] = hashlib.sha256(check.content).hexdigest()
        elif response.body:
            volatile = VOLATILE if check.method == "GET" else VOLATILE | VOLATILE_AFTER_WRITE
            expected["json"] = without(response.json(), volatile | ignore | check.ignore)
        expected |= {name: response.headers[name] for name in RECORDED_HEADERS if name in response.headers}
        request = {"method": check.method, "path": check.path, "user": check.user, "headers": check.headers}
        request_with_body = {**request, "body": check.body}
        entries.append({key: value for key, value in request_with_body.items() if value} | {"expect": expected})
    return entries
