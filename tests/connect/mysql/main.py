"""Runs each check on both servers, and some on MySQL 8.

The checks share the processes, and each has a database and a connector.
"""

import sys
import time
import traceback
from contextlib import ExitStack

import cascades
import divergence
import interruption
import keys
import maintenance
import operation
import snapshot
import stream
from capture import WORKER, Capture
from databases import BinlogMariaDb, MySql, MySql8
from harness import Broker
from servers import Worker

CHECKS = [*stream.CHECKS, *snapshot.CHECKS, *operation.CHECKS, *divergence.CHECKS, *interruption.CHECKS, *keys.CHECKS,
          *maintenance.CHECKS, *cascades.CHECKS]


def has_passed(check, server, broker, worker):
    kind = type(server).__name__
    start = time.monotonic()
    try:
        with ExitStack() as stack:
            check(Capture(f"{kind.lower()}{CHECKS.index(check)}", stack, server, broker, worker))
    except Exception:
        print(f"{kind}:{check.__name__} FAILED\n{traceback.format_exc()}{worker.log()[-1500:]}", flush=True)
        return False
    print(f"{kind}:{check.__name__} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main():
    words = sys.argv[1:] or [""]
    outcomes = []
    with Broker() as broker, Worker(broker.bootstrap, WORKER) as worker:
        for kind, own in (BinlogMariaDb, CHECKS), (MySql, CHECKS), (MySql8, divergence.LABEL_CHECKS):
            checks = [check for check in own if any(word in f"{kind.__name__}:{check.__name__}" for word in words)]
            if checks:
                with kind() as server:
                    outcomes += [has_passed(check, server, broker, worker) for check in checks]
    assert outcomes, "no check has such a name"
    sys.exit(outcomes.count(False))


if __name__ == "__main__":
    main()
