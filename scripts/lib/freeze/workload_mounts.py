"""The part of the workload that a mount stores: patched files, inodes, drafts, a change feed and advisory locks."""

from __future__ import annotations

from urllib.parse import quote

from checks import Check
from node_client import Client, wait_until
from workload import KIB, MIB, Workload, content

# Patched files get their digests in the background, so they belong to an account whose listings are not recorded.
USER = "max"


def patched_files(workload: Workload) -> Client:
    """Store files that were overwritten in place, appended to and extended. Return a session of their owner."""
    client = workload.sign_up(USER)
    base, patch = content("base", 2 * MIB), content("patch", 600 * KIB)
    workload.store(client, "/patched.bin", base)
    client.post(f"/patch?path=/patched.bin&offset={MIB}", patch)
    lines = [f"line {number}\n".encode() for number in range(6)]
    workload.store(client, "/appended.log", b"")
    for line in lines:
        client.post("/patch?path=/appended.log&append=true&writer=7", line)
    workload.store(client, "/sparse.bin", b"start")
    client.post(f"/patch?path=/sparse.bin&offset={MIB}", b"end")
    expected = {
        "/patched.bin": base[:MIB] + patch + base[MIB + len(patch) :],
        "/patched.bin&version=1": base,
        "/appended.log": b"".join(lines),
        "/sparse.bin": b"start".ljust(MIB, b"\0") + b"end",
    }
    workload.durable += [Check(f"/read?path={path}", USER, content=data) for path, data in expected.items()]
    return client


def wait_for_compaction(client: Client) -> None:
    """Wait until the patched files are compacted and have digests."""
    paths = ("/patched.bin", "/appended.log", "/sparse.bin")
    wait_until("compaction has finished", lambda: all(client.get(f"/stat?path={path}")["sha256"] for path in paths))


def inodes_and_draft(workload: Workload, client: Client) -> None:
    """Change inodes while a feed records it, and leave a draft open."""
    cursor = client.get("/changes?path=/")["cursor"]
    root = client.get("/fs/inode?path=/")["file_id"]

    def at(name: str) -> dict[str, object]:
        return {"parent": root, "name": name}

    attributes = {"mode": 0o640, "uid": 1000, "gid": 100, "mtime_ns": 1_000_000_000_123}
    file_id = client.post("/fs/create", {"at": at("new"), "kind": "file", "set": attributes})["inode"]["file_id"]
    client.post("/fs/create", {"at": at("link"), "kind": "symlink", "target": "patched.bin"})
    client.post("/fs/create", {"at": at("pipe"), "kind": "fifo"})
    client.post("/fs/rename", {"from": at("new"), "to": at("renamed")})
    client.post("/fs/attributes", {"file_id": file_id, "set": {"mode": 0o600}})
    client.post("/fs/unlink", {"at": at("pipe")})
    draft = client.post("/fs/draft/open", {"file_id": file_id})["id"]
    client.post(f"/fs/draft/patch?draft={draft}&append=true", b"drafted\n")
    workload.expect(USER, f"/fs/list?file_id={root}")
    workload.durable.append(Check("/read?path=/link", USER, content=b"patched.bin"))
    workload.transient += [
        Check(f"/changes?path=/&cursor={quote(cursor)}", USER, ignore=frozenset({"cursor"})),
        Check(f"/fs/read?draft={draft}&offset=0&length=8", USER, content=b"drafted\n"),
    ]


def advisory_lock(client: Client) -> Check:
    """Lock a range. The returned check holds only for the 30 seconds of cluster time that the lease lasts."""
    file_id = client.get("/stat?path=/patched.bin")["file_id"]
    lease = client.post("/fs/lease", {})["id"]
    lock = {"file_id": file_id, "lease": lease, "flock": False, "start": 10, "end": 20, "type": "exclusive", "pid": 5}
    client.post("/fs/lock", lock | {"holder": 1})
    query = "&".join(f"{name}={value}".lower() for name, value in lock.items())
    return Check(f"/fs/lock?{query}&holder=2", USER)
