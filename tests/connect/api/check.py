"""Runs the script against both workers, and the other checks against ours."""

from concurrent.futures import ThreadPoolExecutor

import additions
import clients
import compare
from harness import Broker
from script import Script
from servers import JavaWorker, Worker

SETTINGS = {"offset.flush.interval.ms": 200}
SHORT_LIVED_JVM = ("-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


def responses_of_java():
    with Broker() as broker, JavaWorker(broker.bootstrap, SETTINGS, flags=SHORT_LIVED_JVM) as worker:
        return Script(broker, worker).run()


def main():
    with ThreadPoolExecutor() as pool, Broker() as broker, Worker(broker.bootstrap, SETTINGS) as worker:
        java = pool.submit(responses_of_java)
        ours = Script(broker, worker).run()
        for check in additions.CHECKS + clients.CHECKS:
            check(worker)
            print(f"api: {check.__name__} passed", flush=True)
    listed = compare.check(java.result(), ours)
    print(f"api: {len(ours)} responses match Java's, apart from the added fields and {listed} listed differences")


if __name__ == "__main__":
    main()
