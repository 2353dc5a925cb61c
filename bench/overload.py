"""Measures a cluster under overload. `bench/overload` runs it."""

import argparse
import importlib
import statistics
import sys
from typing import Any

# The module of tests/faults/overload, which the type checker does not see.
overload: Any = importlib.import_module("overload")

SHARE_OF_PEAK_MIN = 0.8
MEMORY_MIB_MAX = 512


def throughput(results: list[Any]) -> float:
    return float(statistics.median(result.megabytes_per_second for result in results))


def measure(testbed: Any, workload: Any, megabytes: int, rounds: int) -> bool:
    """Prints the row of a workload, and returns whether it meets the aims."""
    capacity = throughput([testbed.saturate(workload, megabytes) for _ in range(rounds)])
    # A few producers may not have enough in flight to reach the peak.
    peak = max(capacity, throughput([testbed.overload(workload, megabytes, capacity, 2) for _ in range(rounds)]))
    results = [testbed.overload(workload, megabytes, peak, 10) for _ in range(rounds)]

    rate = throughput(results)
    queued = sum(result.queued_requests for result in results) // rounds
    commit = max(result.slowest_seconds["commit"] for result in results)
    memory: list[float] = results[-1].peak_mib
    print(f"| {workload} | {peak:.0f} | {rate:.0f} | {rate / peak:.2f} | {queued:,} | {commit:.2f} | "
          f"{', '.join(f'{mib:.0f}' for mib in memory)} |", flush=True)
    return rate >= SHARE_OF_PEAK_MIN * peak and max(memory) <= MEMORY_MIB_MAX


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--megabytes", type=int, default=400)
    parser.add_argument("--rounds", type=int, default=1)
    args = parser.parse_args()

    print("| workload | peak, MB/s | at 10 times the load, MB/s | share of the peak | queued requests | "
          "slowest offset commit, s | peak RSS of each broker, MiB |")
    print("|---|---|---|---|---|---|---|")
    met = []
    for workload in overload.WORKLOADS:
        with overload.Testbed.start() as testbed:
            met.append(measure(testbed, workload, args.megabytes, args.rounds))
    if not all(met):
        sys.exit(f"less than {SHARE_OF_PEAK_MIN} of the peak, or more than {MEMORY_MIB_MAX} MiB")


if __name__ == "__main__":
    main()
