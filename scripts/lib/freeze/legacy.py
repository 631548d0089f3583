"""Usage: python3 scripts/lib/freeze/legacy.py BINARY FOLDER

Writes the fixtures in tests/compat/legacy/279eb89 with a binary of that release (`scripts/lib/build-release 279eb89`).
That release predates `scripts/freeze-release`, and only its stored data is frozen.
"""

from __future__ import annotations

import hashlib
import http.client
import json
import os
import shutil
import signal
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from node_client import PASSWORD, Client, FreezeError, wait_until
from processes import Server, free_ports, run, supervised, wait_for_file_servers

TEN_YEARS_MS = 10 * 365 * 24 * 3600 * 1000
# The leader has to outlast a restart of its only follower.
ENVIRONMENT = {
    "RINGMASTER__RAFT__ELECTION_MIN": "3s",
    "RINGMASTER__RAFT__ELECTION_MAX": "4s",
    "RINGMASTER__REPLICATION__INTERVAL": "200ms",
}
SNAPSHOTS = {"RINGMASTER__RAFT__SNAPSHOT_AFTER": "10", "RINGMASTER__RAFT__KEEP_ENTRIES": "2"}
FILES = {
    "/docs/small.txt": b"small\n",
    "/docs/empty": b"",
    "/docs/deep/er/large.bin": bytes(range(251)) * 1300,
    "/docs/locked.txt": b"locked\n",
    "/team/plan.txt": b"plan\n",
    "/gr%C3%BC%C3%9Fe.txt": b"greetings\n",
}

Check = dict[str, Any]


def configure(binary: Path, folder: Path) -> tuple[list[Server], list[int]]:
    """Write the release's configuration files. The ports include the later releases' default metrics ports."""
    ports = free_ports([*range(8), *range(100, 108)])
    (folder / "cluster.secret").touch(0o600)
    (folder / "cluster.secret").write_text(os.urandom(32).hex())
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    members = "".join(
        f'\n[[cluster.members]]\nid = {n + 1}\nurl = "{urls[n]}"\npeer = "{urls[n + 3]}"\n' for n in range(3)
    )
    servers = []
    for n in range(3):
        name = f"directory-{n + 1}"
        (folder / f"{name}.toml").write_text(
            f'[node]\nid = {n + 1}\ndata_dir = "{name}"\nlisten = "127.0.0.1:{ports[n]}"\nadvertise = "{urls[n]}"\n'
            f'peer_listen = "127.0.0.1:{ports[n + 3]}"\npeer_advertise = "{urls[n + 3]}"\n\n'
            f'[cluster]\nname = "legacy"\nsecret_file = "cluster.secret"\n{members}'
        )
        servers.append(
            Server(binary, folder, name, ["directory", "--config", f"{name}.toml"], ports[n] + 100, ports[n])
        )
    for n in (6, 7):
        name = f"fileserver-{n - 5}"
        (folder / f"{name}.toml").write_text(
            f'# File server {n - 5}.\n[server]\ndata_dir = "{name}"\nlisten = "127.0.0.1:{ports[n]}"\n'
            f'advertise = "{urls[n]}"\n\n[cluster]\ndirectory = {json.dumps(urls[:3])}\n'
            'secret_file = "cluster.secret"\n'
        )
        servers.append(Server(binary, folder, name, ["fileserver", "--config", f"{name}.toml"], ports[n] + 100))
    return servers, ports


def write(client: Client, path: str, body: bytes, verb: str = "write") -> None:
    """Store a file under an idempotency key."""
    headers = {"Content-Type": "text/plain", "Ringmaster-Routing": "forward", "Idempotency-Key": os.urandom(8).hex()}
    client.call("PUT", f"/{verb}?path={path}", body, headers)


def own_status(admin: Client) -> dict[str, Any]:
    """Return what the first node reports about itself."""
    status: dict[str, Any] = admin.get("/cluster")["nodes"][0]
    return status


def lead(admin: Client) -> None:
    """Make the first node the leader."""

    def leads() -> bool:
        admin.send("POST", "/admin/transfer", {"node_id": 1})
        return bool(own_status(admin)["role"] == "leader")

    wait_until("the first node leads", leads)


def fill(admin: Client) -> None:
    """Create the data that all three nodes have applied."""
    ann, carol = admin.login("ann"), admin.login("carol")
    for path, body in FILES.items():
        write(ann, path, body)
    for path in ("/old/a.txt", "/old/sub/b.txt", "/moving/c.txt", "/emptied/d.txt", "/changed.txt"):
        write(ann, path, path.encode())
    ann.post("/mkdir", {"path": "/bare/nested"})
    ann.post("/share", {"path": "/docs", "username": "bob", "permission": "read"})
    ann.post("/share", {"path": "/old/sub", "username": "bob", "permission": "read"})
    write(carol, "/doomed/sub/e.txt", b"doomed\n")


