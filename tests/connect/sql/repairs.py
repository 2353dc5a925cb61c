"""A copy becomes equal to its source by itself, or a task stops and names the way on."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

from confluent_kafka import OFFSET_END, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import Broker, wait_for
from replicas import REPLICA
from servers import Postgres, Worker, consume
from setting import SCHEMALESS, Setting, struct
from sink import UPSERT
from surroundings import command, warnings

PARTITIONED = {"topic.creation.default.partitions": 4, "topic.creation.default.replication.factor": 1}
UNWRAP = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}


def expect_warning(it: Setting, name: str, phrase: str) -> None:
    wait_for(f"{phrase!r} in the status of {name}", lambda: phrase in str(it.worker.status(name)), interval=0.5)


def stop(it: Setting, name: str) -> None:
    command(it, "stop", name)
    wait_for("the end of the tasks", lambda: not it.worker.status(name)["tasks"])


def expect_copies(it: Setting, source: Postgres, query: str, table: str, copies: list[str]) -> None:
    for copy in copies:
        it.expect(query.format(copy), source.sql(query.format(table)))


def a_reloaded_row_waits_until_a_truncation_has_freed_its_unique_value(it: Setting) -> None:
    """The task failed at the new row, and so never applied the truncation."""
    table = "CREATE TABLE members (id int PRIMARY KEY, badge int UNIQUE)"
    # The sink did not know that an index on an expression is unique.
    on_expression = f"{table.replace(' UNIQUE', '')}; CREATE UNIQUE INDEX ON members (abs(badge))"
    it.sql(on_expression if isinstance(it.database, Postgres) else table)
    with Postgres() as source:
        source.sql(f"{table}; INSERT INTO members SELECT n, n FROM generate_series(1, 9) n")
        it.worker.put("members-in", source.capture("club") | PARTITIONED)
        wait_for("topic", lambda: it.read("club.public.members"), interval=1)
        it.sink("members", UPSERT | {"topics": "club.public.members", "table.name.format": "members",
                                     "exclusive.tables": "members", "tasks.max": 2})
        query = "SELECT id, badge FROM {} ORDER BY id"
        expect_copies(it, source, query, "members", ["members"])

        source.sql("TRUNCATE members; INSERT INTO members SELECT n + 100, n FROM generate_series(1, 9) n")
        expect_copies(it, source, query, "members", ["members"])

        # A partition that was ahead took a value for good, which an older row of another partition then waited for.
        stop(it, "members")
        for first in (200, 300):
            source.sql(f"DELETE FROM members; INSERT INTO members SELECT n + {first}, n FROM generate_series(1, 9) n")
        wait_for("the rows", lambda: len(consume(it.broker.bootstrap, "club.public.members")) >= 72, interval=1)
        command(it, "resume", "members")
        expect_copies(it, source, query, "members", ["members"])
        # Two tasks that write the same values can deadlock, which one of them retries.
        failures = [task["last_failure"] for task in it.worker.status("members")["tasks"] if task["failures"]]
        assert all("deadlock" in failure.lower() for failure in failures), failures


def a_stale_row_does_not_block_the_repair_that_deletes_it(it: Setting) -> None:
    """The repair waited for the new rows, and those for the repair, so the task failed again and again."""
    def load(table: str, first: int) -> str:
        return f"INSERT INTO {table} SELECT n + {first}, n FROM generate_series(1, 20) n"

    steps = {
        "twice": ["TRUNCATE twice", load("twice", 100), "TRUNCATE twice", load("twice", 200)],
        "altered": ["TRUNCATE altered", load("altered", 100), "ALTER TABLE altered ADD w float DEFAULT random()"],
        "swapped": ["""CREATE TABLE next (LIKE swapped INCLUDING ALL);
                       INSERT INTO next SELECT id + 100 * (id % 2), badge FROM swapped;
                       DROP TABLE swapped; ALTER TABLE next RENAME TO swapped"""],
    }
    query = "SELECT id, badge FROM {} ORDER BY id"
    with Postgres() as source:
        for table in steps:
            create = f"CREATE TABLE {table} (id int PRIMARY KEY, badge int UNIQUE)"
            source.sql(f"{create}; {load(table, 0)}")
            it.sql(create)
        it.sql("ALTER TABLE swapped ADD note int")
        it.worker.put("gym-in", source.capture("gym") | PARTITIONED)
        for table in steps:
            wait_for("topic", lambda table=table: it.read(f"gym.public.{table}"), interval=1)
            it.sink(table, UPSERT | {"topics": f"gym.public.{table}", "table.name.format": table, "auto.evolve": True,
                                     "exclusive.tables": table, "tasks.max": 2})

        for table, statements in steps.items():
            expect_copies(it, source, query, table, [table])
            stop(it, table)
            for statement in statements:
                source.sql(statement)
        it.sql("UPDATE swapped SET note = 1")

        def is_repaired(table: str) -> bool:
            topic = f"gym.public.{table}"
            has_rows = len(consume(it.broker.bootstrap, topic)) >= (40 if table == "swapped" else 60)
            return has_rows and topic.encode() in [
                notice.key() for notice in consume(it.broker.bootstrap, "__connect-repairs")]

        for table in steps:
            wait_for(f"the repair of {table}", lambda table=table: is_repaired(table), interval=1)
            command(it, "resume", table)
        for table in steps:
            expect_copies(it, source, query, table, [table])
            failures = [task["last_failure"] for task in it.worker.status(table)["tasks"] if task["failures"]]
            assert all("deadlock" in failure.lower() for failure in failures), failures

        # The rows that the source still has were never deleted.
        it.expect("SELECT count(*) FROM swapped WHERE note = 1", [(10,)])


def a_repair_follows_truncations_and_migrations_by_itself(it: Setting) -> None:
    """The copies kept the truncated rows and the old values, while all connectors ran."""
    with Postgres() as source:
        source.sql("CREATE TABLE wares (id int, kind text, price int, PRIMARY KEY (id, kind));"
                   "INSERT INTO wares SELECT n, 'a''b', n FROM generate_series(1, 600) n")
        it.worker.put("wares-in", source.capture("mall") | PARTITIONED)
        wait_for("topic", lambda: it.read("mall.public.wares"), interval=1)
        routed = {"table.name.format": "${topic}", "transforms": "name", "transforms.name.type": "RegexRouter",
                  "transforms.name.regex": ".*", "transforms.name.replacement": "wares_routed"}
        sinks = {"wares": {"tasks.max": 3, "table.name.format": "${source.table}"}, "wares_unwrapped": UNWRAP,
                 "wares_routed": routed, "wares_kept": {"delete.enabled": False}}
        for name, keys in sinks.items():
            it.sink(name, UPSERT | {"topics": "mall.public.wares", "table.name.format": name} | keys)
        *copies, kept = sinks

        query = "SELECT id, kind, price FROM {} ORDER BY id"
        expect_copies(it, source, query, "wares", copies)
        for change in ("ALTER TABLE wares ALTER price TYPE bigint USING price * 100",
                       "ALTER TABLE wares ALTER id TYPE int USING id + 1000", "TRUNCATE wares",
                       "INSERT INTO wares VALUES (1, 'x', 1), (2, 'x', 2)",
                       "TRUNCATE wares; INSERT INTO wares VALUES (2, 'x', 3)"):
            source.sql(change)
            expect_copies(it, source, query, "wares", copies)
        it.expect(f"SELECT count(*) FROM {kept}", [(1202,)])
        wait_for("no warning", lambda: not any(warnings(it, name) for name in ["wares-in", *sinks]))
        expect_warning(it, "wares-in", "other readers of public.wares")

        # A replay brings the old rows back, and meets the same repair again.
        stop(it, "wares")
        it.worker.call("DELETE", "/connectors/wares/offsets")
        source.sql("INSERT INTO wares VALUES (3, 'x', 3)")
        command(it, "resume", "wares")
        expect_copies(it, source, query, "wares", ["wares"])


def a_repair_never_lacks_a_row_despite_writes_and_kills(it: Setting) -> None:
    """The rows below 1000 never change. The topic is compacted, and the source unwraps its rows."""
    with Postgres() as source, ThreadPoolExecutor() as pool:
        source.sql("CREATE TABLE chairs (id int PRIMARY KEY, n int); "
                   "INSERT INTO chairs SELECT generate_series(0, 1999), 0")
        keys = PARTITIONED | UNWRAP | {"topic.creation.default.cleanup.policy": "compact"}
        it.worker.put("chairs-in", source.capture("hall") | keys | {"incremental.snapshot.chunk.size": 200})
        wait_for("topic", lambda: it.read("hall.public.chairs"), interval=1)
        it.sink("chairs", UPSERT | {"topics": "hall.public.chairs", "table.name.format": "chairs", "tasks.max": 2})
        it.expect("SELECT count(*) FROM chairs", [(2000,)])

        def repair() -> None:
            for kills in True, False:
                it.sql("INSERT INTO chairs (id) VALUES (-1)")
                command(it, "snapshot", "chairs-in", "public.chairs", "--repair")
                if kills:
                    it.worker.kill()
                    it.worker.start()
                it.expect("SELECT id FROM chairs WHERE id < 0", [])

        repairs = pool.submit(repair)
        random = Random(1)
        while not repairs.done():
            source.sql(f"DELETE FROM chairs WHERE id = {random.randrange(1000, 3000)};"
                       f"INSERT INTO chairs VALUES ({random.randrange(1000, 3000)}, 0) "
                       "ON CONFLICT (id) DO UPDATE SET n = chairs.n + 1")
            assert it.sql("SELECT count(*) FROM chairs WHERE id BETWEEN 0 AND 999") == [(1000,)]
            time.sleep(0.02)
        repairs.result()
        expect_copies(it, source, "SELECT id, n FROM {} ORDER BY id", "chairs", ["chairs"])


def a_repair_after_a_lost_slot_reaches_each_sink(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE stock (id int PRIMARY KEY); INSERT INTO stock SELECT generate_series(1, 40)")
        it.worker.put("stock-in", source.capture("depot") | PARTITIONED | {"snapshot.mode": "when_needed"})
        it.sql("CREATE TABLE referenced (id int PRIMARY KEY)")
        it.sql("CREATE TABLE referring (id int, FOREIGN KEY (id) REFERENCES referenced (id) ON DELETE CASCADE)")
        wait_for("topic", lambda: it.read("depot.public.stock"), interval=1)
        sinks = {"stock": REPLICA | {"tasks.max": 3}, "untruncated": UPSERT, "referenced": REPLICA,
                 "unwrapped": REPLICA | UNWRAP}
        for name, keys in sinks.items():
            it.sink(name, keys | {"topics": "depot.public.stock", "table.name.format": name})
        query = "SELECT id FROM {} ORDER BY id"
        expect_copies(it, source, query, "stock", list(sinks))

        stop(it, "stock-in")
        wait_for("idle slot", lambda: not source.sql("SELECT 1 FROM pg_replication_slots WHERE active"))
        source.sql("SELECT pg_drop_replication_slot('debezium'); DELETE FROM stock WHERE id > 20")
        command(it, "resume", "stock-in")
        expect_copies(it, source, query, "stock", list(sinks))
        expect_warning(it, "stock-in", "other readers of public.stock")

        # A sink that does not apply the truncations of a replacement applies its repair.
        for name in sinks:
            it.sql(f"INSERT INTO {name} VALUES (99)")
        command(it, "snapshot", "stock-in", "public.stock", "--replace")
        expect_copies(it, source, query, "stock", list(sinks))
        expect_warning(it, "stock-in", "has sent a truncation to several partitions")
        command(it, "acknowledge", "stock-in", "--subject", "other consumers of public.stock")
        command(it, "acknowledge", "stock-in", "--subject", "debezium")
        wait_for("the end of the warnings", lambda: not any(warnings(it, name) for name in ["stock-in", *sinks]))
        wait_for("the end of all warnings", lambda: "other readers" not in str(it.worker.status("stock-in")))

        # A replay meets the same truncations again.
        stop(it, "stock")
        it.worker.call("DELETE", "/connectors/stock/offsets")
        source.sql("INSERT INTO stock SELECT generate_series(51, 70)")
        command(it, "resume", "stock")
        expect_copies(it, source, query, "stock", ["stock"])


def a_repair_stops_a_sink_that_cannot_account_for_a_row(it: Setting) -> None:
    with Postgres() as source:
        for schema, row in ("eu", 1), ("us", 2):
            source.sql(f"CREATE SCHEMA {schema}; CREATE TABLE {schema}.tolls (id int PRIMARY KEY);"
                       f"INSERT INTO {schema}.tolls VALUES ({row})")
        it.worker.put("tolls-in", source.capture("road"))
        wait_for("topic", lambda: it.read("road.us.tolls"), interval=1)
        it.sql("CREATE TABLE given (id int PRIMARY KEY)")
        base = {key: value for key, value in UPSERT.items() if key != "delete.enabled"} | {"topics": "road.eu.tolls"}
        deletes = {"delete.enabled": True}
        filtered = {"transforms": "f", "transforms.f.type": "org.apache.kafka.connect.transforms.Filter",
                    "transforms.f.predicate": "p", "predicates": "p",
                    "predicates.p.type": "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"}
        # For each table: its keys, the phrase of its error, the key that continues, and the rows that are left.
        sinks = {
            "merged": (deletes, "other topics or an application", {"repair.delete.enabled": False}, [(1,), (2,)]),
            "given": (deletes, "add given to exclusive.tables", {"exclusive.tables": "given"}, []),
            "undecided": ({}, "set delete.enabled=true", deletes, []),
            "filtered": (deletes | filtered, "a filter of the sink", {"repair.delete.enabled": True}, []),
        }
        for name, (keys, *_) in sinks.items():
            it.sink(name, base | keys | {"table.name.format": name})
            it.expect(f"SELECT id FROM {name}", [(1,)])
        it.sink("merged-us", UPSERT | {"topics": "road.us.tolls", "table.name.format": "merged",
                                       "offsets.table.name": "road_offsets"})
        it.expect("SELECT count(*) FROM merged", [(2,)])

        source.sql("TRUNCATE eu.tolls")
        for name, (keys, phrase, way_on, _) in sinks.items():
            it.expect_failure(name, phrase)
            assert (1,) in it.sql(f"SELECT id FROM {name}")
            it.sink(name, base | keys | way_on | {"table.name.format": name})
        source.sql("INSERT INTO eu.tolls VALUES (3)")
        for name, (*_, left) in sinks.items():
            it.expect(f"SELECT id FROM {name} ORDER BY id", [*left, (3,)])


def a_repair_whose_records_are_gone_deletes_nothing(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE pens (id int PRIMARY KEY); INSERT INTO pens VALUES (1)")
        it.worker.put("pens-in", source.capture("desk"))
        keys = UPSERT | {"topics": "desk.public.pens", "table.name.format": "pens"}
        it.sink("pens", keys | {"repair.delete.enabled": False})
        it.expect("SELECT id FROM pens", [(1,)])
        source.sql("TRUNCATE pens; INSERT INTO pens VALUES (2)")
        it.expect("SELECT id FROM pens ORDER BY id", [(1,), (2,)])

        admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
        for deleted in admin.delete_records([TopicPartition("desk.public.pens", 0, OFFSET_END)]).values():
            deleted.result()
        it.sink("pens", keys | {"repair.delete.enabled": True})
        it.expect_failure("pens", "records are gone", "--repair")
        assert it.sql("SELECT count(*) FROM pens") == [(2,)]

        command(it, "snapshot", "pens-in", "public.pens", "--repair")
        it.expect("SELECT id FROM pens", [(2,)])


def a_repair_that_is_impossible_stops_the_source(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE memos (n int); ALTER TABLE memos REPLICA IDENTITY FULL; INSERT INTO memos VALUES (1)")
        it.worker.put("memos-in", source.capture("pad"))
        it.sink("memos", {"topics": "pad.public.memos", "table.name.format": "memos", "auto.create": True})
        it.expect("SELECT n FROM memos", [(1,)])

        source.sql("ALTER TABLE memos ALTER n TYPE bigint USING n * 100")
        it.expect_failure("memos-in", "public.memos", "has no key", "repair.exclude.list")
        source.sql("INSERT INTO memos VALUES (2)")
        it.worker.put("memos-in", source.capture("pad") | {"repair.exclude.list": "public.memos"})
        it.expect("SELECT n FROM memos ORDER BY n", [(1,), (2,)])
        it.worker.wait_for_tasks("memos-in")
        wait_for("the end of the warning", lambda: not warnings(it, "memos-in"))


def a_removal_stops_a_sink_until_its_key_is_set(it: Setting) -> None:
    """The sink skipped deletes and truncations, and its table kept their rows."""
    keys = SCHEMALESS | {key: value for key, value in UPSERT.items() if key != "delete.enabled"}
    truncation = {"op": "t", "source": {}, "ts_ms": 0}
    it.write("cups", [({"id": 1}, {}), ({"id": 1}, None), (None, truncation), ({"id": 2}, {})])
    it.sink("cups", keys | {"errors.tolerance": "all"})
    it.expect_failure("cups", "offset 1 of cups-0 is a delete, and delete.enabled is not set")
    it.sink("cups", keys | {"delete.enabled": True})
    it.expect_failure("cups", "offset 2 of cups-0 is a truncation, and truncate.enabled is not set")
    it.sink("cups", keys | {"delete.enabled": False})
    it.expect("SELECT id FROM cups ORDER BY id", [(1,), (2,)])


def a_repair_stops_a_sink_that_spreads_rows_over_tables(it: Setting) -> None:
    """The repair found no table of the topic's name, and the truncated rows stayed in the others."""
    by_time = {"transforms": "time", "transforms.time.type": "TimestampRouter",
               "transforms.time.topic.format": "kites_${timestamp}", "transforms.time.timestamp.format": "'all'"}
    sinks = {"kites_all": by_time, "kites_red": UNWRAP | {"transforms.unwrap.route.by.field": "home"}}
    keys = UPSERT | {"topics": "sky.public.kites"}
    with Postgres() as source:
        source.sql("CREATE TABLE kites (id int PRIMARY KEY, home text); INSERT INTO kites VALUES (1, 'kites_red')")
        it.worker.put("kites-in", source.capture("sky"))
        for name, routing in sinks.items():
            it.sink(name, keys | routing)
            it.expect(f"SELECT id FROM {name}", [(1,)])

        source.sql("TRUNCATE kites")
        for name, routing in sinks.items():
            it.expect_failure(name, "spread by their content or time", "repair.delete.enabled=false")
            it.sink(name, keys | routing | {"repair.delete.enabled": False})
        source.sql("INSERT INTO kites VALUES (2, 'kites_red')")
        for name in sinks:
            it.expect(f"SELECT id FROM {name} ORDER BY id", [(1,), (2,)])


