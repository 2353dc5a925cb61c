"""Measures how fast a container of the image serves. `bench/start` runs it."""

import argparse
import importlib
import json
import os
import statistics
import subprocess
import sys
import time
from typing import Any

from harness import wait_for

# The modules of tests/packaging/containers, which the type checker does not see.
engines: Any = importlib.import_module("engine")
modules: Any = importlib.import_module("modules")

SECONDS_MAX = 0.3


def measure(image: Any, module: Any) -> float:
    """The seconds until kcat has got metadata with the broker in it, through the published port."""
    with engines.Engine(image) as engine:
        plain = engines.Spec(["kafka"], ports={modules.PUBLISHED: 9092})
        container = module.create(engine) if module else engine.create(plain)
        client = engine.on_host("kcat", "-LJ", "-b", f"127.0.0.1:{modules.PUBLISHED}")

        begin = time.monotonic()
        if module:
            module.start(container)
        else:
            container.start()
            wait_for("the broker", lambda: modules.RUNNING in container.log(), engines.PATIENCE_S, interval=0.002)
        metadata = json.loads(subprocess.run(client, stdout=subprocess.PIPE, check=True).stdout)
        seconds = time.monotonic() - begin

        assert len(metadata["brokers"]) == 1, metadata
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("binaries")
    parser.add_argument("--rounds", type=int, default=20)
    arguments = parser.parse_args()

    medians = []
    with engines.built_image(arguments.binaries) as image:
        # The broker's fsyncs must not wait for the image's files.
        os.sync()
        print("| Started by | Median | Slowest |\n|---|---|---|")
        for name, module in ({"No command": None} | modules.MODULES).items():
            times = [measure(image, module) for _ in range(arguments.rounds)]
            medians.append(statistics.median(times))
            print(f"| {name} | {medians[-1]:.3f} s | {max(times):.3f} s |", flush=True)
    sys.exit(max(medians) > SECONDS_MAX)


main()
