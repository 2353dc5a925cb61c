"""A source database, three brokers, two workers and a PostgreSQL as a target, and the kills among them."""

import argparse
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import confluent_kafka
import psycopg
import pymysql
from harness import Bandwidth, Cluster, Proxy, Route, wait_for
from servers import Postgres, Worker

# At this rate a snapshot takes about a minute.
SNAPSHOT_BYTES_PER_SECOND = 200_000
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}
PATIENCE = 300


class Deployment:
    def __init__(self, stack, seed, source):
        self.seed = seed
        self.random = random.Random(seed)
        self.source = stack.enter_context(source)
        self.postgres = stack.enter_context(Postgres())
        self.cluster = stack.enter_context(Cluster())
        self.bootstrap = self.cluster.bootstrap
        self.workers = [stack.enter_context(Worker(self.bootstrap, WORKER)) for _ in range(2)]
        # It makes a snapshot last, however fast the machine is.
        self.throttle = Bandwidth(SNAPSHOT_BYTES_PER_SECOND)
        self.proxy = stack.enter_context(Proxy(self.source.port, Route(to_client=self.throttle)))
        stack.push(self.print_statuses)
        self.snapshot_kills = []
        self.kills = [self.kill_capturing_worker, self.kill_other_worker, self.kill_broker, self.kill_source]

    @contextmanager
    def load(self):
        """Runs the subclass's `write_until` meanwhile."""
        is_done = threading.Event()
        with ThreadPoolExecutor() as pool:
            running = pool.submit(self.write_until, is_done)
            try:
                yield
            finally:
                is_done.set()
            running.result()

    def start_capture(self, keys=None):
        self.workers[0].put("capture", self.source.capture("bank") | (keys or {}) | {
            "database.port": self.proxy.port, "topic.creation.default.partitions": 2,
            "topic.creation.default.replication.factor": 3})

    def start_sql_sink(self, name, database, user, keys):
        self.workers[0].put(name, keys | {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": database.jdbc,
            "connection.username": user, "connection.password": "secret", "insert.mode": "upsert",
            "primary.key.mode": "record_key", "delete.enabled": True, "schema.evolution": "basic",
            "collection.name.format": "${source.table}"})

    def capturing_worker(self):
        def owner():
            tasks = self.workers[0].status("capture").get("tasks", [])
            return [it for it in self.workers for task in tasks if task["worker_id"] == it.id]
        return wait_for("owner of the capture", owner)[0]

    # Each of these kills a process, and returns the function that starts it again.

    def kill_capturing_worker(self):
        return kill(self.capturing_worker())

    def kill_other_worker(self):
        return kill(self.workers[self.capturing_worker() is self.workers[0]])

    def kill_source(self):
        return kill(self.source)

    def kill_broker(self):
        broker = self.random.randint(1, 3)
        self.cluster.kill(broker)
        return lambda: self.cluster.start(broker)

    def kill_during_snapshot(self, topic):
        """One kill of each kind, after the snapshot has made progress and before it has ended."""
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.bootstrap, "group.id": "snapshot",
                                             "enable.auto.commit": False, "isolation.level": "read_committed"})
        rows = 0

        def count_rows():
            nonlocal rows
            values = (it.value() for it in consumer.consume(100_000, 0.05) if not it.error())
            count = sum(b'"op":"r"' in (value or b"") for value in values)
            rows += count
            return count

        wait_for(topic, lambda: topic in consumer.list_topics(timeout=30).topics)
        consumer.assign([confluent_kafka.TopicPartition(topic, n, confluent_kafka.OFFSET_BEGINNING) for n in (0, 1)])
        for fault in self.random.sample([self.kill_capturing_worker, self.kill_broker, self.kill_source], 3):
            wait_for("more rows of the snapshot", count_rows, PATIENCE)
            restart = fault()
            self.snapshot_kills.append(time.time() * 1000)
            print(f"pipeline: {fault.__name__} after {rows} rows of the snapshot", flush=True)
            restart()
            count_rows()
        consumer.close()
        self.throttle.bytes_per_second = None

    def kill_while_streaming(self, seconds):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for fault in self.random.sample(self.kills, len(self.kills)):
                time.sleep(self.random.uniform(1, 6))
                restart = fault()
                print(f"pipeline: {fault.__name__}", flush=True)
                time.sleep(self.random.uniform(0, 3))
                restart()

    def check_table(self, target, query):
        expected = set(self.source.sql(query))
        assert expected, f"the source has no rows for {query}"
        wait_for(lambda: f"equal rows for {query} in {type(target).__name__}: {differences(target, query, expected)}",
                 lambda: not differences(target, query, expected) or time.sleep(1), PATIENCE)

    def print_statuses(self, failure, *_):
        for worker in self.workers:
            if failure and worker.is_ready():
                print(worker.request("GET", "/connectors?expand=status").text, flush=True)


def kill(server):
    server.kill()
    return server.start


def differences(database, query, expected):
    """A description of how the query's rows differ from those expected, if they do."""
    try:
        found = set(database.sql(query))
    except (psycopg.ProgrammingError, pymysql.ProgrammingError) as error:
        return str(error)
    missing, extra = sorted(expected - found), sorted(found - expected)
    return (missing or extra) and f"{len(missing)} missing {missing[:3]}, {len(extra)} extra {extra[:3]}"


def main(pipeline, *arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=20, help="for how long kills go on after the snapshot's")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    options = parser.parse_args()
    flags = f"--seconds {options.seconds} --seed {options.seed}"
    print("pipeline: replay with tests/connect/pipeline/run", *arguments, flags, flush=True)
    with ExitStack() as stack:
        pipeline(stack, options.seed).run(options.seconds)