def a_copy_stops_while_it_may_not_read_the_repairs(usual: Setting) -> None:
    """It only warned, and kept the rows that a repair had deleted."""
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with (Postgres() as source, Broker(authorizer, "allow.everyone.if.no.acl.found=true") as broker,
          Worker(broker.bootstrap) as worker):
        it = Setting(usual.database, broker, worker)
        broker.run("acl", "create", "--principal", "other", "--operation", "Read", "--topic", "__connect-repairs")
        source.sql("CREATE TABLE gliders (id int PRIMARY KEY); INSERT INTO gliders VALUES (1)")
        worker.put("gliders-in", source.capture("air"))

        keys = UPSERT | {"topics": "air.public.gliders", "table.name.format": "gliders"}
        it.sink("gliders", keys)
        it.expect_failure("gliders", "cannot be read from __connect-repairs")
        it.sink("gliders", keys | {"repair.delete.enabled": False})
        it.expect("SELECT id FROM gliders", [(1,)])

        # The source's claim was denied too. It is sent again after a minute.
        expect_warning(it, "gliders-in", "other groups of workers")
        broker.run("acl", "create", "--principal", "ANONYMOUS", "--operation", "All", "--topic", "__connect-repairs")
        wait_for("the end of the warning", lambda: "other groups of workers" not in str(worker.status("gliders-in")),
                 seconds=90, interval=1)
        [claim] = consume(broker.bootstrap, "__connect-repairs")
        assert claim.key().startswith(b"air.public.gliders written by ")


