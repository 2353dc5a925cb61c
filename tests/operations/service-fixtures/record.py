"""record.py RELEASE [KIND...]: writes fixtures with the programs that the environment names."""

import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from connect import Connect
from fixture import Fixture
from processing import Processing

SCENARIOS = {"connect": Connect, "stopped": Processing, "killed": Processing}


def main(release: str, *kinds: str) -> None:
    for kind in kinds or SCENARIOS:
        fixture = Fixture(release, kind)
        with TemporaryDirectory() as folder, ExitStack() as stack:
            SCENARIOS[kind](stack, Path(folder), fixture).record()
        print(f"service-fixtures: {fixture.path.name} has {fixture.path.stat().st_size} bytes", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
