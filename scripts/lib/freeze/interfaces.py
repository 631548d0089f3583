"""Extracts the interfaces of a release as JSON: command line, configuration keys and metrics.

The generator imports this module. `tests/compat` runs it on the current build, so that both sides of a comparison
come from the same code:

    interfaces.py cli BINARY FROZEN_JSON...     the command tree, including frozen commands that are now hidden
    interfaces.py names CHECKOUT                metric and environment variable names in the source
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

# The `takes` column of the configuration reference, as variants of `config::Takes`.
VALUE_TYPES = {
    "number": "Integer",
    "boolean": "Boolean",
    "text": "Text",
    "path": "Path",
    "ip:port": "Address",
    "url": "Url",
    "list of urls": "Urls",
    "list of strings": "Texts",
    "duration": "Duration",
    "size": "Size",
    "list of `{id, url, peer}`": "Members",
    "list of `{name, url, token_file, ca_file, users}`": "Webhooks",
    "list of addresses and networks": "Networks",
    "list of origins": "Origins",
}
TEST_SOURCES = frozenset({"tests", "tests.rs", "benches", "harness", "testkit"})
# Families that have no samples, and so are not exported, until an event that a test run may not cause.
OCCASIONAL_METRICS = frozenset(
    f"ringmaster_{name}"
    for name in (
        "connections_cut",
        "connections_refused",
        "fileserver_changes",
        "fileserver_cannot_write",
        "logins_refused",
    )
)
OPTION = re.compile(r"(?:(-\w), )?(--[\w-]+|-\w)(.*)")


def product_sources(checkout: Path) -> Iterator[str]:
    """Yield the text of each Rust source file, without test code."""
    for path in sorted((checkout / "src").rglob("*.rs")):
        if TEST_SOURCES.isdisjoint(path.relative_to(checkout).parts):
            yield path.read_text().split("#[cfg(test)]\nmod tests {")[0]


def source_names(checkout: Path) -> list[str]:
    """Return the string literals that name a metric or an environment variable.

    This covers metrics that appear only after a rare event, and variables that `--help` does not list.
    """
    pattern = re.compile(r'"(ringmaster_[a-z0-9_]*[a-z0-9]|RINGMASTER_(?!TEST_|_)[A-Z_]+)"')
    crates = {f"ringmaster_{folder.name}" for folder in (checkout / "src").iterdir()}
    return sorted({name for text in product_sources(checkout) for name in pattern.findall(text)} - crates)


def source_aliases(checkout: Path) -> list[str]:
    """Return the aliases declared in the source, since `--help` omits hidden ones."""
    return sorted({name for text in product_sources(checkout) for name in re.findall(r'alias = "([\w-]+)"', text)})


def help_text(binary: Path, command: list[str]) -> str | None:
    """Return the long help of a command, or None if there is no such command."""
    done = subprocess.run([binary, "help", *command], env={}, capture_output=True, text=True, check=False)
    return done.stdout if done.returncode == 0 else None


def argument_properties(text: str) -> dict[str, object]:
    """Return the default, environment variable and possible values that clap appends to an argument's help."""
    found: dict[str, object] = {}
    if default := re.search(r"\[default: ([^\]]*)\]", text):
        found["default"] = default[1]
    if variable := re.search(r"\[env: (\w+)", text):
        found["env"] = variable[1]
    if inline := re.search(r"\[possible values: ([^\]]*)\]", text):
        found["values"] = inline[1].split(", ")
    elif "Possible values:" in text:
        found["values"] = re.findall(r"^ +- ([\w-]+)", text.split("Possible values:")[1], re.MULTILINE)
    return found