def a_truncation_that_a_transform_drops_stops_a_copy(it: Setting) -> None:
    """Debezium announces no repair, so the copies kept the rows. A table of events has none to lose."""
    def event(op: str, number: int | None) -> tuple[dict | None, dict]:
        row = struct(None, id="int32")["schema"]
        after = number and {"id": number}
        value = struct({"op": op, "after": after}, before=row, after=row, op="string")
        value["schema"]["name"] = "jars.Envelope"
        return after and struct(after, id="int32"), value

    filtered = {"transforms": "filter,unwrap", "transforms.filter.type": "io.confluent.connect.transforms.Filter$Value",
                "transforms.filter.filter.condition": "$[?(@.after.id > 0)]",
                "transforms.filter.filter.type": "include"}
    it.write("jars", [event("c", 1), event("t", None), event("c", 2)])
    for name, keys in {"jars_unwrapped": UNWRAP, "jars_filtered": UNWRAP | filtered}.items():
        config = UPSERT | keys | {"topics": "jars", "table.name.format": name, "errors.tolerance": "all"}
        it.sink(name, config)
        it.expect_failure(name, "offset 1 of jars-0 is a truncation that a transform drops")
        assert it.sql(f"SELECT id FROM {name}") == [(1,)]

        it.sql(f"DELETE FROM {name}")
        it.sink(name, config | {"repair.delete.enabled": False})
        it.expect(f"SELECT id FROM {name}", [(2,)])

    it.sink("jars", UNWRAP | {"auto.create": True})
    it.expect("SELECT id FROM jars ORDER BY id", [(1,), (2,)])
    assert not warnings(it, "jars")


