"""Starts the wheel's broker repeatedly; run it through ./fixture."""

import subprocess
import time
from statistics import median
from urllib.request import urlopen

import highwater  # type: ignore[import-not-found]

ROUNDS = 20


def measure() -> tuple[float, float]:
    began = time.monotonic()
    with highwater.Broker() as broker:
        ready = time.monotonic() - began
        subprocess.run([highwater.binary(), "produce", "orders", "-b", broker.bootstrap], input=b"one", check=True)
        with urlopen(f"{broker.registry}/subjects") as response:
            assert response.read() == b"[]"
        return ready, time.monotonic() - began


if __name__ == "__main__":
    columns = zip(*(measure() for _ in range(ROUNDS)), strict=True)
    for name, seconds in zip(("ready", "a record is written, and the registry has responded"), columns, strict=True):
        print(f"{name}: median {median(seconds):.3f} s, slowest {max(seconds):.3f} s")
