"""Runs the release's binary: single commands, servers, and a cluster of servers."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from node_client import TIMEOUT_SECONDS, Client, FreezeError, wait_until

# Nodes of a reopened fixture may try their recorded addresses before they learn the new ones. These ports are above
# Linux's ephemeral range and the test harness's range, so such an attempt does not reach another test.
PORT_RANGE = range(61_000, 64_800, 200)


def free_ports(offsets: list[int]) -> list[int]:
    """Return free loopback ports at these offsets from a common base."""

    def is_free(port: int) -> bool:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
            return True

    for base in PORT_RANGE:
        ports = [base + offset for offset in offsets]
        if all(map(is_free, ports)):
            return ports
    raise FreezeError("no free ports")


def environment(extra: dict[str, str]) -> dict[str, str]:
    """Return an environment without the caller's Ringmaster settings, proxies or login file."""
    return {"PATH": os.environ["PATH"]} | extra


def run(binary: Path, folder: Path, *arguments: str, env: dict[str, str] | None = None) -> str:
    """Run a command in `folder`, which also serves as its home directory, and return its standard output."""
    variables = environment({"HOME": str(folder)} | (env or {}))
    done = subprocess.run([binary, *arguments], cwd=folder, env=variables, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise FreezeError(f"ringmaster {' '.join(arguments)}: {done.stdout}{done.stderr}")
    return done.stdout


@dataclass
class Server:
    """One server process. `port` is the HTTP port of a directory node; a file server has none."""

    binary: Path
    folder: Path
    name: str
    arguments: list[str]
    metrics_port: int
    port: int = 0
    child: subprocess.Popen[bytes] | None = None

    @property
    def log(self) -> Path:
        """The file that receives the process's output."""
        return self.folder / f"{self.name}.out"

    def start(self, env: dict[str, str] | None = None) -> None:
        """Start the process without waiting for it."""
        with self.log.open("ab") as log:
            command = [str(self.binary), *self.arguments]
            self.child = subprocess.Popen(command, cwd=self.folder, env=environment(env or {}), stdout=log, stderr=log)

    def wait_ready(self) -> None:
        """Wait until a directory node serves requests."""
        wait_until(f"{self.name} is ready", lambda: Client(self.port).send("GET", "/readyz").status == 200)

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal if the process runs."""
        if self.child:
            self.child.send_signal(number)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        """End the process and wait for it. It must exit cleanly unless it is killed."""
        self.send_signal(number)
        if self.child and self.child.wait(TIMEOUT_SECONDS) != 0 and number != signal.SIGKILL:
            raise FreezeError(f"{self.name} exited with {self.child.returncode}")
        self.child = None


@contextmanager
def supervised(servers: list[Server]) -> Iterator[None]:
    """Kill the servers at the end of the block, and attach the end of their logs to an error."""
    try:
        yield
    except FreezeError as error:
        logs = [f"--- {server.name}\n{server.log.read_text()[-1500:]}" for server in servers if server.log.exists()]
        raise FreezeError("\n".join([str(error), *logs])) from error
    finally:
        for server in servers:
            server.stop(signal.SIGKILL)


def wait_for_file_servers(client: Client, count: int) -> None:
    """Wait until exactly `count` file servers are up."""
    wait_until(
        f"{count} file servers are up",
        lambda: sum(server["state"] == "up" for server in client.get("/ring")["servers"]) == count,
    )


class Cluster:
    """Directory nodes and two file servers, with their configuration and data in one folder."""

    def __init__(self, binary: Path, folder: Path, node_count: int, disks: int = 1) -> None:
        """Write the configuration files, the cluster secret and the join tokens. `disks` is per file server."""
        folder.mkdir()
        self.folder = folder
        self.ports = free_ports(list(range(4 * node_count + 4)))
        self.nodes: list[Server] = []
        self.file_servers: list[Server] = []
        (folder / "cluster.secret").touch(0o600)
        (folder / "cluster.secret").write_text(os.urandom(32).hex())

        node_ports = [self.ports[4 * index : 4 * index + 4] for index in range(node_count)]
        self.s3_port = node_ports[0][2]
        members = "".join(
            f'\n[[cluster.members]]\nid = {number}\nurl = "http://127.0.0.1:{http}"\npeer = "https://127.0.0.1:{peer}"\n'
            for number, (http, peer, _, _) in enumerate(node_ports, 1)
        )
        for number, (http, peer, s3, metrics) in enumerate(node_ports, 1):
            name = f"directory-{number}"
            (folder / f"{name}.toml").write_text(
                f'[node]\nid = {number}\ndata_dir = "{name}"\n'
                f'listen = "127.0.0.1:{http}"\npeer_listen = "127.0.0.1:{peer}"\n\n'
                f'[s3]\nlisten = "127.0.0.1:{s3}"\n\n[metrics]\nlisten = "127.0.0.1:{metrics}"\n\n'
                '[storage]\nreserve = "1MiB"\n\n'
                f'[cluster]\nname = "compat"\nsecret_file = "cluster.secret"\n{members}'
            )
            self.nodes.append(Server(binary, folder, name, ["directory", "--config", f"{name}.toml"], metrics, http))

        peers = ", ".join(f'"https://127.0.0.1:{ports[1]}"' for ports in node_ports)
        for number in (1, 2):
            name = f"fileserver-{number}"
            listen, metrics = self.ports[4 * node_count + 2 * (number - 1) :][:2]
            run(binary, folder, "join-token", "--secret-file", "cluster.secret", "--out", f"{name}.token")
            storage = f'data_dir = "{name}"'
            if disks > 1:
                folders = [f"{name}-disk-{disk}" for disk in range(1, disks + 1)]
                for disk_folder in folders:
                    (folder / disk_folder).mkdir()
                storage = f'data_dirs = {folders}\nallow_shared_file_system = true\nmachine = "machine-{number}"'
            (folder / f"{name}.toml").write_text(
                f'[server]\n{storage}\nlisten = "127.0.0.1:{listen}"\nzone = "zone-{number}"\n\n'
                f'[metrics]\nlisten = "127.0.0.1:{metrics}"\n\n'
                f'[cluster]\ndirectory = [{peers}]\njoin_token_file = "{name}.token"\n'
            )
            self.file_servers.append(Server(binary, folder, name, ["fileserver", "--config", f"{name}.toml"], metrics))

    @property
    def servers(self) -> list[Server]:
        """All processes, the directory nodes first."""
        return self.nodes + self.file_servers

    def start(self, node_env: dict[str, str] | None = None) -> None:
        """Start every process and wait until the directory nodes are ready."""
        for node in self.nodes:
            node.start(node_env)
        for server in self.file_servers:
            server.start()
        for node in self.nodes:
            node.wait_ready()
