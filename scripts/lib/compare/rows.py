"""The workloads of scripts/compare. Each class describes one turn; measure.py decides who takes it and when."""

import contextlib
import os
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import machine
from machine import MIB, Failure, random_file, run
from systems import BUCKET, REGION, MooseFS, S3System, System

PARTS = Path(__file__).parent


@dataclass(frozen=True)
class Settings:
    work: Path
    seconds: int
    rounds: int
    large_bytes: int
    small_objects: int

    def source(self, size: int) -> Path:
        """The file that every system receives as an object of this size."""
        return random_file(self.work / f"source-{size}", size)


@dataclass(frozen=True)
class Work:
    """What a client achieved: `amount` requests or MiB at `rate` per second, with median and p99 latency in ms."""

    rate: float
    amount: float
    latency: tuple[float, float] | None = None


Client = Callable[[], Work]


def size_text(size: int) -> str:
    unit, name = next(pair for pair in [(1 << 30, "GiB"), (MIB, "MiB"), (1024, "KiB")] if size % pair[0] == 0)
    return f"{size // unit} {name}"


class Row:
    title: str
    protocols: tuple[str, ...] = ("s3",)
    # Whether the amounts are MiB rather than requests.
    in_mib = True

    def __init__(self, settings: Settings, size: int) -> None:
        self.settings, self.size = settings, size
        self.rounds = settings.rounds

    @property
    def source(self) -> Path:
        return self.settings.source(self.size)

    def stored(self, system: System) -> contextlib.AbstractContextManager[None]:
        """Warms the system up, and provides the objects that all turns of the row read."""
        return contextlib.nullcontext()

    def turn(self, system: System, number: int) -> contextlib.AbstractContextManager[Client]:
        """Prepares a turn, and verifies and cleans up after it. Only the call of the client is measured."""
        raise NotImplementedError

    def disk(self) -> float | None:
        """The rate of the bare disk for comparable work, in the unit of the row."""
        return None


class Requests(Row):
    """Concurrent requests for a fixed time, sent by wrk."""

    in_mib = False
    # The systems that hold the small objects. These stay, because storing them takes longer than reading them.
    filled: set[System] = set()

    def __init__(self, settings: Settings, protocol: str, method: str, size: int, clients: int) -> None:
        super().__init__(settings, size)
        self.protocol, self.method, self.clients = protocol, method, clients
        self.protocols = ("http", "mount") if (protocol, method) == ("http", "PUT") else (protocol,)
        self.small = size < MIB
        self.seconds = settings.seconds * (1 if self.small else 2)
        self.objects = [f"read-{size}/{number}" for number in range(settings.small_objects if self.small else 256)]
        name = "metadata commit" if protocol == "commit" else f"{protocol.upper()} {method} {size_text(size)}"
        self.title = f"{name}, {clients} client{'s' * (clients > 1)}"

    @contextlib.contextmanager
    def stored(self, system: System) -> Iterator[None]:
        with contextlib.ExitStack() as cleanup:
            if self.method == "GET" and not self.small:
                assert isinstance(system, S3System)
                cleanup.enter_context(system.temporary(f"read-{self.size}/"))
                system.fill(self.objects, self.source.read_bytes())
                system.servers.preload()
            elif self.method == "GET" and system not in self.filled:
                system.fill(self.objects, self.source.read_bytes())
                self.filled.add(system)
                # Without a warm-up, the first rows would find emptier caches than the later ones.
                self.wrk(system, self.protocol, self.objects, 32, 2 * self.seconds)()
            elif self.method == "PUT" and not self.small:
                # The first turn would pay for the growth of buffer pools.
                with self.turn(system, -1) as warm_up:
                    warm_up()
            yield

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        if isinstance(system, MooseFS):
            enter = ["nsenter", "--target", system.pid, "--net", "--mount", "--pid"]
            writer = ["timeout", "-k", "1", str(self.seconds + 20), "python3", str(PARTS / "mounted.py")]
            arguments = [str(system.servers.folder / "mount"), str(self.clients), str(self.seconds)]
            yield lambda: self.result(run([*enter, *writer, *arguments]), interrupted=0)
            return
        # Signing takes time, so the list has only as many names as a fast system can use.
        count = self.seconds * (min(10_000, 2_500 * self.clients) if self.small else 2_000)
        prefix = f"{self.protocol}-{self.size}-{self.clients}-{number}/"
        if self.method == "GET":
            keys = random.Random(prefix).choices(self.objects, k=count)
        else:
            keys = [f"{prefix}{index}" for index in range(count)]
        with contextlib.ExitStack() as cleanup:
            if self.method == "PUT" and not self.small:
                assert isinstance(system, S3System)
                cleanup.enter_context(system.temporary(prefix))
            yield self.wrk(system, self.protocol, keys, self.clients, self.seconds)
            if self.method == "PUT" and isinstance(system, S3System):
                # wrk discards its first request.
                system.verify(keys[1], self.source, content=True)

    def wrk(self, system: System, protocol: str, keys: list[str], clients: int, seconds: int) -> Client:
        targets = self.settings.work / "targets"
        targets.write_text("".join(system.target(protocol, self.method, key) + "\n" for key in keys))
        options = ["-t", "1", "-c", str(clients), "-d", str(seconds), "--timeout", "10"]
        command: list[str | Path] = ["wrk", *options, "-s", PARTS / "requests.lua", system.endpoint(protocol)]
        command += ["--", self.method, targets, self.source]
        if protocol != "s3" and system.authorization:
            command.append(system.authorization)
        return lambda: self.result(run(command), interrupted=clients)

    def result(self, output: str, interrupted: int) -> Work:
        if "RESULT " not in output:
            raise Failure(f"the client reported no result: {output[-300:]}")
        rate, median, p99, failed, *reason = output.partition("RESULT ")[2].split()
        if int(failed):
            raise Failure(f"{failed} requests failed: {' '.join(reason) or 'connection error or timeout'}")
        if not float(rate):
            raise Failure("no request was completed")
        # Requests in flight at the end are half done on average. Ignoring them would penalise the slower system.
        requests = float(rate) * self.seconds + interrupted / 2
        return Work(requests / self.seconds, requests, (float(median), float(p99)))

    def disk(self) -> float | None:
        if self.method == "GET":
            return None
        if self.small:
            return machine.disk_sync_rate(self.settings.source(MIB)) if self.clients == 1 else None
        return machine.disk_write_rate(self.settings.source(self.settings.large_bytes))


