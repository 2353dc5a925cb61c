"""Names that become equal in topics and fields."""
import json

from capture import WORKER
from confluent_kafka.admin import AdminClient
from harness import wait_for
from servers import Worker, consume

REPAIRS = "__connect-repairs"


def colliding_names_stop_the_task(it):
    it.sql('CREATE TABLE "a b" (id int PRIMARY KEY); CREATE TABLE a_b (id int PRIMARY KEY, "x-y" int, x_y int)')
    it.sql("INSERT INTO a_b VALUES (1, 2, 3)")
    it.start({"field.name.adjustment.mode": "avro"})
    it.expect_failure("get the same field name")
    it.start()
    it.expect_failure("share the topic db.public.a_b")
    assert not it.events("a_b")

    it.start({"repair.exclude.list": "public.a b,public.a_b"})
    it.expect("a_b", [("r", 1)])


def a_new_table_stops_the_task_before_it_writes_to_anothers_topic(it):
    it.sql("CREATE TABLE a_b (id int PRIMARY KEY); INSERT INTO a_b VALUES (1)")
    it.start()
    it.expect("a_b", [("r", 1)])

    it.sql('CREATE TABLE "a b" (id int PRIMARY KEY); INSERT INTO "a b" VALUES (1)')
    it.expect_failure("share the topic db.public.a_b")
    it.expect("a_b", [("r", 1)])


def expect_doubtful_truncation(it, other):
    """`other` is the worker of a second connector, whose table has the topic of the first one's."""
    it.sql('CREATE TABLE "a b" (id int PRIMARY KEY); CREATE TABLE a_b (id int PRIMARY KEY)')
    it.sql('INSERT INTO "a b" VALUES (1); INSERT INTO a_b VALUES (2)')
    it.start({"table.include.list": "public.a b", "skipped.operations": "none"})
    it.expect("a_b", [("r", 1)])
    other.put("other", it.database.capture("db") | {"table.include.list": "public.a_b", "slot.name": "other",
                                                    "publication.name": "other"})
    wait_for("the other's topic", lambda: other.call("GET", "/connectors/other/topics")["other"]["topics"])
    it.expect("a_b", [("r", 1), ("r", 2)])

    def claims():
        return [claim for claim in consume(it.bootstrap, REPAIRS) if b'"connector":"other"' in claim.key()]
    assert claims()
    admin = AdminClient({"bootstrap.servers": it.bootstrap})
    admin.delete_topics([REPAIRS])[REPAIRS].result()
    wait_for("the claim in a new topic", lambda: REPAIRS in admin.list_topics().topics and claims())
    other.call("DELETE", "/connectors/other")

    # The second notice is prepared while the first one's transaction is open.
    it.sql('TRUNCATE "a b"; TRUNCATE "a b"')
    wait_for("the truncations", lambda: len(it.events("a_b")) == 4)
    notices = [json.loads(found.value()) for found in consume(it.bootstrap, REPAIRS) if b" " not in found.key()]
    assert notices[-1]["doubt"].startswith("the connector other of group "), notices
    assert ("__highwater.doubt", b"true") in consume(it.bootstrap, "db.public.a_b")[-1].headers()


def a_truncation_spares_the_rows_of_another_connector(it):
    expect_doubtful_truncation(it, it.worker)


def a_truncation_spares_the_rows_of_another_group(it):
    expect_doubtful_truncation(it, it.enter(Worker(it.bootstrap, WORKER, group="others")))


CHECKS = [colliding_names_stop_the_task, a_new_table_stops_the_task_before_it_writes_to_anothers_topic,
          a_truncation_spares_the_rows_of_another_connector, a_truncation_spares_the_rows_of_another_group]
