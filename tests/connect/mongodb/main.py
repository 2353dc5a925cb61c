"""Runs the checks of the MongoDB sink, or those whose names contain an argument."""

import sys
import traceback

import documents
import failures
import leases
from databases import MongoDb
from harness import Broker
from servers import Worker
from setting import Setting, create_certificates


def main():
    checks = [check for check in documents.CHECKS + failures.CHECKS + leases.CHECKS
              if any(word in check.__name__ for word in sys.argv[1:] or [""])]
    failed = []
    limits = {"connect.allowed.hosts": "127.0.0.1", "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    with Broker() as broker, Worker(broker.bootstrap, limits) as worker:
        tls = create_certificates(worker.dir)
        with MongoDb("--auth", "--setParameter", "enableTestCommands=1", *tls) as server:
            it = Setting(broker, worker, server)
            for check in checks:
                try:
                    check(it)
                    print(f"mongodb: {check.__name__} passed", flush=True)
                except (AssertionError, TimeoutError):
                    traceback.print_exc()
                    failed.append(check.__name__)
                it.delete_connectors()
            # A server shows its log only if the failure leaves its `with` block.
            assert checks and not failed, failed


if __name__ == "__main__":
    main()
