"""Measures change data capture. `bench/connect` runs it."""

import argparse
import importlib
import itertools
import os
import subprocess
import time
from pathlib import Path
from typing import Any

from harness import Broker, wait_for

# They have no types.
databases: Any = importlib.import_module("databases")
servers: Any = importlib.import_module("servers")
kafka: Any = importlib.import_module("confluent_kafka")
footprint: Any = importlib.import_module("footprint")

COLUMNS = ("id bigint PRIMARY KEY, customer int NOT NULL, status text NOT NULL, note text, "
           "total numeric(12, 2) NOT NULL, placed timestamp NOT NULL")
ROWS_PER_TRANSACTION = 10
# Larger batches in Debezium's queue and in the producer.
TUNING = {"max.batch.size": 8192, "max.queue.size": 32768, "producer.override.batch.size": 262144,
          "producer.override.linger.ms": 10}
# A topic whose end has not moved for this long has all its records.
QUIET_SECONDS = 2.0


class Postgres:
    """The database of a benchmark."""

    ROWS = "SELECT i, i % 9973, 'placed', md5(i::text), i % 100000 / 100.0, now() FROM generate_series({}, {}) i"
    namespace = "public"

    def __init__(self) -> None:
        self.server = servers.Postgres("synchronous_commit=off", "max_wal_size=8GB")

    def insert(self, table: str, rows: int, rows_per_transaction: int) -> None:
        batch = self.ROWS.format("base", f"base + {rows_per_transaction - 1}")
        self.server.sql(f"DO $$ BEGIN FOR base IN 1..{rows} BY {rows_per_transaction} LOOP "
                        f"INSERT INTO {table} {batch}; COMMIT; END LOOP; END $$")
        self.server.sql(f"VACUUM ANALYZE {table}")
        self.server.sql("CHECKPOINT")

    def keys(self, name: str, _bootstrap: str) -> dict[str, Any]:
        return {"plugin.name": "pgoutput", "slot.name": name, "publication.name": name,
                "publication.autocreate.mode": "filtered"}

    def is_streaming(self) -> bool:
        return bool(self.server.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"))

    def disconnect(self) -> None:
        wait_for("idle slots", lambda: not self.server.sql("SELECT 1 FROM pg_replication_slots WHERE active"))

    def discard_changes(self) -> None:
        self.server.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")


class MySql:
    """The same for MySQL."""

    READERS = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"
    namespace = "shop"

    def __init__(self) -> None:
        self.server = databases.MySql("--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0",
                                      "--innodb-buffer-pool-size=1G", "--cte-max-recursion-depth=100000000")

    def insert(self, table: str, rows: int, rows_per_transaction: int) -> None:
        with self.server.connect() as connection, connection.cursor() as cursor:
            for base in range(0, rows, rows_per_transaction):
                numbers = f"SELECT {base} + 1 UNION ALL SELECT i + 1 FROM n WHERE i < {base + rows_per_transaction}"
                cursor.execute(f"INSERT INTO {table} WITH RECURSIVE n(i) AS ({numbers}) SELECT i, i % 9973, 'placed', "
                               "left(sha2(i, 256), 32), i % 100000 / 100.0, now() FROM n")

    def keys(self, name: str, bootstrap: str) -> dict[str, Any]:
        return {"schema.history.internal.kafka.bootstrap.servers": bootstrap,
                "schema.history.internal.kafka.topic": f"{name}-history"}

    def is_streaming(self) -> bool:
        return bool(self.server.sql(self.READERS))

    def disconnect(self) -> None:
        """The server notices that a reader has left only when it has an event to send."""
        wait_for("end of the readers", lambda: self.server.sql("FLUSH BINARY LOGS") or not self.is_streaming())

    def discard_changes(self) -> None:
        self.server.sql("PURGE BINARY LOGS BEFORE now()")


class Bench:
    """One broker and one database, which the workers use in turn."""

    def __init__(self, broker: Any, database: Postgres | MySql) -> None:
        self.broker = broker
        self.database = database
        self.names = (f"run{number}" for number in itertools.count())

    def create_table(self, name: str, rows: int) -> None:
        self.database.server.sql(f"CREATE TABLE {name} ({COLUMNS})")
        if rows:
            self.database.insert(name, rows, rows)

    def snapshot(self, worker: Any, keys: dict[str, Any], table: str, rows: int) -> Any:
        name = next(self.names)
        topic = self.create_topic(name, table)
        worker.put(name, self.config(name, table) | keys)
        return self.finish(worker, name, topic, rows)

    def stream(self, worker: Any, keys: dict[str, Any], rows: int, rows_per_transaction: int) -> Any:
        """Measures how fast a connector reads changes that were made while it was stopped."""
        name = next(self.names)
        self.create_table(name, 0)
        topic = self.create_topic(name, name)
        worker.put(name, self.config(name, name) | keys | {"snapshot.mode": "no_data"})
        wait_for("stream", self.database.is_streaming)
        # A worker has time to store where it has begun.
        time.sleep(QUIET_SECONDS)
        worker.call("PUT", f"/connectors/{name}/stop")
        self.database.disconnect()

        self.database.insert(name, rows, rows_per_transaction)
        worker.call("PUT", f"/connectors/{name}/resume")
        result = self.finish(worker, name, topic, rows)
        self.database.server.sql(f"DROP TABLE {name}")
        return result

    def config(self, name: str, table: str) -> dict[str, Any]:
        return dict(self.database.server.capture(name)) | self.database.keys(name, self.broker.bootstrap) | {
            "table.include.list": f"{self.database.namespace}.{table}", "extended.headers.enabled": False}

    def create_topic(self, name: str, table: str) -> str:
        topic = f"{name}.{self.database.namespace}.{table}"
        self.highwater("topic", "create", topic, "--partitions", "1")
        return topic

    def finish(self, worker: Any, name: str, topic: str, rows: int) -> Any:
        """Measures, checks that every row has arrived once, and removes what the run has made."""
        result = self.measure(worker.process.pid, topic, rows)
        worker.call("DELETE", f"/connectors/{name}")
        count = len(self.highwater("consume", topic, "--from", "earliest", "--exit-at-end", "--read-committed",
                                   "--format", "x"))
        assert count == rows, f"{topic} has {count} records, not {rows}"
        self.highwater("topic", "delete", topic)
        self.database.disconnect()
        self.database.discard_changes()
        return result

    def measure(self, pid: int, topic: str, rows: int) -> Any:
        """From the first record in the log, so that neither worker's start counts, to the last committed one."""
        consumers = [kafka.Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": "bench",
                                     "isolation.level": level}) for level in ("read_uncommitted", "read_committed")]

        def end(consumer: Any) -> int:
            return int(consumer.get_watermark_offsets(kafka.TopicPartition(topic, 0), timeout=30)[1])

        deadline = time.monotonic() + 900
        first = wait_for(f"a record in {topic}", lambda: end(consumers[0]), 900, interval=0.01)
        began, cpu_before = time.monotonic(), footprint.cpu_seconds(pid)
        last, ended, cpu_after = 0, began, cpu_before
        while last < rows or time.monotonic() < ended + QUIET_SECONDS:
            assert time.monotonic() < deadline, f"only {last} records have arrived in {topic}"
            if (now := end(consumers[1])) != last:
                last, ended, cpu_after = now, time.monotonic(), footprint.cpu_seconds(pid)
            time.sleep(0.05)
        for consumer in consumers:
            consumer.close()
        measured = rows - first
        return footprint.Result(measured / (ended - began), (cpu_after - cpu_before) * 1e6 / measured,
                                footprint.peak_mib(pid))

    def highwater(self, *arguments: str) -> bytes:
        command = [os.environ["HIGHWATER"], *arguments, "--bootstrap", self.broker.bootstrap]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout


