"""The cases of the overload suite. `run` describes them."""

import argparse

import crowd
from overload import WORKLOADS, Testbed, Workload

# The multiples of the capacity for each workload.
FULL = dict.fromkeys(WORKLOADS, (2, 10))
SHORT = {
    Workload("librdkafka", 1, False): (10,),
    Workload("librdkafka", 100, True): (2,),
    Workload("java", 1, True): (10,),
    Workload("java", 100, False): (2,),
}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--megabytes", type=int, default=600)
    parser.add_argument("--short", action="store_true")
    args = parser.parse_args()

    with Testbed.start() as testbed:
        for workload, factors in (SHORT if args.short else FULL).items():
            capacity = testbed.saturate(workload, args.megabytes // 4).megabytes_per_second
            for factor in factors:
                result = testbed.overload(workload, args.megabytes, capacity, factor)
                print(f"{workload}, {factor} times {capacity:.0f} MB/s: {result}", flush=True)
        if not args.short:
            crowd.run(testbed)


if __name__ == "__main__":
    main()
