"""Runs scenarios against one broker and worker: main.py RUNS FIRST_SEED [postgres|mysql|mariadb ...].

Each run has a database as its source and a schema as its replica. The sink connects to PostgreSQL through PgBouncer.
Runs proceed in groups, and the worker is killed when each of a group has reached the step that its seed picks.
A seed fixes the statements and the faults, but not how far the connectors have got when a fault occurs.
"""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from operator import methodcaller

from binlog_run import BinlogRun
from confluent_kafka.admin import AdminClient, NewTopic
from databases import BinlogMariaDb, MySql
from harness import Broker
from postgres_run import PostgresRun
from replication import Run
from servers import PgBouncer, Postgres, Worker
from values import DEFINITIONS

GROUP_SIZE = 10
POSTGRES = ["fsync=off", "max_replication_slots=40", "max_wal_senders=40", "max_connections=200",
            "timezone=America/Chicago"]
BINLOG_SERVERS = {"mysql": MySql, "mariadb": BinlogMariaDb}
BINLOG_FLAGS = ["--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0", "--default-time-zone=-06:00"]
# A worker that was killed leaves its groups after these times.
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}


def run_group(runs: list[Run], admin: AdminClient, worker: Worker) -> None:
    for created in admin.create_topics([NewTopic(topic, 1, 1) for run in runs for topic in run.topics]).values():
        created.result()

    with ThreadPoolExecutor(len(runs)) as pool:
        def advance(phase: Callable[[Run], None]) -> None:
            list(pool.map(lambda run: run.attempt(phase), runs))

        advance(methodcaller("start"))
        advance(Run.work_until_kill)
        worker.kill()
        worker.start()
        advance(Run.finish)
        list(pool.map(methodcaller("close"), runs))


def run_seeds(seeds: range, new_run: Callable[[int], Run], admin: AdminClient, worker: Worker) -> list[Run]:
    done: list[Run] = []
    for start in range(0, len(seeds), GROUP_SIZE):
        runs = [new_run(seed) for seed in seeds[start:start + GROUP_SIZE]]
        run_group(runs, admin, worker)
        done += runs
        print(f"migrations: {len(done)} runs from {runs[0].source_name}, "
              f"{sum(run.has_new_snapshot for run in done)} with a new snapshot, "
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
        admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
        for source in sources:
            if source == "postgres":
                done += run_seeds(seeds, lambda seed: PostgresRun(seed, postgres, pooler, worker), admin, worker)
                continue
            with BINLOG_SERVERS[source](*BINLOG_FLAGS) as database:
                done += run_seeds(seeds, partial(BinlogRun, source, database, pooler, worker), admin, worker)
    sys.exit(any(run.has_failed for run in done))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or ["postgres", *BINLOG_SERVERS])
