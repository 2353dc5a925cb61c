"""The arguments of the suite. `run` starts this once for each part."""

import argparse
import random
import signal

import bad_input
import comparison
import load
import outage
import readers

PARTS = {
    "readers": lambda _: readers.check(),
    "bad-input": lambda _: bad_input.check(),
    "outage": lambda _: outage.check(),
    "kafka": lambda _: comparison.check(),
    "load": lambda options: load.check(options.megabytes, options.seed),
}


def unwind(number, _frame):
    """Lets the context managers stop their servers. `timeout` may send the signal twice."""
    signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main():
    parser = argparse.ArgumentParser(prog="tests/run tiered-storage", add_help=False)
    parser.add_argument("parts", nargs="*", metavar="|".join(PARTS))
    parser.add_argument("--megabytes", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--list", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--run", help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")

    if options.list:
        print(*options.parts or PARTS)
    else:
        signal.signal(signal.SIGTERM, unwind)
        PARTS[options.run](options)


main()
