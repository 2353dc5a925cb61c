"""The threads of the applications, and the times that their work takes."""

import logging
import math
import threading
import time
from collections.abc import Callable, Hashable

from judges import Period

# Commits cost far more than records, so the applications write in bursts. Several runs then fit on two cores.
BURST_SECONDS = 3
BURST_SIZE = 5


class Loops:
    """Threads that each repeat a step until they are stopped, or until it fails."""

    def __init__(self) -> None:
        self._threads: list[threading.Thread] = []
        self._stopping = threading.Event()
        self._failures: list[Exception] = []

    def start(self, step: Callable[[], None], pause_seconds: float) -> None:
        thread = threading.Thread(target=self._repeat, args=(step, pause_seconds), name=step.__qualname__, daemon=True)
        thread.start()
        self._threads.append(thread)

    def check(self) -> None:
        if self._failures:
            raise self._failures[0]

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join(120)
            assert not thread.is_alive(), f"{thread.name} hangs"

    def _repeat(self, step: Callable[[], None], pause_seconds: float) -> None:
        try:
            while not self._stopping.wait(pause_seconds):
                step()
        except Exception as failure:
            logging.error("%s has failed: %r", step.__qualname__, failure)
            self._failures.append(failure)


class Flow:
    """How long each item waits for its result. Unlike a rate, that shows a stall of a single partition."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._pending: dict[Hashable, float] = {}
        self._waits: list[Period] = []

    def submit(self, item: Hashable) -> None:
        self._pending[item] = time.time()

    def complete(self, item: Hashable) -> None:
        if submitted_at := self._pending.pop(item, None):
            self._waits.append(Period(submitted_at, time.time()))

    def pending(self, before: float = math.inf) -> list[Hashable]:
        return [item for item, submitted_at in self._pending.copy().items() if submitted_at < before]

    def waits(self) -> list[Period]:
        return self._waits + [Period(submitted_at, time.time()) for submitted_at in self._pending.copy().values()]
