"""Copies of captured tables converge, and keep their definitions."""

from harness import wait_for
from servers import Postgres
from setting import SCHEMALESS, Setting
from sink import UPSERT
from surroundings import command, warnings

TRUNCATIONS = {"skipped.operations": "none"}
REPLICA = UPSERT | {"truncate.enabled": True, "exclusive.tables": "*", "table.name.format": "${source.table}"}


def a_replica_follows_a_key_that_a_default_has_filled(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE cards (id int PRIMARY KEY, n int); INSERT INTO cards VALUES (1, 0), (2, 0), (3, 0)")
        it.worker.put("cards-in", source.capture("deck") | TRUNCATIONS)
        topic = {"topics": "deck.public.cards"}
        it.sink("cards", REPLICA | topic)
        it.sink("by_hand", UPSERT | topic | {"table.name.format": "by_hand"})
        it.expect("SELECT count(*) FROM cards, by_hand", [(9,)])

        # More changes precede the snapshot than the sink holds.
        source.sql("ALTER TABLE cards DROP CONSTRAINT cards_pkey, ADD code serial PRIMARY KEY;"
                   "UPDATE cards SET n = 1 WHERE id = 1; DELETE FROM cards WHERE id = 2;"
                   "INSERT INTO cards SELECT generate_series(4, 12000), 0")
        wait_for("warning", lambda: warnings(it, "cards") == ["stalled_input"])
        assert it.sql("SELECT count(*) FROM cards") == [(3,)]

        advice = f"DELETE FROM {it.quote('by_hand')}"
        it.expect_failure("by_hand", advice, "snapshot SOURCE TABLE --repair")
        it.sql(advice)
        command(it, "snapshot", "cards-in", "public.cards", "--replace")
        it.worker.request("POST", "/connectors/by_hand/tasks/0/restart")
        totals = "SELECT count(*), sum(id * code), sum(n) FROM "
        for copy in "cards", "by_hand":
            it.expect(totals + copy, source.sql(totals + "cards"))
        wait_for("the end of the warning", lambda: not warnings(it, "cards"))


def a_replica_without_checks_takes_rows_in_any_order(it: Setting) -> None:
    with Postgres() as source:
        for database in source, it:
            for table in "staff", "desks":
                database.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, boss int, "
                             "FOREIGN KEY (boss) REFERENCES staff (id))")
        fill = "INSERT INTO staff SELECT generate_series(1, {0}), {0}; INSERT INTO desks VALUES ({0}, 1)"
        source.sql(fill.format(3000))
        it.worker.put("staff-in", source.capture("firm") | TRUNCATIONS)
        it.sink("firm", REPLICA | {"topics": "firm.public.desks"})
        it.expect_failure("firm", "foreign.key.checks=false")

        # A repeated insert would fail.
        it.sink("firm", REPLICA | {"topics": "firm.public.desks,firm.public.staff", "insert.mode": "insert",
                                   "foreign.key.checks": False})
        summary = "SELECT count(*), max(staff.boss), max(desks.id) FROM staff, desks"
        it.expect(summary, [(3000, 3000, 3000)])
        source.sql("TRUNCATE staff CASCADE;" + fill.format(200))
        it.expect(summary, [(200, 200, 200)])


def a_replica_defers_its_checks_or_names_the_grant(it: Setting) -> None:
    it.sql("CREATE ROLE clerk LOGIN PASSWORD 'secret'; CREATE SCHEMA AUTHORIZATION clerk "
           "CREATE TABLE lands (id int PRIMARY KEY) CREATE TABLE towns (land int REFERENCES lands DEFERRABLE);"
           "INSERT INTO clerk.lands VALUES (1), (2); INSERT INTO clerk.towns VALUES (1)")
    truncation = {"op": "t", "source": {}, "ts_ms": 0}
    it.write("lands", [(None, truncation), ({"id": 1}, {})])
    keys = UPSERT | SCHEMALESS | {"truncate.enabled": True, "connection.user": "clerk",
                                  "offsets.table.name": "clerk.offsets"}
    it.sink("lands", keys)
    it.expect("TABLE clerk.lands", [(1,)])

    it.sink("lands", keys | {"foreign.key.checks": False})
    it.write("lands", [(None, truncation)])
    grant = "GRANT SET ON PARAMETER session_replication_role"
    it.expect_failure("lands", grant)
    it.sql(f"{grant} TO clerk")
    it.expect("TABLE clerk.lands", [])


