"""Restores a cluster twice, and compares all that was derived from its transfers with the restored log."""

import json
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import requests
from bank import PARTITIONS, TIMEOUT, Bank
from confluent_kafka import Producer
from harness import Broker, wait_for
from servers import Postgres, Worker, consume, wait_for_messages
from sql_server import SqlServer, declare
from tiered_cluster import INTERVAL_SECONDS, TieredCluster

TIERED = "--config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.ms=1000"
SCHEMA = '"string"'
PASSWORD = "a-password-of-alice"
SMALL_STORES = {"offset.storage.partitions": 2, "status.storage.partitions": 1}
SINK = {"topics": "transfers", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": False}


class Scene:
    def __init__(self, stack: ExitStack) -> None:
        self.work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="highwater-restore-")))
        self.cluster = stack.enter_context(TieredCluster(self.work))
        self.create_topics_and_user()
        self.bank = Bank(self.cluster.bootstrap)

        self.archive = self.work / "archive"
        self.archive.mkdir()
        self.database = stack.enter_context(Postgres())
        self.other = stack.enter_context(Broker())
        settings = SMALL_STORES | {"connect.allowed.paths": self.archive}
        self.worker = stack.enter_context(Worker(self.cluster.bootstrap, settings))
        self.mirror = stack.enter_context(Worker(self.other.bootstrap, SMALL_STORES))
        self.create_connectors()

        self.sql = stack.enter_context(SqlServer(self.cluster))
        self.sql.run(declare("transfers", "leg STRING, account INT, amount BIGINT", PARTITIONS))
        self.sql.run("CREATE TABLE balances AS SELECT account, SUM(amount) AS balance, COUNT(*) AS legs "
                     "FROM transfers GROUP BY account;")

    def create_topics_and_user(self) -> None:
        cli = self.cluster.cli
        self.cluster.await_health()
        for topic in ("transfers", "receipts"):
            cli(f"topic create {topic} --partitions {PARTITIONS} --replication-factor 3 {TIERED}")
        cli("topic create scratch")
        cli("user create alice --password-file -", stdin=PASSWORD)
        cli("acl create --principal alice --operation Write --topic scratch")
        url = f"{self.cluster.registry}/subjects/notes/versions"
        self.schema_id = requests.post(url, json={"schema": SCHEMA}, timeout=TIMEOUT).json()["id"]

    def create_connectors(self) -> None:
        self.database.sql("CREATE TABLE transfers (leg text, id bigint, account bigint, amount bigint);"
                          "CREATE TABLE customers (id int PRIMARY KEY); INSERT INTO customers VALUES (1)")
        self.worker.put("table", SINK | {"connector.class": "JdbcSinkConnector", "connection.url": self.database.jdbc,
                                         "connection.user": "postgres", "connection.password": "secret"})
        self.worker.put("archive", SINK | {"connector.class": "S3SinkConnector", "format.class": "JsonFormat",
                                           "store.url": f"file://{self.archive}", "flush.size": 1})
        self.worker.put("capture", self.database.capture("shop") | {"table.include.list": "public.customers"})
        self.mirror.put("mirror", {"connector.class": "MirrorSourceConnector", "topics": "transfers",
                                   "source.cluster.bootstrap.servers": self.cluster.bootstrap,
                                   "target.cluster.bootstrap.servers": self.other.bootstrap})
        wait_for_messages(self.cluster.bootstrap, "shop.public.customers", 1)

    def in_table(self) -> list[str]:
        return [leg for leg, in self.database.sql("SELECT leg FROM transfers")]

    def in_archive(self) -> list[str]:
        return [json.loads(path.read_text())["leg"] for path in self.archive.glob("topics/transfers/*/*.json")]

    def in_mirror(self) -> list[str]:
        return [json.loads(message.value())["leg"] for message in consume(self.other.bootstrap, "source.transfers")]

    def check_results(self) -> None:
        """The query has exactly the log's legs. Each copy has them once, besides those that a restore has lost."""
        legs = self.bank.all_legs()
        self.bank.audit(legs)
        for read in (self.in_table, self.in_archive, self.in_mirror):
            check_copy(read, {leg["leg"] for leg in legs})

        for account, count in Counter(leg["account"] for leg in legs).items():
            balance = sum(leg["amount"] for leg in legs if leg["account"] == account)
            query = f"SELECT balance, legs FROM balances WHERE account = {account};"
            self.sql.wait_for_rows(query, [[balance, count]], 2 * TIMEOUT)
        self.sql.wait_for_rows("SELECT SUM(balance), SUM(legs) FROM balances;", [[0, len(legs)]])
        assert self.sql.rows("SELECT SUM(amount), COUNT(*) FROM transfers;") == [[0, len(legs)]]

    def restore(self) -> list[float]:
        """Returns when the lost transfers were acknowledged."""
        assert "scratch" in self.cluster.restore(), "the report names a topic that is not covered"
        schema = requests.get(f"{self.cluster.registry}/schemas/ids/{self.schema_id}", timeout=TIMEOUT).json()
        assert schema.get("schema") == SCHEMA, schema
        assert self.write_as_alice("scratch") is None
        assert self.write_as_alice("receipts") == "TOPIC_AUTHORIZATION_FAILED"

        lost = self.bank.write_off_lost()
        self.bank.connect()
        return lost

    def write_as_alice(self, topic: str) -> str | None:
        producer = Producer({"bootstrap.servers": self.cluster.sasl_addresses[0], "security.protocol": "SASL_PLAINTEXT",
                             "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "alice", "sasl.password": PASSWORD,
                             "log_level": 0})
        errors = []
        producer.produce(topic, "0", on_delivery=lambda error, _: errors.append(error and error.name()))
        assert producer.flush(TIMEOUT) == 0
        return errors[0]

    def advance_slot(self) -> None:
        [(lsn,)] = self.database.sql("INSERT INTO customers VALUES (2) RETURNING pg_current_wal_insert_lsn()::text")
        query = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn > '{lsn}'"
        wait_for("confirmation of the slot", lambda: self.database.sql(query))

    def await_eviction(self) -> None:
        """Waits until no broker has any of the segments of `transfers` that it has now."""
        segments = [path for node in self.cluster for path in node.dir.glob("data/**/transfers-*/*.log")]
        assert segments
        self.bank.transfer(100)
        wait_for("eviction", lambda: not any(path.exists() for path in segments))


