"""Linux accounting for scripts/compare: CPU time, memory, page cache and the speed of the bare disk."""

import contextlib
import os
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

MIB = 1 << 20
# Servers count as idle below this share of one core. Heartbeats alone take a few percent.
IDLE_SHARE = 0.1


class Failure(Exception):
    """An error that invalidates a row."""


def run(command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> str:
    """Runs a command that must succeed and returns its output."""
    try:
        done = subprocess.run(command, env=environment, capture_output=True, text=True, errors="replace", timeout=600)
    except subprocess.TimeoutExpired:
        raise Failure(f"{command[0]} timed out") from None
    if done.returncode:
        raise Failure(f"{command[0]} exited with {done.returncode}: {done.stderr.strip()[-400:]}")
    return done.stdout


def busy_seconds() -> float:
    """The CPU time that the whole machine has used, including time taken by the hypervisor."""
    user, nice, system, _, _, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")


def random_file(path: Path, size: int) -> Path:
    """Creates a file of random bytes unless it exists."""
    if not path.exists():
        with path.open("wb") as file:
            for offset in range(0, size, MIB):
                file.write(os.urandom(min(MIB, size - offset)))
            file.flush()
            os.fsync(file)
    return path


class Servers:
    """The processes whose command line names a path below `folder`, and the files in that folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes: list[Path] = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.fsencode(f"{folder}/") in (process / "cmdline").read_bytes():
                    self.processes.append(process)

    def _field(self, file: str, name: str) -> list[int]:
        texts = [(process / file).read_text() for process in self.processes]
        return [int(text.partition(f"\n{name}:")[2].split()[0]) for text in texts]

    def cpu_seconds(self) -> float:
        stats = [(process / "stat").read_text().rpartition(")")[2].split() for process in self.processes]
        return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    def bytes_read_from_disk(self) -> int:
        return sum(self._field("io", "read_bytes"))

    def bytes_written_to_disk(self) -> int:
        return sum(self._field("io", "write_bytes"))

    def reset_peak_memory(self) -> None:
        for process in self.processes:
            (process / "clear_refs").write_text("5")

    def peak_memory(self) -> int:
        """The highest resident size of any one process since the last reset, in bytes."""
        return max(self._field("status", "VmHWM")) * 1024

    def settle(self) -> None:
        """Flushes the file system and waits until the servers are idle, for at most ten seconds."""
        run(["sync", "--file-system", self.folder])
        for _ in range(50):
            before = self.cpu_seconds()
            time.sleep(0.2)
            if self.cpu_seconds() - before <= 0.2 * IDLE_SHARE:
                return

    def _files(self) -> Iterator[Path]:
        for folder, _, names in os.walk(self.folder):
            yield from (Path(folder, name) for name in names)

    def stored_bytes(self) -> int:
        total = 0
        for path in self._files():
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_size
        return total

    def evict(self) -> None:
        """Drops the files from the page cache."""
        run(["sync", "--file-system", self.folder])
        for path in self._files():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def preload(self) -> None:
        """Reads the files into the page cache. One download is not enough, because the next may use another copy."""
        for path in self._files():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                while file.read(MIB):
                    pass


def _dd_seconds(*commands: list[str]) -> float | None:
    """The time that concurrent `dd` commands take, or None if one fails, as it does without direct I/O."""
    begun = time.monotonic()
    children = [subprocess.Popen(["dd", *operands], stderr=subprocess.DEVNULL) for operands in commands]
    return None if any([child.wait() for child in children]) else time.monotonic() - begun


def _dd_write_seconds(source: Path, copies: int, *operands: str) -> float | None:
    targets = [source.with_name(f"disk-{copy}") for copy in range(copies)]
    seconds = _dd_seconds(*([f"if={source}", f"of={target}", *operands] for target in targets))
    for target in targets:
        target.unlink(missing_ok=True)
    run(["sync", "--file-system", source])
    return seconds


def disk_write_rate(source: Path) -> float | None:
    """MiB/s of `source` when two synced copies are written at once, as the systems do."""
    seconds = _dd_write_seconds(source, 2, "bs=4M", "oflag=direct", "conv=fsync")
    return source.stat().st_size / MIB / seconds if seconds else None


def disk_read_rate(source: Path) -> float | None:
    """MiB/s of one sequential reader that bypasses the page cache."""
    seconds = _dd_seconds([f"if={source}", f"of={os.devnull}", "bs=4M", "iflag=direct"])
    return source.stat().st_size / MIB / seconds if seconds else None


def disk_sync_rate(source: Path) -> float | None:
    """Synced appends of 4 KiB per second, by one writer."""
    seconds = _dd_write_seconds(source, 1, "bs=4k", "oflag=dsync")
    return source.stat().st_size / 4096 / seconds if seconds else None
