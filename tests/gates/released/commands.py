"""Commands, their arguments, and their flags with aliases, values, defaults and variables, from `--help`."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

# These run another program, which is recorded under its own name.
FORWARDED = {"highwater connect", "highwater sql"}
# A flag's names, and its description up to the next flag or heading.
FLAG = re.compile(r"^ {2,6}(-[\w.-]+(?:, -[\w.-]+)*)(.*?)(?=^ {2,6}-|^\S|\Z)", re.M | re.S)


def facts(binaries: Path, command: str) -> Iterator[str]:
    done = ask_for_help(binaries, command)
    if done.returncode != 0:
        return
    yield f"command {command}"
    if command in FORWARDED:
        return

    for position, _ in enumerate(entries("Arguments", done.stdout), 1):
        yield f"argument {command} {position}"
    for names, description in FLAG.findall(done.stdout):
        yield from flag_facts(command, names.split(", "), description)

    subcommands = [name for name in entries("Commands", done.stdout) if name != "help"]
    if tools := re.search(r"^Kafka's tools.*?:(.*?)(\n\n|\Z)", done.stdout, re.M | re.S):
        subcommands += re.findall(r"[\w-]+", tools[1])
    for name in subcommands:
        yield from facts(binaries, f"{command} {name}")


def flag_facts(command: str, names: list[str], description: str) -> Iterator[str]:
    *short, flag = names
    if flag == "--help":
        return
    notes = dict(re.findall(r"\[([a-z ]+): ([^]]*)\]", " ".join(description.split())))

    # Of several defaults, the last is the fallback. One of several words is prose, which may be reworded.
    default = re.split(", or |, else ", notes.get("default", ""))[-1]
    yield f"command {command} {flag}" + (f" = {default}" if len(default.split()) == 1 else "")

    for alias in short + re.findall(r"-[\w-]+", notes.get("alias", notes.get("aliases", ""))):
        yield f"command {command} {alias}"
    if "env" in notes:
        yield f"variable {command} {notes['env'].partition('=')[0]}"

    described_values = re.findall(r"^ +- ([\w-]+)(?::|$)", description, re.M)
    for value in described_values + re.findall(r"[\w-]+", notes.get("possible values", "")):
        yield f"command {command} {flag}={value}"


def is_accepted(binaries: Path, fact: str) -> bool:
    """Whether the parser still takes a command, flag or value that `--help` does not show."""
    command = fact.removeprefix("command ")
    # A command whose argument may begin with a hyphen takes any word.
    return parses(binaries, command) and not parses(binaries, re.sub(r"[^ =]+$", "--unknown", command))


def parses(binaries: Path, command: str) -> bool:
    done = ask_for_help(binaries, command)
    return done.returncode == 0 or "a value is required for" in done.stderr


def ask_for_help(binaries: Path, command: str) -> subprocess.CompletedProcess[str]:
    program, *words = command.split()
    # A flag may take the first `--help` as its value, and the command must not run.
    line = [binaries / program, *words, "--help", "--help"]
    return subprocess.run(line, env={}, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def entries(heading: str, text: str) -> list[str]:
    section = re.search(rf"^{heading}:\n(.*?)(?=^\S|\Z)", text, re.M | re.S)
    return re.findall(r"^  (\S+)", section[1], re.M) if section else []
