"""Restores, and DDL that is unknown or unlogged, leave the topics right, if necessary after a repair."""

import subprocess

from capture import Capture

# Both servers take an exponent right after the point, which the connector's parser does not know.
UNKNOWN_CLAUSE = "weight double DEFAULT 1.e3"


def run_client(it: Capture, program: str, *arguments: str, script: bytes = b"") -> bytes:
    login = ["--no-defaults", "--host=127.0.0.1", f"--port={it.server.port}", "--user=connect", "--password=secret"]
    return subprocess.check_output([program, *login, *arguments], input=script, timeout=120)


def a_restore_from_a_dump_stops_and_reveals_nothing(it: Capture) -> None:
    it.fill("items", [1, 2])
    it.start({"column.exclude.list": f"{it.name}.items.n", "column.publish.list": f"{it.name}.parts.n"})
    it.catch_up()
    it.sql("ALTER TABLE items RENAME COLUMN n TO plain",
           "CREATE TABLE parts (id int PRIMARY KEY, n int CHECK (n < 9)) PARTITION BY HASH (id) PARTITIONS 2",
           "CREATE VIEW everything AS SELECT * FROM items",
           "CREATE TRIGGER copying AFTER INSERT ON items FOR EACH ROW INSERT INTO parts VALUES (NEW.id, 0)",
           "CREATE PROCEDURE ruin() BEGIN ALTER TABLE items DROP plain; DROP TABLE items; END",
           "CREATE EVENT cleaning ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM items")
    # MariaDB's tool asks MySQL for packages if it dumps routines.
    routines = ["--routines"] if it.is_mariadb else []
    dump = run_client(it, "mariadb-dump", *routines, "--events", "--add-drop-database", "--databases", it.name)

    with it.stopped():
        run_client(it, "mariadb", script=dump)
        it.fill("items", [3])
    it.expect("r1 r2 c1 c2 c3", with_repairs=False)
    it.expect_equal("items", columns="id")
    it.expect_equal("parts")
    assert all(list(event["after"]) == ["id"] for event in it.events())
    assert not it.events("everything")


def a_backup_table_and_a_reset_reveal_nothing(it: Capture) -> None:
    it.fill("items", [1])
    it.start({"column.exclude.list": f"{it.name}.items.n"})
    it.catch_up()
    it.sql("ALTER TABLE items RENAME COLUMN n TO plain", "UPDATE items SET plain = 7",
           "CREATE TABLE items_backup SELECT * FROM items")
    it.expect_status("items.plain is left out", "items_backup.plain is left out")
    it.catch_up()

    with it.stopped():
        assert "matches nothing" in it.worker.request("DELETE", f"{it.path}/offsets").text
        assert "were reset" not in it.status()
        it.put({"column.exclude.list": f"{it.name}.items.plain,{it.name}.items_backup.plain"})
        it.worker.call("DELETE", f"{it.path}/offsets")
    it.wait("the new snapshot", lambda: len(it.events("items_backup")) == 2)
    assert all(event["after"] == {"id": 1} for event in it.events() + it.events("items_backup"))
    it.expect_lasting("The offsets were reset")


def the_snapshot_after_a_reset_is_a_repair(it: Capture) -> None:
    """Copies kept the deleted row."""
    it.fill("items", [1, 2])
    it.start()
    it.catch_up()
    with it.stopped():
        it.sql("DELETE FROM items WHERE id = 2")
        it.worker.call("DELETE", f"{it.path}/offsets")

    it.wait("a copy without that row", lambda: [row[0] for row in it.copy("items")] == [1])
    assert [event["after"]["id"] for event in it.events()] == [1, 2, 1]


def a_renamed_column_is_repaired(it: Capture) -> None:
    """Consumers that go by names had no value for the older rows."""
    it.fill("items", [1])
    it.start()
    it.catch_up()
    it.sql("ALTER TABLE items RENAME COLUMN n TO amount")
    it.wait("the repair", lambda: it.repairs("items"))
    [event] = it.repairs("items")
    assert list(event["after"]) == ["id", "amount"], event

    it.sql("ALTER TABLE items DROP amount", "ALTER TABLE items ADD amount int")
    it.wait("the new column's null", lambda: it.repairs("items")[-1]["after"]["amount"] is None)


