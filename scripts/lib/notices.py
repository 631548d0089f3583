"""Print the licences of the third-party code that is compiled into the program, for distribution with binaries."""

import json
import subprocess
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PREFIXES = ("licen", "copying", "notice", "unlicense")


def output(command: str) -> str:
    return subprocess.check_output(command.split(), cwd=ROOT, text=True)


def licence_files(crate: Path) -> list[Path]:
    """Also look in subfolders, where a crate keeps the C or C++ library that it bundles."""
    candidates = (path for pattern in ("*", "*/*", "*/lib/*") for path in crate.glob(pattern))
    return sorted(path for path in candidates if path.is_file() and path.name.lower().startswith(PREFIXES))


def main() -> None:
    tree = output("cargo tree --locked --package ringmaster --edges normal,no-proc-macro --prefix none")
    host = output("rustc --print host-tuple")
    metadata = json.loads(output(f"cargo metadata --locked --format-version 1 --filter-platform {host}"))
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    users: defaultdict[str, list[str]] = defaultdict(list)
    print("Ringmaster contains the following software. The licence texts follow the list.\n")
    for package in metadata["packages"]:
        name = f"{package['name']} v{package['version']}"
        if package["source"] and name in linked:
            print(f"{name}: {package['license']}")
            for file in licence_files(Path(package["manifest_path"]).parent):
                users[file.read_text(errors="replace").strip()].append(name)
    for text, names in users.items():
        print(f"\n===== {', '.join(dict.fromkeys(names))}\n\n{text}")
    print(f"\n===== The web page\n\n{(ROOT / 'src/api/web/page/vendor/README.md').read_text()}")


if __name__ == "__main__":
    main()
