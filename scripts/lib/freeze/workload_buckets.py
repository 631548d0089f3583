"""The part of the workload that stores bucket settings, delete markers, object locks and notification rules."""

from __future__ import annotations

import base64
import hmac
import json
from email.utils import formatdate

from checks import Check
from node_client import Client
from workload import Workload

WEBHOOK = "compat"
# Object lock and lifecycle rules also use the wall clock, so their periods must outlast the fixture.
DAYS = 20 * 365
PUBLIC_READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}
SETTINGS: dict[str, dict[str, object]] = {
    "/history": {
        "versioning": "Enabled",
        "lifecycle": {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": DAYS}}]},
        "tags": {"team": "grün"},
    },
    "/vault": {
        "versioning": "Enabled",
        "object_lock": {"Mode": "COMPLIANCE", "Days": DAYS},
        "ownership": "BucketOwnerEnforced",
        "public_access_block": {"BlockPublicAcls": True},
    },
    "/site": {
        "policy": json.dumps({"Version": "2012-10-17", "Statement": [PUBLIC_READ]}),
        "acl": "public-read",
        "cors": {"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]},
    },
}
# No file has this prefix, so nothing is ever sent to the target.
NOTIFICATIONS = (
    f"<NotificationConfiguration><QueueConfiguration><Id>new</Id><Queue>arn:minio:sqs::{WEBHOOK}:webhook</Queue>"
    "<Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>never/</Value>"
    "</FilterRule></S3Key></Filter></QueueConfiguration></NotificationConfiguration>"
)


def buckets(workload: Workload, s3_port: int) -> None:
    """Give the admin, who may publish names although signup is open, a bucket with each kind of setting."""
    admin = workload.admin
    key = admin.post("/keys", {"name": "s3", "permission": "write", "manage": True})

    def s3_put(resource: str, body: str = "") -> None:
        date = formatdate(usegmt=True)
        signature = hmac.digest(key["secret_key"].encode(), f"PUT\n\n\n{date}\n{resource}".encode(), "sha1")
        headers = {"Date": date, "Authorization": f"AWS {key['access_key']}:{base64.b64encode(signature).decode()}"}
        Client(s3_port).call("PUT", resource, body.encode(), headers)

    for bucket, settings in SETTINGS.items():
        s3_put(f"{bucket}/")
        for setting, value in settings.items():
            admin.post("/buckets/settings", {"path": bucket, "setting": setting, "value": value})
        workload.expect("admin", f"/buckets/settings?path={bucket}")
    s3_put("/site/?notification", NOTIFICATIONS)
    s3_put("/site/folder/")
    admin.post("/admin/public-access-block", {"BlockPublicPolicy": True})
    admin.post("/links/upload", {"name": "inbox", "path": "/site/folder", "max_files": 5})

    for path in ("/history/kept.txt", "/history/gone/deleted.txt", "/vault/locked.txt"):
        s3_put(path, "first\n")
        s3_put(path, "second\n")
    admin.post("/delete", {"path": "/history/gone/deleted.txt"})

    # Later schemas treat a move and the deletion of a versioned bucket differently, but must replay these unchanged.
    admin.post("/move", {"from": "/site/folder", "to": "/site/inbox"})
    s3_put("/removed/")
    admin.post("/buckets/settings", {"path": "/removed", "setting": "versioning", "value": "Enabled"})
    s3_put("/removed/file.txt", "removed\n")
    admin.post("/delete", {"path": "/removed", "recursive": True})

    workload.expect("admin", "/admin/buckets", "/public-access-block", "/list?path=/history", "/trash")
    workload.expect("admin", "/versions?path=/history/kept.txt", "/versions?path=/vault/locked.txt")
    workload.durable += [
        Check("/read?path=/history/kept.txt&version=1", "admin", content=b"first\n"),
        Check("/read?path=/history/gone/deleted.txt", "admin", status=404),
        Check("/delete", "admin", "POST", body={"path": "/vault/locked.txt", "permanently": True}, status=403),
    ]
    workload.transient += [
        Check("/links", "admin"),
        # Writing to a deleted name continues its history.
        Check("/write?path=/history/gone/deleted.txt", "admin", "PUT", body="again\n"),
        Check("/read?path=/history/gone/deleted.txt&version=2", "admin", content=b"second\n"),
    ]
