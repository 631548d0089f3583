"""Writes the fixtures and frozen interfaces of one release. `scripts/freeze-release` calls it.

Usage: freeze.py BINARY CHECKOUT OUTPUT_FOLDER
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from pathlib import Path

from fixtures import ClusterFixture, freeze_recovered, freeze_serve
from interfaces import command_tree, configuration_keys, source_aliases, source_names
from node_client import PASSWORD, FreezeError


def render(value: object, depth: int, indent: str = "") -> str:
    """Return JSON that is indented down to `depth` and compact below, which gives one line per entry."""
    inner = indent + "  "
    if depth > 0 and isinstance(value, dict):
        lines = [f"{inner}{json.dumps(key)}: {render(item, depth - 1, inner)}" for key, item in value.items()]
        return "{\n" + ",\n".join(lines) + f"\n{indent}}}"
    if depth > 0 and isinstance(value, list) and not all(isinstance(item, int) for item in value):
        return "[\n" + ",\n".join(inner + render(item, depth - 1, inner) for item in value) + f"\n{indent}]"
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=True)


def freeze(binary: Path, checkout: Path, output: Path) -> None:
    """Write everything but the Rust API check into `output`."""

    def write(name: str, value: object, depth: int) -> None:
        (output / name).write_text(render(value, depth) + "\n")

    shutil.copyfile(checkout / "docs/openapi.json", output / "openapi.json")
    for name in ("records.txt", "requests.txt"):
        shutil.copyfile(checkout / "src/domain/tests/golden" / name, output / name)
    write("cli.json", command_tree(binary, source_aliases(checkout)), 1)
    write("config.json", configuration_keys((checkout / "docs/operate/configuration.md").read_text()), 1)
    write("names.json", source_names(checkout), 1)

    with tempfile.TemporaryDirectory() as work:
        manifest, metrics = ClusterFixture(binary, Path(work), output).freeze()
        serve = freeze_serve(binary, Path(work), output)
        recovered = freeze_recovered(binary, Path(work), output)
    write("metrics.json", metrics, 2)
    write("manifest.json", {"password": PASSWORD, **manifest, "serve": serve, "recovered": recovered}, 3)


if __name__ == "__main__":
    try:
        freeze(*(Path(argument).resolve() for argument in sys.argv[1:]))
    except FreezeError as error:
        sys.exit(f"error: {error}")
