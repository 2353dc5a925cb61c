"""Restores, copies and swaps stop nothing and reveal nothing, and a topic that they leave wrong is repaired."""

import json
import subprocess

from capture import Capture
from harness import wait_for
from incremental import command, expect_message
from migrations import QUICK, rows_in_topic
from servers import consume, wait_for_messages

USERS = "CREATE TABLE users (id int PRIMARY KEY, n int, pin text); INSERT INTO users VALUES (1, 1, 'hidden')"
KEYS = QUICK | {"column.exclude.list": "public.users.pin"}
# With an administrator's publication there is no event trigger.
PUBLICATION = "CREATE PUBLICATION dbz_publication FOR ALL TABLES"


def expect_hidden(it: Capture, *tables: str) -> None:
    for table in tables:
        messages = wait_for_messages(it.bootstrap, f"db.{table}", 1)
        assert not any(b"hidden" in (message.value() or b"") for message in messages), table


def wait_for_offset(it: Capture, word: str) -> None:
    wait_for(f"{word} in the offsets", lambda: word in str(it.worker.call("GET", "/connectors/db/offsets")))


def a_restored_table_keeps_its_key_and_exclusions(it: Capture) -> None:
    it.sql(USERS)
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.sql("ALTER TABLE users RENAME pin TO digits")
    dump = subprocess.check_output([it.database.bin / "pg_dump", "-Fc", "--table=users", it.database.uri])
    restore = [it.database.bin / "pg_restore", "--clean", "--if-exists", "--dbname", it.database.uri]

    for is_dropped_earlier in True, False:
        it.sql("INSERT INTO users VALUES (2, 2, 'hidden')")
        if is_dropped_earlier:
            it.sql("DROP TABLE users")
            wait_for_offset(it, "is_departed")
        it.stop()
        earlier = len(it.notices())
        subprocess.run(restore, input=dump, check=True)
        it.resume()
        wait_for("the next repair", lambda earlier=earlier: len(it.notices()) > earlier)
        it.expect_copy("users", "id, n")
        it.expect_warnings("snapshot_needed", set())

    expect_hidden(it, "public.users")
    for message in consume(it.bootstrap, "db.public.users"):
        assert message.key() or json.loads(message.value())["op"] == "t", message.value()


def a_restore_of_the_whole_database_is_repaired(it: Capture) -> None:
    it.sql(USERS)
    it.start()
    it.expect("users", [("r", 1)])
    dump = subprocess.check_output([it.database.bin / "pg_dump", "-Fc", it.database.uri])
    it.sql("INSERT INTO users VALUES (2, 2, '')")
    it.expect_copy("users")
    subprocess.run([it.database.bin / "pg_restore", "--clean", "--dbname", it.database.uri], input=dump, check=True)
    it.expect_copy("users")


def a_copy_keeps_the_exclusions_of_its_original(it: Capture) -> None:
    it.sql(f"{USERS}; CREATE TABLE log (id int PRIMARY KEY); INSERT INTO log VALUES (1)")
    it.start(KEYS | {"include.unknown.datatypes": True, "column.publish.list": "public.boards.pin"})
    it.expect("log", [("r", 1)])
    it.stop()

    [(oid,)] = it.sql("SELECT 'users'::regclass::oid")
    it.sql(f"""CREATE TABLE backup AS TABLE users; CREATE TABLE boards AS SELECT 1 id, 'shown' pin;
               CREATE SCHEMA repack; CREATE TABLE repack.log_{oid} AS SELECT id, users AS row FROM users;
               CREATE TABLE users_new (id bigint PRIMARY KEY, pin text);
               INSERT INTO users_new SELECT id, pin FROM users""")
    it.sql("""ALTER TABLE users RENAME TO users_old; ALTER TABLE users_new RENAME TO users;
              INSERT INTO users VALUES (2, 'hidden'); UPDATE users_old SET n = 2;
              ALTER TABLE log RENAME TO log_old; CREATE TABLE log (LIKE log_old INCLUDING ALL)""")
    it.resume()

    it.expect_repairs({"public.users", "public.users_old", "public.log", "public.log_old"})
    it.expect_copy("users", "id")
    expect_hidden(it, "public.users", "public.users_new", "public.users_old", "public.backup")
    assert json.loads(consume(it.bootstrap, f"db.repack.log_{oid}")[0].value())["after"] == {"id": 1}
    assert rows_in_topic(it, "boards") == [{"id": 1, "pin": "shown"}]


