"""The benchmarks of scripts/bench-mount. Arguments: WORK BENCHMARK WRITES FILE_MIB FILES."""

import os
import random
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import mean, median

import systems
from machine import MIB, Failure, Servers
from mounts import copy, create_tree, list_tree, mounted
from systems import BUCKET, Ringmaster, connect, send

BLOCK = 4096
READ_ROUNDS = 3
NOISE = os.urandom(BLOCK)


def block(number: int) -> bytes:
    return number.to_bytes(8) + NOISE[8:]


def content(blocks: list[int]) -> Iterator[bytes]:
    for first in range(0, len(blocks), 256):
        yield b"".join(map(block, blocks[first : first + 256]))


def upload(system: Ringmaster, name: str, blocks: list[int]) -> None:
    """Stores the file in one request, so that it is not patched."""
    with connect(system.s3_url) as connection:
        headers = {"Content-Length": str(len(blocks) * BLOCK)}
        connection.request("PUT", system.target("s3", "PUT", name), content(blocks), headers)
        if (status := connection.getresponse().status) != 200:
            raise Failure(f"the upload failed with status {status}")


def metric(system: Ringmaster, name: str) -> float:
    """The sum over the directory nodes."""
    total = 0.0
    for node in (1, 2, 3):
        with connect(f"http://127.0.0.1:{system.port_base + 140 + node}") as connection:
            text = send(connection, "GET", "/metrics").read().decode()
        total += float(text.split(f"\nringmaster_{name} ")[1].split()[0])
    return total


def stored_mib(system: Ringmaster) -> float:
    """The size of the file servers' files, once it has been constant for 15 seconds."""
    folders = [Servers(path.parent) for path in system.servers.folder.glob("data/*/server.json")]
    sizes: list[int] = []
    while len(sizes) < 6 or abs(sizes[-1] - sizes[-6]) > BLOCK:
        if len(sizes) > 600:
            raise Failure("disk use still changes after 30 minutes")
        time.sleep(3)
        sizes.append(sum(folder.stored_bytes() for folder in folders))
    return sizes[-1] / MIB


def compare_cold_reads(system: Ringmaster, blocks: list[int]) -> None:
    """Reads the patched file and an unpatched copy in turns, because the machine's speed drifts."""
    upload(system, "whole", blocks)
    names, ratios = ["file", "whole"], []
    for _ in range(READ_ROUNDS):
        rates = {}
        for name in names:
            system.servers.evict()
            with mounted(system) as point:
                rates[name] = copy(point / name, None, len(blocks) * BLOCK).rate
        print(f"  {rates['file']:.0f} MiB/s, written whole {rates['whole']:.0f} MiB/s")
        ratios.append(rates["whole"] / rates["file"])
        names.reverse()
    print(f"cold read: median ratio of times {median(ratios):.2f}")


def write_patches(path: Path, blocks: list[int], writes: int, append: bool) -> None:
    """Writes and syncs single blocks, and records them in `blocks`."""
    times, positions = [], random.Random(0)
    file = os.open(path, os.O_WRONLY | (os.O_CREAT | os.O_APPEND if append else 0), 0o644)
    for number in range(writes):
        position = number if append else positions.randrange(len(blocks))
        blocks[position] = len(blocks) + number
        begun = time.monotonic()
        os.pwrite(file, block(blocks[position]), position * BLOCK)
        os.fsync(file)
        times.append((time.monotonic() - begun) * 1000)
        if len(times) % 10_000 == 0:
            print(f"  {len(times):,} writes, {mean(times[-10_000:]):.2f} ms each")
    os.close(file)
    sample = max(1, min(1000, writes // 2))
    first, last = mean(times[:sample]), mean(times[-sample:])
    print(f"mean write: {first:.2f} ms for the first {sample}, {last:.2f} ms for the last; ratio {last / first:.2f}")


def patches(system: Ringmaster, writes: int, size: int, append: bool) -> None:
    # Old versions and garbage would count as disk use.
    system.call("/retention", {"path": f"/{BUCKET}", "versions_keep": 0, "trash_ms": 0})
    system.call("/admin/policy", {"garbage_linger_ms": 2000})
    blocks = list(range(size // BLOCK))
    upload(system, "file", blocks)
    whole_mib = stored_mib(system)
    if append:
        system.delete("file")

    before = system.servers.bytes_written_to_disk()
    with mounted(system) as point:
        write_patches(point / "file", blocks, writes, append)
    ended = time.monotonic()
    # The gauge is updated once per second.
    time.sleep(3)
    while metric(system, "compaction_pending_files"):
        if time.monotonic() > ended + 7200:
            raise Failure("compaction has not finished after two hours")
        time.sleep(1)
    print(f"compaction and hashing ended {time.monotonic() - ended:.0f} s after the last write")
    mib = stored_mib(system)
    logical = (BLOCK + metric(system, "compacted_bytes_total") / writes) / 1024
    physical = (system.servers.bytes_written_to_disk() - before) / writes / 1024
    print(f"written per patch, with compaction: {logical:.0f} KiB of content, {physical:.0f} KiB to all disks")
    print(f"file servers' disk use: {mib:.1f} MiB, written whole {whole_mib:.1f} MiB; ratio {mib / whole_mib:.2f}")
    compare_cold_reads(system, blocks)
    with mounted(system) as point, (point / "file").open("rb") as file:
        if any(file.read(len(expected)) != expected for expected in content(blocks)) or file.read(1):
            raise Failure("the patched file has the wrong content")
    print("the content is correct")


def memory(system: Ringmaster, files: int) -> None:
    def peak_mib() -> int:
        return int((system.servers.processes[-1] / "status").read_text().split("VmHWM:")[1].split()[0]) // 1024

    with mounted(system) as point:
        create_tree(point / "tree", files)
        print(f"creating {files:,} files: the mount's peak memory is {peak_mib()} MiB")
    with mounted(system) as point:
        rate = list_tree(point / "tree", files).rate
        print(f"ls -lR on a new mount, {rate:,.0f} files/s: its peak memory is {peak_mib()} MiB")


def main() -> None:
    work, benchmark = sys.argv[1:3]
    writes, mib, files = map(int, sys.argv[3:])
    (system,) = systems.load(Path(work))
    assert isinstance(system, Ringmaster)
    if benchmark == "memory":
        memory(system, files)
    else:
        append = benchmark == "appends"
        patches(system, writes, writes * BLOCK if append else mib * MIB, append)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
