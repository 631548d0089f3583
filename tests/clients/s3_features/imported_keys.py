"""An imported key is never a link, and guessing its secret is throttled."""

import base64
import os
from collections.abc import Callable
from http.client import HTTPConnection
from urllib.parse import urlsplit

from common import API_URL, User, client, equal, http, must, run

Key = tuple[str, str]
Attempt = Callable[[Key, str], int]
BURST = 50
HERE, ELSEWHERE = "127.0.0.1", "127.0.0.2"
THROTTLED = (429, 503)
user = User()
bucket = user.bucket()
user.s3.put_object(Bucket=bucket, Key="k", Body=b"x")


def imported() -> Key:
    key: Key = user.make_key(access_key=os.urandom(16).hex(), secret_key="weak secret")
    return key


def send(source: str, method: str, url: str, headers: dict[str, str], body: str | None = None) -> int:
    parts = urlsplit(url)
    connection = HTTPConnection(parts.netloc, timeout=60, source_address=(source, 0))
    try:
        connection.request(method, parts._replace(scheme="", netloc="").geturl(), body, headers)
        return connection.getresponse().status
    finally:
        connection.close()


def basic(method: str, path: str) -> Attempt:
    def attempt(key: Key, source: str) -> int:
        credentials = base64.b64encode(":".join(key).encode()).decode()
        return send(source, method, API_URL + path, {"Authorization": f"Basic {credentials}"})

    return attempt


def presigned(method: str, version: str) -> Attempt:
    def attempt(key: Key, source: str) -> int:
        s3 = client(key, signature_version=version)
        url = s3.generate_presigned_url(f"{method.lower()}_object", {"Bucket": bucket, "Key": "k"})
        return send(source, method, url, {})

    return attempt


def form(key: Key, source: str) -> int:
    post = client(key).generate_presigned_post(bucket, "form")
    fields = [*post["fields"].items(), ("file", "x")]
    body = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{text}\r\n' for name, text in fields)
    return send(source, "POST", post["url"], {"Content-Type": "multipart/form-data; boundary=b"}, body + "--b--\r\n")


ATTEMPTS = {
    "REST": basic("GET", f"/read?path=/{bucket}/k"),
    "WebDAV": basic("GET", f"/dav/{bucket}/k"),
    "version 4": presigned("GET", "s3v4"),
    "HEAD": presigned("HEAD", "s3v4"),
    "version 2": presigned("GET", "s3"),
    "form": form,
}


def test_guesses_block_one_address_and_key_in_every_interface() -> None:
    other = imported()
    for name, attempt in ATTEMPTS.items():
        key = imported()
        wrong = (key[0], "wrong secret")
        assert all(attempt(wrong, HERE) in (401, 403) for _ in range(BURST)), name
        for right in ATTEMPTS.values():
            # The allowance can refill between the two requests.
            assert any(attempt(wrong, HERE) in THROTTLED and right(key, HERE) in THROTTLED for _ in range(20)), name
        assert attempt(key, ELSEWHERE) < 300, name
        assert attempt(other, HERE) < 300, name


def test_generated_keys_and_expired_urls_are_not_throttled() -> None:
    where = {"Bucket": bucket, "Key": "k"}
    wrong = client((user.key[0], "wrong secret")).generate_presigned_url("get_object", where)
    expired = client(imported(), signature_version="s3").generate_presigned_url("get_object", where, ExpiresIn=-3600)
    equal({http("GET", url)[0] for url in [wrong, expired] * 2 * BURST}, {403})


def test_importing_the_key_of_a_revoked_link_does_not_revive_it() -> None:
    made = must(user.api("POST", "/keys", {"name": "link", "permission": "read", "path": f"/{bucket}/k"}))
    equal(http("GET", API_URL + made["link"])[2], b"x")
    must(user.api("DELETE", "/keys/" + made["access_key"]))
    other = User()
    must(other.api("PUT", "/write?path=/k", b"other"))
    other.make_key(permission="read", path="/k", access_key=made["access_key"], secret_key=made["secret_key"])
    equal(http("GET", API_URL + made["link"])[0], 404)


run(globals())