def a_copy_keeps_them_without_the_trigger(it: Capture) -> None:
    it.sql(PUBLICATION)
    a_copy_keeps_the_exclusions_of_its_original(it)


def an_unrecognized_copy_stops_the_task(it: Capture) -> None:
    it.sql(f"{USERS}; {PUBLICATION}; CREATE TABLE early AS TABLE users")
    it.start({"column.exclude.list": ".*users.pin"})
    it.expect("early", [("r", 1)])
    it.expect_warnings("other", {"published public.early.pin"})

    it.stop()
    it.worker.call("DELETE", "/connectors/db/warnings")
    it.sql("INSERT INTO early VALUES (2); CREATE TABLE brief AS SELECT pin FROM users; DROP TABLE brief")
    it.resume()
    it.expect_failure("public.brief.pin may be a copy of the excluded")
    assert not consume(it.bootstrap, "db.public.brief")

    keys = {"column.exclude.list": ".*users.pin", "column.publish.list": "public.brief.pin"}
    it.start(keys)
    it.sql("CREATE TABLE early_2 AS SELECT 1 id, 'shown' pin")
    it.expect_failure("add public.early.pin to column.publish.list")

    # One entry covers the later partitions too.
    keys["column.publish.list"] += ",public.early.pin"
    it.start(keys)
    it.sql("CREATE TABLE early_3 (LIKE early_2) PARTITION BY RANGE (id); "
           "CREATE TABLE y2027m06 PARTITION OF early_3 DEFAULT; INSERT INTO early_3 TABLE early_2")
    for table in "early_2", "y2027m06":
        wait_for_messages(it.bootstrap, f"db.public.{table}", 1)
    it.expect_warnings("other", set())

    it.sql("CREATE TABLE people (LIKE users); ALTER TABLE people DROP pin, ADD code text; "
           "INSERT INTO people SELECT * FROM users")
    it.expect_failure("public.people.code may be a copy of the excluded")
    it.start(keys | {"column.exclude.list": ".*users.pin,public.people.code"})
    expect_hidden(it, "public.people")


def a_copy_that_is_named_after_its_original_stops_a_new_connector(it: Capture) -> None:
    """It was published with a warning, since it had existed at the first start."""
    it.sql(f"{USERS}; CREATE TABLE users_old AS SELECT pin FROM users; CREATE TABLE all_users AS TABLE users")
    it.start(KEYS)
    it.expect_failure("public.users_old.pin may be a copy")
    it.start({"column.exclude.list": "public.users.pin,public.users_old.pin"})
    it.expect_failure("public.all_users.pin may be a copy")
    it.start({"column.exclude.list": ".*pin"})
    expect_hidden(it, "public.users_old", "public.all_users")


def a_named_copy_with_a_renamed_column_stops_a_new_connector(it: Capture) -> None:
    it.sql(f"{USERS}; CREATE TABLE users_archive AS SELECT id, n, pin AS code FROM users")
    it.start(KEYS)
    it.expect_failure("public.users_archive.code may be a copy")
    assert not consume(it.bootstrap, "db.public.users_archive")


def a_named_copy_stops_without_a_stream_and_its_advice_covers_no_other(it: Capture) -> None:
    """Only streamed tables counted as originals, and the advised entry published every copy of `users`."""
    it.sql(f"""{USERS}; CREATE TABLE users_2 AS SELECT 'shown' pin;
               CREATE TABLE "UsersArchive" AS SELECT pin AS pin_old FROM users""")
    keys = {"column.exclude.list": ".*[.]users[.]pin", "snapshot.mode": "initial_only"}
    it.start(keys)
    it.expect_failure("add public.users_2.pin to column.publish.list")
    it.start(keys | {"column.publish.list": "public.users_2.pin"})
    it.expect_failure("public.UsersArchive.pin_old may be a copy")