def parse_help(text: str) -> dict[str, object]:
    """Return the options by name and the positional arguments by position. Names of values do not count."""
    usage, _, sections = text.partition("Usage: ")[2].partition("\n\n")
    # Required arguments stand outside square brackets in the first usage line.
    required = re.sub(r"\[[^\]]*\]", "", usage.splitlines()[0])
    # `<--a|--b>` requires one option of a group.
    one_of = " ".join(re.findall(r"<-.*\|.*>", required))
    options: dict[str, dict[str, object]] = {}
    positionals: dict[str, dict[str, object]] = {}
    required_options = 1 if one_of else 0
    for entry in re.split(r"^ {2,6}(?=-[-\w]|[<\[][A-Z])", sections, flags=re.MULTILINE)[1:]:
        head = re.split(r"\n|  ", entry)[0]
        argument = argument_properties(entry)
        if option := OPTION.fullmatch(head):
            short, name, value = option.groups()
            argument["takes"] = re.sub(r"<[^>]*>", "<VALUE>", value).strip()
            if re.search(rf"{name}(?![\w-])", required) and name not in one_of:
                argument["required"] = True
                required_options += 1
            aliases = re.search(r"\[alias(?:es)?: ([^\]]*)\]", entry)
            for spelling in (name, short, *(aliases[1].split(", ") if aliases else ())):
                if spelling:
                    options[spelling] = argument
        else:
            if head.startswith("<"):
                argument["required"] = True
            if head.endswith("..."):
                argument["repeats"] = True
            positionals[str(len(positionals) + 1)] = argument
    if "<COMMAND>" in required:
        positionals["subcommand"] = {"required": True}
    return {"options": options, "positionals": positionals, "required_options": required_options}


def command_tree(binary: Path, aliases: Iterable[str] = (), known: Iterable[str] = ()) -> dict[str, object]:
    """Describe every command, keyed by its full spelling. `aliases` are tried below every command group."""
    tree: dict[str, object] = {}
    pending = ["ringmaster", *known]
    while pending:
        name = pending.pop()
        if name in tree or (text := help_text(binary, name.split()[1:])) is None:
            continue
        tree[name] = parse_help(text)
        if re.search(r"[<\[]COMMAND[>\]]", text):
            children = {*re.findall(r"^  ([a-z][a-z0-9-]*)(?:  |$)", text, re.MULTILINE), *aliases} - {"help"}
            pending += [f"{name} {child}" for child in children]
    return dict(sorted(tree.items()))


def configuration_keys(reference: str) -> dict[str, object]:
    """Parse the tables of the configuration reference, which a test of each release keeps equal to its code."""
    keys: dict[str, object] = {}
    role = ""
    for line in reference.splitlines():
        if heading := re.match(r"## .*\(`ringmaster (\w+)`\)", line):
            role = heading[1]
        elif row := re.match(r"\| `([\w.]+)` \| (.*?) \| (.*?) \|", line):
            name, takes, default = row.groups()
            key: dict[str, object] = {"env": "RINGMASTER__" + name.upper().replace(".", "__")}
            if takes.startswith("`"):
                key |= {"takes": "Choice", "values": re.findall(r"`([^`]*)`", takes)}
            else:
                key["takes"] = VALUE_TYPES[takes]
            if default == "**required**":
                key["required"] = True
            # A default that names another key is a description, not a value.
            elif (literal := re.fullmatch(r"`([^`]*)`", default)) and f"{role} {literal[1]}" not in keys:
                key["default"] = literal[1].strip('"')
            keys[f"{role} {name}"] = key
    return keys


def parse_metrics(pages: Iterable[str]) -> dict[str, object]:
    """Return the type and the label names of each metric family on these OpenMetrics pages."""
    types: dict[str, str] = {}
    labels: dict[str, set[str]] = {}
    for page in pages:
        family = ""
        for line in page.splitlines():
            if line.startswith("# TYPE "):
                family, types[family] = line.split()[2:]
                labels.setdefault(family, set())
            elif not line.startswith("#"):
                labels[family].update(re.findall(r'[{,](\w+)="', line))
    return {
        family: {"type": types[family], "labels": sorted(labels[family]), "occasional": family in OCCASIONAL_METRICS}
        for family in sorted(types)
    }


def main() -> None:
    """Print one interface as JSON."""
    result: object
    match sys.argv[1:]:
        case ["cli", binary, *frozen]:
            known = [name for file in frozen for name in json.loads(Path(file).read_text())]
            result = command_tree(Path(binary), known=known)
        case ["names", checkout]:
            result = source_names(Path(checkout))
        case _:
            sys.exit(__doc__)
    json.dump(result, sys.stdout)


if __name__ == "__main__":
    main()
