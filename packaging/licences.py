#!/usr/bin/env python3
"""Prints the licences of everything that is linked into some packages of the workspace: licences.py PACKAGE..."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

NOTICE = re.compile(r"(LICEN[CS]E|COPYING|COPYRIGHT|NOTICE|UNLICENSE)([-_.].*)?", re.IGNORECASE)
# The toolchain's own parts, which Cargo does not list.
RUNTIME = """The Rust standard library (MIT OR Apache-2.0)
libunwind, from LLVM (Apache-2.0 WITH LLVM-exception)
compiler-rt, from Zig (MIT)"""


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


def linked(packages: list[str]) -> set[tuple[str, str]]:
    """Names and versions, without what only runs during the build."""
    selection = [f"--package={name}" for name in packages]
    lines = cargo("tree", "--edges=normal,no-proc-macro", "--prefix=none", *selection).splitlines()
    return {(words[0], words[1].removeprefix("v")) for words in map(str.split, lines) if words}


def notices(folder: Path) -> list[str]:
    """It searches all folders, since a crate may bundle a C library with a licence of its own."""
    paths = sorted(path for path in folder.rglob("*") if NOTICE.fullmatch(path.name) and path.is_file())
    return [path.read_text(errors="replace").strip() for path in paths if path.suffix != ".rs"]


def main() -> None:
    wanted = linked(sys.argv[1:])
    users: dict[str, list[str]] = defaultdict(list)
    print(f"Highwater's programs contain the following software.\n\n{RUNTIME}")
    for package in json.loads(cargo("metadata", "--format-version=1"))["packages"]:
        if package["source"] is None or (package["name"], package["version"]) not in wanted:
            continue
        name, texts = f"{package['name']} {package['version']}", notices(Path(package["manifest_path"]).parent)
        if not package["license"] and not texts:
            sys.exit(f"licences.py: {name} states no licence")
        authors = "" if texts else f", by {', '.join(package['authors']) or 'its authors'}"
        print(f"{name} ({package['license'] or 'see below'}){authors}")
        for text in texts:
            users[text].append(name)
    for text, names in users.items():
        print(f"\n{'=' * 79}\n{', '.join(dict.fromkeys(names))}\n{'=' * 79}\n\n{text}")


if __name__ == "__main__":
    main()
