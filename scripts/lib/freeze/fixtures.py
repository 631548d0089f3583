"""Creates the data fixtures, then reopens them with the same binary to record the expected responses."""

from __future__ import annotations

import json
import re
import shutil
import signal
import socket
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from checks import Check, record
from identity_provider import IdentityProvider
from interfaces import parse_metrics
from node_client import PASSWORD, Client, FreezeError, wait_until
from processes import Cluster, Server, free_ports, run, supervised, wait_for_file_servers
from workload import HOUR_MS, MULTI_EXTENT_FILE, POLICY, Workload
from workload_buckets import WEBHOOK, buckets
from workload_mounts import advisory_lock, inodes_and_draft, patched_files, wait_for_compaction

# While the cluster fixture is written: early snapshots, so that it contains one, and a leader that keeps accepting
# writes for some seconds after it loses its quorum.
WRITING = {
    "RINGMASTER__RAFT__SNAPSHOT_AFTER": "60",
    "RINGMASTER__RAFT__ELECTION_MIN": "2s",
    "RINGMASTER__RAFT__ELECTION_MAX": "3s",
}
# Delays each commit, so that the follower can be suspended between two log entries.
SLOW_COMMITS = {"RINGMASTER__RAFT__SYNC_DELAY": "250ms"}
UNAPPLIED_DIRECTORIES = ("/unapplied-1", "/unapplied-2")


