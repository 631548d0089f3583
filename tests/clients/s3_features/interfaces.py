"""A bucket policy's Deny in the HTTP API, WebDAV, tus, the mount's routes, links and the change feed."""

from __future__ import annotations

import json

from common import API_URL, User, api, client, equal, error_code, http, keys, must, read, refused, run, unique
from interface_rows import ADMINISTRATION, IMAGE, NAME, NOT_FOR_KEYS, ROWS, UNRELATED, Cell, Json, Row, Sender

OWNER, GUEST = User("owner"), User("guest")
SESSION, MANAGER, KEY = Sender(OWNER), Sender(OWNER, OWNER.key), Sender(OWNER, OWNER.make_key())
SHARE, SHARE_KEY = Sender(GUEST), Sender(GUEST, GUEST.key)
ACTIONS = sorted({action for row in ROWS for action in row.actions.split()})
# For each kind of condition: one that the requests meet, and one that they do not.
CONDITIONS = [
    ({operator: {key: met}}, {operator: {key: unmet}})
    for operator, key, met, unmet in (
        ("NotIpAddress", "aws:SourceIp", "192.0.2.0/24", "127.0.0.0/8"),
        ("Bool", "aws:SecureTransport", "false", "true"),
        ("DateLessThan", "aws:CurrentTime", "2999-01-01T00:00:00Z", "2020-01-01T00:00:00Z"),
        ("StringNotLike", "aws:Referer", "https://other/*", "https://app/*"),
        ("StringLike", "aws:UserAgent", "Python-urllib/*", "curl/*"),
    )
]
equal(SESSION.send("PUT", f"/write?path=/{NAME}", IMAGE)[0], 201)


def shared_bucket(*names: str) -> str:
    bucket = str(unique("bucket"))
    must(OWNER.api("POST", "/mkdir", {"path": f"/{bucket}"}))
    must(OWNER.api("POST", "/share", {"path": f"/{bucket}", "username": GUEST.name, "permission": "write"}))
    for name in names:
        OWNER.s3.put_object(Bucket=bucket, Key=name, Body=b"x")
    return bucket


def deny(bucket: str, action: str, *conditions: Json, pattern: str = "*", element: str = "Resource") -> None:
    resources = [f"arn:aws:s3:::{bucket}/{pattern}", *([f"arn:aws:s3:::{bucket}"] if pattern == "*" else [])]
    plain = {"Effect": "Deny", "Principal": "*", "Action": f"s3:{action}", element: resources}
    statements = [{**plain, "Condition": condition} for condition in conditions] or [plain]
    OWNER.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


def mismatches(
    senders: list[Sender], action: str, *conditions: Json, met: bool = True, rows: list[Row] = ROWS
) -> list[str]:
    """Tries each row with each sender under one Deny."""
    bucket, cells, wrong = shared_bucket(), [], []
    for number, (sender, row) in enumerate((sender, row) for sender in senders for row in rows):
        if not row.only or (sender.user is OWNER if row.only == "owner" else sender.key is None):
            cells.append((sender, row, row.prepare(Cell(OWNER, sender, f"/{bucket}/{number}", row.route))))
    deny(bucket, action, *conditions)
    for sender, row, probe in cells:
        is_exempt = sender in (SESSION, MANAGER) and row.only != "link"
        try:
            equal(probe(), is_exempt or not met or action not in ("*", *row.actions.split()))
        except AssertionError as error:
            wrong.append(f"Deny {action}: {row.route} by {sender.user.name}{' with a key' * bool(sender.key)}: {error}")
    return wrong


def none(wrong: list[str]) -> None:
    assert not wrong, "\n".join(wrong)


def post(sender: Sender, route: str, **fields: object) -> int:
    return int(sender.send("POST", route, {"owner": OWNER.name, **fields})[0])


def move(sender: Sender, source: str, to: str) -> int:
    return post(sender, "/move", **{"from": source, "to": to})