class Transfer(Row):
    """One large object, moved by one client."""

    def curl(self, system: S3System, method: str) -> Client:
        url = system.s3_url + system.target("s3", method, "large/object")
        report = "%{http_code} %{size_upload} %{size_download} %{time_total}"
        command: list[str | Path] = ["curl", "-q", "-sS", "-o", os.devnull, "-w", report, url]
        expected = ["200", "0", str(self.size)]
        if method == "PUT":
            command += ["-T", self.source]
            expected = ["200", str(self.size), "0"]

        def client() -> Work:
            *found, seconds = run(command).split()
            if found != expected:
                raise Failure(f"{method}: status, bytes sent and bytes received are {found}, not {expected}")
            return Work(self.size / MIB / float(seconds), self.size / MIB)

        return client


class Upload(Transfer):
    def __init__(self, settings: Settings, size: int) -> None:
        super().__init__(settings, size)
        self.title = f"S3 PUT {size_text(size)}"

    def client(self, system: S3System) -> Client:
        return self.curl(system, "PUT")

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        assert isinstance(system, S3System)
        with system.temporary("large/"):
            yield self.client(system)
            system.verify("large/object", self.source, content=number == 0)

    def disk(self) -> float | None:
        return machine.disk_write_rate(self.settings.source(self.settings.large_bytes))


class Multipart(Upload):
    """`aws s3 cp` with its defaults: parts of 8 MiB, ten at a time."""

    def __init__(self, settings: Settings, size: int) -> None:
        super().__init__(settings, size)
        self.title = f"S3 multipart {size_text(size)}, aws CLI"
        # Each turn is long. Two rounds still let each system go first.
        self.rounds = min(self.rounds, max(2, self.rounds // 2))

    def client(self, system: S3System) -> Client:
        # The CLI must use no account, proxy or metadata service of this machine, and must not hide errors by retrying.
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("AWS_") and not name.lower().endswith("_proxy")
        }
        environment.update(
            AWS_ACCESS_KEY_ID=system.access_key,
            AWS_SECRET_ACCESS_KEY=system.secret_key,
            AWS_CONFIG_FILE=os.devnull,
            AWS_SHARED_CREDENTIALS_FILE=os.devnull,
            AWS_EC2_METADATA_DISABLED="true",
            AWS_MAX_ATTEMPTS="1",
        )
        command = ["aws", "--endpoint-url", system.s3_url, "--region", REGION, "s3", "cp", "--only-show-errors"]
        command += [str(self.source), f"s3://{BUCKET}/large/object"]

        def client() -> Work:
            begun = time.monotonic()
            run(command, environment)
            return Work(self.size / MIB / (time.monotonic() - begun), self.size / MIB)

        return client


class Download(Transfer):
    def __init__(self, settings: Settings, size: int, cold: bool) -> None:
        super().__init__(settings, size)
        self.cold = cold
        # A download takes about a second, so single turns vary a lot.
        self.rounds *= 2
        self.title = f"S3 GET {size_text(size)}, {'cold' if cold else 'warm'}"

    @contextlib.contextmanager
    def stored(self, system: System) -> Iterator[None]:
        assert isinstance(system, S3System)
        with system.temporary("large/"):
            self.curl(system, "PUT")()
            system.verify("large/object", self.source, content=True)
            yield

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        assert isinstance(system, S3System)
        if self.cold:
            system.servers.evict()
        else:
            system.servers.preload()
        before = system.servers.bytes_read_from_disk()
        yield self.curl(system, "GET")
        if self.cold and system.servers.bytes_read_from_disk() - before < 0.9 * self.size:
            raise Failure("the object was not read from a disk; set TMPDIR to a folder on one")

    def disk(self) -> float | None:
        return machine.disk_read_rate(self.source) if self.cold else None


def select(settings: Settings, kinds: list[str], clients: list[int]) -> list[Row]:
    """The rows of the given kinds. Small files come last: they stay on disk and would slow every scan of a folder."""
    large = settings.large_bytes

    def small(protocol: str, method: str) -> list[Row]:
        return [Requests(settings, protocol, method, 4096, count) for count in clients]

    rows: dict[str, list[Row]] = {
        "put-large": [Upload(settings, large)],
        "multipart": [Multipart(settings, 4 * large)],
        "get-cold": [Download(settings, large, cold=True)],
        "get-warm": [Download(settings, large, cold=False)],
        "put-1m": [Requests(settings, "s3", "PUT", MIB, 16)],
        "get-1m": [Requests(settings, "s3", "GET", MIB, 16)],
        "put-4k": small("s3", "PUT"),
        "get-4k": small("s3", "GET"),
        "write": small("http", "PUT"),
        "read": small("http", "GET"),
        "commit": small("commit", "POST"),
    }
    return [row for kind, group in rows.items() if kind in kinds for row in group]
