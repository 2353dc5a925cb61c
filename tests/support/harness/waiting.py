"""Waiting for a condition, with a time limit."""

import time
from collections.abc import Callable
from typing import TypeVar

Result = TypeVar("Result")
# What is awaited. A function is called only after a timeout, so it can describe the state at that time.
Description = str | Callable[[], str]


def wait_for(
    what: Description, condition: Callable[[], Result | None], seconds: float = 60, interval: float = 0.1
) -> Result:
    """Calls `condition` every `interval` seconds, and returns its first true result. Raises TimeoutError."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out after {seconds:g} s waiting for: {what() if callable(what) else what}")
        time.sleep(interval)
    return result