def test_every_route_has_a_row() -> None:
    paths = must(api(None, "GET", "/openapi.json"))["paths"]
    routes = {f"{method.upper()} {path}" for path in paths for method in paths[path] if method != "parameters"}
    routes = {route for route in routes if not route.split()[1].startswith(ADMINISTRATION)}
    routes |= {f"{method} /dav" for method in http("OPTIONS", API_URL + "/dav")[1]["Allow"].split(", ")}
    known = {" ".join(row.route.split()[:2]) for row in ROWS} | set(NOT_FOR_KEYS)
    known |= {route.strip() for text in UNRELATED.values() for route in text.split(",")}
    none([f"{route}: add it to interface_rows.py, or remove it there" for route in sorted(routes ^ known)])


def test_only_the_owners_sessions_and_manage_keys_are_exempt() -> None:
    none(mismatches([SESSION, MANAGER, KEY, SHARE, SHARE_KEY], "*"))


def test_each_action_refuses_its_routes_and_no_others() -> None:
    none([wrong for action in ACTIONS for wrong in mismatches([KEY, SHARE], action)])


def test_conditions_see_the_real_request() -> None:
    none(mismatches([KEY, SHARE], "*", *(unmet for _, unmet in CONDITIONS), met=False))
    rows = [row for row in ROWS if row.route in ("GET /read", "POST /delete", "MOVE /dav", "PUT /link/{link}/{name}")]
    none([wrong for met, _ in CONDITIONS for wrong in mismatches([KEY, SHARE], "*", met, rows=rows)])


