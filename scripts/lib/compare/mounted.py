"""Writes synced files of 4 KiB into a mounted folder, and prints the result in the format of requests.lua.

Arguments: FOLDER THREADS SECONDS [shared|separate]. With `separate`, each thread writes into its own subfolder.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

folder, threads, seconds = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
BYTES = b"0123456789abcdef" * 256
separator = "/" if sys.argv[4:] == ["separate"] else "-"
prefixes = [f"{folder}/{time.time_ns()}-{thread}{separator}" for thread in range(threads)]
for prefix in prefixes:
    os.makedirs(os.path.dirname(prefix), exist_ok=True)
start = time.monotonic()


def write(prefix: str) -> list[float]:
    times: list[float] = []
    while (begun := time.monotonic()) < start + seconds:
        file = os.open(f"{prefix}{len(times)}", os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        os.write(file, BYTES)
        os.fsync(file)
        os.close(file)
        times.append(time.monotonic() - begun)
    return times


with ThreadPoolExecutor(threads) as pool:
    latencies = sorted(latency for times in pool.map(write, prefixes) for latency in times)
median, p99 = (latencies[len(latencies) * percent // 100] * 1000 for percent in (50, 99))
print(f"RESULT {len(latencies) / (time.monotonic() - start):.1f} {median:.1f} {p99:.1f} 0")