def a_migration_or_a_reset_publishes_no_namesake(it: Capture) -> None:
    """A backfilled column was published, and so were a table with a similar name and, after a reset, any copy."""
    it.sql(f"{USERS}; CREATE TABLE shop (id int PRIMARY KEY, pin text)")
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.sql("CREATE TABLE workshop AS SELECT pin FROM users")
    it.expect_failure("public.workshop.pin may be a copy")

    it.start({"column.exclude.list": "public.users.pin,public.workshop.pin"})
    expect_hidden(it, "public.workshop")
    it.sql("ALTER TABLE users ADD pin_new text; UPDATE users SET pin_new = pin")
    it.expect_failure("public.users.pin_new may be a copy")

    it.stop()
    it.worker.call("DELETE", "/connectors/db/offsets")
    it.resume()
    it.expect_failure("public.users.pin_new may be a copy")
    expect_hidden(it, "public.users")


def an_archive_of_deleted_rows_stops_the_task(it: Capture) -> None:
    """Its values are no longer in the excluded column, so only their name gives them away."""
    it.sql(USERS)
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.sql("CREATE TABLE attic AS SELECT pin FROM users; DELETE FROM users")
    it.expect_failure("public.attic.pin may be a copy of the excluded public.users.pin")
    assert not consume(it.bootstrap, "db.public.attic")


def an_excluded_column_in_a_new_key_stops_the_task(it: Capture) -> None:
    """The keys had its values, also after the user had followed the advice to exclude it."""
    it.sql(f"{USERS}; CREATE TABLE cards (pin text PRIMARY KEY, id int); INSERT INTO cards VALUES ('known', 1)")
    keys = QUICK | {"column.exclude.list": ".*pin"}
    it.start(keys)
    wait_for_messages(it.bootstrap, "db.public.cards", 1)

    it.sql("CREATE TABLE logins (pin text PRIMARY KEY, at date); INSERT INTO logins SELECT pin FROM users")
    it.expect_failure("the keys would have the excluded column public.logins.pin")
    it.start(keys | {"table.exclude.list": "public.logins"})
    it.sql("INSERT INTO cards VALUES ('next', 2)")
    wait_for_messages(it.bootstrap, "db.public.cards", 2)
    assert "db.public.logins" not in str(it.worker.call("GET", "/connectors/db/topics"))


def a_reset_does_not_publish_the_column_of_a_copy(it: Capture) -> None:
    it.sql(USERS)
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.sql("CREATE TABLE backup AS TABLE users")
    expect_hidden(it, "public.backup")

    it.stop()
    assert "a reset would publish public.backup.pin" in it.worker.request("DELETE", "/connectors/db/offsets").text


def a_filter_that_backtracks_too_much_publishes_nothing(it: Capture) -> None:
    """The name counted as no match, so the excluded column was published."""
    column = "a" * 50 + "cb"
    it.sql(f"CREATE TABLE users (id int PRIMARY KEY, {column} text)")
    it.start({"column.exclude.list": r"public.users.((a|aa)+\2b|a+cb)"})
    it.sql("INSERT INTO users VALUES (1, 'hidden')")
    wait_for("the error", lambda: "too much backtracking" in str(it.worker.status("db")))

    it.start({"column.exclude.list": "public.users.a+cb"})
    expect_hidden(it, "public.users")


def objects_that_are_gone_do_not_stop_a_connector_that_is_behind(it: Capture) -> None:
    it.sql(USERS)
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.stop()

    for statement in [
        "CREATE SCHEMA s; CREATE TYPE s.size AS ENUM ('s'); CREATE DOMAIN s.code AS int",
        "CREATE EXTENSION hstore SCHEMA s; CREATE TABLE s.t (id s.code PRIMARY KEY, a s.size[], b s.hstore)",
        "INSERT INTO s.t VALUES (1, '{s}', 'a=>b'); CREATE TABLE s.child () INHERITS (users)",
        "CREATE TABLE s.empty (); INSERT INTO s.empty DEFAULT VALUES; INSERT INTO s.child VALUES (5, 5, 'hidden')",
        "ALTER TABLE users ADD size s.size; INSERT INTO users VALUES (2, 2, 'hidden', 's')",
        "CREATE MATERIALIZED VIEW s.v AS TABLE users; REFRESH MATERIALIZED VIEW s.v",
        "REINDEX TABLE CONCURRENTLY users", "CLUSTER users USING users_pkey", "TRUNCATE s.t",
        "DROP SCHEMA s, highwater CASCADE", "INSERT INTO users VALUES (3, 3, 'hidden')",
    ]:
        it.sql(statement)
    it.resume()
    it.expect("users", [("r", 1), ("c", 2), ("c", 3)])
    expect_hidden(it, "public.users", "s.child")


