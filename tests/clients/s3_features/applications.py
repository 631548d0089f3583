"""Real applications with their default settings: django-storages, Chromium, rclone and MinIO's mc."""

import json
import os
import shutil
import subprocess
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from common import ENDPOINT, User, equal, http, keys, must, outcome, read, refused, run

import boto3  # isort: skip (common prepares the environment)

ann = User("ann")
scratch = tempfile.TemporaryDirectory()
home = Path(scratch.name)


def program(*command, succeeds=True, **variables):
    environment = {**os.environ, "HOME": str(home), **variables}
    ended = subprocess.run(command, env=environment, cwd=home, capture_output=True, text=True, timeout=120, check=False)
    assert (ended.returncode == 0) == succeeds, (command, ended.stdout, ended.stderr)
    return ended.stdout


def test_django_storages_links():
    from django.conf import settings
    from django.core.files.base import ContentFile
    from storages.backends.s3 import S3Storage

    settings.configure(AWS_S3_ENDPOINT_URL=ENDPOINT, AWS_ACCESS_KEY_ID=ann.key[0], AWS_SECRET_ACCESS_KEY=ann.key[1])
    private = S3Storage(bucket_name=ann.bucket())
    public = S3Storage(bucket_name=ann.bucket(), default_acl="public-read", querystring_auth=False)
    for storage in (private, public):
        name = storage.save("avatars/zoë & co+1.txt", ContentFile(b"hello"))
        equal(http("GET", storage.url(name))[::2], (200, b"hello"))
        equal((storage.size(name), storage.listdir("")), (5, (["avatars"], [])))
    equal(outcome(http("GET", private.url(name).split("?")[0])), "403 AccessDenied")