def check_copy(read: Callable[[], list[str]], wanted: set[str]) -> None:
    wait_for(lambda: f"{sorted(wanted - set(read()))} {read.__name__}", lambda: wanted <= set(read()), 2 * TIMEOUT)
    repeated = [leg for leg, count in Counter(read()).items() if count > 1]
    assert not repeated, f"{repeated} are repeated {read.__name__}"


def await_status(worker: Worker, name: str, text: str) -> None:
    wait_for(lambda: f"{text!r} in {worker.status(name)}", lambda: text in str(worker.status(name)))


def stopped_services_return_after_the_log_has_grown_again(scene: Scene, witness: SqlServer) -> None:
    """The bucket is set back to a copy, so that every stored position is certainly beyond the restore point.
    `witness` keeps running, with a statement that is lost."""
    cluster = scene.cluster
    scene.bank.transfer(30)
    scene.check_results()
    offsets = scene.bank.audit_offsets()
    # The next point may have begun already.
    cluster.await_point()
    cluster.await_point()
    cluster.copy_bucket(scene.work / "copy")

    scene.bank.transfer(30)
    scene.advance_slot()
    scene.check_results()
    archived = set(scene.in_archive())
    witness.run(declare("late", "id INT"))
    services = [scene.sql, scene.worker, scene.mirror]
    assert [service.stop() for service in services] == [0, 0, 0]
    cluster.destroy()
    shutil.rmtree(cluster.bucket)
    (scene.work / "copy").rename(cluster.bucket)

    assert len(scene.restore()) == 27, "all later transfers are lost, of which three were aborted"
    assert scene.bank.audit_offsets() == offsets
    assert witness.process.wait(TIMEOUT) == 1 and "without the last changes of the catalog" in witness.log()
    scene.await_eviction()
    for service in services:
        service.start()
    scene.check_results()

    assert "the cluster was restored after it was written" in scene.sql.log()
    assert archived <= set(scene.in_archive()), "the objects with lost records stay"
    for worker, name in [(scene.worker, "table"), (scene.worker, "archive"), (scene.mirror, "mirror")]:
        await_status(worker, name, "was restored")
    wait_for("a notice", lambda: any(b" " not in it.key() for it in consume(cluster.bootstrap, "__connect-repairs")))
    print("a state folder, two sinks and a mirror skipped no new record, and the capture has repaired its table")


def running_services_outlive_a_loss_under_load(scene: Scene) -> None:
    scene.cluster.await_point()
    scene.bank.transfer_for(3.7 * INTERVAL_SECONDS)
    scene.bank.begin()
    destroyed_at = time.monotonic()
    scene.cluster.destroy()

    lost = scene.restore()
    seconds = destroyed_at - min(lost, default=destroyed_at)
    assert seconds <= 2 * INTERVAL_SECONDS, f"the last {seconds:.1f} s are lost"
    scene.bank.transfer(len(lost) + 50)

    wait_for("demand for a restart", lambda: "Restart all workers" in scene.worker.request("GET", "/ready").text)
    scene.check_results()
    print(f"{len(lost)} transfers of the last {seconds:.1f} s were lost, with a point every {INTERVAL_SECONDS} s")


def main() -> None:
    with ExitStack() as stack:
        scene = Scene(stack)
        witness = stack.enter_context(SqlServer(scene.cluster, {"ksql.service.id": "witness_"}))
        stopped_services_return_after_the_log_has_grown_again(scene, witness)
        running_services_outlive_a_loss_under_load(scene)


if __name__ == "__main__":
    main()
