"""A change is applied once, although the response to its commit is lost and its record is compacted meanwhile."""

from concurrent.futures import ThreadPoolExecutor

from harness import Broker, Proxy, Route, wait_for
from servers import Worker, consume

END_TXN = (26).to_bytes(2)
COMPACT_SOON = {"config.storage.segment.ms": 100, "config.storage.min.cleanable.dirty.ratio": 0.01}


def set_level(worker: Worker, level: str) -> None:
    worker.call("PUT", "/admin/loggers/root?scope=cluster", {"level": level})


def level_on(worker: Worker) -> str:
    return worker.call("GET", "/admin/loggers/root")["level"]


def route_that_holds_responses_after_a_commit() -> Route:
    def observe(chunk: bytes) -> None:
        if chunk[4:6] == END_TXN and b"connect-cluster-" in chunk:
            route.to_client.bytes_per_second = 1e-6

    route = Route(observe=observe)
    return route


def overwrite_until_compacted(broker: Broker, worker: Worker) -> None:
    def is_compacted() -> bool:
        # Each write can also roll the segment.
        set_level(worker, "ERROR")
        return all(b"DEBUG" not in (message.value() or b"") for message in consume(broker.bootstrap, "connect-config"))

    wait_for("compaction of the first change", is_compacted)


def main() -> None:
    broker = Broker("log.cleaner.backoff.ms=100")
    port = int(broker.add_listener("PROXIED").rpartition(":")[2])
    proxy = Proxy(port, route_that_holds_responses_after_a_commit())
    broker.configure(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT",
        f"advertised.listeners=PLAINTEXT://{broker.bootstrap},PROXIED://{proxy.address}",
    )

    with broker, ThreadPoolExecutor() as pool, Worker(broker.bootstrap, COMPACT_SOON) as other:
        cut_off = Worker(proxy.address)
        try:
            with proxy:
                cut_off.start()
                first_change = pool.submit(set_level, cut_off, "DEBUG")
                wait_for("first change on the other worker", lambda: level_on(other) == "DEBUG")
                overwrite_until_compacted(broker, other)
                assert not first_change.done()

            # The responses that were held are lost with their connections.
            proxy.route = Route()
            with proxy:
                first_change.result()
                assert level_on(cut_off) == "ERROR", "the first change was applied again, after the second"
        finally:
            cut_off.close()
    print("a change whose commit was in doubt was applied once")


if __name__ == "__main__":
    main()