def a_repair_takes_updates_that_lack_a_required_large_value(it: Setting) -> None:
    with Postgres() as source:
        for database in source, it:
            database.sql("CREATE TABLE books (id int PRIMARY KEY, n int, body text NOT NULL)")
        source.sql("ALTER TABLE books ALTER body SET STORAGE EXTERNAL;"
                   "INSERT INTO books SELECT generate_series(1, 30), 0, repeat('x', 3000)")
        # The query updates the row that is read last, after every chunk.
        it.worker.put("books-in", source.capture("shelf") | {
            "incremental.snapshot.chunk.size": 5, "heartbeat.interval.ms": 1,
            "heartbeat.action.query": "UPDATE books SET n = n + 1 WHERE id = 30"})
        it.sink("books", REPLICA | {"topics": "shelf.public.books"})
        it.expect("SELECT count(*) FROM books", [(30,)])

        it.sql("INSERT INTO books VALUES (31, 0, 'extra')")
        command(it, "snapshot", "books-in", "public.books", "--replace")
        it.expect("SELECT count(*), sum(length(body)) FROM books", [(30, 90_000)])


def the_advice_helps_a_copy_whose_stale_row_prevents_a_new_key(it: Setting) -> None:
    """It named snapshot.mode=when_needed, which takes no snapshot after a repair."""
    with Postgres() as source:
        source.sql("CREATE TABLE seats (id int PRIMARY KEY, code int NOT NULL)")
        source.sql("INSERT INTO seats VALUES (1, 1), (2, 2)")
        it.worker.put("seats-in", source.capture("hall"))
        copies = {"seats_waiting": REPLICA, "seats_failing": UPSERT | {"delete.enabled": True}}
        for name, keys in copies.items():
            it.sink(name, keys | {"topics": "hall.public.seats", "table.name.format": name})
            it.expect(f"SELECT count(*) FROM {name}", [(2,)])
            it.sql(f"INSERT INTO {name} (id, code) VALUES (9, 1)")

        source.sql("ALTER TABLE seats DROP CONSTRAINT seats_pkey, ADD PRIMARY KEY (code)")
        source.sql("INSERT INTO seats VALUES (3, 3)")
        expect_warning(it, "seats_waiting", "snapshot SOURCE TABLE --replace")
        it.expect_failure("seats_failing", "DELETE FROM", "snapshot SOURCE TABLE --repair")

        rows = source.sql("SELECT id, code FROM seats ORDER BY id")
        it.sql("DELETE FROM seats_failing")
        command(it, "snapshot", "seats-in", "public.seats", "--repair")
        it.worker.request("POST", "/connectors/seats_failing/tasks/0/restart")
        it.expect("SELECT id, code FROM seats_failing ORDER BY id", rows)
        command(it, "snapshot", "seats-in", "public.seats", "--replace")
        it.expect("SELECT id, code FROM seats_waiting ORDER BY id", rows)


