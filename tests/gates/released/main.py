"""Records the interfaces that a release's manual shows as facts, and checks that a later tree has them all.

A fact is one line that begins with its kind. `NAME = DEFAULT` also implies `NAME`.
"""

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

import commands
import outputs
import rustdoc
import sources
from manual import Manual

HERE = Path(__file__).parent
RECORD = HERE / "record.txt"
ACCEPTED = HERE / "accepted.txt"
PARTS = ["programs", "rust"]


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/gates/released/run")
    actions = parser.add_subparsers(dest="action", required=True)
    actions.add_parser("check").add_argument("parts", nargs="+", choices=PARTS)
    actions.add_parser("record")
    for action in actions.choices.values():
        for folder in ("source", "binaries", "rustdoc"):
            action.add_argument(folder, type=lambda path: Path(path).resolve())
    options = parser.parse_args()

    if options.action == "record":
        record(options)
    else:
        check(options)


def record(options: argparse.Namespace) -> None:
    manual = Manual(options.source)
    facts = {fact for fact in extract(PARTS, options) if manual.shows(fact)}
    RECORD.write_text("".join(f"{fact}\n" for fact in sorted(facts)))
    print(f"recorded {len(facts)} facts")


def check(options: argparse.Namespace) -> None:
    current = set(extract(options.parts, options))
    current |= {fact.partition(" = ")[0] for fact in current}
    recorded = {fact for fact in RECORD.read_text().splitlines() if part_of(fact) in options.parts}
    lost = {fact for fact in recorded if not is_kept(fact, current, options.binaries)}
    accepted = {fact for fact in accepted_changes() if part_of(fact) in options.parts}

    for fact in sorted(lost - accepted):
        print(f"lost: {fact}")
    for fact in sorted(accepted - lost):
        print(f"stale in {ACCEPTED.name}: {fact}")
    if lost != accepted:
        sys.exit("restore each lost interface, and remove each stale entry; see docs/contributing/testing.md")
    print(f"{len(recorded) - len(lost)} released facts hold, and {len(lost)} are accepted changes")


def extract(parts: list[str], folders: argparse.Namespace) -> Iterator[str]:
    if "programs" in parts:
        yield from sources.facts(folders.source)
        yield from outputs.facts(folders.binaries)
        for program in ("highwater", "highwater-connect", "highwater-sql", "sim", "jepsen"):
            yield from commands.facts(folders.binaries, program)
    if "rust" in parts:
        yield from rustdoc.facts(folders.rustdoc)


def part_of(fact: str) -> str:
    return "rust" if fact.startswith("rust ") else "programs"


def is_kept(fact: str, current: set[str], binaries: Path) -> bool:
    if fact in current:
        return True
    if fact.startswith("command "):
        name = fact.partition(" = ")[0]
        return name not in current and commands.is_accepted(binaries, name)
    return rustdoc.requires_less(fact, current)


def accepted_changes() -> Iterator[str]:
    for paragraph in ACCEPTED.read_text().strip().split("\n\n"):
        assert paragraph.startswith("# "), f"{ACCEPTED.name} gives no reason for:\n{paragraph}"
        yield from (line for line in paragraph.splitlines() if not line.startswith("#"))


if __name__ == "__main__":
    main()
