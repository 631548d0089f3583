"""scenarios.py NAME: one test of `ringmaster import`. PORTS has the base ports of two servers."""

import json
import os
import re
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from measure import HELD, LOCKED, METADATA, killed_twice, retained
from proxy import Proxy, forward_all, refusal
from stores import BINARY, Outcome, Response, Ringmaster, Store, Texts, assert_equal, minio, ringmaster, running

OLD_PORT, NEW_PORT = map(int, os.environ["PORTS"].split())
Forward = Callable[[], Response]
PRIVATE = {"x-amz-tagging": "class=private"}
RULES = b"""<LifecycleConfiguration><Rule><ID>tmp</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter>
<Expiration><Days>5</Days></Expiration></Rule></LifecycleConfiguration>"""
DEFAULT_LOCK = b"""<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
<Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""


def publish(store: Store, bucket: str, principal: str = "*") -> None:
    """Allows reading all objects but those with the tag `class=private`."""
    scope = {"Principal": {"AWS": principal}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    deny = {**scope, "Effect": "Deny", "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "private"}}}
    policy = {"Version": "2012-10-17", "Statement": [{**scope, "Effect": "Allow"}, deny]}
    store.put(bucket, json.dumps(policy).encode(), policy="")


def set_policy(store: Store, bucket: str, *rules: str) -> None:
    """A rule for everybody is `EFFECT RESOURCE ACTION...`."""
    statements = [
        {"Effect": effect, "Principal": "*", "Resource": f"arn:aws:s3:::{path}", "Action": [f"s3:{n}" for n in names]}
        for effect, path, *names in map(str.split, rules)
    ]
    store.put(bucket, json.dumps({"Version": "2012-10-17", "Statement": statements}).encode(), policy="")


def expect(outcome: Outcome, left: Texts, phrase: str = "") -> None:
    assert outcome.left == left and phrase in outcome.output, outcome.output


def history(old: Store, new: Ringmaster) -> None:
    killed_twice(old, new, 200)
    assert "ringmaster import" not in new.cli("key", "list").stdout
    old.put("nulls")
    for status in ("", "Enabled", "Suspended", "Enabled"):
        if status:
            old.versioning("nulls", status)
        old.put("nulls/key", status.encode(), {**METADATA, "x-amz-meta-not*xml": "x"})
        old.put("nulls/gone", status.encode())
        old.call("DELETE", "nulls/gone")
        new.imports(old, "nulls", "--verify")
        assert_equal(old, new, "nulls")


def repeats(old: Store, new: Ringmaster) -> None:
    changed = ["written", "deleted", "tagged"]
    for bucket, headers in (("plain", {}), ("locked", LOCKED)):
        old.put(bucket, b"", headers)
        ids = {key: old.put(f"{bucket}/{key}", b"1") for key in [*changed, "updated", "retagged", "removed", "both"]}
        old.put(f"{bucket}/folder/")
        new.imports(old, bucket)
        old.put(f"{bucket}/updated", b"2")
        old.put(f"{bucket}/folder/", b"", METADATA)
        old.tag(f"{bucket}/retagged", "new")
        old.call("DELETE", f"{bucket}/removed", versionId=ids["removed"])
        if headers:
            old.put("locked/retagged", b"<LegalHold><Status>ON</Status></LegalHold>", legal_hold="")
            lock = "<Retention><Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>"
            old.put("locked/retagged", lock.format(*retained("GOVERNANCE").values()).encode(), retention="")
        expect(new.imports(old, bucket, code=1), {f"{bucket}/removed": "unconfirmed"}, "--delete")
        new.imports(old, bucket, "--delete", "--check")
        assert new.get(f"{bucket}/removed") == b"1"
        new.imports(old, bucket, "--delete")
        assert_equal(old, new, bucket)

        for key in ("written", "both", "own"):
            new.put(f"{bucket}/{key}", b"here")
        new.call("DELETE", f"{bucket}/deleted")
        new.tag(f"{bucket}/tagged", "here")
        for key in changed:
            old.put(f"{bucket}/{key}", b"3")
        old.call("DELETE", f"{bucket}/both", versionId=ids["both"])
        before = new.versions(bucket)
        expect(new.imports(old, bucket, "--delete", code=1), {f"{bucket}/{k}": "conflict" for k in [*changed, "both"]})
        new.journals(bucket)[0].unlink()
        expect(new.imports(old, bucket, code=1), {bucket: "unconfirmed"}, "--merge")
        assert new.versions(bucket) == before
    assert new.imports(old, "locked", "--merge", code=1).copied == 0
    new.imports(old, "plain", "--merge", code=1)
    new.cli("rm", "-r", "/plain")
    expect(new.imports(old, "plain", code=1), {"plain": "conflict"}, "deleted here")


def confirmations(old: Store, new: Ringmaster) -> None:
    old.put("vault", b"", LOCKED)
    old.put("vault/free", b"x")
    old.put("vault/secret", b"x", {"x-amz-server-side-encryption": "aws:kms"})
    old.put_parts("vault/secret", {"x-amz-server-side-encryption": "AES256"})
    old.put("vault", DEFAULT_LOCK, object_lock="")
    old.put("vault/locked", b"x")
    old.put("vault", RULES, lifecycle="")
    old.tag("vault", "bucket")
    principal = "arn:aws:iam:::user/bob"
    publish(old, "vault", principal)
    for name in ("bob", "robert"):
        new.cli("users", "add", name)
    asked = ["vault object-lock", "vault/locked", "vault/secret", "vault lifecycle", "vault policy"]
    expect(new.imports(old, "--check", code=1), dict.fromkeys(asked, "unconfirmed"))
    expect(new.imports(old, code=1), dict.fromkeys(["vault object-lock", "vault"], "unconfirmed"))
    assert new.get("vault") is None

    options = ["--compliance-locks", "--lifecycle"]
    left = {"vault/secret": "unconfirmed", "vault lifecycle": "differs", "vault policy": "unconfirmed"}
    expect(new.imports(old, *options, code=1), {**left, "vault object-lock": "differs"})
    assert new.get("vault", lifecycle="") is None and new.get("vault", policy="") is None
    assert "x-amz-object-lock-mode" not in new.call("HEAD", "vault/free").headers
    options += ["--unencrypted", "--map-principal", f"{principal}=robert", "--verify"]
    assert [new.imports(old, *options).copied for _ in range(2)] == [2, 0]
    for setting, part in (
        ("policy", b"robert"),
        ("lifecycle", b"tmp/"),
        ("tagging", b"bucket"),
        ("object_lock", b"30"),
    ):
        assert part in (new.get("vault", **{setting: ""}) or b""), setting
    assert "x-amz-object-lock-mode" not in new.call("HEAD", "vault/secret").headers
    new.call("DELETE", "vault", lifecycle="")
    new.call("DELETE", "vault", policy="")
    expect(new.imports(old, *options, code=1), {"vault lifecycle": "conflict", "vault policy": "conflict"})
    new.imports(old, *options, "--keep", "lifecycle,policy")
    assert new.get("vault", lifecycle="") is None and new.get("vault", policy="") is None


def exposure(old: Store, new: Ringmaster) -> None:
    old.put("site")
    old.versioning("site")
    old.put("site/page", b"x")
    publish(old, "site")
    new.put("site")
    new.cli("bucket", "policy", "site", "--public-read")
    new.cli("link", "/site")
    expect(new.imports(old, code=1), {"site policy": "conflict", "site shares": "unconfirmed", "site": "unconfirmed"})
    new.cli("rm", "-r", "/site")

    source, destination = Proxy(old), Proxy(new)
    statuses: set[int] = set()
    hidden = ["site/first", "site/later", "site/failing"]

    def watch(request: str, forward: Forward) -> Response:
        response = forward()
        statuses.update(new.anonymous(path) for path in hidden if request.startswith("PUT"))
        return response

    destination.fault, options = watch, ("--s3-url", destination.url)
    for path in hidden:
        old.put(path, b"uploaded without its tag")
        latest = old.put(path, b"x", PRIVATE)
        if path != "site/failing":
            new.imports(source, *options)
            assert new.anonymous("site/page") == 200
    source.fault = lambda request, forward: refusal(403, "AccessDenied") if latest in request else forward()
    expect(new.imports(source, *options, code=1), {"site/failing": "failed", "site policy": "differs"})
    source.fault = forward_all
    new.imports(source, *options)
    assert new.anonymous("site/page") == 200 and statuses and statuses <= {403, 404}, statuses

    # Only anonymous requests have no query.
    source.fault = lambda request, forward: refusal(403, "") if request == "HEAD /site/page" else forward()
    expect(new.imports(source, code=1), {"site policy": "differs"}, "private at the source")
    assert new.anonymous("site/page") == 403
    source.fault = forward_all
    new.imports(source)
    old.call("DELETE", "site", policy="")
    new.imports(source)
    assert new.anonymous("site/page") in (403, 404)


def version_actions(old: Store, new: Ringmaster) -> None:
    old.put("ver", b"", LOCKED)
    for key in ("open", "s/a", "s/a"):
        old.put(f"ver/{key}", b"x")
    reads, others = ["GET ", "GET versionId={}"], ["GET tagging&versionId={}", "DELETE tagging&versionId={}"]
    for rules, refused in (
        (["Allow ver/* GetObject GetObjectVersion", "Deny ver/s/* GetObject"], reads),
        (["Allow ver/* GetObject", "Deny ver/s/* GetObjectVersion"], reads),
        (["Allow ver/* *", "Deny ver/s/* GetObjectTagging DeleteObjectTagging"], others),
        (["Allow ver/* *", "Deny ver/s/* DeleteObject"], ["DELETE versionId={}"]),
        (["Allow ver/* GetObject", "Allow ver/* DeleteObjectVersion"], ["DELETE versionId={}"]),
    ):
        set_policy(old, "ver", *rules)
        new.imports(old)
        for store in (old, new):
            assert store.anonymous("ver/open") == 200
            for request in refused:
                method, query = request.format(store.versions("ver")[-1].id).split(" ")
                status = store.send(method, f"/ver/s/a?{query}", b"", {}).status
                assert status == 403, (store, rules, request, status)


def version_samples(old: Store, new: Ringmaster) -> None:
    old.put("ver", b"", LOCKED)
    old.put("ver/key", b"x")
    set_policy(old, "ver", "Allow ver/* GetObject GetObjectVersion")
    source = Proxy(old)
    source.fault = lambda request, forward: refusal(403, "") if "HEAD /ver/key?versionId" in request else forward()
    expect(new.imports(source, code=1), {"ver policy": "differs"}, "a version of key")
    assert new.anonymous("ver/key") in (403, 404)


def anonymous_denials(old: Store, new: Ringmaster) -> None:
    old.put("deny")
    denials = ["Deny deny/* PutObject DeleteObject", "Deny deny ListBucket", "Deny deny/s/* GetObject"]
    set_policy(old, "deny", "Allow deny/* *", *denials)
    for key in ("gone", "open", "s/a"):
        old.put(f"deny/{key}", b"x")
        new.imports(old, "--check")
        new.imports(old, "--verify")
    old.call("DELETE", "deny/gone")
    new.imports(old, "--delete")
    assert_equal(old, new, "deny")
    for store in (old, new):
        store.put("deny/own", b"x")
        assert [store.anonymous(path) for path in ("deny/open", "deny/s/a", "deny")] == [200, 403, 403]
        assert store.send("GET", "/deny/s/a?versionId=null", b"", {}).status == 403
        assert store.send("DELETE", "/deny/open", b"", {}).status == 403
    # Other accounts must not get the Allow without the Deny.
    for statement in json.loads(new.call("GET", "deny", policy="").body)["Statement"]:
        assert statement["Condition"] == {"StringEquals": {"aws:PrincipalType": "Anonymous"}}


def blocking_denials(old: Ringmaster, new: Ringmaster) -> None:
    old.put("deny")
    set_policy(old, "deny", "Deny deny/* GetObject")
    new.imports(old, "--check")
    set_policy(old, "deny", "Deny deny/* Put*")
    expect(new.imports(old, "--check", code=1), {"deny policy": "unsupported"}, "Deny of PutObject")
    new.imports(old, "--check", "--keep", "policy")


def hidden_keys(old: Store, new: Ringmaster) -> None:
    for bucket, headers in (("deleted", {}), ("marked", LOCKED), ("retagged", {})):
        old.put(bucket, b"", headers)
        old.put(f"{bucket}/b/c", b"x")
        publish(old, bucket)
        new.imports(old, bucket)
        if bucket == "retagged":
            old.tag("retagged/b/c", "private")
        else:
            old.call("DELETE", f"{bucket}/b/c")
        old.put(f"{bucket}/b", b"x")
        new.imports(old, bucket, *([] if bucket == "deleted" else ["--delete"]), code=1)
        assert new.anonymous(f"{bucket}/b/c") in (403, 404), bucket
        assert new.get(f"{bucket}/b/c") == b"x"
    new.imports(old, "deleted", "--delete")
    assert_equal(old, new, "deleted")
    assert new.anonymous("deleted/b") == 200


def local_keys_below_objects(old: Store, new: Ringmaster) -> None:
    for store, key in ((old, "k"), (new, "k/x")):
        store.put("used")
        store.put(f"used/{key}", b"x")
    expect(new.imports(old, "--merge", "--delete", code=1), {"used/k": "failed"})
    assert "1 only here, 1 problem." in new.cli("import", old.url, code=1).stdout


def folder_holds(old: Store, new: Ringmaster) -> None:
    old.put("held", b"", LOCKED)
    for headers in (HELD, {}, HELD):
        old.put("held/d/", b"", headers)
        new.imports(old, "--verify")


def throttled_key(old: Store, new: Ringmaster) -> None:
    for path in ("busy", "busy/key", "calm", "calm/key"):
        old.put(path, b"x" if "/" in path else b"")
    source = Proxy(old)
    source.fault = lambda request, forward: refusal(503, "SlowDown") if "/busy/key" in request else forward()
    expect(new.imports(source, "--timeout", "3s", code=3), {"busy/key": "failed"}, "--jobs")
    assert new.get("calm/key") == b"x"


def old_schema(old: Store, new: Ringmaster) -> None:
    def downgrade(_request: str, forward: Forward) -> Response:
        response = forward()
        return response._replace(body=re.sub(rb'"schema":\d', b'"schema":2', response.body))

    node = Proxy(Store(NEW_PORT))
    node.fault, new.env["RINGMASTER_URL"] = downgrade, node.url
    new.cli("login", "admin", "--password-stdin", stdin="correct horse battery")
    old.put("early")
    for options in (["--check"], []):
        expect(new.imports(old, *options, code=1), {}, "needs schema 3")
    assert new.get("early") is None


def bad_input(old: Store, new: Ringmaster) -> None:
    old.put("keys")
    for key in ("good", "Icon\r", "tab\t", "content/", "file/hidden"):
        old.put(f"keys/{key}", b"x")
    for buckets in ([], ["keys"]):
        assert "check the source's access key" in new.imports(old, *buckets, "--access-key", "wrong", code=1).output
    expect(new.imports(old, "absent", code=1), {"absent": "failed"}, "NoSuchBucket")
    new.imports(old, "../keys", code=2)
    new.imports(new, code=2)
    left = dict.fromkeys(["keys/Icon\r", "keys/tab\t", "keys/content/"], "unsupported")
    expect(new.imports(old, "--check", code=1), left)
    expect(new.imports(old, code=1), left)
    assert new.get("keys/good") == b"x"
    new.imports(old, "--exclude", "*[\r\t]", "--exclude", "content/")
    old.put("keys/file", b"x")
    expect(new.imports(old, "--delete", code=1), {**left, "keys/file": "failed", "keys/file/hidden": "differs"})
    assert new.get("keys/file/hidden") == b"x"

    for store, keys in ((old, ["both", "theirs"]), (new, ["both", "ours"])):
        store.put("used")
        for key in keys:
            store.put(f"used/{key}", store.url.encode())
    expect(new.imports(old, "used", code=1), {"used": "unconfirmed"})
    expect(new.imports(old, "used", "--merge", "--delete", code=1), {"used/both": "conflict"})
    assert [new.get(f"used/{key}") for key in ("both", "ours", "theirs")] == [it.url.encode() for it in (new, new, old)]

    old.put("large")
    for key in "abcd":
        old.put(f"large/{key}", bytes(400_000))
    new.cli("quota", "admin", "--bytes", "1M")
    expect(new.imports(old, "large", "--check", code=1), {}, "quota")
    assert "Everything" not in new.cli("import", old.url, "large", "--check", code=1).stdout
    left = {"large/c": "failed", "large/d": "differs", "large": "failed"}
    expect(new.imports(old, "large", "--jobs", "1", code=1), left, "raise the quota")
    new.cli("quota", "admin", "--bytes", "any")
    assert new.imports(old, "large").copied == 2


def faults(old: Store, new: Ringmaster) -> None:
    source, destination = Proxy(old), Proxy(new)
    attempts: list[str] = []

    def unreliable(request: str, forward: Forward) -> Response:
        attempts.append(request)
        if attempts.count(request) == 1:
            return refusal(503, "SlowDown")
        response = forward()
        return response._replace(body=response.body[:-1]) if attempts.count(request) == 2 else response

    def forgetful(request: str, forward: Forward) -> Response | None:
        response, is_first = forward(), request not in attempts
        attempts.append(request)
        return None if is_first and not request.startswith(("GET", "HEAD")) else response

    old.put("retried")
    old.versioning("retried")
    old.put("retried/folder/")
    old.put("retried/key", os.urandom(300_000))
    old.call("DELETE", "retried/key")
    old.put_parts("retried/parts")
    source.fault, destination.fault = unreliable, forgetful
    new.imports(source, "--s3-url", destination.url)
    assert_equal(old, new, "retried")

    def fatal(request: str, forward: Forward) -> Response | None:
        response = forward()
        if request != "PUT /erased/key":
            return response
        child.kill()
        return None

    old.put("erased")
    old.put("erased/key", b"x")
    destination.fault = fatal
    with running([BINARY, "import", old.url, "erased", "--s3-url", destination.url], new.env) as child:
        assert child.wait() < 0 and new.get("erased/key") == b"x"
    new.call("DELETE", "erased/key")
    for _ in range(2):
        expect(new.imports(old, "erased", code=1), {"erased/key": "conflict"}, "deleted here")

    def changing(request: str, forward: Forward) -> Response:
        if request == "GET /live/a":
            old.put("live/a", b"replaced")
            old.put("live/added", b"x")
            old.call("DELETE", "live/b")
            new.put("live/c", b"here")
        response = forward()
        is_damaged = request.startswith(("GET /live/d", "GET /live/e"))
        return response._replace(body=bytes(len(response.body))) if is_damaged else response

    old.put("live")
    for key in "abcd":
        old.put(f"live/{key}", b"x")
    old.put_parts("live/e")
    source.fault = changing
    left = {f"live/{key}": "differs" for key in ("a", "added", "b", "d", "e")}
    expect(new.imports(source, "live", "--jobs", "1", code=1), {**left, "live/c": "conflict"})
    assert [version.key for version in new.versions("live")] == ["c"] and new.get("live/c") == b"here"
    assert b"<Upload>" not in new.call("GET", "live", uploads="").body
    new.call("DELETE", "live/c")

    def vanishing(request: str, forward: Forward) -> Response:
        if request == "GET /live/c":
            source.fault = lambda _request, _forward: None
        return forward()

    source.fault = vanishing
    left = {"live/d": "failed", "live/e": "differs", "live": "failed"}
    expect(new.imports(source, "live", "--jobs", "1", "--timeout", "3s", code=3), left, "the source is unavailable")
    source.fault = lambda request, forward: refusal(501, "NotImplemented") if "partNumber" in request else forward()
    assert new.imports(source, "live").copied == 2
    assert_equal(old, new, "live")
    assert source.methods == {"GET", "HEAD"}


def other_stores(old: Ringmaster, new: Ringmaster) -> None:
    """A second Ringmaster has what MinIO lacks: ACLs, CORS rules, empty segments, and `a` beside `a/b`."""
    old.put("other", b"", {"x-amz-acl": "public-read"})
    old.versioning("other")
    rule = b"<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>"
    old.put("other", b"<CORSConfiguration>" + rule + b"</CORSConfiguration>", cors="")
    for deleted, live in (("a", "a/b"), ("c/d", "c"), ("/e", "e//f")):
        old.put(f"other/{deleted}", b"x")
        old.call("DELETE", f"other/{deleted}")
        old.put(f"other/{live}", b"x", {**METADATA, **PRIVATE})
    old.call("DELETE", "other/never")
    old.put_parts("other/shared", {"x-amz-acl": "public-read"})
    old.cli("put", "-", "/other/without-md5", stdin="x")
    expect(new.imports(old, code=1), {"other/shared": "unsupported"}, "ACL")
    old.tag("other/c", "changed")
    new.imports(old, "--keep", "object-acls", "--verify")
    assert_equal(old, new, "other")
    assert new.get("other", cors="") == old.get("other", cors="")
    assert (new.anonymous("other"), new.anonymous("other/shared")) == (200, 403)


def guide(old: Store) -> None:
    old.put("photos", b"", LOCKED)
    old.put("photos", DEFAULT_LOCK, object_lock="")
    old.put("photos", RULES, lifecycle="")
    for key, headers in (
        ("passport", PRIVATE),
        ("evidence", HELD),
        ("empty/", {}),
        ("caf\u00e9", {}),
        ("cafe\u0301", {}),
    ):
        old.put(f"photos/{key}", b"", headers)
    publish(old, "photos")
    page = (Path(__file__).resolve().parents[3] / "docs/use/minio.md").read_text()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        new = Ringmaster(NEW_PORT, Path(home))
        script = "".join(re.findall(r"```sh\n(.*?)```", page, re.S))
        for shown, used in (
            ("127.0.0.1:9000", old.host),
            ("127.0.0.1:7401", new.host),
            ("~/drive", f"~/drive --port {NEW_PORT}"),
        ):
            assert shown in script
            script = script.replace(shown, used)
        os.symlink(BINARY, f"{home}/ringmaster")
        with running(["bash", "-exc", script], {**new.env, "PATH": f"{home}:{new.env['PATH']}"}, cwd=home) as shell:
            assert shell.wait() == 0
            assert (new.anonymous("photos/passport"), new.anonymous("photos/evidence")) == (403, 200)
            assert b"COMPLIANCE" in new.call("GET", "photos", object_lock="").body and new.get("photos", lifecycle="")
            for method in (b"GET", b"HEAD", b"PUT", b"POST", b"DELETE"):
                preflight = {"origin": b"https://app.example", "access-control-request-method": method}
                assert new.send("OPTIONS", "/photos/key", b"", preflight).status == 200
            new.call("DELETE", "photos", policy="")
            assert_equal(old, new, "photos")


def main(name: str) -> None:
    with ringmaster(OLD_PORT) if name in ("other_stores", "blocking_denials") else minio(OLD_PORT) as old:
        if name == "guide":
            return guide(old)
        with ringmaster(NEW_PORT) as new:
            globals()[name](old, new)


main(sys.argv[1])
