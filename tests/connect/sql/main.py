"""Runs the checks on both databases at once, each with a broker and a worker of its own."""

import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import capture
import exactness
import failures
import partitions
import repairs
import replicas
import round_trip
import sink
import source
import surroundings
from harness import Broker
from servers import MariaDb, Postgres, Worker
from setting import Setting

# A worker that was killed leaves its groups after these times.
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}


def run(server, checks):
    """Returns whether all checks have passed."""
    has_passed = True
    with server() as database, Broker() as broker, Worker(broker.bootstrap, WORKER) as worker:
        setting = Setting(database, broker, worker)
        for check in checks:
            name, start = f"sql: {server.__name__}: {check.__name__}", time.monotonic()
            try:
                check(setting)
                print(f"{name} passed in {time.monotonic() - start:.0f} s", flush=True)
            except Exception:
                has_passed = False
                print(f"{name} FAILED\n{traceback.format_exc()}{setting.statuses()}", flush=True)
            setting.delete_connectors()
    return has_passed


def main():
    checks = [*source.CHECKS, *exactness.CHECKS, *sink.CHECKS, *round_trip.CHECKS, *capture.CHECKS,
              *surroundings.CHECKS, *replicas.CHECKS, *repairs.CHECKS, *partitions.CHECKS, *failures.CHECKS]
    checks = [check for check in checks if any(word in check.__name__ for word in sys.argv[1:] or [""])]
    assert checks, "no check has such a name"
    on_postgres = [check for check in checks if check not in replicas.MARIADB_ONLY]
    on_mariadb = [check for check in checks if check not in surroundings.POSTGRES_ONLY + replicas.POSTGRES_ONLY]
    with ThreadPoolExecutor() as pool:
        sys.exit(not all(list(pool.map(run, (Postgres, MariaDb), (on_postgres, on_mariadb)))))


if __name__ == "__main__":
    main()
