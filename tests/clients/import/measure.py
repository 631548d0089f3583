"""measure.py OBJECTS ROUNDS PORT: measures an import from MinIO. See scripts/bench-import."""

import json
import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from stores import (
    ACCESS_KEY,
    BINARY,
    SECRET_KEY,
    Ringmaster,
    Store,
    Texts,
    assert_equal,
    minio,
    ringmaster,
    running,
    wait_until,
)

MAX_MIB = 300
LOCKED = {"x-amz-bucket-object-lock-enabled": "true"}
HELD = {"x-amz-object-lock-legal-hold": "ON"}
NAMES = [
    "plain",
    "a b+c",
    "100%2F",
    "q?x=1&y#z",
    "<&>\"'",
    "caf\u00e9",
    "cafe\u0301",
    "日本語😀",
    "back\\slash",
    "~*[]",
    "n" * 240,
]
METADATA = {"x-amz-meta-place": "Köln  Süd", "content-type": "text/plain", "cache-control": "max-age=60"}


def retained(mode: str, days: int = 2) -> Texts:
    date = time.strftime("%Y-%m-%dT%H:%M:%S.123Z", time.gmtime(time.time() + days * 86400))
    return {"x-amz-object-lock-mode": mode, "x-amz-object-lock-retain-until-date": date}


def key_of(number: int) -> str:
    return f"{number // 200}/{number // len(NAMES)}-{NAMES[number % len(NAMES)]}"


def content(number: int) -> bytes:
    return os.urandom({3: 0, 4: 300_000}.get(number % 200, 4096))


def fill_history(old: Store, objects: int) -> None:
    kinds = [{}, METADATA, {"x-amz-tagging": "a=b%20c&d="}, retained("GOVERNANCE"), retained("COMPLIANCE"), HELD, {}]

    def write(number: int) -> None:
        path = f"history/{key_of(number)}"
        if number % 50 == 9:
            old.put(f"{path}/", b"", kinds[number % len(kinds)])
            return
        if number % 2000 == 1:
            old.put_parts(path, {**METADATA, **HELD})
        # "p" is a put, and "d" a delete.
        for step, action in enumerate({0: "ppp", 1: "pd", 2: "pdp", 3: "pp"}.get(number % 13, "p")):
            if action == "p":
                old.put(path, content(number), kinds[(number + step) % len(kinds)])
            else:
                old.call("DELETE", path)

    old.put("history", b"", LOCKED)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, range(objects)))


def timed(command: list[str], env: Texts) -> tuple[float, float, float]:
    """Seconds, CPU seconds and peak MiB. The kernel's `ru_maxrss` would include this process's size at the fork."""
    started, peak = time.monotonic(), 0
    with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL) as child:
        while not (ended := os.wait4(child.pid, os.WNOHANG))[0]:
            with open(f"/proc/{child.pid}/status") as status:
                peak = max([peak, *(int(line.split()[1]) for line in status if line.startswith("VmHWM"))])
            time.sleep(0.01)
    assert ended[1] == 0, f"{command} failed"
    return time.monotonic() - started, ended[2].ru_utime + ended[2].ru_stime, peak / 1024


def kill_import(new: Ringmaster, command: list[str], journal_bytes: int) -> None:
    with running(command, new.env) as child:
        wait_until(
            lambda: (
                child.poll() is not None or any(it.stat().st_size > journal_bytes for it in new.journals("history"))
            ),
            "the import has advanced",
            3600,
        )
        assert child.poll() is None, f"the import ended with {child.returncode} before it could be killed"


def killed_twice(old: Store, new: Ringmaster, objects: int) -> float:
    """Returns the peak memory of the last run."""
    fill_history(old, objects)
    command = [BINARY, "import", old.url, "history", "--compliance-locks"]
    # A complete journal has about 850 bytes per object.
    for journal_bytes in (200 * objects, 450 * objects):
        kill_import(new, command, journal_bytes)
        print(f"killed with {len(new.versions('history'))} versions stored")
    seconds, _, peak = timed(command, new.env)
    print(
        f"resumed: {seconds:.1f} s, {peak:.0f} MiB; {assert_equal(old, new, 'history')} versions are equal and in order"
    )
    started = time.monotonic()
    assert new.imports(old, "history").copied == 0
    print(f"repeated: {time.monotonic() - started:.1f} s, nothing copied")
    return peak


def copy_current(tool: str, old: Store, port: int, objects: int) -> tuple[float, float]:
    """Copies into a new server, and returns the seconds and the peak MiB."""
    with ringmaster(port) as new:
        new.put("current")
        key = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY, "api": "s3v4", "path": "on"}
        aliases = {"old": {"url": old.url, **key}, "new": {"url": new.url, **key}}
        (new.home / "config.json").write_text(json.dumps({"version": "10", "aliases": aliases}))
        mirror = ["mc", "--config-dir", str(new.home), "--quiet", "mirror", "old/current", "new/current"]
        command = [BINARY, "--quiet", "import", old.url, "current"] if tool == "import" else mirror
        seconds, cpu, peak = timed(command, {**new.env, "MC_UPDATE": "off"})
        assert len(new.versions("current")) == objects
    print(f"{tool}: {seconds:.1f} s, {objects / seconds:.0f} objects/s, {cpu:.1f} s of client CPU, {peak:.0f} MiB")
    return seconds, peak


def main(objects: int, rounds: int, port: int) -> None:
    times: dict[str, list[float]] = {"import": [], "mc mirror": []}
    with minio(port + 10) as old:
        with ringmaster(port) as new:
            peak = killed_twice(old, new, objects)
        old.put("current")
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda number: old.put(f"current/{key_of(number)}", content(number)), range(objects)))
        for turn in range(rounds):
            for tool in sorted(times, reverse=turn % 2 == 1):
                seconds, mib = copy_current(tool, old, port, objects)
                times[tool].append(seconds)
                peak = max(peak, mib) if tool == "import" else peak
    speed = statistics.median(times["mc mirror"]) / statistics.median(times["import"])
    print(f"speed: {speed:.2f} times mc mirror (target: 1); peak memory: {peak:.0f} MiB (limit: {MAX_MIB})")
    sys.exit(speed < 1 or peak >= MAX_MIB)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
