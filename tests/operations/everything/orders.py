"""The shop's orders: captured from PostgreSQL as Avro, through two queries, and by three sinks into another database.

`ledger` has a row for each change and no key, so it shows every loss and duplicate. `totals` has a sum for each
customer. `replica` is a copy of the table that follows its migrations.
"""

import threading
from collections import Counter
from random import Random
from typing import NamedTuple

import psycopg
from deployment import TIERED, Deployment
from harness import wait_for
from judges import judge_exact
from loops import BURST_SECONDS, BURST_SIZE, Flow, Loops
from servers import Postgres

TOPIC = "shop-db.public.orders"
CAPTURE = "shop-capture"
ROWS_MAX = 60
CUSTOMERS = 7
DELETED_SHARE = 0.2
AVRO = {f"{side}.converter": "io.confluent.connect.avro.AvroConverter" for side in ("key", "value")}
SOURCE = """
CREATE TABLE orders (id int PRIMARY KEY, customer int, cents int, revision int);
ALTER TABLE orders REPLICA IDENTITY FULL;
INSERT INTO orders VALUES (-1, 0, 0, -1);
"""
TARGETS = """
CREATE TABLE ledger (arrival serial, op text, revision int, customer int, cents bigint);
CREATE INDEX ON ledger (arrival);
CREATE TABLE totals (customer int PRIMARY KEY, changes bigint, cents bigint);
CREATE TABLE replica (id int PRIMARY KEY, customer int, cents int, revision int);
"""
ROW = "STRUCT<customer INT, cents BIGINT, revision INT>"
QUERIES = f"""
CREATE STREAM shop_changes (op STRING, before {ROW}, after {ROW}) WITH (KAFKA_TOPIC='{TOPIC}', VALUE_FORMAT='AVRO');
CREATE STREAM shop_ledger WITH (KAFKA_TOPIC='shop-ledger') AS
  SELECT op AS `op`, COALESCE(after->revision, before->revision) AS `revision`,
    COALESCE(after->customer, before->customer) AS `customer`,
    COALESCE(after->cents, 0) - COALESCE(before->cents, 0) AS `cents`
  FROM shop_changes WHERE op <> 'r';
CREATE TABLE shop_totals WITH (KAFKA_TOPIC='shop-totals', KEY_FORMAT='AVRO') AS
  SELECT `customer`, COUNT(*) AS `changes`, SUM(`cents`) AS `cents` FROM shop_ledger GROUP BY `customer`;
"""
UPSERT = {"insert.mode": "upsert", "pk.mode": "record_key"}
SINKS = {
    "ledger": {"topics": "shop-ledger"},
    "totals": UPSERT | {"topics": "shop-totals", "pk.fields": "customer"},
    "replica": UPSERT | {"topics": TOPIC, "delete.enabled": True, "auto.evolve": True,
                         "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector"},
}


class Change(NamedTuple):
    op: str
    revision: int
    customer: int
    cents: int


