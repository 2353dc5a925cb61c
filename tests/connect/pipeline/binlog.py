"""MySQL or MariaDB -> topics -> PostgreSQL, OpenSearch and MongoDB, while processes are killed.

The table `accounts` gets the initial snapshot. The table `archive` is added later, and gets an incremental one."""

import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from contextlib import suppress

import pymysql
from databases import BinlogMariaDb, MongoDb, MySql, OpenSearch
from deployment import PATIENCE, SNAPSHOT_BYTES_PER_SECOND, Deployment, kill, main
from harness import wait_for
from servers import consume

TOPICS = {table: f"bank.shop.{table}" for table in ("accounts", "archive")}
ROWS = 10_000
# It only slows the snapshots down.
FILLER = "x" * 1000
SINKS = {"topics": ",".join(TOPICS.values()), "tasks.max": 2}
SERVERS = {"mysql": MySql, "mariadb": BinlogMariaDb}


class Pipeline(Deployment):
    def __init__(self, stack, seed, source):
        super().__init__(stack, seed, source)
        self.search = stack.enter_context(OpenSearch())
        self.mongo = stack.enter_context(MongoDb())
        self.kills += [self.kill_postgres, self.kill_opensearch, self.kill_mongodb]

    def kill_postgres(self):
        return kill(self.postgres)

    def kill_opensearch(self):
        return kill(self.search)

    def kill_mongodb(self):
        return kill(self.mongo)

    def create_tables(self):
        rows = [(key, 0, FILLER) for key in range(ROWS)]
        with self.source.connect() as connection, connection.cursor() as cursor:
            for table in TOPICS:
                cursor.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, balance bigint NOT NULL, filler text)")
                cursor.executemany(f"INSERT INTO {table} VALUES (%s, %s, %s)", rows)

    def write_until(self, is_done):
        draws = random.Random(self.seed)
        while not is_done.wait(0.1):
            with suppress(pymysql.OperationalError, pymysql.InterfaceError), self.source.connect() as connection:
                while not is_done.wait(0.1):
                    transact(connection, draws)

    def start_sinks(self):
        self.start_sql_sink("postgres", self.postgres, "postgres", SINKS)
        self.workers[0].put("search", SINKS | {
            "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            "connection.url": self.search.url, "behavior.on.null.values": "delete", "transforms": "row,id",
            "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
            "transforms.row.delete.tombstone.handling.mode": "tombstone",
            "transforms.id.type": "org.apache.kafka.connect.transforms.ExtractField$Key", "transforms.id.field": "id"})
        self.workers[0].put("mongo", SINKS | {
            "connector.class": "com.mongodb.kafka.connect.MongoSinkConnector", "connection.uri": self.mongo.uri,
            "database": "copy",
            "change.data.capture.handler": "com.mongodb.kafka.connect.sink.cdc.debezium.rdbms.mysql.MysqlHandler"})

    def add_archive(self):
        self.start_capture({"table.include.list": "shop.accounts,shop.archive"})
        wait_for("changes of the added table", lambda: consume(self.bootstrap, TOPICS["archive"]), PATIENCE)
        self.throttle.bytes_per_second = SNAPSHOT_BYTES_PER_SECOND
        subprocess.run([os.environ["HIGHWATER"], "connect", "snapshot", "capture", "shop.archive",
                        "--url", self.workers[0].url], check=True)

    def in_opensearch(self, topic):
        return {int(key): document["balance"] for key, document in self.search.documents(topic).items()}

    def in_mongodb(self, topic):
        with self.mongo.client() as client:
            return {document["_id"]["id"]: document["balance"] for document in client["copy"][topic].find()}

    def check_documents(self, read, table):
        def differing():
            return sorted(read(TOPICS[table]).items() ^ expected.items())

        expected = dict(self.source.sql(f"SELECT id, balance FROM {table}"))
        wait_for(lambda: f"equal {table} {read.__name__}: {differing()[:10]}",
                 lambda: not differing() or time.sleep(1), PATIENCE)

    def check_topic(self, topic, kills):
        """Each event of a key must start from the row that the one before it has left."""
        rows = {}
        operations = Counter()
        read_at = {}
        for message in consume(self.bootstrap, topic):
            if not message.value():
                continue
            event = json.loads(message.value())["payload"]
            key = message.key()
            operations[event["op"]] += 1
            if event["op"] == "r":
                assert key not in read_at, f"{topic} repeats the row {event}"
                read_at[key] = event["ts_ms"]
            before = event["after" if event["op"] == "r" else "before"]
            assert rows.get(key, before) == before, f"{topic} has {event} after {rows[key]}"
            rows[key] = event["after"]

        assert set(operations) == set("rcud"), operations
        assert all(min(read_at.values()) < at < max(read_at.values()) for at in kills), "a kill missed the snapshot"
        print(f"pipeline: no change is lost or repeated among {dict(operations)}")

    def run(self, seconds):
        self.create_tables()
        self.start_sinks()
        with self.load():
            self.start_capture({"table.include.list": "shop.accounts"})
            self.kill_during_snapshot(TOPICS["accounts"])
            self.kill_while_streaming(seconds)
            self.add_archive()
            self.kill_during_snapshot(TOPICS["archive"])

        for table in TOPICS:
            self.check_table(self.postgres, f"SELECT id, balance FROM {table}")
            self.check_documents(self.in_opensearch, table)
            self.check_documents(self.in_mongodb, table)
        print("pipeline: PostgreSQL, OpenSearch and MongoDB equal the source", flush=True)
        self.check_topic(TOPICS["accounts"], self.snapshot_kills[:3])
        self.check_topic(TOPICS["archive"], self.snapshot_kills[3:])


def transact(connection, draws):
    """Updates, deletes, inserts or moves a row of each table. Every tenth transaction is rolled back."""
    connection.begin()
    for table in TOPICS:
        key = draws.randrange(ROWS)
        other = draws.randrange(-ROWS, 2 * ROWS)
        connection.query(draws.choice([
            f"UPDATE {table} SET balance = balance + 1 WHERE id BETWEEN {key} AND {key} + 2",
            f"DELETE FROM {table} WHERE id = {key}",
            f"INSERT IGNORE INTO {table} VALUES ({other}, {key}, NULL)",
            f"UPDATE IGNORE {table} SET id = {other} WHERE id = {key}"]))
    connection.query("ROLLBACK" if draws.random() < 0.1 else "COMMIT")


if __name__ == "__main__":
    server = sys.argv.pop(1)
    main(lambda stack, seed: Pipeline(stack, seed, SERVERS[server]()), server)
