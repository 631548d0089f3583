"""The rows of scripts/compare that use a FUSE mount. Each turn has a new mount, so the client's caches are empty."""

import contextlib
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import machine
from machine import MIB, Failure, run
from rows import PARTS, Client, Requests, Row, Settings, Work, size_text
from systems import Ringmaster, System

FILES_PER_FOLDER = 1000
LARGE = "mount-large"


@contextlib.contextmanager
def mounted(system: System) -> Iterator[Path]:
    """Mounts the system at WORK/mount. The client is the last of the system's processes meanwhile."""
    work = system.servers.folder.parent
    point, cache, log = work / "mount", work / "mount-cache", work / "mount.log"
    point.mkdir(exist_ok=True)
    command, environment = system.mount_command(point, cache)
    with log.open("w") as output:
        client = subprocess.Popen(
            command, env={"PATH": os.environ["PATH"], **environment}, stdout=output, stderr=output
        )
    system.servers.processes.append(Path(f"/proc/{client.pid}"))
    try:
        deadline = time.monotonic() + 60
        while not point.is_mount():
            if client.poll() is not None or time.monotonic() > deadline:
                raise Failure(f"cannot mount: {log.read_text()[-400:]}")
            time.sleep(0.05)
        yield point
    finally:
        system.servers.processes.pop()
        subprocess.run(["fusermount3", "-uzq", point], stderr=subprocess.DEVNULL)
        with contextlib.suppress(subprocess.TimeoutExpired):
            client.wait(10)
        client.kill()
        client.wait()
        shutil.rmtree(cache, ignore_errors=True)


def create_tree(root: Path, files: int) -> None:
    """Creates empty files, with one thread per folder, because the kernel locks a folder during a creation."""

    def fill(first: int) -> None:
        folder = root / str(first)
        folder.mkdir()
        for number in range(first, min(files, first + FILES_PER_FOLDER)):
            (folder / f"file-{number}").touch(exist_ok=False)

    root.mkdir()
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(fill, range(0, files, FILES_PER_FOLDER)))


def list_tree(root: Path, files: int) -> Work:
    begun = time.monotonic()
    listed = run(["ls", "-lR", root]).count(" file-")
    if listed != files:
        raise Failure(f"ls listed {listed} of {files} files")
    return Work(files / (time.monotonic() - begun), files)


def copy(source: Path, target: Path | None, size: int) -> Work:
    """Reads a file of `size` bytes. With a target, also writes and syncs it."""
    output = [f"of={target}", "conv=fsync"] if target else [f"of={os.devnull}"]
    begun = time.monotonic()
    run(["dd", f"if={source}", "bs=1M", *output])
    return Work(size / MIB / (time.monotonic() - begun), size / MIB)


class Create(Requests):
    """Creates, writes, syncs and closes files. Each thread has its own folder, unless they share one."""

    def __init__(self, settings: Settings, threads: int, shared: bool = False) -> None:
        super().__init__(settings, "fuse", "PUT", 4096, threads)
        self.layout = "shared" if shared else "separate"
        self.title = f"mount: create 4 KiB, {threads} thread{'s' * (threads > 1)}{', one folder' * shared}"

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        with mounted(system) as point:
            folder = point / f"create-{self.clients}-{self.layout}-{number}"
            folder.mkdir()
            command = ["python3", str(PARTS / "mounted.py"), str(folder), str(self.clients), str(self.seconds)]
            yield lambda: self.result(run([*command, self.layout]), interrupted=0)


class Listing(Row):
    protocols = ("fuse",)
    in_mib = False

    def __init__(self, settings: Settings, files: int) -> None:
        super().__init__(settings, 0)
        self.files = files
        self.title = f"mount: ls -lR of {files:,} files, cold"

    @contextlib.contextmanager
    def stored(self, system: System) -> Iterator[None]:
        with mounted(system) as point:
            create_tree(point / "tree", self.files)
        yield

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        with mounted(system) as point:
            yield lambda: list_tree(point / "tree", self.files)


@contextlib.contextmanager
def large_file(system: System, source: Path) -> Iterator[None]:
    """On exit, compares the large file with `source` through a new mount, and deletes it."""
    with contextlib.ExitStack() as stack:
        if isinstance(system, Ringmaster):
            # A draft's earlier states keep its data for as long as garbage lingered when they were replaced.
            stack.enter_context(system.garbage_linger(10_000))
            stack.enter_context(system.temporary(LARGE))
        yield
        with mounted(system) as point:
            run(["cmp", source, point / LARGE])
            if not isinstance(system, Ringmaster):
                # MooseFS would keep the content in its trash.
                os.truncate(point / LARGE, 0)
                (point / LARGE).unlink()


class Write(Row):
    protocols = ("fuse",)

    def __init__(self, settings: Settings, size: int) -> None:
        super().__init__(settings, size)
        self.title = f"mount: write {size_text(size)}"

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        with large_file(system, self.source), mounted(system) as point:
            yield lambda: copy(self.source, point / LARGE, self.size)

    def disk(self) -> float | None:
        return machine.disk_write_rate(self.source)


class Read(Row):
    protocols = ("fuse",)

    def __init__(self, settings: Settings, size: int) -> None:
        super().__init__(settings, size)
        self.title = f"mount: read {size_text(size)}, cold"

    @contextlib.contextmanager
    def stored(self, system: System) -> Iterator[None]:
        with large_file(system, self.source):
            with mounted(system) as point:
                copy(self.source, point / LARGE, self.size)
            yield

    @contextlib.contextmanager
    def turn(self, system: System, number: int) -> Iterator[Client]:
        system.servers.evict()
        before = system.servers.bytes_read_from_disk()
        with mounted(system) as point:
            yield lambda: copy(point / LARGE, None, self.size)
        if system.servers.bytes_read_from_disk() - before < 0.9 * self.size:
            raise Failure("the file was not read from a disk; set TMPDIR to a folder on one")

    def disk(self) -> float | None:
        return machine.disk_read_rate(self.source)


def select(settings: Settings, kinds: list[str], size: int, files: int) -> list[Row]:
    rows: dict[str, list[Row]] = {
        "mount-write": [Write(settings, size)],
        "mount-read": [Read(settings, size)],
        "mount-create": [Create(settings, 1), Create(settings, 16), Create(settings, 16, shared=True)],
        "mount-list": [Listing(settings, files)],
    }
    return [row for kind, group in rows.items() if kind in kinds for row in group]
