"""Runs each check with a database, a broker and a worker of its own."""

import sys
import time
import traceback
from contextlib import ExitStack

import certificates
import collisions
import completeness
import debezium
import extensions
import failover
import generated
import incremental
import keys
import maintenance
import migrations
import operation
import pasted
import snapshot
import timeouts
from capture import Capture


def has_passed(check):
    start = time.monotonic()
    try:
        with ExitStack() as stack:
            check(Capture(stack, getattr(check, "programs", None)))
    except Exception:
        print(f"postgres: {check.__name__} FAILED\n{traceback.format_exc()}", flush=True)
        return False
    print(f"postgres: {check.__name__} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main():
    parts = (pasted, operation, migrations, maintenance, collisions, certificates, snapshot, incremental, keys,
             extensions, generated, timeouts, completeness, failover, debezium)
    checks = [check for part in parts for check in part.CHECKS]
    checks = [check for check in checks if any(word in check.__name__ for word in sys.argv[1:] or [""])]
    assert checks, "no check has such a name"
    sys.exit([has_passed(check) for check in checks].count(False))


if __name__ == "__main__":
    main()
