"""Runs the rows of scripts/compare on the systems that it started, and prints the table.

Arguments: WORK SECONDS ROUNDS LARGE_MIB SMALL_OBJECTS MOUNT_MIB MOUNT_FILES CLIENTS KINDS.
The last two are lists separated by spaces. The exit code is 1 if a row failed.
"""

import contextlib
import http.client
import os
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

import mounts
import rows
import systems
from machine import MIB, Failure, busy_seconds
from rows import Row, Settings, Work
from systems import System

ERRORS = (Failure, OSError, http.client.HTTPException)


@dataclass(frozen=True)
class Turn:
    work: Work
    # Seconds per GiB, or milliseconds per request.
    cpu: float
    peak_mib: float
    # The shares of one core that the waiting systems used, and that kernel threads and unrelated programs used.
    waiting: float
    unrelated: float


@dataclass
class Result:
    row: Row
    turns: dict[System, list[Turn]]
    disk: list[float] = field(default_factory=list)
    error: str = ""


def units(row: Row) -> tuple[str, str]:
    return (" MiB/s", " s/GiB") if row.in_mib else ("/s", " ms")


def take_turn(row: Row, system: System, number: int, everyone: list[System]) -> Turn:
    servers = system.servers

    def clocks() -> tuple[float, ...]:
        """Wall time, then the CPU time of this system, the waiting systems, the clients and the whole machine."""
        waiting = sum(other.servers.cpu_seconds() for other in everyone if other is not system)
        clients = os.times().children_user + os.times().children_system
        return time.monotonic(), servers.cpu_seconds(), waiting, clients, busy_seconds()

    system.before_turn()
    with row.turn(system, number) as client:
        servers.reset_peak_memory()
        before = clocks()
        work = client()
        wall, own, waiting, clients, busy = (end - start for start, end in zip(before, clocks(), strict=True))
        unrelated = max(0, busy - own - waiting - clients)
        # Work that a system defers is part of its cost, and must end before the next turn starts.
        servers.settle()
        own = servers.cpu_seconds() - before[1]
        scale = (1024 if row.in_mib else 1000) / work.amount
        turn = Turn(work, own * scale, servers.peak_memory() / MIB, waiting / wall, unrelated / wall)
    rate, cpu = units(row)
    print(
        f"{row.title}: {system.title} {work.rate:,.0f}{rate}, CPU {turn.cpu:.2f}{cpu} (client {clients * scale:.2f}),"
        f" {turn.peak_mib:.0f} MiB, other load {turn.waiting + turn.unrelated:.0%}",
        flush=True,
    )
    return turn


def measure(row: Row, everyone: list[System]) -> Result:
    players = [system for system in everyone if set(system.protocols) & set(row.protocols)]
    result = Result(row, {system: [] for system in players})
    system = players[0]
    try:
        with contextlib.ExitStack() as objects:
            for system in players:
                objects.enter_context(row.stored(system))
                system.servers.settle()
            for number in range(row.rounds):
                for system in players[:: -1 if number % 2 else 1]:
                    result.turns[system].append(take_turn(row, system, number, everyone))
                if number % 2 == 0 and (rate := row.disk()):
                    result.disk.append(rate)
    except ERRORS as error:
        result.error = f"{system.title}: {error}"
        print(f"{row.title}: FAILED in the turn of {result.error}", flush=True)
    return result


def cells(row: Row, turns: list[Turn]) -> tuple[str, str, str]:
    """The rate, CPU time and peak memory of one system."""
    rate_unit, cpu_unit = units(row)
    rate = f"{median(turn.work.rate for turn in turns):,.0f}{rate_unit}"
    if latencies := [turn.work.latency for turn in turns if turn.work.latency]:
        rate += f" ({median(pair[0] for pair in latencies):.1f}, {median(pair[1] for pair in latencies):.0f})"
    cpu = f"{median(turn.cpu for turn in turns):.2f}{cpu_unit}"
    return rate, cpu, f"{max(turn.peak_mib for turn in turns):.0f}"


def table_lines(result: Result) -> list[list[str]]:
    row = result.row
    if result.error:
        return [[row.title, "FAILED", *[""] * 7]]
    (_, ours), *others = result.turns.items()
    rate, cpu, memory = cells(row, ours)
    disk = f"{median(result.disk):,.0f}{units(row)[0]}" if result.disk else ""
    lines = []
    for system, theirs in others:
        their_rate, their_cpu, their_memory = cells(row, theirs)
        # Neighbouring turns see the same machine, so ratios are taken per round.
        pairs = list(zip(ours, theirs, strict=True))
        ratios = [our.work.rate / their.work.rate for our, their in pairs]
        cpu_ratios = [our.cpu / their.cpu for our, their in pairs if their.cpu]
        lines.append(
            [
                row.title,
                rate,
                f"{system.title}: {their_rate}",
                f"**{median(ratios):.2f}** ({min(ratios):.2f} to {max(ratios):.2f})",
                cpu,
                their_cpu,
                f"**{median(cpu_ratios):.2f}**" if cpu_ratios else "",
                f"{memory}, {their_memory}",
                disk,
            ]
        )
    return lines or [[row.title, rate, "", "", cpu, "", "", memory, disk]]


def report(results: list[Result]) -> None:
    head = ["", "ours", "theirs", "ours ÷ theirs", "CPU ours", "CPU theirs", "CPU ratio", "peak MiB", "bare disk"]
    print()
    for line in [head, ["---"] * len(head), *(line for result in results for line in table_lines(result))]:
        print("|", " | ".join(line), "|")
    print("\nMedians of the turns, with median and p99 latency in ms, and the range of the ratio over the rounds.")
    print("CPU: all server processes, per GiB or per request. Peak memory: the largest process, ours first.")
    print("Bare disk: dd writing two synced copies or reading one, with direct I/O; for 4 KiB, synced appends.")
    if turns := [turn for result in results for turns in result.turns.values() for turn in turns]:
        for name, shares in [
            ("Waiting systems", [turn.waiting for turn in turns]),
            ("Kernel threads and unrelated programs", [turn.unrelated for turn in turns]),
        ]:
            print(f"{name} used {median(shares):.0%} of one core during a turn, and at most {max(shares):.0%}.")
    for result in results:
        if result.error:
            print(f"FAILED: {result.row.title}: {result.error}")


def main() -> int:
    work, seconds, rounds, large_mib, objects, mount_mib, mount_files, clients, kinds = sys.argv[1:]
    settings = Settings(Path(work), int(seconds), int(rounds), int(large_mib) * MIB, int(objects))
    try:
        everyone = systems.load(settings.work)
    except ERRORS as error:
        sys.exit(f"error: cannot set up the systems: {error}")
    selected = rows.select(settings, kinds.split(), [int(count) for count in clients.split()])
    selected += mounts.select(settings, kinds.split(), int(mount_mib) * MIB, int(mount_files))
    results = [measure(row, everyone) for row in selected]
    report(results)
    return int(any(result.error for result in results))


if __name__ == "__main__":
    sys.exit(main())
