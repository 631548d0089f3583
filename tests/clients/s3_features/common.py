"""Users, keys, clients and assertions for the scripts in this folder.

The environment names the cluster: ENDPOINT (S3), API_URL (HTTP API), ADMIN_TOKEN and LIFECYCLE_DAY_SECONDS. CLI is
the ringmaster binary. Every script creates its own users and buckets, so several can share a cluster.
"""

import json
import os
import subprocess
import sys
import tempfile
import traceback
import urllib.error
import urllib.request

import boto3
from botocore import UNSIGNED
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

# No client may look for keys, regions or proxies of the machine.
for variable in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
    del os.environ[variable]
os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)

ENDPOINT, API_URL, ADMIN_TOKEN = (os.environ[name] for name in ("ENDPOINT", "API_URL", "ADMIN_TOKEN"))


class KeepRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


def unique(prefix):
    return f"{prefix}-{os.urandom(4).hex()}"


def http(method, url, body=None, headers=None):
    """The status, headers and body of one request. Redirects are not followed."""
    request = urllib.request.Request(url, data=body, headers=headers or {}, method=method)
    try:
        with urllib.request.build_opener(KeepRedirects).open(request, timeout=60) as response:
            return response.status, response.headers, response.read()
    except urllib.error.HTTPError as response:
        return response.code, response.headers, response.read()


def outcome(response):
    """A result of `http` as "200" or "403 AccessDenied"."""
    status, _, body = response
    if status < 300 or b"<Code>" not in body:
        return str(status)
    return f"{status} {body.split(b'<Code>')[1].split(b'</Code>')[0].decode()}"


def api(token, method, path, document=None):
    """The status and the JSON body (or the bytes) of a call to the HTTP API. `document` is JSON, or bytes to upload."""
    is_json = document is not None and not isinstance(document, bytes)
    headers = {"Content-Type": "application/json" if is_json else "application/octet-stream"}
    headers.update({"Authorization": f"Bearer {token}"} if token else {})
    status, received, body = http(
        method, API_URL + path, json.dumps(document).encode() if is_json else document, headers
    )
    return status, json.loads(body) if body and "json" in received.get("Content-Type", "") else body


def must(response):
    """The body of a result of `api`, which has to be a success."""
    assert response[0] < 300, response
    return response[1]


def client(key=None, **settings):
    """A client for an (access key, secret) pair, or an anonymous one. It does not retry."""
    settings = {"signature_version": "s3v4" if key else UNSIGNED, "retries": {"total_max_attempts": 1}, **settings}
    access_key, secret_key = key or ("unused", "unused")
    config = Config(s3={"addressing_style": "path"}, **settings)
    return boto3.client(
        "s3",
        "us-east-1",
        endpoint_url=ENDPOINT,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=config,
    )


class User:
    """A new account with `name`, `id` (text), `token`, a `key` with the manage right, and its client `s3`."""

    def __init__(self, name="user", admin=True):
        self.name = unique(name)
        code = must(api(ADMIN_TOKEN, "POST", "/admin/users", {"username": self.name}))["code"]
        if admin:
            must(api(ADMIN_TOKEN, "POST", "/admin/users/set", {"username": self.name, "admin": True}))
        login = must(
            api(None, "POST", "/login", {"username": self.name, "password": code, "new_password": os.urandom(12).hex()})
        )
        self.token, self.id = login["token"], str(login["user_id"])
        self.key = self.make_key(manage=True)
        self.s3 = client(self.key)

    def api(self, method, path, document=None):
        return api(self.token, method, path, document)

    def cli(self, *arguments, text=""):
        """The exit code and the standard error of a ringmaster command that reads `text`."""
        with tempfile.TemporaryDirectory() as home:
            variables = {"HOME": home, "RINGMASTER_URL": API_URL, "RINGMASTER_TOKEN": self.token}
            command = [os.environ["CLI"], *arguments]
            done = subprocess.run(command, input=text, env=variables, capture_output=True, text=True, timeout=120)
        return done.returncode, done.stderr

    def make_key(self, **options):
        """`options` are fields of POST /keys, such as path, owner, permission and manage."""
        made = must(self.api("POST", "/keys", {"name": "test", "permission": "write", **options}))
        return made["access_key"], made["secret_key"]

    def bucket(self, **options):
        """Creates a bucket and returns its name. `options` are those of create_bucket."""
        name = unique("bucket")
        self.s3.create_bucket(Bucket=name, **options)
        return name

    def signed(self, method, path, body=None, headers=None):
        """As `http`, with a version 4 signature, for requests that boto3 would not send."""
        typed = {"Content-Type": "application/octet-stream"} if body is not None else {}
        request = AWSRequest(method, ENDPOINT + path, data=body, headers={**typed, **(headers or {})})
        S3SigV4Auth(Credentials(*self.key), "s3", "us-east-1").add_auth(request)
        return http(method, request.url, body, dict(request.headers.items()))


def error_code(call, **arguments):
    """The S3 error code of a boto3 call, or None if it succeeds."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def equal(actual, expected):
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


def refused(code, call, **arguments):
    equal(error_code(call, **arguments), code)


def read(s3, bucket, key, **options):
    return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()


def keys(s3, bucket):
    return [
        item["Key"]
        for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
        for item in page.get("Contents", [])
    ]


def run(namespace):
    """Runs the functions named test_*, or those that the arguments name, and exits."""
    tests = [(name, test) for name, test in namespace.items() if name.startswith("test_")]
    tests = [(name, namespace[name]) for name in sys.argv[1:]] or tests
    failed = 0
    for name, test in tests:
        try:
            test()
            print("ok", name, flush=True)
        except Exception:
            failed += 1
            print("FAILED", name, traceback.format_exc(), sep="\n", flush=True)
    sys.exit(1 if failed or not tests else 0)
