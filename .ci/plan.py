"""The steps of each tier, and their division into shards. The suites come from the table of tests/README.md."""

import enum
import subprocess
from dataclasses import dataclass


class Load(enum.Enum):
    """What a step does to the machine, which decides what may run beside it."""

    BUILD = "build"
    """Creates the binaries of the steps after it, so those wait for it."""
    TIMED = "timed"
    """Has limits of time or memory that other work would break. Nothing runs beside it."""
    BUSY = "busy"
    """Real processes keep the cores busy. Only a batch step runs beside it."""
    WAITS = "waits"
    """Real processes mostly wait. Several such steps run side by side, each in its own network namespace."""
    BATCH = "batch"
    """Only computes, without any deadline. One at a time uses the CPU time that the others leave."""


# The share of the machine's time for which a step keeps other steps waiting.
SHARE = {Load.BUILD: 1.0, Load.TIMED: 1.0, Load.BUSY: 1.0, Load.WAITS: 0.35, Load.BATCH: 0.7}


@dataclass(frozen=True)
class Step:
    name: str
    load: Load
    minutes: float = 0.0
    binaries: str | None = None
    """The folder below `target` that has the binaries of a suite."""

    def build(self) -> "Step | None":
        return BUILDS[self.binaries] if self.binaries else None


BUILDS = {"debug": Step("build", Load.BUILD), "release": Step("release", Load.BUILD)}
SUITES_WITHOUT_BINARIES = {"features", "lint", "dependencies", "book", "ci"}


def suites(tier: str, binaries: str | None) -> list[Step]:
    table = subprocess.run(["tests/run", "--tier", tier], stdout=subprocess.PIPE, text=True, check=True).stdout
    steps = []
    for line in table.splitlines():
        name, _command, load, minutes = line.split("\t")
        steps.append(Step(name, Load(load), float(minutes), None if name in SUITES_WITHOUT_BINARIES else binaries))
    return steps


def gate() -> list[Step]:
    # Clippy and rustdoc come last, because they lock the target directory, in which some suites build.
    return [
        Step("layout", Load.BATCH),
        Step("format", Load.BATCH),
        BUILDS["debug"],
        Step("test", Load.TIMED, binaries="debug"),
        *suites("gate", "debug"),
        Step("clippy", Load.BATCH),
        Step("doc", Load.BATCH),
    ]


def long_tier() -> list[Step]:
    return [BUILDS["release"], *suites("long", "release"), Step("demo", Load.BATCH, 2)]


def named(names: list[str]) -> list[Step]:
    """These steps, after the builds that they need. A suite of neither tier builds its own binaries."""
    others = [*suites("manual", None), *suites("cargo test", None)]
    known = {step.name: step for step in [*gate(), *long_tier(), *others]}
    for name in names:
        if name not in known:
            raise ValueError(f"there is no step {name}; --list prints them")

    steps = [known[name] for name in names]
    builds = [build for step in steps if (build := step.build())]
    return list(dict.fromkeys([*builds, *steps]))


def shard(steps: list[Step], number: int, count: int) -> list[Step]:
    """Shard `number` of `count`, counted from 1. Each has the builds, and about the same duration."""
    durations = [0.0] * count
    own = set()
    divided = [step for step in steps if step.load is not Load.BUILD]
    for step in sorted(divided, key=duration, reverse=True):
        shortest = durations.index(min(durations))
        durations[shortest] += duration(step)
        if shortest == number - 1:
            own.add(step)

    return [step for step in steps if step.load is Load.BUILD or step in own]


def duration(step: Step) -> float:
    return step.minutes * SHARE[step.load]
