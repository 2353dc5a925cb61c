"""Runs steps, side by side where their loads allow it.

A step's output goes to a file, and is printed when the step ends, so that the outputs of two steps do not mix.
"""

import os
import signal
import subprocess
import time
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

from plan import Load, Step

ORDER = [Load.BUILD, Load.TIMED, Load.WAITS, Load.BUSY, Load.BATCH]
STOP_SECONDS = 20


@dataclass(frozen=True)
class Outcome:
    step: Step
    has_passed: bool
    seconds: float
    cpu_seconds: float
    log: Path


@dataclass(frozen=True)
class Running:
    step: Step
    process: subprocess.Popen[bytes]
    began: float
    log: Path


def may_start(step: Step, running: list[Step], lanes: int) -> bool:
    """Whether a step may run beside the others, if `lanes` steps that mostly wait fit on the machine."""
    loads = [other.load for other in running]
    if Load.BUILD in loads or Load.TIMED in loads:
        return False

    match step.load:
        case Load.BUILD | Load.TIMED:
            return not loads
        case Load.BUSY:
            return Load.BUSY not in loads and Load.WAITS not in loads
        case Load.WAITS:
            return Load.BUSY not in loads and loads.count(Load.WAITS) < lanes
        case Load.BATCH:
            return Load.BATCH not in loads


def priority(step: Step) -> tuple[int, float]:
    """Steps that run alone come first: later they would wait for a long batch step. Lanes fill longest first."""
    return ORDER.index(step.load), -step.minutes if step.load is Load.WAITS else 0


def can_isolate() -> bool:
    """Whether this process may create network namespaces, which takes root."""
    return subprocess.run(["unshare", "--net", "true"], stderr=subprocess.DEVNULL, check=False).returncode == 0


class Scheduler:
    """Runs `command` with each step's name and binaries. Without `is_isolated`, it has only one lane."""

    def __init__(self, command: list[str], logs: Path, lanes: int, is_isolated: bool) -> None:
        self.command = command
        self.logs = logs
        self.lanes = lanes if is_isolated else 1
        self.is_isolated = is_isolated
        self.running: dict[int, Running] = {}

    def run(self, steps: list[Step]) -> Generator[Outcome, None, None]:
        """Yields each step's outcome as it ends. If a build fails, the steps that need it fail without running."""
        pending = sorted(steps, key=priority)
        try:
            while pending or self.running:
                self.start_what_fits(pending)
                outcome = self.wait_for_any()
                yield outcome

                if outcome.step.load is Load.BUILD and not outcome.has_passed:
                    for step in [step for step in pending if step.build() == outcome.step]:
                        pending.remove(step)
                        yield self.not_run(step)
        finally:
            self.stop_all()

    def start_what_fits(self, pending: list[Step]) -> None:
        for step in list(pending):
            if may_start(step, [running.step for running in self.running.values()], self.lanes):
                pending.remove(step)
                self.start(step)

    def start(self, step: Step) -> None:
        command = [*self.command, step.name, *filter(None, [step.binaries])]
        environment = dict(os.environ)
        if step.load is Load.BATCH:
            command = ["nice", "-n", "19", *command]
        if step.load is Load.WAITS and self.is_isolated:
            command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *command]
            environment["HOST_NETWORK"] = f"/proc/{os.getpid()}/ns/net"

        print(f"... {step.name} has started", flush=True)
        log = self.logs / f"{step.name}.log"
        with log.open("wb") as output:
            # In a process group of its own, which can be ended as a whole.
            process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output,
                                       stderr=output, process_group=0)
        self.running[process.pid] = Running(step, process, time.monotonic(), log)

    def wait_for_any(self) -> Outcome:
        pid, status, usage = os.wait4(-1, 0)
        ended = self.running.pop(pid)
        ended.process.returncode = os.waitstatus_to_exitcode(status)
        seconds = time.monotonic() - ended.began
        return Outcome(ended.step, status == 0, seconds, usage.ru_utime + usage.ru_stime, ended.log)

    def not_run(self, step: Step) -> Outcome:
        log = self.logs / f"{step.name}.log"
        log.write_text("not run, because its binaries could not be built\n")
        return Outcome(step, False, 0, 0, log)

    def stop_all(self) -> None:
        """Interrupts the steps as Ctrl-C would, so that they stop their servers and remove their files."""
        for pid in self.running:
            os.killpg(pid, signal.SIGINT)
        for pid, running in self.running.items():
            try:
                running.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                os.killpg(pid, signal.SIGKILL)