def test_a_client_cannot_state_its_own_address_or_tls() -> None:
    bucket, forged = shared_bucket("a"), {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https"}
    for met, _ in CONDITIONS[:2]:
        deny(bucket, "*", met)
        equal(KEY.send("DELETE", f"/dav/{bucket}/a", None, forged)[0], 403)


def test_a_key_cannot_use_the_routes_of_the_owner() -> None:
    bucket = shared_bucket()
    deny(bucket, "DeleteObject")
    none([route for route, prepare in NOT_FOR_KEYS.items() if prepare(Cell(OWNER, KEY, f"/{bucket}/a", route))()])


def test_a_folder_does_not_carry_its_files_past_a_deny() -> None:
    bucket = shared_bucket("a/keep/x", "b/x", "c/x", "d/x")
    deny(bucket, "DeleteObject", pattern="a/keep/*")
    equal([post(KEY, "/delete", path=f"/{bucket}{path}", recursive=True) for path in ("", "/a", "/b")], [403, 403, 204])
    for method in ("MOVE", "COPY"):
        for source in ("c", "c/x"):
            equal(KEY.send(method, f"/dav/{bucket}/{source}", None, {"Destination": f"/dav/{bucket}/a"})[0], 403)
    deny(bucket, "DeleteObject", pattern="d/*", element="NotResource")
    equal([post(KEY, "/delete", path=f"/{bucket}/{name}", recursive=True) for name in "ad"], [403, 204])
    deny(bucket, "DeleteObject", {"StringEquals": {"s3:ExistingObjectTag/keep": "yes"}})
    equal(post(KEY, "/delete", path=f"/{bucket}/a", recursive=True), 403)
    deny(bucket, "GetObject", pattern="a/keep/*")
    equal([move(KEY, f"/{bucket}/{name}", f"/{bucket}/e") for name in "ac"], [403, 200])
    deny(bucket, "PutObject", pattern="f/*")
    equal([move(KEY, f"/{bucket}/e", f"/{bucket}/f"), post(KEY, "/mkdir", path=f"/{bucket}/f")], [403, 403])
    equal(keys(OWNER.s3, bucket), ["a/keep/x", "e/", "e/x"])


def test_a_denied_prefix_blocks_only_moves_of_its_own_folders() -> None:
    bucket = shared_bucket("a/hidden/x", "b/x", "c/x")
    deny(bucket, "ListBucket", {"StringLike": {"s3:prefix": "a/hidden/*"}})
    equal([move(KEY, f"/{bucket}/{name}", f"/{bucket}/d") for name in "ab"], [403, 200])
    deny(bucket, "ListBucket", {"StringNotLike": {"s3:prefix": ["c/*", "e/*"]}})
    equal([move(KEY, f"/{bucket}/{name}", f"/{bucket}/e") for name in "ac"], [403, 200])


def test_a_mount_creates_no_file_that_it_cannot_write() -> None:
    bucket = shared_bucket("a")
    at = {"parent": must(OWNER.api("GET", f"/stat?path=/{bucket}"))["file_id"], "name": "new"}
    for action, *conditions in (("GetObject",), ("PutObject", {"Null": {"s3:if-none-match": "true"}})):
        deny(bucket, action, *conditions, pattern="new")
        equal(KEY.send("POST", "/fs/create", {"at": at, "kind": "file"})[0], 403)
    equal(keys(OWNER.s3, bucket), ["a"])


def test_listings_from_above_the_bucket_hide_denied_names() -> None:
    name = unique("hidden")
    bucket, cursor = shared_bucket(), json.loads(KEY.send("GET", "/changes?path=/")[2])["cursor"]
    OWNER.s3.put_object(Bucket=bucket, Key=f"private/{name}", Body=b"x")
    routes = [f"/changes?path=/&cursor={cursor}", f"/all?prefix=/{bucket}", f"/zip?path=/&names={bucket}"]
    routes.append(f"/search?path=/{bucket}&q=hidden")
    for is_shown in (True, False):
        for route in routes:
            status, _, body = KEY.send("GET", route)
            equal((route, status, name.encode() in body), (route, 200, is_shown))
        deny(bucket, "ListBucket", {"StringLike": {"s3:prefix": "private/*"}})


def test_an_upload_link_is_judged_by_the_name_of_the_file() -> None:
    bucket = shared_bucket("a.exe")
    link = must(GUEST.api("POST", "/links/upload", {"name": "link", "owner": OWNER.name, "path": f"/{bucket}"}))["link"]
    for element, pattern in (("Resource", "*.exe"), ("NotResource", "*.txt")):
        deny(bucket, "PutObject", pattern=pattern, element=element)
        equal([SHARE.send("PUT", f"{link}/{name}", b"x")[0] for name in ("a.exe", "b.exe", "a.txt")], [403, 403, 201])


def test_an_old_version_is_judged_by_its_own_tags() -> None:
    bucket = shared_bucket()
    for tags in ("class=secret", "class=open", "class=open"):
        OWNER.s3.put_object(Bucket=bucket, Key="a", Body=b"x", Tagging=tags)
    deny(bucket, "GetObjectVersion", {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}})
    for sender in (SHARE, KEY):
        route = f"/read?owner={OWNER.name}&path=/{bucket}/a&version="
        equal([sender.send("GET", route + version)[0] for version in "12"], [403, 200])
        equal(
            [post(sender, "/versions/restore", path=f"/{bucket}/a", version=version) for version in (1, 2)], [403, 200]
        )
    equal(move(KEY, f"/{bucket}/a", f"/{bucket}-outside"), 403)


def test_tags_that_come_along_need_their_actions() -> None:
    source, bucket = shared_bucket("plain"), shared_bucket()
    OWNER.s3.put_object(Bucket=source, Key="tagged", Body=b"x", Tagging="public=yes")
    by_tag = {"StringEquals": {"s3:RequestObjectTag/public": "yes"}}
    for where, action, conditions in (
        (bucket, "PutObjectTagging", []),
        (bucket, "PutObject", [by_tag]),
        (bucket, "PutObject", [{"StringLike": {"s3:x-amz-copy-source": f"{source}/tag*"}}]),
        (source, "GetObjectTagging", []),
    ):
        deny(where, action, *conditions)
        for sender in (SHARE, KEY):
            to = f"/{bucket}/{unique('copy')}"
            equal(move(sender, f"/{source}/tagged", to), 403)
            for name, status in (("tagged", 403), ("plain", 201)):
                equal(post(sender, "/copy", path=f"/{source}/{name}", to=to, to_owner=OWNER.name), status)
        OWNER.s3.delete_bucket_policy(Bucket=where)