def a_replacement_spares_the_rows_of_another_connector(it: Setting) -> None:
    with Postgres() as first, Postgres() as second:
        for number, source in enumerate([first, second]):
            source.sql(f"CREATE TABLE tolls (id int PRIMARY KEY); INSERT INTO tolls VALUES ({number})")
            it.worker.put(f"tolls-{number}", source.capture("road"))
        it.sink("tolls", REPLICA | {"topics": "road.public.tolls", "table.name.format": "tolls",
                                    "exclusive.tables": "tolls"})
        it.expect("SELECT id FROM tolls ORDER BY id", [(0,), (1,)])

        command(it, "snapshot", "tolls-0", "public.tolls", "--replace")
        it.expect_failure("tolls", "the connector tolls-1 of group")
        it.expect("SELECT id FROM tolls ORDER BY id", [(0,), (1,)])


def a_truncation_does_not_silently_empty_a_shared_table(it: Setting) -> None:
    """A replacement removed the rows of an application and of another sink."""
    with Postgres() as source:
        source.sql("CREATE SCHEMA eu; CREATE TABLE eu.fees (id int PRIMARY KEY); INSERT INTO eu.fees VALUES (1);"
                   "CREATE SCHEMA us; CREATE TABLE us.fees (id int PRIMARY KEY); INSERT INTO us.fees VALUES (2)")
        it.worker.put("fees-in", source.capture("pay") | {"skipped.operations": "none"})
        wait_for("topic", lambda: it.read("pay.us.fees"), interval=1)
        keys = REPLICA | {"topics": "pay.eu.fees", "exclusive.tables": "apart"}
        for name in "joint", "apart":
            it.sink(name, keys | {"table.name.format": name})
            it.expect(f"SELECT id FROM {name}", [(1,)])
            it.sql(f"INSERT INTO {name} VALUES (3)")
        it.sink("joint-us", UPSERT | {"topics": "pay.us.fees", "table.name.format": "joint",
                                      "offsets.table.name": "us_offsets"})
        it.expect("SELECT count(*) FROM joint", [(3,)])

        command(it, "snapshot", "fees-in", "eu.fees", "--replace")
        it.expect_failure("joint", "add joint to exclusive.tables")
        it.sink("joint", keys | {"table.name.format": "joint", "repair.delete.enabled": False})
        source.sql("INSERT INTO eu.fees VALUES (4)")
        it.expect("SELECT id FROM apart ORDER BY id", [(1,), (4,)])
        it.expect("SELECT id FROM joint ORDER BY id", [(1,), (2,), (3,), (4,)])

        source.sql("TRUNCATE eu.fees")
        for name in "joint", "apart":
            it.expect(f"SELECT id FROM {name}", [])
        stop(it, "joint")
        command(it, "resume", "joint")
        expect_warning(it, "joint", "A truncation in topic pay.eu.fees has emptied")
        wait_for("no other warning", lambda: not warnings(it, "apart") + warnings(it, "fees-in"))


