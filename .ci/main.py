"""Continuous integration, in two tiers. The table in tests/README.md assigns the suites to them.

Without arguments it runs the gate: format, linters, `cargo test`, and short suites on the binaries that it built.
Every step runs even if another has failed. The last line is "N passed, N failed", and the exit status is non-zero if a
step failed.
"""

import argparse
import contextlib
import json
import os
import random
import re
import signal
import sys
import time
from pathlib import Path

import plan
from plan import Load, Step
from schedule import Outcome, Scheduler, can_isolate

# The seed of the gate, and of a suite that is run by its name.
FIXED_SEED = 1
FAILURE_LINES = 60


class Progress:
    """The steps that have passed, and the options that they ran with. It is saved after each step."""

    def __init__(self, path: Path, seed: int, scale: int) -> None:
        self.path = path
        self.seed = seed
        self.scale = scale
        self.passed: list[str] = []

    def load(self) -> None:
        saved = json.loads(self.path.read_text())
        self.seed = saved["seed"]
        self.scale = saved["scale"]
        self.passed = saved["passed"]

    def save(self) -> None:
        new = self.path.with_suffix(".new")
        new.write_text(json.dumps({"seed": self.seed, "scale": self.scale, "passed": self.passed}))
        new.replace(self.path)


def parse_shard(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d{1,3})/(\d{1,3})", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError("expected K/N with K from 1 to N, such as 2/4")
    return int(found[1]), int(found[2])


def parse_positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError("expected a whole number above 0")
    return int(text)


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("--state", type=Path, required=True, help=argparse.SUPPRESS)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("steps", nargs="*", default=[], metavar="STEP", help="only these steps")
    which.add_argument("--long", action="store_true", help="the long tier: the full suites on a release build")
    which.add_argument("--all", action="store_true", help="the gate and the long tier")
    parser.add_argument("--list", action="store_true", help="print the steps instead of running them")
    parser.add_argument("--shard", type=parse_shard, metavar="K/N", help="only the K-th of N parts of similar length")
    parser.add_argument("--resume", action="store_true",
                        help="continue the last run of the same steps, with its seed and scale; skip what has passed")
    parser.add_argument("--seed", type=parse_positive, help="of random suites; by default a new one for the long tier")
    parser.add_argument("--scale", type=parse_positive, default=1, help="multiplies the counts of seeds and queries")
    parser.add_argument("--jobs", type=parse_positive, help="how many suites that mostly wait run side by side")
    return parser


def selected_steps(options: argparse.Namespace) -> list[Step]:
    if options.steps:
        steps = plan.named([name.replace("_", "-") for name in options.steps])
    elif options.all:
        steps = [*plan.gate(), *plan.long_tier()]
    else:
        steps = plan.long_tier() if options.long else plan.gate()
    return plan.shard(steps, *options.shard) if options.shard else steps


def open_progress(options: argparse.Namespace) -> Progress:
    tier = "steps" if options.steps else "all" if options.all else "long" if options.long else "gate"
    number, count = options.shard or (1, 1)
    fresh_seed = random.randrange(10**7, 10**9) if options.long or options.all else FIXED_SEED
    progress = Progress(options.state / f"{tier}-{number}-of-{count}.json", options.seed or fresh_seed, options.scale)
    if options.resume and progress.path.exists():
        progress.load()
    progress.save()
    return progress


def lanes(options: argparse.Namespace) -> int:
    """The binaries of the gate take more CPU time than those of a release, and Clippy uses what its suites leave."""
    cores = len(os.sched_getaffinity(0))
    default = cores + 1 if options.long else max(cores // 2, 1)
    return int(options.jobs or default)


def row(outcome: Outcome) -> str:
    result = "passed" if outcome.has_passed else "FAILED"
    return f"{outcome.step.name:24} {result} {outcome.seconds:5.0f} s, {outcome.cpu_seconds:5.0f} s of CPU"


def print_summary(outcomes: list[Outcome], earlier: int, seconds: float, progress: Progress) -> None:
    failures = [outcome for outcome in outcomes if not outcome.has_passed]
    for outcome in failures:
        print(f"=== the end of {outcome.step.name}, which failed; its log is {outcome.log}")
        for line in outcome.log.read_text(errors="replace").splitlines()[-FAILURE_LINES:]:
            print(line[:1000])

    # A check that this machine cannot run would otherwise look like one that passed.
    for outcome in outcomes:
        for line in re.findall(r"SKIPPED .*", outcome.log.read_text(errors="replace")):
            print(f"{outcome.step.name}: {line}")

    print(f"=== summary, after {seconds // 60:.0f} min {seconds % 60:.0f} s, with --seed {progress.seed}")
    for outcome in outcomes:
        print(row(outcome))
    if earlier:
        print(f"{earlier} of the passed steps ran before --resume")
    print(f"{earlier + len(outcomes) - len(failures)} passed, {len(failures)} failed")


def run(steps: list[Step], options: argparse.Namespace) -> bool:
    """Returns whether all steps have passed."""
    options.state.mkdir(parents=True, exist_ok=True)
    progress = open_progress(options)
    os.environ.update(SEED=str(progress.seed), SCALE=str(progress.scale))
    print(f"=== --seed {progress.seed} --scale {progress.scale}")

    # A build always runs, since the sources may have been repaired.
    pending = [step for step in steps if step.load is Load.BUILD or step.name not in progress.passed]
    scheduler = Scheduler(["bash", ".ci/run", "--step"], options.state, lanes(options), can_isolate())
    began = time.monotonic()
    outcomes = []
    with contextlib.closing(scheduler.run(pending)) as ended:
        for outcome in ended:
            outcomes.append(outcome)
            if outcome.has_passed and outcome.step.load is not Load.BUILD:
                progress.passed.append(outcome.step.name)
                progress.save()
            output = outcome.log.read_text(errors="replace")
            print(f"=== {outcome.step.name}\n{output}--- {row(outcome)}", flush=True)

    print_summary(outcomes, len(steps) - len(pending), time.monotonic() - began, progress)
    return all(outcome.has_passed for outcome in outcomes)


def main() -> None:
    parser = argument_parser()
    options = parser.parse_args()
    try:
        steps = selected_steps(options)
    except ValueError as error:
        parser.error(str(error))

    if options.list and (options.steps or options.long or options.all or options.shard):
        print(*(step.name for step in steps))
    elif options.list:
        print("gate:", *(step.name for step in steps))
        print("long:", *(step.name for step in plan.long_tier()))
    else:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            sys.exit(not run(steps, options))
        except KeyboardInterrupt:
            sys.exit("interrupted; add --resume to continue")


if __name__ == "__main__":
    main()
