"""Reads rustdoc JSON and lists the public paths of the `ringmaster` crate.

rustdoc writes one file per crate and does not inline re-exports, so this module follows them from file to file.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT_CRATE = "ringmaster"

Json = dict[str, Any]
ItemPath = tuple[str, ...]


@dataclass(frozen=True, order=True)
class Key:
    """Identifies an item across crates: the path of its definition, which may be private, and its kind."""

    path: ItemPath
    kind: str


@dataclass(frozen=True, order=True)
class Export:
    """One path by which a user can import an item."""

    path: ItemPath
    key: Key

    @property
    def kind(self) -> str:
        return self.key.kind


class Crate:
    """The rustdoc JSON of one crate."""

    def __init__(self, data: Json) -> None:
        self.data = data
        self.root = self.item(data["root"])
        self.name: str = self.root.name

    def item(self, item_id: int) -> Item:
        return Item(self, self.data["index"][str(item_id)])

    def items(self, ids: list[int | None]) -> list[Item]:
        """Returns the items among `ids` that are neither private nor hidden."""
        found = (self.item(i) for i in ids if i is not None and str(i) in self.data["index"])
        return [item for item in found if not item.hidden]

    def own_items(self) -> Iterator[Item]:
        return (Item(self, data) for data in self.data["index"].values() if data["crate_id"] == 0)

    def key(self, item_id: int | None) -> Key | None:
        """Returns None for private items, for which rustdoc records no path."""
        summary = self.data["paths"].get(str(item_id))
        return Key(tuple(summary["path"]), summary["kind"]) if summary else None


@dataclass(frozen=True, eq=False)
class Item:
    """An entry of a crate's index. The ids inside it are valid in that crate only."""

    crate: Crate
    data: Json

    @property
    def name(self) -> str:
        return str(self.data["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.data["inner"])))

    @property
    def inner(self) -> Json:
        inner: Json = self.data["inner"][self.kind]
        return inner

    @property
    def hidden(self) -> bool:
        return any("doc(hidden)" in str(attribute) for attribute in self.data["attrs"])

    @property
    def non_exhaustive(self) -> bool:
        return "non_exhaustive" in self.data["attrs"]


class Api:
    """The public API of the root crate, including the items it re-exports from other crates of the workspace."""

    def __init__(self, crates: list[Crate]) -> None:
        self.crates = {crate.name: crate for crate in crates}
        self.definitions: dict[Key, Item] = {}
        for crate in crates:
            for item in crate.own_items():
                key = crate.key(item.data["id"])
                if key:
                    self.definitions[key] = item
        self.exports = sorted(set(self._walk(self.crates[ROOT_CRATE].root, (ROOT_CRATE,), ())))
        # The paths of each item, shortest first.
        self.paths: dict[Key, list[ItemPath]] = {}
        for export in sorted(self.exports, key=lambda export: len(export.path)):
            self.paths.setdefault(export.key, []).append(export.path)

    @classmethod
    def load(cls, files: list[Path]) -> Api:
        return cls([Crate(json.loads(file.read_text(encoding="utf-8"))) for file in files])

    def is_own(self, key: Key) -> bool:
        """Returns whether the workspace defines the item, rather than a third-party crate."""
        return key.path[0] in self.crates

    def impls(self) -> Iterator[Item]:
        """Yields the workspace's impl blocks and auto trait impls, but not instances of blanket impls."""
        for crate in self.crates.values():
            for item in crate.own_items():
                if item.kind == "impl" and not item.hidden and not item.inner["blanket_impl"]:
                    yield item

    def _walk(self, module: Item, prefix: ItemPath, parents: tuple[Key, ...]) -> Iterator[Export]:
        for name, key in self._members(module, ()):
            yield Export((*prefix, name), key)
            if key.kind == "module" and key in self.definitions and key not in parents:
                yield from self._walk(self.definitions[key], (*prefix, name), (*parents, key))

    def _members(self, module: Item, globbing: tuple[Key, ...]) -> list[tuple[str, Key]]:
        named: list[tuple[str, Key]] = []
        globbed: list[tuple[str, Key]] = []
        for item in module.crate.items(module.inner["items" if module.kind == "module" else "variants"]):
            if item.kind == "impl" or (item.data["visibility"] != "public" and item.kind != "variant"):
                continue
            is_use = item.kind == "use"
            key = module.crate.key(item.inner["id"] if is_use else item.data["id"])
            if is_use and item.inner["is_glob"]:
                source = self._glob_source(item, key)
                key = key or Key((module.crate.name, str(item.inner["id"])), "module")
                if key not in globbing:
                    globbed += self._members(source, (*globbing, key))
            elif key is None:
                raise LookupError(f"rustdoc records no path for {item.inner.get('source', item.name)}")
            elif key.path[0].startswith(f"{ROOT_CRATE}_") and key not in self.definitions:
                raise LookupError(f"{'::'.join(key.path)} is re-exported, but no rustdoc JSON file defines it")
            elif key not in self.definitions or not self.definitions[key].hidden:
                named.append((item.inner["name"] if is_use else item.name, key))
        shadowed = {(name, _namespace(key)) for name, key in named}
        members = named + [(name, key) for name, key in globbed if (name, _namespace(key)) not in shadowed]
        return [(name, key) for name, key in members if name != "_"]

    def _glob_source(self, use: Item, key: Key | None) -> Item:
        if str(use.inner["id"]) in use.crate.data["index"]:
            return use.crate.item(use.inner["id"])
        if key in self.definitions:
            return self.definitions[key]
        raise LookupError(f"cannot list {use.inner['source']}::*, because no rustdoc JSON file defines it")


def referenced_keys(crate: Crate, node: object) -> Iterator[Key]:
    """Yields every type and trait that a fragment of rustdoc JSON names."""
    if isinstance(node, dict):
        if "path" in node and (key := crate.key(node["id"])):
            yield key
        node = list(node.values())
    if isinstance(node, list):
        for child in node:
            yield from referenced_keys(crate, child)


def _namespace(key: Key) -> str:
    if key.kind in ("function", "constant", "static"):
        return "value"
    return "macro" if key.kind == "macro" else "type"