def a_repair_names_the_table_that_its_user_may_not_create(it: Setting) -> None:
    """The user may not create the table of marks either, so the truncations are not applied."""
    with Postgres() as source:
        source.sql("CREATE TABLE bins (id int PRIMARY KEY); INSERT INTO bins VALUES (1)")
        it.worker.put("bins-in", source.capture("yard") | PARTITIONED)
        wait_for("topic", lambda: it.read("yard.public.bins"), interval=1)
        keys = REPLICA | {"topics": "yard.public.bins", "offsets.table.name": "yard"}
        it.sink("bins", keys)
        it.expect("SELECT id FROM bins", [(1,)])
        stop(it, "bins")

        user = it.either("porter", "porter@'127.0.0.1'")
        it.sql(f"CREATE USER {user} {it.either('PASSWORD', 'IDENTIFIED BY')} 'secret'")
        for table in "bins", "yard":
            it.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}")
        it.sql("INSERT INTO bins VALUES (2)")
        it.sink("bins", keys | {"connection.user": "porter"})
        command(it, "resume", "bins")

        command(it, "snapshot", "bins-in", "public.bins", "--replace")
        [task] = it.expect_failure("bins", "yard_seen")["tasks"]
        it.sql(re.findall(r"`(CREATE .*)`, and grant", task["trace"])[0])
        it.sql(f"GRANT SELECT, INSERT, DELETE ON yard_seen TO {user}")
        it.expect("SELECT id FROM bins", [(1,)])


