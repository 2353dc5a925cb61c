"""Runs the scenarios: `main.py HIGHWATER [PATTERN...]`. See `run`."""

import base64
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from functools import partial

import clients
import dead_letters
import example
import tools
import topics
from harness import AUTHORIZER, Cluster
from queues import Queue

Scenarios = dict[str, Callable[[Queue], None]]
CLIENTS = ("python", "java", "franz")
# The scenarios mostly wait.
CONCURRENCY = 5
SETTINGS = [
    "auto.create.topics.enable=false",
    # A leader change repeats deliveries, so only a scenario may cause one, even on a busy machine.
    "auto.leader.rebalance.enable=false",
    "broker.session.timeout.ms=9000",
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.min.record.lock.duration.ms=1000",
    "log.cleaner.backoff.ms=500",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
]


def named(*scenarios: Callable[..., None], prefix: str = "", **arguments: object) -> Scenarios:
    return {prefix + scenario.__name__: partial(scenario, **arguments) for scenario in scenarios}


def clusters() -> list[tuple[list[str], Scenarios]]:
    """The additional settings of each cluster, and the scenarios that share it."""
    every_client = clients.implicit, clients.acknowledgements, clients.backoff, clients.order_by_key
    # Order by key has its own read path, which decodes batches.
    both_orders = topics.read_committed, topics.compacted, topics.compressed, topics.encrypted, topics.deleted_records
    ordinary = {
        **named(tools.admin_tools, tools.console_consumer, example.example_worker),
        **named(topics.fetch_quota, topics.delay, topics.hot_key, topics.deleted_topic),
        **named(*every_client, prefix="python-", client="python"),
        **named(*every_client, clients.record_limit, clients.renewal, prefix="java-", client="java"),
        **named(*every_client, clients.record_limit, prefix="franz-", client="franz"),
        **named(*both_orders, prefix="unordered-", group={}),
        **named(*both_orders, prefix="ordered-", group=topics.BY_KEY),
        **named(dead_letters.letters_without_copies, dead_letters.letters_with_copies),
        **named(dead_letters.letters_wait_for_their_topic, dead_letters.letters_of_large_records),
    }
    restarts = {f"{name}-rolling_restarts": partial(dead_letters.rolling_restarts, client=name) for name in CLIENTS}
    return [
        ([], ordinary),
        ([], restarts),
        (["errors.deadletterqueue.auto.create.topics.enable=true"], named(dead_letters.letters_create_their_topic)),
        ([AUTHORIZER, "allow.everyone.if.no.acl.found=true"], named(topics.acls)),
        *(([], named(topics.killed_leader, prefix=f"{name}-", client=name)) for name in CLIENTS),
    ]


def run_scenario(cluster: Cluster, name: str, scenario: Callable[[Queue], None]) -> bool:
    begin = time.monotonic()
    try:
        scenario(Queue(cluster, name))
    except Exception:
        print(f"FAILED: tests/run share-groups {name}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"ok {name} ({time.monotonic() - begin:.1f} s)", flush=True)
    return True


def run_cluster(binary: str, settings: list[str], scenarios: Scenarios) -> None:
    # This order alternates the clients. JVMs that all start at once would use up their scenarios' time.
    names = sorted(scenarios, key=lambda name: name.rpartition("-")[2])
    with Cluster(*SETTINGS, *settings, binary=binary) as cluster, ThreadPoolExecutor(CONCURRENCY) as pool:
        runs = {name: pool.submit(run_scenario, cluster, name, scenarios[name]) for name in names}
        failed = [name for name, run in runs.items() if not run.result()]
        assert cluster.running() == [1, 2, 3], "a broker has exited"
        assert not failed, f"failed: {' '.join(failed)}"


def main(binary: str, *patterns: str) -> None:
    os.environ["HIGHWATER_ENCRYPTION_MASTER_KEYS"] = base64.b64encode(os.urandom(32)).decode()
    # A shell's background job ignores SIGINT, and the example worker would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    selected = set()
    for pattern in patterns or ["*"]:
        matches = {name for _, scenarios in clusters() for name in scenarios if fnmatch(name, pattern)}
        assert matches, f"no scenario matches {pattern}"
        selected |= matches

    for settings, scenarios in clusters():
        if chosen := {name: scenario for name, scenario in scenarios.items() if name in selected}:
            run_cluster(binary, settings, chosen)
    print(f"share-groups: {len(selected)} scenarios passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
