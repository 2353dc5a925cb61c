"""The cases of the overload suite. `run` describes them."""

import argparse

import crowd
from overload import WORKLOADS, Testbed, Workload

# Each workload with its multiple of the capacity, and its share of --megabytes.
SHORT = [
    (Workload("librdkafka", 1, False), 10, 1.0),
    (Workload("librdkafka", 100, True), 2, 0.25),
    (Workload("java", 1, True), 10, 0.5),
    (Workload("java", 100, False), 2, 0.5),
]


def run(testbed: Testbed, workload: Workload, megabytes: int, factors: list[int]) -> None:
    capacity = testbed.saturate(workload, megabytes // 4).megabytes_per_second
    for factor in factors:
        result = testbed.overload(workload, megabytes, capacity, factor)
        print(f"{workload}, {factor} times {capacity:.0f} MB/s: {result}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--megabytes", type=int, default=400)
    parser.add_argument("--short", action="store_true")
    args = parser.parse_args()

    if args.short:
        with Testbed.start() as testbed:
            for workload, factor, share in SHORT:
                run(testbed, workload, int(share * args.megabytes), [factor])
            crowd.run(testbed, 400)
        return

    for workload in WORKLOADS:
        with Testbed.start() as testbed:
            run(testbed, workload, args.megabytes, [2, 10])
    with Testbed.start() as testbed:
        crowd.run(testbed, 800)


if __name__ == "__main__":
    main()