def a_reset_does_not_publish_a_renamed_column(it: Capture) -> None:
    it.sql(USERS)
    it.start(KEYS)
    it.expect("users", [("r", 1)])
    it.sql("ALTER TABLE users RENAME pin TO digits; UPDATE users SET n = 2")
    it.expect_warnings("omitted_column", {"public.users"})
    it.expect("users", [("r", 1), ("u", 1)])

    it.stop()
    it.sql("SELECT pg_drop_replication_slot('debezium')")
    assert "list the new name" in it.worker.request("DELETE", "/connectors/db/offsets").text
    it.start({"column.exclude.list": "public.users.digits"})
    it.worker.call("DELETE", "/connectors/db/offsets")
    it.resume()
    it.expect("users", [("r", 1), ("u", 1), ("r", 1)])
    expect_hidden(it, "public.users")


def the_snapshot_after_a_reset_is_a_repair(it: Capture) -> None:
    """Copies kept the deleted row, under a clean status."""
    it.sql(f"{USERS}, (2, 2, '')")
    it.start()
    it.expect("users", [("r", 1), ("r", 2)])
    it.stop()
    it.sql("DELETE FROM users WHERE id = 2")
    it.worker.call("DELETE", "/connectors/db/offsets")
    it.resume()
    it.expect("users", [("r", 1), ("r", 2), ("r", 1)])
    it.expect_copy("users")


def a_prepared_slot_allows_excluding_a_future_column(it: Capture) -> None:
    """An administrator's slot was taken for a reset of the offsets."""
    it.sql(f"{USERS}; {PUBLICATION}")
    it.sql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
    it.start({"column.exclude.list": "public.users.future"})
    it.expect("users", [("r", 1)])


def a_condition_cannot_name_an_excluded_generated_column(it: Capture) -> None:
    it.sql("CREATE TABLE users (id int PRIMARY KEY, pin int GENERATED ALWAYS AS (id * 7) STORED)")
    it.start(KEYS)
    it.wait_for_streams()
    command(it, "public.users", "--where", "pin = 7")
    expect_message(it, "only the columns that the connector publishes")


def a_schema_that_returns_to_the_publication_is_repaired(it: Capture) -> None:
    it.sql("CREATE SCHEMA a; CREATE SCHEMA b; CREATE PUBLICATION dbz_publication FOR TABLES IN SCHEMA a, b")
    for table in "a.t", "b.moved", "b.same":
        it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1)")
    it.start(QUICK)
    wait_for_offset(it, "memberships")
    wait_for_messages(it.bootstrap, "db.b.same", 1)

    it.sql("VACUUM FULL b.same, pg_depend")
    it.sql("""ALTER PUBLICATION dbz_publication DROP TABLES IN SCHEMA a; DELETE FROM a.t;
              ALTER PUBLICATION dbz_publication ADD TABLES IN SCHEMA a;
              ALTER TABLE b.moved SET SCHEMA public; DELETE FROM moved; ALTER TABLE moved SET SCHEMA b""")
    it.expect_repairs({"a.t", "b.moved"})


CHECKS = [a_restored_table_keeps_its_key_and_exclusions, a_copy_keeps_the_exclusions_of_its_original,
          a_copy_keeps_them_without_the_trigger, objects_that_are_gone_do_not_stop_a_connector_that_is_behind,
          a_reset_does_not_publish_a_renamed_column, a_condition_cannot_name_an_excluded_generated_column,
          a_schema_that_returns_to_the_publication_is_repaired, a_restore_of_the_whole_database_is_repaired,
          a_prepared_slot_allows_excluding_a_future_column,
          the_snapshot_after_a_reset_is_a_repair, an_unrecognized_copy_stops_the_task,
          a_migration_or_a_reset_publishes_no_namesake, a_reset_does_not_publish_the_column_of_a_copy,
          an_archive_of_deleted_rows_stops_the_task, an_excluded_column_in_a_new_key_stops_the_task,
          a_filter_that_backtracks_too_much_publishes_nothing,
          a_copy_that_is_named_after_its_original_stops_a_new_connector,
          a_named_copy_with_a_renamed_column_stops_a_new_connector,
          a_named_copy_stops_without_a_stream_and_its_advice_covers_no_other]