def a_value_that_its_column_cannot_hold_is_an_error_of_its_record(it: Setting) -> None:
    """The sink wrote null, or another value."""
    columns = {"f": "float8", "m": "numeric(5, 2)", "d": "date", "t": "timestamp", "z": "timestamptz"}
    extremes = [("f", "NaN"), ("f", "-Infinity"), ("m", "NaN"), ("d", "infinity"), ("d", "0044-03-15 BC"),
                ("t", "20000-01-01"), ("t", "infinity"), ("z", "-infinity"), ("z", "0100-01-01 BC")]
    with Postgres() as source:
        source.sql(f"CREATE TABLE extremes (id int PRIMARY KEY, {', '.join(map(' '.join, columns.items()))})")
        for number, (column, value) in enumerate([*extremes, ("f", "1")]):
            source.sql(f"INSERT INTO extremes (id, {column}) VALUES ({number}, '{value}')")
        it.worker.put("extremes-in", source.capture("far"))
        keys = REPLICA | {"topics": "far.public.extremes"}
        it.sink("extremes", keys)
        if not it.is_postgres:
            it.expect_failure("extremes", "offset 0 of far.public.extremes-0")
            it.sink("extremes", keys | {"errors.tolerance": "all"})
        it.expect("SELECT count(*), max(id) FROM extremes", [(it.either(10, 1), 9)])

    it.sql(f"CREATE TABLE limits (id int PRIMARY KEY, s text, j {it.either('jsonb', 'json')}, t time, d date)")
    values = it.either([{"s": "a\0"}, {"j": {"a": "\0"}}, {"t": "37:30:00"}, {"t": "-00:00:01"}, {"d": "0000-01-01"}],
                       [{"t": "839:00:00"}, {"d": "10000-01-01"}])
    it.write("limits", [({"id": number}, value) for number, value in enumerate([*values, {"s": "last"}])])
    it.sink("limits", UPSERT | SCHEMALESS | {"errors.tolerance": "all"})
    it.expect("SELECT s FROM limits", [("last",)])


