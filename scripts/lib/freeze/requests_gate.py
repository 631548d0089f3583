"""Records which S3 and WebDAV requests succeed in a release, and checks that they still succeed in another build.

`scripts/freeze-release` runs `record`, and tests/compat/protocols.rs runs `check`. Both need the botocore version of
tests/clients/s3_requests/requirements.txt on PYTHONPATH.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import tempfile
import tomllib
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from node_client import Client, FreezeError, wait_until
from processes import Server, free_ports, supervised, wait_for_file_servers
from requests_client import MINIMAL, AccessKey, Operation, Session
from requests_s3 import s3_operations
from requests_webdav import webdav_operations

COMPAT = Path(__file__).resolve().parents[3] / "tests/compat"
RESULTS_FILE = "protocols.json"
# Concurrent writes share the server's disk syncs.
THREADS = 8
# A release's results have a line per operation, with one of these marks per variant.
SUCCEEDED, FAILED, NOT_SENT = "+", "-", "."

# The error, or None, by operation and variant.
Results = dict[str, dict[str, str | None]]


def matches(name: str, patterns: list[str]) -> bool:
    """Return whether a shell pattern matches the name. A question mark matches only itself."""
    return any(fnmatchcase(name, pattern.replace("?", "[?]")) for pattern in patterns)


@dataclass(frozen=True, eq=False)
class WrongResult:
    """An entry of wrong_results.toml: requests that may fail now, because their success in a release was wrong."""

    releases: list[str]
    operations: list[str]
    variants: list[str]
    result: str

    def covers(self, release: str, operation: str, variant: str) -> bool:
        """Return whether the entry is about this request."""
        return release in self.releases and matches(operation, self.operations) and matches(variant, self.variants)


@contextmanager
def serving(binary: Path, port: int) -> Iterator[Callable[[], Session]]:
    """Run `ringmaster serve` in an empty folder, and yield a function that opens a session."""
    with tempfile.TemporaryDirectory() as folder:
        arguments = ["--json", "serve", "drive", "--port", str(port)]
        server = Server(binary.resolve(), Path(folder), "serve", arguments, port + 100, port)
        with supervised([server]):
            # By default each bucket has a retention rule, and a user has at most 100 of those.
            server.start({"RINGMASTER__S3__RETENTION": "inherit", "RINGMASTER__STORAGE__RESERVE": "1MiB"})
            welcome = re.compile(r'.*"password".*\n')
            wait_until("the password is shown", lambda: bool(welcome.search(server.log.read_text())))
            admin = Client(port).login("admin", json.loads(welcome.findall(server.log.read_text())[0])["password"])
            wait_for_file_servers(admin, 1)
            ordinary = admin.post("/keys", {"name": "ordinary", "permission": "write"})
            # Release 33ec411 has no manage right.
            response = admin.send("POST", "/keys", {"name": "manage", "permission": "write", "manage": True})
            manage = response.json() if response.status == 201 else ordinary
            keys = [AccessKey(key["access_key"], key["secret_key"]) for key in (ordinary, manage)]
            yield lambda: Session(port, *keys)


def send_requests(binary: Path, port: int, plan: dict[Operation, list[str]]) -> Results:
    """Send each operation's minimal request and, if that succeeds, its other variants."""

    def run(operation: Operation) -> tuple[str, dict[str, str | None]]:
        with closing(connect()) as session:
            errors = {MINIMAL: operation.attempt(session, MINIMAL)}
            if not errors[MINIMAL]:
                errors |= {name: operation.attempt(session, name) for name in plan[operation] if name != MINIMAL}
            return operation.name, errors

    with serving(binary, port) as connect, ThreadPoolExecutor(THREADS) as pool:
        return dict(pool.map(run, plan))


def write_results(file: Path, results: Results) -> None:
    """Write a release's results."""
    variants = [MINIMAL, *sorted({variant for errors in results.values() for variant in errors} - {MINIMAL})]
    lines = {}
    for operation, errors in sorted(results.items()):
        marks = {variant: FAILED if error else SUCCEEDED for variant, error in errors.items()}
        lines[operation] = "".join(marks.get(variant, NOT_SENT) for variant in variants).rstrip(NOT_SENT)
    file.write_text(json.dumps({"variants": variants, "operations": lines}, indent=1) + "\n")


def read_successes() -> dict[str, dict[str, list[str]]]:
    """Return the releases in which a request succeeded, by operation and variant."""
    successes: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for release in sorted((COMPAT / "releases").iterdir()):
        recorded = json.loads((release / RESULTS_FILE).read_text())
        for operation, marks in recorded["operations"].items():
            for variant, mark in zip(recorded["variants"], marks, strict=False):
                if mark == SUCCEEDED:
                    successes[operation][variant].append(release.name)
    return dict(successes)


def compare(successes: dict[str, dict[str, list[str]]], results: Results) -> list[str]:
    """Describe the regressions and, if all operations ran, the entries of wrong_results.toml that are not needed."""
    entries = [WrongResult(**entry) for entry in tomllib.loads((COMPAT / "wrong_results.toml").read_text())["wrong"]]
    used: set[WrongResult] = set()
    regressions = []
    for operation, errors in results.items():
        for variant, error in errors.items():
            for release in successes[operation][variant] if error else []:
                covering = [entry for entry in entries if entry.covers(release, operation, variant)]
                used.update(covering)
                if not covering:
                    regressions.append(f"{operation} [{variant}] succeeded in {release}, and now gets {error}")
    unused = [entry for entry in entries if entry not in used and results.keys() == successes.keys()]
    return regressions + [f"no request needs this entry of wrong_results.toml: {entry.result}" for entry in unused]


def check(binary: Path, port: int, operations: list[Operation], only: list[str]) -> None:
    """Send every request that succeeded in a release, and raise FreezeError if one fails without a listed reason."""
    successes = read_successes()
    if missing := successes.keys() - {operation.name for operation in operations}:
        raise FreezeError(f"recorded operations are no longer generated: {', '.join(sorted(missing))}")
    selected = [each for each in operations if each.name in successes and matches(each.name, only)]
    if not selected:
        raise FreezeError("no recorded operation matches --only")
    results = send_requests(binary, port, {each: list(successes[each.name]) for each in selected})
    print(f"sent {sum(map(len, results.values()))} requests of {len(results)} operations")
    if problems := compare(successes, results):
        raise FreezeError("\n".join([f"{len(problems)} differences; see docs/develop/compatibility.md", *problems]))


def main() -> None:
    """Run the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the ringmaster program")
    parser.add_argument("--port", type=int, help="the first port of `serve` (default: a free one)")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("record").add_argument("folder", type=Path, help=f"receives {RESULTS_FILE}")
    commands.add_parser("check").add_argument("--only", nargs="+", default=["*"], help="operations, such as 'Put*'")
    options = parser.parse_args()

    port = options.port or free_ports([0, 1, 2, 3, 100, 103])[0]
    operations: list[Operation] = [*s3_operations(), *webdav_operations()]
    if options.command == "check":
        check(options.binary, port, operations, options.only)
    else:
        plan = {operation: operation.variants() for operation in operations}
        write_results(options.folder / RESULTS_FILE, send_requests(options.binary, port, plan))


if __name__ == "__main__":
    try:
        main()
    except FreezeError as error:
        sys.exit(f"error: {error}")