def compare(bench: Bench, settings: dict[str, str], options: argparse.Namespace) -> None:
    rows = options.rows
    workloads = ["One transaction"] if options.transaction else ["Snapshot", "Streaming"]
    rows_per_transaction = rows if options.transaction else ROWS_PER_TRANSACTION
    bench.create_table("orders", rows)
    bootstrap = bench.broker.bootstrap
    if options.against:
        peer = servers.Worker(bootstrap, settings, "other")
        peer.program = options.against.resolve() / "highwater-connect"
    else:
        peer = servers.JavaWorker(bootstrap, settings, "java")

    with servers.Worker(bootstrap, settings, "ours") as ours, peer:
        workers: list[tuple[Any, dict[str, Any]]] = [(ours, {}), (peer, TUNING if options.tuned else {})]
        print(f"| Workload | Highwater | {options.against or 'Java with Debezium'} | Ratio |\n|---|---|---|---|")
        for workload in workloads:
            # The first round warms the JVM up, and is not counted.
            results = [[bench.snapshot(worker, keys, "orders", rows) if workload == "Snapshot"
                        else bench.stream(worker, keys, rows, rows_per_transaction) for worker, keys in workers]
                       for _ in range(1 + options.rounds)][1:]
            footprint.print_comparison(workload, "row", [it[0] for it in results], [it[1] for it in results])


def measure_large(bench: Bench, settings: dict[str, str], table_rows: int) -> None:
    bench.create_table("orders", table_rows)
    print("| Workload | Rows/s | Peak memory |\n|---|---|---|")
    for workload in (f"A table of {table_rows:,} rows", "A transaction of a million rows"):
        with servers.Worker(bench.broker.bootstrap, settings, f"large-{next(bench.names)}") as worker:
            result = (bench.snapshot(worker, {}, "orders", table_rows) if "table" in workload
                      else bench.stream(worker, {}, 1_000_000, 1_000_000))
        print(f"| {workload} | {result.per_second:,.0f} | {result.peak_mib:.0f} MiB |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/connect", description=__doc__)
    parser.add_argument("--rows", type=int, default=500_000, help="the rows of one run; a multiple of 10")
    parser.add_argument("--rounds", type=int, default=3, help="the runs of each worker that count")
    parser.add_argument("--schemas", action="store_true", help="put the schema in each record, as by default")
    parser.add_argument("--tuned", action="store_true", help="give Java larger batches")
    parser.add_argument("--transaction", action="store_true", help="stream all rows as one transaction")
    parser.add_argument("--large", action="store_true", help="measure only Highwater, with 20 times the rows")
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="another build's programs, instead of Java")
    parser.add_argument("--mysql", action="store_true", help="capture from MySQL")
    options = parser.parse_args()
    settings = {f"{side}.converter.schemas.enable": str(options.schemas).lower() for side in ("key", "value")}
    database = MySql() if options.mysql else Postgres()
    with Broker() as broker, database.server:
        bench = Bench(broker, database)
        if options.large:
            measure_large(bench, settings, 20 * options.rows)
        else:
            compare(bench, settings, options)


if __name__ == "__main__":
    main()