def a_column_rounds_only_on_request(it: Setting) -> None:
    """The sink rounded, with a warning."""
    it.sql("CREATE TABLE fees (id int PRIMARY KEY, fee numeric(5, 2))")
    it.write("fees", [({"id": 1}, {"fee": 0.25}), ({"id": 2}, {"fee": 0.126})])
    it.sink("fees", UPSERT | SCHEMALESS)
    it.expect_failure("fees", "rounding.enabled=true")

    it.sink("fees", UPSERT | SCHEMALESS | {"rounding.enabled": True})
    it.expect("SELECT count(*) FROM fees WHERE fee IN (0.25, 0.13)", [(2,)])


CHECKS = [
    a_repair_follows_truncations_and_migrations_by_itself,
    a_repair_never_lacks_a_row_despite_writes_and_kills,
    a_repair_after_a_lost_slot_reaches_each_sink,
    a_repair_stops_a_sink_that_cannot_account_for_a_row,
    a_repair_whose_records_are_gone_deletes_nothing,
    a_repair_that_is_impossible_stops_the_source,
    a_removal_stops_a_sink_until_its_key_is_set,
    a_repair_stops_a_sink_that_spreads_rows_over_tables,
    a_copy_stops_while_it_may_not_read_the_repairs,
    a_truncation_that_a_transform_drops_stops_a_copy,
    a_reloaded_row_waits_until_a_truncation_has_freed_its_unique_value,
    a_stale_row_does_not_block_the_repair_that_deletes_it,
    a_repair_takes_updates_that_lack_a_required_large_value,
    a_replacement_spares_the_rows_of_another_connector,
    the_advice_helps_a_copy_whose_stale_row_prevents_a_new_key,
    a_truncation_does_not_silently_empty_a_shared_table,
    a_repair_names_the_table_that_its_user_may_not_create,
    a_value_that_its_column_cannot_hold_is_an_error_of_its_record,
    a_column_rounds_only_on_request,
]
