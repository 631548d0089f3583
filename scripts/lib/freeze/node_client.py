"""A minimal HTTP client for a directory node on the loopback interface."""

from __future__ import annotations

import http.client
import json
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

PASSWORD = "correct horse battery"
TIMEOUT_SECONDS = 60.0


class FreezeError(Exception):
    """The release did not behave as the generator expects."""


@dataclass(frozen=True)
class Response:
    """A complete HTTP response. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> dict[str, Any]:
        """Return the body as a JSON object."""
        value: dict[str, Any] = json.loads(self.body)
        return value


@dataclass(frozen=True)
class Client:
    """Sends requests to one port, with a session token if it has one."""

    port: int
    token: str | None = None

    def send(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Response:
        """Send one request. A body that is not `bytes` is encoded as JSON."""
        sent = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body, separators=(",", ":"), sort_keys=True, ensure_ascii=False).encode()
            sent["Content-Type"] = "application/json"
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, path, body, sent | (headers or {}))
            response = connection.getresponse()
            received = {name.lower(): value for name, value in response.getheaders()}
            return Response(response.status, received, response.read())
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Response:
        """Send a request that must succeed. It is retried after 503, which means that it had no effect."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (response := self.send(method, path, body, headers)).status == 503 and time.monotonic() < deadline:
            time.sleep(0.1)
        if response.status >= 300:
            raise FreezeError(f"{method} {path}: {response.status} {response.body.decode(errors='replace')}")
        return response

    def get(self, path: str) -> dict[str, Any]:
        """Return the JSON response to a GET request."""
        return self.call("GET", path).json()

    def post(self, path: str, body: object) -> dict[str, Any]:
        """Return the JSON response to a POST request, or an empty object if it has no body."""
        response = self.call("POST", path, body)
        return response.json() if response.body else {}

    def login(self, username: str, password: str = PASSWORD) -> Client:
        """Return a client with a new session of this user."""
        anonymous = Client(self.port)
        return replace(self, token=anonymous.post("/login", {"username": username, "password": password})["token"])


def wait_until(description: str, condition: Callable[[], bool]) -> None:
    """Poll a condition. A refused connection counts as "not yet"."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except ConnectionError:
            pass
        time.sleep(0.05)
    raise FreezeError(f"timed out waiting until {description}")