def test_a_policy_against_overwrites_admits_new_files() -> None:
    bucket = shared_bucket("a")
    deny(bucket, "PutObject", {"Null": {"s3:if-none-match": "true"}})
    equal([KEY.send("PUT", f"/dav/{bucket}/{name}", b"y")[0] for name in "ab"], [403, 201])
    top = must(OWNER.api("GET", f"/stat?path=/{bucket}"))["file_id"]
    rename = {"from": {"parent": top, "name": "b"}, "to": {"parent": top, "name": "a"}}
    equal(KEY.send("POST", "/fs/rename", rename)[0], 403)


def test_a_lock_holds_against_clients_that_its_holder_could_not_be() -> None:
    bucket = shared_bucket("a")
    deny(bucket, "*", CONDITIONS[3][1])
    equal(post(SHARE, "/lock", path=f"/{bucket}/a", ttl_ms=300_000), 200)
    equal(OWNER.api("PUT", f"/update?path=/{bucket}/a", b"y")[0], 423)


def test_a_link_shows_neither_settings_nor_uploads() -> None:
    bucket = shared_bucket("a")
    deny(bucket, "DeleteObject")
    writer = client(OWNER.make_key(path=f"/{bucket}"))
    upload = writer.create_multipart_upload(Bucket=bucket, Key="b")["UploadId"]
    link = Sender(OWNER, OWNER.make_key(path=f"/{bucket}", permission="read"))
    s3 = client(link.key)
    for call in (s3.get_bucket_policy, s3.list_multipart_uploads, s3.get_bucket_notification_configuration):
        refused("AccessDenied", call, Bucket=bucket)
    refused("AccessDenied", s3.list_parts, Bucket=bucket, Key="b", UploadId=upload)
    for route in (f"/buckets/settings?path=/{bucket}", "/uploads", f"/uploads/parts/{upload}"):
        equal(link.send("GET", route)[0], 403)
    equal(link.send("POST", "/buckets/dry-run", {"path": f"/{bucket}"})[0], 403)
    for call in (s3.get_bucket_versioning, s3.get_bucket_location, s3.get_bucket_acl, writer.get_bucket_policy):
        call(Bucket=bucket)


def test_a_read_only_key_reads_history_unless_it_is_a_link() -> None:
    bucket, reader = shared_bucket(), User("reader")
    must(OWNER.api("POST", "/share", {"path": f"/{bucket}", "username": reader.name, "permission": "read"}))
    OWNER.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old = {key: OWNER.s3.put_object(Bucket=bucket, Key=key, Body=b"old")["VersionId"] for key in ("a", "gone/b")}
    OWNER.s3.put_object(Bucket=bucket, Key="a", Body=b"new")
    OWNER.s3.delete_object(Bucket=bucket, Key="gone/b")
    imported = {"path": f"/{bucket}", "access_key": unique("restore"), "secret_key": unique("a-long-secret")}
    cases: list[tuple[User, Json, bool]] = [
        *((OWNER, {}, True), (OWNER, imported, True), (GUEST, {}, True)),
        *((OWNER, {"path": f"/{bucket}"}, False), (reader, {}, False)),
    ]
    for user, options, is_allowed in cases:
        sender = Sender(user, user.make_key(permission="read", **options))
        s3, expected = client(sender.key), None if is_allowed else "AccessDenied"
        equal(error_code(s3.list_object_versions, Bucket=bucket), expected)
        for key, version in old.items():
            equal(error_code(read, s3=s3, bucket=bucket, key=key, VersionId=version), expected)
        # An imported key works only in S3.
        if options is not imported:
            status = sender.send("GET", f"/versions?owner={OWNER.name}&path=/{bucket}/a")[0]
            equal(status, 200 if is_allowed else 403)


run(globals())
