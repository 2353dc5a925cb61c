"""resume.py [WORD...]: continues from the fixtures with the present programs."""

import sys
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from connect import Connect
from fixture import Fixture
from processing import Processing

# A case mostly waits, for sessions to end and for commits.
PARALLEL_CASES = 3


class Case(NamedTuple):
    fixture: Fixture
    scenario: type
    method: Callable

    @property
    def name(self) -> str:
        return f"{self.fixture.release}-{self.fixture.kind}:{self.method.__name__}"


def all_cases() -> Iterator[Case]:
    for fixture in Fixture.all():
        if fixture.kind == "connect":
            yield Case(fixture, Connect, Connect.resume)
        else:
            yield Case(fixture, Processing, Processing.resume)
        if fixture.kind == "stopped":
            yield Case(fixture, Processing, Processing.resume_from_changelogs)


def has_passed(case: Case) -> bool:
    start = time.monotonic()
    try:
        with TemporaryDirectory() as folder, ExitStack() as stack:
            case.method(case.scenario(stack, Path(folder), case.fixture))
    except Exception:
        print(f"service-fixtures: {case.name} FAILED\n{traceback.format_exc()}", flush=True)
        return False
    print(f"service-fixtures: {case.name} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main(*words: str) -> None:
    cases = [case for case in all_cases() if any(word in case.name for word in words or [""])]
    assert cases, "no case has such a name"
    with ThreadPoolExecutor(PARALLEL_CASES) as pool:
        sys.exit(list(pool.map(has_passed, cases)).count(False))


if __name__ == "__main__":
    main(*sys.argv[1:])