def change(admin: Client, file_server: Server) -> str:
    """Run one of nearly every command, and return the token of a lock that stays."""
    ann = admin.login("ann")
    admin.post("/admin/policy", {"garbage_linger_ms": 1})
    write(ann, "/changed.txt", b"second\n", "update")
    ann.post("/delete", {"path": "/old", "recursive": True})
    ann.post("/delete", {"path": "/emptied/d.txt"})
    ann.post("/move", {"from": "/moving", "to": "/bare/moved"})
    for username, permission in (("bob", "write"), ("carol", "read")):
        ann.post("/share", {"path": "/team", "username": username, "permission": permission})
    ann.post("/unshare", {"path": "/team", "username": "carol"})
    ann.post("/unlock", {"lock_token": ann.post("/lock", {"path": "/changed.txt"})["lock_token"]})
    token: str = ann.post("/lock", {"path": "/docs/locked.txt"})["lock_token"]
    ann.post("/renew", {"lock_token": token, "ttl_ms": 3_600_000})
    admin.login("bob").post("/logout", {})
    ann.send("POST", "/mkdir", {"path": "/docs"}, {"Idempotency-Key": "rejected"})

    file_server.stop()
    wait_for_file_servers(admin, 1)
    write(ann, "/repaired.txt", b"repaired\n")
    file_server.start()

    def repaired() -> bool:
        files = ann.get("/all")["files"]
        stats = [ann.get(f"/stat?file_id={file['file_id']}") for file in files]
        return all(sum(replica["counts"] for replica in stat["replicas"]) == 2 for stat in stats)

    wait_until("every file has two copies", repaired)
    admin.post("/admin/policy", {"garbage_linger_ms": 900_000})
    write(ann, "/changed.txt", b"third\n", "update")
    admin.post("/admin/rebalance", {"stop": True})
    admin.post("/admin/backup/hold", {"hold_id": "ab" * 16, "ttl_ms": 3_600_000})
    file_server.stop()
    wait_for_file_servers(admin, 1)
    write(ann, "/one-copy.txt", b"one copy\n")
    return token


def without(value: object, keys: set[str]) -> object:
    """Return a JSON value without these keys at any depth."""
    if isinstance(value, dict):
        return {key: without(inner, keys) for key, inner in value.items() if key not in keys}
    return [without(inner, keys) for inner in value] if isinstance(value, list) else value


def record(admin: Client, volatile: set[str]) -> list[Check]:
    """Return read requests with the responses of the release."""
    files = [*FILES, "/changed.txt", "/bare/moved/c.txt", "/repaired.txt", "/one-copy.txt", "/old/a.txt"]
    requests = [("ann", f"/{verb}?path={path}") for path in files for verb in ("stat", "read")]
    requests += [("ann", f"/list?path={path}") for path in ("/", "/docs", "/bare", "/bare/nested", "/emptied")]
    requests += [(user, "/all") for user in ("ann", "bob")] + [("admin", "/admin/policy"), ("ann", "/admin/policy")]
    for path in ("/docs/small.txt", "/team/plan.txt", "/changed.txt"):
        requests += [(user, f"/stat?owner=ann&path={path}") for user in ("bob", "carol")]
    clients = {user: admin.login(user) for user in ("admin", "ann", "bob", "carol")}
    checks = []
    for user, path in requests:
        response = clients[user].send("GET", path)
        expect: dict[str, object] = {"status": response.status}
        if response.status == 200 and path.startswith("/read"):
            expect |= {"sha256": hashlib.sha256(response.body).hexdigest(), "etag": response.headers["etag"]}
        elif response.status == 200:
            expect["json"] = without(response.json(), volatile)
        checks.append({"method": "GET", "path": path, "user": user, "expect": expect})
    return checks


def status_check(method: str, path: str, user: str | None, status: int, **more: object) -> Check:
    """Return a request of which only the status is checked."""
    return {"method": method, "path": path, "user": user, "expect": {"status": status}} | more