def a_replica_has_the_text_of_json(it: Setting) -> None:
    text = r' {"b": 1e2,  "a": "\u0000", "b": 2} '
    with Postgres() as source:
        source.sql("CREATE DOMAIN page json;"
                   "CREATE TABLE papers (id int PRIMARY KEY, plain json, page page, list json[], parsed jsonb);"
                   f"INSERT INTO papers VALUES (1, '{text}', '{text}', ARRAY['{text}'::json], '1')")
        it.worker.put("papers-in", source.capture("press"))
        it.sink("press.public.papers", REPLICA | {"auto.evolve": False})
        it.expect("SELECT concat(plain), concat(page) FROM papers", [(text, text)])
        if it.is_postgres:
            it.expect("SELECT list[1]::text, pg_typeof(parsed)::text FROM papers", [(text, "jsonb")])

        it.sink("press.public.papers", REPLICA)
        source.sql(f"ALTER TABLE papers ADD added json; UPDATE papers SET added = '{text}';"
                   f"ALTER TABLE papers ALTER parsed TYPE json; UPDATE papers SET parsed = '{text}'")
        it.expect("SELECT concat(added), concat(parsed) FROM papers", [(text, text)])


def a_replica_keeps_the_attributes_of_altered_columns(it: Setting) -> None:
    definitions = {
        "id": "int NOT NULL AUTO_INCREMENT",
        "n": "int NOT NULL DEFAULT -7",
        "word": r"varchar(40) COLLATE utf8mb4_general_ci NOT NULL DEFAULT 'it''s, (NOT NULL \\ 😀'",
        "raw": "varbinary(4) DEFAULT X'ff00'",
        "at": "timestamp(3) NULL DEFAULT current_timestamp(3) ON UPDATE current_timestamp(3)",
        "total": "int DEFAULT (1 + 2)",
        "doc": "json",
    }
    with Postgres() as source:
        source.sql("CREATE TABLE tools (id int PRIMARY KEY, n int, word text, raw bytea, at timestamp, total int, "
                   "doc jsonb); INSERT INTO tools (id, n, word, total) VALUES (1, 1, 'a', 1)")
        it.worker.put("tools-in", source.capture("shed") | TRUNCATIONS)
        it.sink("shed.public.tools", REPLICA)
        it.expect("SELECT id FROM tools", [(1,)])
        for name, *_, mark in it.sql("SHOW FULL COLUMNS FROM tools"):
            it.sql(f"ALTER TABLE tools MODIFY {name} {definitions[name]} COMMENT '{mark}'")

        for name in definitions:
            source.sql(f"ALTER TABLE tools RENAME {name} TO {name}2")
        source.sql("ALTER TABLE tools ALTER id2 TYPE bigint, ALTER n2 TYPE bigint, DROP CONSTRAINT tools_pkey, "
                   "ADD PRIMARY KEY (total2); UPDATE tools SET n2 = 1e10;"
                   "TRUNCATE tools; INSERT INTO tools (id2, n2, total2) VALUES (1, 1e10, 1)")
        it.expect("SELECT n2, word2 FROM tools", [(10**10, None)])

    added = it.sql("INSERT INTO tools () VALUES () RETURNING id2, n2, word2, raw2, total2")
    assert added == [(2, -7, "it's, (NOT NULL \\ 😀", b"\xff\0", 3)], added

    # The client cannot decode a definition with a binary default.
    it.sql("ALTER TABLE tools DROP raw2")
    [(_, table)] = it.sql("SHOW CREATE TABLE tools")
    for part in definitions["at"], "utf8mb4_general_ci", "json_valid(`doc2`)", "PRIMARY KEY (`total2`)":
        assert part in table, table


CHECKS = [
    a_replica_follows_a_key_that_a_default_has_filled,
    a_replica_without_checks_takes_rows_in_any_order,
    a_replica_defers_its_checks_or_names_the_grant,
    a_replica_has_the_text_of_json,
    a_replica_keeps_the_attributes_of_altered_columns,
]
MARIADB_ONLY = [a_replica_keeps_the_attributes_of_altered_columns]
POSTGRES_ONLY = [a_replica_defers_its_checks_or_names_the_grant]
