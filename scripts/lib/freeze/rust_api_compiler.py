"""Asks rustc what rustdoc JSON leaves open: the public paths of third-party types, and which checks hold."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

from rust_api_model import ROOT_CRATE, Api, Json, Key, referenced_keys

# Crates whose items users import through another crate.
FACADES = {
    "alloc": "std",
    "axum_core": "axum",
    "clap_builder": "clap",
    "core": "std",
    "futures_core": "futures_util",
    "serde_core": "serde",
    "tracing_core": "tracing",
}

# Frequent items of the standard prelude, with their modules. Their short names keep the checks readable.
PRELUDE_ITEMS = {
    name: module
    for module, names in {
        "boxed": "Box",
        "clone": "Clone",
        "cmp": "Eq Ord PartialEq PartialOrd",
        "convert": "AsRef From Into TryFrom",
        "default": "Default",
        "marker": "Copy Send Sized Sync Unpin",
        "option": "Option",
        "result": "Result",
        "string": "String",
        "vec": "Vec",
    }.items()
    for name in names.split()
}


class Compiler:
    """Type-checks lines of Rust against one build of the library."""

    def __init__(self, api: Api, library: Path, checkout: Path, scratch: Path) -> None:
        self.api = api
        self.checkout = checkout
        self.scratch = scratch
        self.libraries = {ROOT_CRATE: library}
        self.third_party: set[Key] = set()
        for crate in api.crates.values():
            for external in crate.data["external_crates"].values():
                # The standard library has private copies of crates such as hashbrown.
                if "rustlib" not in Path(external["path"]).parts:
                    self.libraries.setdefault(external["name"], Path(external["path"]))
        for crate in api.crates.values():
            used = {
                key
                for item in crate.own_items()
                if not (item.kind == "impl" and item.inner["blanket_impl"])
                for key in referenced_keys(crate, item.inner)
                if not api.is_own(key)
            }
            self.third_party |= used
            # Of several versions of a crate, take the one that the API uses.
            for item_id, summary in crate.data["paths"].items():
                if crate.key(int(item_id)) in used and summary["path"][0] in self.libraries:
                    external = crate.data["external_crates"][str(summary["crate_id"])]
                    self.libraries[external["name"]] = Path(external["path"])

    def names(self) -> dict[Key, str]:
        """Returns a public path for each item of the API and for each third-party item that it mentions."""
        candidates = [(key, path) for key in sorted(self.third_party) for path in _candidates(key)]
        rejected = self.rejected("#![allow(warnings)]\n", [f"use {path} as _;" for _, path in candidates])
        names = {key: "::".join(("rm", *paths[0][1:])) for key, paths in self.api.paths.items()}
        for index, (key, path) in enumerate(candidates):
            if index not in rejected:
                names.setdefault(key, path)
        return names

    def rejected(self, prelude: str, lines: list[str]) -> dict[int, str]:
        """Returns an error message by index for the lines that must be left out for the rest to compile."""
        rejected: dict[int, str] = {}
        first_line = prelude.count("\n") + 1
        # An error in an early compiler phase hides those of later phases, hence the loop. Each round removes a line.
        while True:
            kept = ["" if index in rejected else line for index, line in enumerate(lines)]
            errors = self._errors(prelude + "\n".join(kept))
            if not errors:
                return rejected
            found = {line - first_line: error["message"] for error in errors for line in _lines(error)}
            found = {index: message for index, message in found.items() if index >= 0 and index not in rejected}
            if not found:
                raise RuntimeError("rustc failed outside the checks:\n" + "".join(e["rendered"] for e in errors[:5]))
            rejected.update(found)

    def _errors(self, source: str) -> list[Json]:
        program = self.scratch / "program.rs"
        program.write_text(source, encoding="utf-8")
        command = ["rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=json"]
        command += [str(program), "--out-dir", str(self.scratch)]
        command += [f"-Ldependency={folder}" for folder in {path.parent for path in self.libraries.values()}]
        command += [f"--extern={name}={path}" for name, path in self.libraries.items()]
        # The checkout may select its own toolchain.
        result = subprocess.run(command, cwd=self.checkout, capture_output=True, text=True, check=False)
        messages = [json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")]
        errors = [message for message in messages if message["level"] == "error"]
        if result.returncode and not errors:
            raise RuntimeError(f"rustc failed:\n{result.stderr}")
        return errors


def _candidates(key: Key) -> Iterator[str]:
    """Yields likely public paths. A crate usually re-exports an item from a module above the one that defines it."""
    crate, *modules, name = key.path
    crate = FACADES.get(crate, crate)
    if crate == "std" and name in PRELUDE_ITEMS and PRELUDE_ITEMS[name] == modules[0]:
        yield name
    for length in range(len(modules), -1, -1):
        yield "::".join((crate, *modules[:length], name))
    for module in modules[1:]:
        yield f"{crate}::{module}::{name}"


def _lines(error: Json) -> Iterator[int]:
    """Yields the lines that an error points at, or for an error inside a macro the line that invokes it."""
    for span in error["spans"]:
        if span["is_primary"]:
            outermost = span
            while outermost["expansion"]:
                outermost = outermost["expansion"]["span"]
            if outermost["file_name"].endswith("program.rs"):
                yield outermost["line_start"]