def strand(admin: Client, carol: Client, leader: Server, follower: Server) -> dict[str, int]:
    """Kill both nodes while two proposals are only in the leader's log. Return the leader's position."""
    # A proposal needs a quorum to check its login. So the follower stays up but is too slow to acknowledge it, and
    # afterwards gets back the log that it had before.
    follower.stop(signal.SIGKILL)
    follower.start(ENVIRONMENT | {"RINGMASTER__RAFT__SYNC_DELAY": "1s"})
    follower.wait_ready()
    lead(admin)
    wait_until("the log is applied", lambda: own_status(admin)["applied_index"] == own_status(admin)["last_log_index"])
    before = own_status(admin)["last_log_index"]
    log = follower.folder / follower.name / "raft"
    shutil.copytree(log, follower.folder / "raft")
    connections = []
    for path, body in (("/mkdir", {"path": "/pending"}), ("/delete", {"path": "/doomed", "recursive": True})):
        connections.append(http.client.HTTPConnection("127.0.0.1", carol.port))
        connections[-1].request("POST", path, json.dumps(body), {"Authorization": f"Bearer {carol.token}"})
    wait_until("the proposals are in the log", lambda: own_status(admin)["last_log_index"] >= before + 2)
    follower.stop(signal.SIGKILL)
    position = {key: own_status(admin)[key] for key in ("applied_index", "last_log_index")}
    leader.stop(signal.SIGKILL)
    if position["applied_index"] != before:
        raise FreezeError("the last proposals were committed: try again")
    shutil.rmtree(log)
    (follower.folder / "raft").rename(log)
    return position


def archive(source: Path, names: list[str], target: Path) -> None:
    """Pack files without RocksDB's text logs and without the user's name."""

    def clean(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return None if Path(member.name).name.startswith("LOG") else member

    with tarfile.open(target, "w:gz") as tar:
        for name in names:
            tar.add(source / name, name, filter=clean)


def generate(binary: Path, folder: Path, target: Path) -> None:
    """Run a cluster in `folder`, stop it, and write its data and the manifest to `target`."""
    servers, ports = configure(binary, folder)
    first, second, third, file_server, other_file_server = servers
    with supervised(servers):
        for server in servers:
            server.start(ENVIRONMENT | SNAPSHOTS if server.port else None)
        first.wait_ready()
        for username in ("admin", "ann", "bob", "carol"):
            Client(first.port).post("/signup", {"username": username, "password": PASSWORD})
        admin = Client(first.port).login("admin")
        admin.post("/admin/policy", {"session_ttl_ms": TEN_YEARS_MS})
        wait_for_file_servers(admin, 2)
        lead(admin)
        fill(admin)

        # The third node stays behind. The second one later gets this state back, as after a power failure: what it
        # acknowledges from here on is only in its log.
        third.stop()
        for node in (second, first):
            node.stop(signal.SIGKILL)
        shutil.copytree(folder / second.name / "state", folder / "state")
        for node in (first, second):
            node.start(ENVIRONMENT)
        first.wait_ready()
        lead(admin)
        lock_token = change(admin, other_file_server)

        checks = record(admin, {"replicas"})
        restored = record(admin, {"replicas", "lock"})
        url = f"http://127.0.0.1:{first.port}"
        run(binary, folder, "--url", url, "backup", "backup", env={"RINGMASTER_TOKEN": admin.token or ""})
        session = {"Authorization": f"Bearer {admin.login('ann').token}"}
        update = "/update?path=/docs/locked.txt"
        checks += [
            status_check("GET", "/locks", None, 200, headers=session),
            status_check("PUT", update, "ann", 423, body="without the lock"),
            status_check("PUT", update, "ann", 200, body="with the lock", headers={"Lock-Token": lock_token}),
            status_check("PUT", "/update?owner=ann&path=/docs/small.txt", "bob", 403, body="read grant"),
            status_check("PUT", "/update?owner=ann&path=/team/plan.txt", "bob", 200, body="write grant"),
        ]
        crash = strand(admin, admin.login("carol"), first, second)
        file_server.stop(signal.SIGKILL)
    shutil.rmtree(folder / second.name / "state")
    (folder / "state").rename(folder / second.name / "state")

    target.mkdir(parents=True, exist_ok=True)
    names = [name for server in servers for name in (server.name, f"{server.name}.toml")]
    archive(folder, ["cluster.secret", *names], target / "cluster.tar.gz")
    archive(folder, ["backup"], target / "backup.tar.gz")
    described = [{key: getattr(each, key) for key in ("name", "arguments", "port", "metrics_port")} for each in servers]
    cluster = {"ports": ports, "servers": described, "crash": crash, "checks": checks}
    manifest = {"password": PASSWORD, "cluster": cluster, "backup": {"checks": restored}}
    (target / "manifest.json").write_text(json.dumps(manifest, indent=1, ensure_ascii=False) + "\n")


def main() -> None:
    """Parse the arguments and report a failure without a traceback."""
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    try:
        with tempfile.TemporaryDirectory() as folder:
            generate(Path(sys.argv[1]).resolve(), Path(folder), Path(sys.argv[2]))
    except FreezeError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