def an_unrecognized_copy_stops_the_task(it: Capture) -> None:
    it.fill("items", [1])
    it.start({"column.exclude.list": ".*items.n"})
    it.catch_up()
    it.sql("ALTER TABLE items RENAME COLUMN n TO plain", "CREATE TABLE export SELECT plain FROM items")
    it.expect_status("FAILED", "export.plain may be a copy of the excluded")
    assert not it.events("export")

    it.put({"column.exclude.list": ".*items.n", "column.publish.list": ".*export.plain"})
    it.wait("the copy's row", lambda: it.events("export"))
    with it.stopped():
        assert f"a reset would publish {it.name}.items.plain" in it.worker.request("DELETE", f"{it.path}/offsets").text


def a_copy_that_renames_an_excluded_column_stops_the_task(it: Capture) -> None:
    it.fill("items", [1])
    it.start({"column.exclude.list": ".*items.n", "table.include.list": f"{it.name}.(items|marks)"})
    it.expect("r1")
    it.sql("CREATE TABLE _items_new (id int PRIMARY KEY, code int) SELECT id, n AS code FROM items",
           "RENAME TABLE items TO _items_old, _items_new TO items", "DROP TABLE _items_old",
           "UPDATE items SET code = 7")
    it.expect_status("FAILED", "items.code may be a copy of the excluded")
    assert not any("code" in (event["after"] or {}) for event in it.events())


def unknown_ddl_stops_and_reveals_nothing(it: Capture) -> None:
    keys = {"column.exclude.list": f"{it.name}.items.n"}
    it.start(keys | {"schema.history.internal.skip.unparseable.ddl": False})
    it.catch_up()
    with it.stopped():
        it.sql("INSERT INTO items VALUES (1, 7)", f"ALTER TABLE items ADD {UNKNOWN_CLAUSE}, CHANGE n m int",
               "INSERT INTO items (id, m) VALUES (2, 7)",
               "ALTER TABLE items DROP weight, CHANGE m plain int, ADD k int",
               "INSERT INTO items VALUES (3, 7, 0)", f"CREATE TABLE brief ({UNKNOWN_CLAUSE})",
               "INSERT INTO brief VALUES ()", "DROP TABLE brief")
    it.expect_status("FAILED", "cannot understand")
    it.put(keys)
    it.expect("c1 c3", with_repairs=False)
    it.expect_equal("items", columns="id, k")
    assert {tuple(event["after"]) for event in it.events()[1:]} == {("id", "k")}


def unknown_ddl_is_repaired_without_a_further_write(it: Capture) -> None:
    it.fill("items", [1])
    it.start()
    it.catch_up()
    it.sql(f"ALTER TABLE items ADD {UNKNOWN_CLAUSE}")
    it.expect_equal("items")
    assert it.worker.status(it.name)["tasks"][0]["failures"] == 0


def unlogged_ddl_is_noticed(it: Capture) -> None:
    it.sql("ALTER TABLE items ADD state enum('on', 'off')", "INSERT INTO items VALUES (0, 7, 'off')")
    it.start({"column.exclude.list": f"{it.name}.items.n"})
    it.catch_up()
    with it.stopped():
        it.sql("SET sql_log_bin = 0", "ALTER TABLE items MODIFY state enum('off', 'on'), CHANGE n plain int")
    it.wait("a repair", lambda: it.repairs("items"))

    it.sql("INSERT INTO items VALUES (1, 7, 'on')")
    it.catch_up()
    assert [event["after"] for event in it.events()] == 2 * [{"id": 0, "state": "off"}] + [{"id": 1, "state": "on"}]
    it.expect_status("items.plain is left out")


