"""Runs scenarios against one broker and worker: main.py RUNS FIRST_SEED [SOURCE...].

Each run has a database as its source and a schema as its replica. The sink connects to PostgreSQL through PgBouncer.
Runs proceed in groups, and the worker is killed when each of a group has reached the step that its seed picks.
It is killed again after the last step, while repairs may run. In every second group, the source also fails over.
A seed fixes the statements and the faults, but not how far the connectors have got when a fault occurs.
"""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import groupby
from operator import methodcaller

import sources
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker
from replication import Run
from servers import PgBouncer, Postgres, Worker
from values import DEFINITIONS

GROUP_SIZE = 10
# A worker that was killed leaves its groups after these times.
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}


def run_group(runs: list[Run], source, fails_over: bool, broker: Broker, worker: Worker) -> None:
    if fails_over:
        source.prepare_failover()
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    topics = [NewTopic(topic, partitions, 1) for run in runs for topic, partitions in run.topics.items()]
    for created in admin.create_topics(topics).values():
        created.result()

    with ThreadPoolExecutor(len(runs)) as pool:
        def advance(phase: Callable[[Run], None]) -> None:
            list(pool.map(lambda run: run.attempt(phase), runs))

        advance(methodcaller("start"))
        advance(Run.work_until_kill)
        worker.kill()
        worker.start()
        if fails_over:
            source.fail_over()
            advance(methodcaller("follow_failover"))
        advance(Run.finish)
        worker.kill()
        worker.start()
        advance(Run.await_equality)
        values = read_topics(broker, {run.name for run in runs})
        advance(lambda run: run.check_topics(values))
        list(pool.map(methodcaller("close"), runs))


def read_topics(broker: Broker, prefixes: set[str]) -> dict[str, list[bytes]]:
    """The committed values of the topics with these prefixes."""
    keys = {"bootstrap.servers": broker.bootstrap, "group.id": "check", "enable.auto.commit": False,
            "enable.partition.eof": True, "isolation.level": "read_committed"}
    with closing(Consumer(keys)) as consumer:
        topics = consumer.list_topics(timeout=30).topics
        values: dict[str, list[bytes]] = {name: [] for name in topics if name.partition(".")[0] in prefixes}
        unread = {(name, index) for name in values for index in topics[name].partitions}
        consumer.assign([TopicPartition(name, index, OFFSET_BEGINNING) for name, index in unread])
        while unread:
            message = consumer.poll(60)
            assert message is not None, f"{unread} cannot be read"
            if message.error():
                assert message.error().name() == "_PARTITION_EOF", message.error()
                unread.discard((message.topic(), message.partition()))
            elif message.value():
                values[message.topic()].append(message.value())
    return values


def run_seeds(seeds: range, source, replica: PgBouncer, broker: Broker, worker: Worker) -> list[Run]:
    done: list[Run] = []
    for number, group in groupby(seeds, lambda seed: (seed - 1) // GROUP_SIZE):
        runs = [source.new_run(seed, replica, worker) for seed in group]
        run_group(runs, source, number % 2 == 1, broker, worker)
        done += runs
        print(f"migrations: {len(done)} runs from {source.name}, "
              f"{sum(run.has_needed_operator for run in done)} with an operator, "
              f"failed seeds: {[run.seed for run in done if run.has_failed]}", flush=True)
    return done


def main(count: int, first_seed: int, names: list[str]) -> None:
    seeds = range(first_seed, first_seed + count)
    done: list[Run] = []
    with (Postgres(*sources.POSTGRES) as postgres, PgBouncer(postgres) as pooler, Broker() as broker,
          Worker(broker.bootstrap, WORKER) as worker):
        sources.trust_clients(postgres)
        postgres.sql(DEFINITIONS)
        for name in names:
            with ExitStack() as stack:
                done += run_seeds(seeds, sources.open_source(name, stack), pooler, broker, worker)
    sys.exit(any(run.has_failed for run in done))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or sources.NAMES)
