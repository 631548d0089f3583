"""What a large file costs the cluster whose configurations are below WORK/ours: URL TOKEN WORK."""

import os, pathlib, statistics, subprocess, sys, time

MIB, TURNS = 512, 3
url, token, work = sys.argv[1:]


def processor_seconds():
    ticks = 0
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if os.fsencode(f"{os.path.realpath(work)}/ours/") in (process / "cmdline").read_bytes():
                ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
        except OSError:
            pass  # It has ended meanwhile.
    return ticks / os.sysconf("SC_CLK_TCK")


def turn(*call):
    used, begun = processor_seconds(), time.monotonic()
    subprocess.run(["curl", "-fsSL", "-o", os.devnull, "-H", f"Authorization: Bearer {token}", *call], check=True)
    return MIB / (time.monotonic() - begun), (processor_seconds() - used) * 1024 / MIB


with open(f"{work}/large", "wb") as file:
    file.writelines([os.urandom(1 << 20)] * MIB)
    file.flush()
    os.fsync(file)
up = [turn("-T", file.name, f"{url}/write?path=/large{number}") for number in range(TURNS)]
down = [turn(f"{url}/read?path=/large{number}") for number in range(TURNS)]
for way, turns in ("written", up), ("read", down):
    rate, seconds = map(statistics.median, zip(*turns))
    print(f"A {MIB} MiB file is {way} at {rate:.0f} MiB/s, using {seconds:.1f} s of CPU time per GiB.")