def an_early_year_is_kept_and_a_zero_date_is_an_error(it: Capture) -> None:
    """0001-01-01 became 2001-01-01, and a zero date null or 1970-01-01."""
    def days() -> list[int | None]:
        it.catch_up()
        return [event["after"]["day"] for event in it.events("days")]

    def insert(id: int, day: str) -> None:
        it.sql("SET sql_mode = ''", f"INSERT INTO days VALUES ({id}, '{day}')")

    it.sql("CREATE TABLE days (id int PRIMARY KEY, day date)")
    insert(1, "0001-01-01")
    it.start()
    assert days() == [-719_162]

    insert(2, "0000-00-00")
    it.expect_status("FAILED", "days.day", "zero.date.handling.mode=substitute")
    it.put({"zero.date.handling.mode": "substitute"})
    assert days() == [-719_162, None]

    with it.stopped():
        it.put({"errors.tolerance": "all", "enable.time.adjuster": True})
    insert(3, "2024-00-10")
    insert(4, "0070-01-02")
    assert days() == [-719_162, None, 1]


def a_default_is_read_in_the_zone_of_its_session(it: Capture) -> None:
    it.start({"value.converter": "org.apache.kafka.connect.json.JsonConverter"})
    it.sql("SET time_zone = '+02:00'", "CREATE TABLE times (a timestamp DEFAULT '2020-01-01 12:00:00')",
           "ALTER TABLE times ADD b timestamp DEFAULT '2020-01-01 13:00:00'", "INSERT INTO times VALUES ()")
    [event] = it.wait("row", lambda: it.events("times"))
    defaults = {field["field"]: field["default"] for field in event["schema"]["fields"][1]["fields"]}
    assert defaults == event["payload"]["after"], event


def purge(it: Capture) -> None:
    it.wait("no reader", lambda: "Binlog Dump" not in str(it.sql("SHOW PROCESSLIST")))
    newest = it.sql("FLUSH BINARY LOGS", "SHOW BINARY LOGS")[-1][0]
    it.wait("purge", lambda: len(it.sql(f"PURGE BINARY LOGS TO '{newest}'", "SHOW BINARY LOGS")) == 1)


def reset(it: Capture) -> None:
    purge(it)
    it.sql("RESET MASTER" if it.is_mariadb else "RESET BINARY LOGS AND GTIDS")


def a_reset_is_noticed_after_a_purge(it: Capture) -> None:
    reset(it)
    it.start({"snapshot.mode": "initial"})
    it.catch_up()
    with it.stopped():
        purge(it)
    it.catch_up()

    with it.stopped():
        reset(it)
        it.fill("items", [1])
        purge(it)
        purge(it)
        it.fill("items", [2])
        it.fill("items", [3])
    it.expect_status("FAILED", "reset or restored")


def a_lost_binlog_is_repaired(it: Capture) -> None:
    it.fill("items", [1, 2])
    it.start()
    it.catch_up()
    for id, lose in enumerate([purge, reset], 1):
        with it.stopped():
            it.sql(f"DELETE FROM items WHERE id = {id}", f"ALTER TABLE items ADD c{id} int",
                   f"INSERT INTO items (id) VALUES ({id + 2})")
            lose(it)
        it.wait("the new row", lambda id=id: any(event["after"]["id"] == id + 2 for event in it.events()))
        it.expect_equal("items")


CHECKS = [a_restore_from_a_dump_stops_and_reveals_nothing, unknown_ddl_stops_and_reveals_nothing,
          unlogged_ddl_is_noticed, an_early_year_is_kept_and_a_zero_date_is_an_error,
          a_default_is_read_in_the_zone_of_its_session, unknown_ddl_is_repaired_without_a_further_write,
          a_reset_is_noticed_after_a_purge, a_backup_table_and_a_reset_reveal_nothing,
          the_snapshot_after_a_reset_is_a_repair, a_lost_binlog_is_repaired, an_unrecognized_copy_stops_the_task,
          a_copy_that_renames_an_excluded_column_stops_the_task, a_renamed_column_is_repaired]
