"""The schedule of a run: see `run`."""

import argparse
import logging
import shlex
import shutil
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from random import Random

from applications import Applications
from deployment import Deployment
from harness import wait_for
from monitor import Monitor
from operations import RESTARTING, STEADY, Operations

PAUSE_SECONDS_MAX = 30
# The judge of resources compares quarters, so each needs a round of the operations, and a few samples.
STEADY_ROUNDS_MIN = 4
STEADY_SECONDS_MIN = 60


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/run everything")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--only", nargs="+", choices=RESTARTING + STEADY, default=RESTARTING + STEADY,
                        help="the operations after the upgrade")
    options = parser.parse_args()

    work = Path(tempfile.mkdtemp(prefix="highwater-everything-"))
    configure_logging(work)
    logging.info("seed %d, in %s", options.seed, work)
    with ExitStack() as stack:
        complaints = run(Deployment(stack, work), options)

    for complaint in complaints:
        logging.error("FAILED: %s", complaint)
    if complaints:
        sys.exit(f"The logs and the data are in {work}. Repeat with: {parser.prog} {shlex.join(sys.argv[1:])}")
    shutil.rmtree(work)
    logging.info("seed %d: exact results, flat memory and descriptors, and a signal for every stall", options.seed)


def run(deployment: Deployment, options: argparse.Namespace) -> list[str]:
    applications = Applications(deployment, options.seed)
    monitor = Monitor(deployment)
    operations = Operations(deployment, applications, Random(options.seed))
    complaints = []
    try:
        applications.start()
        applications.await_results()
        operate(operations, monitor, options)
        complaints += monitor.judge_resources()

        wait_for("transfers that are only in the bucket", applications.transfers.has_left_disks, 300, interval=5)
        complaints += applications.finish()
    except Exception as failure:
        logging.exception("the run ends early")
        complaints.append(repr(failure))

    for flow in applications.flows:
        complaints += monitor.judge_stalls(flow)
    return operations.complaints + complaints


def operate(operations: Operations, monitor: Monitor, options: argparse.Namespace) -> None:
    """The first half has the upgrade and all restarts, so that leaks can add up in the second."""
    half_seconds = options.minutes * 60 / 2
    restarting = [name for name in options.only if name in RESTARTING]
    steady = [name for name in options.only if name in STEADY]

    deadline = time.monotonic() + half_seconds
    operations.perform("upgrade")
    perform_until(deadline, operations, restarting + steady, required=restarting)

    logging.info("no process restarts from here on")
    # The speed of the machine decides how many operations the first half had, and must not change the second.
    operations.random.seed(f"{options.seed} steady")
    monitor.watch_resources()
    deadline = time.monotonic() + max(half_seconds, STEADY_SECONDS_MIN)
    perform_until(deadline, operations, steady, required=STEADY_ROUNDS_MIN * steady)


def perform_until(deadline: float, operations: Operations, names: list[str], required: list[str]) -> None:
    """Performs rounds in random orders. The required operations run even after the deadline."""
    outstanding = Counter(required)
    while names and (outstanding or time.monotonic() < deadline):
        for name in operations.random.sample(names, len(names)):
            if name in outstanding or time.monotonic() < deadline:
                operations.perform(name)
                outstanding -= Counter([name])
                time.sleep(min(operations.random.uniform(0, PAUSE_SECONDS_MAX), seconds_until(deadline)))
    time.sleep(seconds_until(deadline))


def seconds_until(deadline: float) -> float:
    return max(deadline - time.monotonic(), 0)


def configure_logging(work: Path) -> None:
    """Times are in UTC, like those of the servers' logs."""
    formatter = logging.Formatter("%(asctime)s %(message)s", "%H:%M:%S")
    formatter.converter = time.gmtime
    files = {name: logging.FileHandler(work / f"{name}.log") for name in ("clients", "signals", "resources")}
    handlers = {"root": logging.StreamHandler(sys.stdout), **files}
    for name, handler in handlers.items():
        handler.setFormatter(formatter)
        logger = logging.getLogger(name)
        logger.addHandler(handler)
        logger.setLevel(logging.INFO)
        logger.propagate = False


if __name__ == "__main__":
    main()