def archive(folder: Path, output: Path) -> None:
    """Pack a folder with its file modes, but without logs or owners, which describe the generating machine."""

    def clean(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        if re.fullmatch(r"LOG(\.old\..*)?|.*\.out", Path(member.name).name):
            return None
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        member.mtime = int(member.mtime)
        return member

    with tarfile.open(output, "w:gz", format=tarfile.GNU_FORMAT) as packed:
        for path in sorted(folder.iterdir()):
            packed.add(path, path.name, filter=clean)


@contextmanager
def stalled_request(client: Client, request_line: str, body: str = "") -> Iterator[None]:
    """Send a request and leave its response unread until the end of the block."""
    with socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect(("127.0.0.1", client.port))
        headers = f"Host: 127.0.0.1\r\nAuthorization: Bearer {client.token}\r\nContent-Length: {len(body)}"
        connection.sendall(f"{request_line} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode())
        yield


def log_position(client: Client) -> tuple[int, int]:
    """Return the last applied index and the last log index of the client's node."""
    status = client.get("/cluster")
    node = next(node for node in status["nodes"] if node["node_id"] == status["node_id"])
    return node["applied_index"], node["last_log_index"]


def make_leader(admin: Client) -> None:
    """Transfer leadership to node 1."""

    def leads() -> bool:
        admin.send("POST", "/admin/transfer", {"node_id": 1})
        return bool(admin.get("/cluster")["leader_id"] == 1)

    wait_until("node 1 leads", leads)


def sign_up_admin(node: Server) -> Client:
    """Create the first account and return a session of it."""
    code = run(node.binary, node.folder, "setup-code", "--secret-file", "cluster.secret").strip()
    Client(node.port).post("/signup", {"username": "admin", "password": PASSWORD, "setup_code": code})
    return Client(node.port).login("admin")


def scrape(server: Server) -> str:
    """Return a server's metrics page."""
    return Client(server.metrics_port).call("GET", "/metrics").body.decode()


def describe(server: Server) -> dict[str, object]:
    """Return the manifest entry that tells the tests how to start a server."""
    return {
        "name": server.name,
        "arguments": server.arguments,
        "port": server.port,
        "metrics_port": server.metrics_port,
    }


class ClusterFixture:
    """Three directory nodes and two file servers, and the backup and credentials file made from them.

    Node 1 leads and is killed with unapplied log entries. Node 2 is stopped at the end. Node 3 is stopped before
    the workload, so whichever release reopens the fixture must apply the whole workload from this release's log.
    """

    def __init__(self, binary: Path, work: Path, output: Path) -> None:
        """Prepare a cluster in `work`. The archives go to `output`."""
        self.binary, self.work, self.output = binary, work, output
        self.cluster = Cluster(binary, work / "cluster", 3)
        self.leader, self.follower, self.lagging = self.cluster.nodes

    def freeze(self) -> tuple[dict[str, object], dict[str, object]]:
        """Write the three archives. Return their manifest sections and the metrics of the reopened cluster."""
        with supervised(self.cluster.servers):
            workload, ann = self.populate()
            self.save_backup_and_credentials(workload.admin)
            crash = self.crash(workload, ann)
            archive(self.cluster.folder, self.output / "cluster.tar.gz")

            # Without node 3, only a node with the longest log can be elected, which commits the unapplied entries.
            for server in (self.leader, self.follower, *self.cluster.file_servers):
                server.start()
            self.leader.wait_ready()
            self.lagging.start()
            self.lagging.wait_ready()
            wait_for_file_servers(workload.admin, 2)
            wait_until("the account is removed", lambda: "gus" not in str(workload.admin.get("/admin/users")))
            checks = record(self.lagging.port, workload.durable + workload.transient)
            if "ringmaster_raft_snapshot_received_bytes_total 0\n" not in scrape(self.lagging):
                raise FreezeError("node 3 caught up from a snapshot instead of the log")
            metrics: dict[str, object] = {
                "directory": parse_metrics(map(scrape, self.cluster.nodes)),
                "fileserver": parse_metrics(map(scrape, self.cluster.file_servers)),
            }
        servers = [describe(server) for server in self.cluster.servers]
        manifest: dict[str, object] = {
            "cluster": {"ports": self.cluster.ports, "servers": servers, "crash": crash, "checks": checks},
            "backup": {"checks": self.restore(workload.durable)},
            "credentials": {"default_user": "ann", "profile": "work", "profile_user": "bob"},
        }
        return manifest, metrics

    def populate(self) -> tuple[Workload, Client]:
        """Start the cluster and run the workload. Return it with a session of its main user."""
        provider = IdentityProvider(self.work)
        webhooks = f'[{{name="{WEBHOOK}", url="http://127.0.0.1:{self.leader.port}/unused"}}]'
        self.cluster.start(WRITING | provider.node_environment() | {"RINGMASTER__S3__WEBHOOKS": webhooks})
        admin = sign_up_admin(self.leader)
        make_leader(admin)
        wait_for_file_servers(admin, 2)
        admin.post("/admin/secret", {})
        wait_until("the secret is rotated", lambda: not admin.get("/admin/secret")["under_way"])
        self.lagging.stop()

        admin.post("/admin/policy", POLICY)
        workload = Workload(admin)
        ann, bob = workload.sign_up("ann"), workload.sign_up("bob")
        bob.post("/oidc/link", {"token": provider.token("subject-of-bob")})
        workload.expect("bob", "/oidc/identity")
        mount = patched_files(workload)
        workload.files(ann, "ann")
        workload.sharing(ann, bob)
        workload.accounts(ann)
        workload.locks(ann, "ann")
        workload.unfinished_uploads(ann, "ann")
        buckets(workload, self.cluster.s3_port)
        wait_for_compaction(mount)
        inodes_and_draft(workload, mount)
        advisory_lock(mount)
        workload.garbage(ann)
        return workload, ann

    def save_backup_and_credentials(self, admin: Client) -> None:
        """Log in twice with the CLI, take a backup, and archive both."""
        url = f"http://127.0.0.1:{self.leader.port}"
        home, backup = self.work / "home", self.work / "backup"
        home.mkdir()
        for arguments in (["login", "ann"], ["--profile", "work", "login", "bob"]):
            run(self.binary, home, "--url", url, *arguments, env={"RINGMASTER_PASSWORD": PASSWORD})
        archive(home, self.output / "credentials.tar.gz")

        backup.mkdir()
        run(self.binary, backup, "--url", url, "backup", "backup", env={"RINGMASTER_TOKEN": admin.token or ""})
        shutil.copy(self.cluster.folder / "cluster.secret", backup)
        archive(backup, self.output / "backup.tar.gz")

    def crash(self, workload: Workload, ann: Client) -> dict[str, object]:
        """Stop the cluster in the middle of a repair, a long read, an account removal and a write."""
        admin = workload.admin
        workload.store(workload.sign_up("gus"), "/inherited.txt", b"inherited\n")
        workload.transient.append(Check("/read?path=/gus/inherited.txt", "admin", content=b"inherited\n"))

        self.cluster.file_servers[1].stop()
        wait_for_file_servers(admin, 1)
        workload.store(admin, "/one-copy.txt", b"awaits repair\n")
        workload.transient.append(Check("/read?path=/one-copy.txt", "admin", content=b"awaits repair\n"))

        # The follower's vote is needed for every commit, since node 3 is stopped.
        self.follower.stop()
        self.follower.start(WRITING | SLOW_COMMITS)
        self.follower.wait_ready()
        make_leader(admin)

        with ExitStack() as requests:
            # A read pins its file after half of the linger time. The hold keeps garbage while that time is short.
            hold = {"hold_id": "1" * 32}
            admin.post("/admin/backup/hold", hold | {"ttl_ms": HOUR_MS})
            linger = admin.get("/admin/policy")["garbage_linger_ms"]
            admin.post("/admin/policy", {"garbage_linger_ms": 2000})
            before, _ = log_position(admin)
            requests.enter_context(stalled_request(ann, f"GET /read?path={MULTI_EXTENT_FILE}"))
            wait_until("the file is pinned", lambda: log_position(admin)[0] > before)
            admin.post("/admin/policy", {"garbage_linger_ms": linger})
            admin.post("/admin/backup/release", hold)
            workload.garbage(admin)

            admin.post("/admin/users/remove", {"username": "gus", "heir": "admin"})
            self.follower.send_signal(signal.SIGSTOP)
            for path in UNAPPLIED_DIRECTORIES:
                requests.enter_context(stalled_request(admin, "POST /mkdir", json.dumps({"path": path})))
                wait_until(f"{path} is in the leader's log", partial(self.is_logged, path))
            _, last_log_index = log_position(admin)
            self.leader.stop(signal.SIGKILL)
        self.follower.send_signal(signal.SIGCONT)
        self.follower.stop()
        self.cluster.file_servers[0].stop()

        report = run(self.binary, self.cluster.folder, "--json", "verify", self.leader.name)
        applied_index = json.loads(report)["applied_index"]
        if applied_index >= last_log_index:
            raise FreezeError("the killed node has applied its whole log")
        workload.transient += [Check(f"/stat?path={path}", "admin") for path in UNAPPLIED_DIRECTORIES]
        return {"applied_index": applied_index, "last_log_index": last_log_index}

    def is_logged(self, text: str) -> bool:
        """Return whether the leader has written this text to the write-ahead files of its Raft log."""
        raft = self.cluster.folder / self.leader.name / "raft"
        return any(text.encode() in log.read_bytes() for log in raft.glob("*.log"))

    def restore(self, checks: list[Check]) -> list[dict[str, object]]:
        """Restore the backup into a new cluster and record its responses."""
        cluster = Cluster(self.binary, self.work / "restored", 1)
        with supervised(cluster.servers):
            cluster.start()
            config = str(cluster.folder / "directory-1.toml")
            run(
                self.binary,
                self.work / "backup",
                "restore",
                "backup",
                "--config",
                config,
                "--old-secret-file",
                "cluster.secret",
            )
            return record(cluster.nodes[0].port, checks)


def freeze_serve(binary: Path, work: Path, output: Path) -> dict[str, object]:
    """Write the archive of a `ringmaster serve` folder and return its manifest section."""
    folder = work / "serve"
    folder.mkdir()
    # `serve` uses four consecutive ports; the metrics ports are 100 above those of the node and the file server.
    ports = free_ports([0, 1, 2, 3, 100, 103])
    server = Server(binary, folder, "serve", ["--json", "serve", "drive", "--port", str(ports[0])], ports[4], ports[0])
    with supervised([server]):
        server.start()
        wait_until("the password is shown", lambda: re.search(r'"password".*\n', server.log.read_text()) is not None)
        welcome = next(line for line in server.log.read_text().splitlines() if '"password"' in line)
        generated = json.loads(welcome)["password"]
        admin = Client(server.port).login("admin", generated)
        admin.post("/password", {"old_password": generated, "new_password": PASSWORD})
        wait_for_file_servers(admin, 1)
        admin.post("/admin/policy", POLICY)
        workload = Workload(admin)
        workload.files(admin, "admin")
        workload.garbage(admin)
        # A backup hold and an account removal exclude each other, so this fixture has the hold.
        hold = {"hold_id": "2" * 32, "ttl_ms": HOUR_MS}
        admin.post("/admin/backup/hold", hold)
        workload.transient.append(Check("/admin/backup/hold", "admin", "POST", body=hold | {"renew": True}, status=204))
        # These come last, so that the files still await compaction and the lease has most of its time left.
        lock = advisory_lock(patched_files(workload))
        # One file server cannot hold two copies, so the sweep that this starts never ends.
        admin.post("/admin/policy", {"copies": 2})
        server.stop()
        archive(folder, output / "serve.tar.gz")

        server.arguments = ["serve", "drive"]
        server.start()
        server.wait_ready()
        wait_for_file_servers(admin, 1)
        checks = record(server.port, [lock, *workload.durable, *workload.transient])
    return {"ports": ports, "servers": [describe(server)], "checks": checks}


def freeze_recovered(binary: Path, work: Path, output: Path) -> dict[str, object]:
    """Write the archive of a recovered cluster with two disks on each of two machines, and an index-only backup of it.

    A recovery raises the formats of `node.json` and `server.json`, and leaves safe mode on.
    """
    cluster = Cluster(binary, work / "recovered", 1, disks=2)
    [node] = cluster.nodes
    with supervised(cluster.servers):
        cluster.start()
        admin = sign_up_admin(node)
        wait_for_file_servers(admin, 4)
        admin.post("/admin/policy", POLICY | {"min_copies": 2})
        workload = Workload(admin)
        workload.files(admin, "admin")
        node.stop()
        run(binary, cluster.folder, "cluster", "recover", node.name, "--yes")
        node.start()
        node.wait_ready()
        identities = list(cluster.folder.glob("*/server.json"))
        wait_until("every disk has rejoined", lambda: all("generation" in path.read_text() for path in identities))
        wait_for_file_servers(admin, 4)
        patched_files(workload)
        workload.expect("admin", "/admin/policy")
        session = {"RINGMASTER_URL": f"http://127.0.0.1:{node.port}", "RINGMASTER_TOKEN": admin.token or ""}
        run(binary, cluster.folder, "backup", "index-backup", "--index-only", env=session)
        for server in cluster.servers:
            server.stop()
        archive(cluster.folder, output / "recovered.tar.gz")

        cluster.start()
        wait_for_file_servers(admin, 4)
        checks = record(node.port, workload.durable + workload.transient)
    return {"ports": cluster.ports, "servers": [describe(server) for server in cluster.servers], "checks": checks}