class Orders:
    def __init__(self, deployment: Deployment, random: Random) -> None:
        self.deployment = deployment
        self.random = random
        # The revision and the cents of each order.
        self.rows: dict[int, tuple[int, int]] = {}
        self.changes: list[Change] = []
        self.change_counts: Counter[int] = Counter()
        self.last_arrival = 0
        # The columns that migrations have added. The lock keeps the list equal to the table's during a write.
        self.added_columns: list[str] = []
        self.schema_lock = threading.Lock()
        self.ledger_flow = Flow("ledger")
        self.totals_flow = Flow("totals")
        self.replica_flow = Flow("replica")
        self.flows = [self.ledger_flow, self.totals_flow, self.replica_flow]

        enter = deployment.stack.enter_context
        database = enter(Postgres())
        database.sql("CREATE DATABASE reports")
        self.source = enter(psycopg.connect(database.uri, autocommit=True, prepare_threshold=None))
        self.target = enter(psycopg.connect(database.uri, autocommit=True, prepare_threshold=None, dbname="reports"))
        self.source.execute(SOURCE)
        self.target.execute(TARGETS)
        self._create_pipeline(database)

    def start(self, writers: Loops, readers: Loops) -> None:
        writers.start(self._write, BURST_SECONDS)
        readers.start(self._observe, 1)

    def judge(self) -> list[str]:
        sums = dict(self.source.execute("SELECT customer, sum(cents) FROM orders GROUP BY 1").fetchall())
        totals = [(customer, count, sums.get(customer, 0)) for customer, count in self.change_counts.items()]
        ledger = self.target.execute("SELECT op, revision, customer, cents FROM ledger")
        columns = ", ".join(["id", "customer", "cents", "revision", *self.added_columns])
        return [*judge_exact("the ledger", ledger, self.changes),
                *judge_exact("the totals", self.target.execute("SELECT customer, changes, cents FROM totals"), totals),
                *judge_exact("the replica", self.target.execute(f"SELECT {columns} FROM replica"),
                             self.source.execute(f"SELECT {columns} FROM orders"))]

    def _create_pipeline(self, database: Postgres) -> None:
        self.deployment.cli(f"topic create {TOPIC} shop-ledger --partitions 2 {TIERED}")
        self._create_connector(CAPTURE, database.capture("shop-db") | {"table.include.list": "public.orders"})
        # The ledger leaves out the rows of snapshots, so the changes must begin after the first snapshot.
        wait_for("the snapshot", lambda: self.deployment.endpoint.read("shop", TOPIC), 180, interval=3)
        self.deployment.sql("shop", QUERIES)

        sink = {"connector.class": "JdbcSinkConnector", "connection.user": "postgres", "connection.password": "secret",
                "connection.url": database.jdbc.removesuffix("postgres") + "reports"}
        for table, config in SINKS.items():
            self._create_connector(f"shop-{table}", sink | config | {"table.name.format": table})

    def _create_connector(self, name: str, config: dict[str, object]) -> None:
        self.deployment.workers[0].call("shop", "PUT", f"/connectors/{name}/config", AVRO | config)

    def _write(self) -> None:
        with self.schema_lock, self.source.transaction():
            for order in self.random.choices(range(ROWS_MAX), k=BURST_SIZE):
                if order in self.rows and self.random.random() < DELETED_SHARE:
                    self._delete(order)
                else:
                    self._upsert(order, self.random.randrange(100_000))

    def _delete(self, order: int) -> None:
        revision, cents = self.rows.pop(order)
        self._expect(Change("d", revision, order % CUSTOMERS, -cents))
        self.source.execute("DELETE FROM orders WHERE id = %s", [order])

    def _upsert(self, order: int, cents: int) -> None:
        revision = len(self.changes)
        _, cents_before = self.rows.get(order, (0, 0))
        self._expect(Change("u" if order in self.rows else "c", revision, order % CUSTOMERS, cents - cents_before))
        self.rows[order] = (revision, cents)
        self.replica_flow.submit((order, revision))

        row = {"customer": order % CUSTOMERS, "cents": cents, "revision": revision}
        row |= {column: revision + index for index, column in enumerate(self.added_columns)}
        columns = ", ".join(row)
        values = ", ".join(map(str, row.values()))
        self.source.execute(f"INSERT INTO orders (id, {columns}) VALUES ({order}, {values}) "
                            f"ON CONFLICT (id) DO UPDATE SET ({columns}) = ({values})")

    def _expect(self, change: Change) -> None:
        self.changes.append(change)
        self.change_counts[change.customer] += 1
        self.ledger_flow.submit(change)
        self.totals_flow.submit((change.customer, self.change_counts[change.customer]))

    def _observe(self) -> None:
        query = "SELECT arrival, op, revision, customer, cents FROM ledger WHERE arrival > %s ORDER BY 1"
        for arrival, *change in self.target.execute(query, [self.last_arrival]):
            self.last_arrival = arrival
            self.ledger_flow.complete(Change(*change))

        counts = dict(self.target.execute("SELECT customer, changes FROM totals").fetchall())
        for customer, count in self.totals_flow.pending():
            if count <= counts.get(customer, 0):
                self.totals_flow.complete((customer, count))

        revisions = dict(self.target.execute("SELECT id, revision FROM replica").fetchall())
        for order, revision in self.replica_flow.pending():
            is_deleted = order not in revisions and order not in self.rows
            if is_deleted or revision <= revisions.get(order, -1):
                self.replica_flow.complete((order, revision))