def test_chromium_posts_a_form_from_another_origin():
    bucket = ann.bucket()
    s3 = boto3.client("s3", endpoint_url=ENDPOINT, aws_access_key_id=ann.key[0], aws_secret_access_key=ann.key[1])
    form = s3.generate_presigned_post(bucket, "up/${filename}")
    page = """<body><script>
        const {url, fields} = FORM, data = new FormData(), request = new XMLHttpRequest();
        for (const [name, value] of Object.entries(fields)) data.append(name, value);
        data.append('file', new Blob(['from a browser']), 'a.txt');
        request.open('POST', url, false);
        // The header makes the browser send a preflight.
        request.setRequestHeader('X-Requested-With', 'XMLHttpRequest');
        try { request.send(data); } catch {}
        document.body.textContent = `status ${request.status}`;
    </script>""".replace("FORM", json.dumps(form))

    class Site(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(page.encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Site) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        origin = f"http://127.0.0.1:{site.server_port}"
        flags = "headless no-sandbox disable-gpu no-first-run disable-background-networking disable-component-update"
        browser = [shutil.which("chromium") or "chromium-browser", *(f"--{flag}" for flag in flags.split())]
        browser += ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        browser += ["--dump-dom", origin]
        assert "<body>status 0<" in program(*browser)
        equal(keys(ann.s3, bucket), [])
        rule = {"AllowedOrigins": [origin], "AllowedMethods": ["POST"], "AllowedHeaders": ["*"]}
        ann.s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
        assert "<body>status 204<" in program(*browser)
        site.shutdown()
    equal(read(ann.s3, bucket, "up/a.txt"), b"from a browser")


def test_rclone_reads_and_purges_versions():
    bucket = ann.bucket()
    key = f"access_key_id={ann.key[0]},secret_access_key={ann.key[1]}"
    remote = f":s3,provider=Other,{key},endpoint='{ENDPOINT}':{bucket}"
    program("rclone", "backend", "versioning", remote, "Enabled")
    for body in (b"one", b"two"):
        ann.s3.put_object(Bucket=bucket, Key="a.txt", Body=body)
    names = program("rclone", "lsf", "--s3-versions", remote).split()
    equal(sorted(program("rclone", "cat", "--s3-versions", f"{remote}/{name}") for name in names), ["one", "two"])
    program("rclone", "backend", "cleanup-hidden", remote)
    equal(program("rclone", "lsf", "--s3-versions", remote), "a.txt\n")
    program("rclone", "purge", remote)
    refused("404", ann.s3.head_bucket, Bucket=bucket)


def mc(line, succeeds=True):
    """Runs mc with the alias `rm`, and returns the objects that it prints."""
    alias = ENDPOINT.replace("://", f"://{ann.key[0]}:{ann.key[1]}@")
    output = program(os.environ["MC"], "--json", *line.split(), succeeds=succeeds, MC_HOST_rm=alias)
    return [json.loads(line) for line in output.splitlines()] if succeeds else None


def mc_mirrors_and_publishes():
    first, second = ann.bucket(), ann.bucket()
    (home / "site/docs").mkdir(parents=True)
    (home / "site/docs/a.txt").write_text("a")
    mc(f"mirror site rm/{first}")
    mc(f"mb rm/{first}/empty/")
    mc(f"mirror rm/{first} rm/{second}")
    equal(keys(ann.s3, second), ["docs/a.txt", "empty/"])
    for target, mode in [("", "download"), ("", "none"), ("/docs", "public"), ("/docs", "none")]:
        mc(f"anonymous set {mode} rm/{second}{target}")
        equal(mc(f"anonymous get rm/{second}{target}")[0]["permission"], mode.replace("none", "private"))
        equal(http("GET", f"{ENDPOINT}/{second}/docs/a.txt")[0], 403 if mode == "none" else 200)


def mc_manages_versions_and_lifecycle_rules():
    bucket = ann.bucket()
    mc(f"version enable rm/{bucket}")
    equal(mc(f"version info rm/{bucket}")[0]["versioning"]["status"], "Enabled")
    ann.s3.put_object(Bucket=bucket, Key="a", Body=b"one")
    mc(f"rm rm/{bucket}/a")
    equal(len(mc(f"ls --versions rm/{bucket}")), 2)
    mc(f"undo rm/{bucket}/a")
    equal(read(ann.s3, bucket, "a"), b"one")
    mc(f"tag set rm/{bucket} team=design")
    for options in ("expire-days 900 --prefix tmp/ --tags a=b", "noncurrent-expire-days 900", "expire-delete-marker"):
        mc(f"ilm rule add --{options} rm/{bucket}")
    exported = mc(f"ilm rule export rm/{bucket}")[0]["config"]
    equal(len(exported["Rules"]), 3)
    must(ann.api("POST", "/buckets/settings", {"path": f"/{bucket}", "setting": "lifecycle", "value": exported}))
    mc(f"ilm rule rm --all --force rm/{bucket}")
    mc(f"rb --force rm/{bucket}")


def mc_locks_objects():
    path = f"rm/locked-{ann.name}"
    mc(f"mb --with-lock {path}")
    mc(f"retention set --default governance 1d {path}")
    (home / "a").write_text("a")
    mc(f"cp a {path}/a")
    equal(mc(f"retention info {path}/a")[0]["mode"], "GOVERNANCE")
    mc(f"retention set governance 2d {path}/a")
    mc(f"legalhold set {path}/a")
    version = mc(f"stat {path}/a")[0]["versionID"]
    mc(f"rm --bypass --version-id {version} {path}/a", succeeds=False)
    mc(f"legalhold clear {path}/a")
    mc(f"rm --version-id {version} {path}/a", succeeds=False)
    mc(f"rm --bypass --version-id {version} {path}/a")


# Debian does not package mc, so its cases run only if MC names the program.
if "MC" in os.environ:
    test_mc_mirror = mc_mirrors_and_publishes
    test_mc_versions = mc_manages_versions_and_lifecycle_rules
    test_mc_lock = mc_locks_objects

run(globals())
