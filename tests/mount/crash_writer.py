"""`write FOLDER` changes files in rounds until the file `stop` exists; `check FOLDER` verifies them.

The local file `acknowledged` grows by one byte per completed round.
"""

import hashlib
import os
import sys
from pathlib import Path

action, folder, acknowledged = sys.argv[1], Path(sys.argv[2]), Path("acknowledged")
RECORD, LARGE = 1000, 600_000


def content(number, size):
    return hashlib.shake_128(str(number).encode()).digest(size)


def write():
    log = os.open(folder / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    patched = os.open(folder / "patched", os.O_CREAT | os.O_WRONLY)
    number = 0
    with acknowledged.open("wb", buffering=0) as progress:
        while not Path("stop").exists():
            data = content(number, LARGE)
            (folder / f"new-{number}").write_bytes(data[:70_000])
            os.write(log, data[:RECORD])
            os.fsync(log)
            for offset in reversed(range(0, LARGE, 50_000)):
                os.pwrite(patched, data[offset : offset + 50_000], offset)
            os.fsync(patched)
            (folder / "temporary").write_bytes(data)
            (folder / "temporary").rename(folder / "renamed")
            progress.write(b".")
            number += 1
    os.close(log)
    os.close(patched)


def check():
    rounds = acknowledged.stat().st_size
    for number in range(rounds):
        assert (folder / f"new-{number}").read_bytes() == content(number, 70_000), number
    # Each change of an interrupted round is either complete or absent.
    records = b"".join(content(number, RECORD) for number in range(rounds + 1))
    assert (folder / "log").read_bytes() in (records, records[:-RECORD])
    for name in ["patched", "renamed"]:
        assert (folder / name).read_bytes() in (content(rounds - 1, LARGE), content(rounds, LARGE)), name


{"write": write, "check": check}[action]()
