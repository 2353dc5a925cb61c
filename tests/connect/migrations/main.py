"""Runs scenarios against one broker and worker: main.py RUNS FIRST_SEED [postgres|mysql|mysql8|mariadb ...].

Each run has a database as its source and a schema as its replica. The sink connects to PostgreSQL through PgBouncer.
Runs proceed in groups, and the worker is killed when each of a group has reached the step that its seed picks.
It is killed again after the last step, while repairs may run.
A seed fixes the statements and the faults, but not how far the connectors have got when a fault occurs.
"""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from operator import methodcaller

from binlog_run import BinlogRun
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from databases import BinlogMariaDb, MySql, MySql8
from harness import Broker
from maintenance import CHECKSUMS
from postgres_run import PostgresRun
from replication import Run
from servers import PgBouncer, Postgres, Worker
from values import DEFINITIONS

GROUP_SIZE = 10
POSTGRES = ["fsync=off", "max_replication_slots=40", "max_wal_senders=40", "max_connections=200",
            "timezone=America/Chicago"]
BINLOG_SERVERS = {"mysql": MySql, "mysql8": MySql8, "mariadb": BinlogMariaDb}
BINLOG_FLAGS = ["--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0", "--default-time-zone=-06:00",
                "--performance-schema=OFF", "--innodb-doublewrite=0", "--innodb-flush-method=nosync"]
# A worker that was killed leaves its groups after these times.
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}


def run_group(runs: list[Run], broker: Broker, worker: Worker) -> None:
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


def run_seeds(seeds: range, new_run: Callable[[int], Run], broker: Broker, worker: Worker) -> list[Run]:
    done: list[Run] = []
    for start in range(0, len(seeds), GROUP_SIZE):
        runs = [new_run(seed) for seed in seeds[start:start + GROUP_SIZE]]
        run_group(runs, broker, worker)
        done += runs
        print(f"migrations: {len(done)} runs from {runs[0].source_name}, "
              f"{sum(run.has_needed_operator for run in done)} with an operator, "
              f"failed seeds: {[run.seed for run in done if run.has_failed]}", flush=True)
    return done


def main(count: int, first_seed: int, sources: list[str]) -> None:
    seeds = range(first_seed, first_seed + count)
    done: list[Run] = []
    with (Postgres(*POSTGRES) as postgres, PgBouncer(postgres) as pooler, Broker() as broker,
          Worker(broker.bootstrap, WORKER) as worker):
        # Tasks restart often, and SCRAM is slow on purpose.
        (postgres.dir / "data/pg_hba.conf").write_text("host all all 127.0.0.1/32 trust\n")
        postgres.sql(f"SELECT pg_reload_conf(); {DEFINITIONS}")
        for source in sources:
            if source == "postgres":
                done += run_seeds(seeds, lambda seed: PostgresRun(seed, postgres, pooler, worker), broker, worker)
                continue
            with BINLOG_SERVERS[source](*BINLOG_FLAGS) as database:
                database.sql("CREATE DATABASE percona")
                database.sql(CHECKSUMS)
                done += run_seeds(seeds, partial(BinlogRun, source, database, pooler, worker), broker, worker)
    sys.exit(any(run.has_failed for run in done))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or ["postgres", *BINLOG_SERVERS])
