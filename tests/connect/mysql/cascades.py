"""Foreign keys change captured tables, and the binlog has only the parent's change."""

import json

from capture import Capture
from databases import BinlogMariaDb, MySql

REPAIR = {"cascade.handling.mode": "repair"}


def create_child(it: Capture, table: str, parent: str, actions: str) -> None:
    """Its rows 1 to 3 refer to those of the parent."""
    it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, FOREIGN KEY (n) REFERENCES {parent} (id) {actions})",
           f"INSERT INTO {table} VALUES (1, 1), (2, 2), (3, 3)")


def leave_cascades_to_innodb(it: Capture, *flags: str) -> None:
    if not it.is_mariadb:
        it.server = it.stack.enter_context(MySql("--loose-innodb-native-foreign-keys=ON", *flags))
        it.create_database()
    elif flags:
        it.server = it.stack.enter_context(BinlogMariaDb(*flags))
        it.create_database()


def expect_no_repair(it: Capture, *tables: str) -> None:
    """A repair of these tables would be pending or done when a later one has begun."""
    it.catch_up()
    earlier = len(it.repairs("marks"))
    it.sql("ALTER TABLE marks ADD twice int AS (id * 2) STORED", "ALTER TABLE marks DROP twice")
    it.wait("a later repair", lambda: len(it.repairs("marks")) > earlier)
    it.expect_equal(*tables)
    assert not [table for table in tables if it.repairs(table)]


def a_cascade_is_repaired_through_tables_that_are_not_captured(it: Capture) -> None:
    leave_cascades_to_innodb(it)
    it.sql("CREATE TABLE shop.owners LIKE items", "INSERT INTO shop.owners VALUES (1, 0), (2, 0), (3, 0)")
    create_child(it, "shop.accounts", "shop.owners", "ON DELETE CASCADE")
    children = {"deleted": ("shop.accounts", "ON DELETE CASCADE"), "nulled": ("deleted", "ON DELETE SET NULL"),
                "moved": ("shop.owners", "ON DELETE SET NULL ON UPDATE CASCADE")}
    for table, (parent, actions) in children.items():
        create_child(it, table, parent, actions)
    it.sql("DELETE FROM shop.accounts WHERE id = 3")
    it.start()
    it.catch_up()

    it.sql("UPDATE shop.owners SET n = 1", "INSERT INTO shop.owners VALUES (4, 0), (5, 0)",
           "SET foreign_key_checks = 0", "DELETE FROM shop.owners WHERE id = 5")
    expect_no_repair(it, *children)

    it.sql("UPDATE shop.owners SET id = 9 WHERE id = 3")
    it.expect_equal("moved")
    assert not it.repairs("deleted")

    with it.stopped():
        it.sql("DELETE FROM shop.owners WHERE id = 1")
    it.expect_status("FAILED", f"{it.name}.deleted", "cascade.handling.mode=repair")
    it.put(REPAIR)
    it.expect_equal(*children)
    assert it.copy("deleted") == [(2, 2)]


def a_cascade_through_a_table_that_the_user_cannot_read_is_not_missed(it: Capture) -> None:
    leave_cascades_to_innodb(it)
    it.fill("items", [1, 2, 3])
    create_child(it, "shop.hidden", f"{it.name}.items", "ON DELETE CASCADE")
    create_child(it, "children", "shop.hidden", "ON DELETE CASCADE")
    user = f"{it.name}@'127.0.0.1'"
    it.sql(f"CREATE USER {user} IDENTIFIED BY 'secret'", f"GRANT SELECT ON {it.name}.* TO {user}",
           f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}")
    keys = {"database.user": it.name}
    it.start(keys)
    it.catch_up()

    it.sql("UPDATE items SET n = 1")
    expect_no_repair(it, "children")

    it.sql("DELETE FROM items WHERE id = 1")
    it.expect_status("FAILED", f"{it.name}.children", "through shop.hidden", "grant SELECT")
    it.put(keys | REPAIR)
    it.expect_equal("children")
    assert it.copy("children") == [(2, 2), (3, 3)]


def a_database_that_the_binlog_lacks_stops_the_task(it: Capture) -> None:
    leave_cascades_to_innodb(it, "--binlog-ignore-db=shop")
    it.sql("CREATE TABLE shop.owners LIKE items", "INSERT INTO shop.owners VALUES (1, 0), (2, 0), (3, 0)")
    it.put({"database.include.list": f"shop,{it.name}"})
    it.expect_status("FAILED", "changes of shop.owners would be missed")

    it.start()
    create_child(it, "restricted", "shop.owners", "")
    it.catch_up()
    create_child(it, "children", "shop.owners", "ON DELETE CASCADE")
    it.expect_status("FAILED", f"changes of {it.name}.children would be missed", "shop.owners", "binlog-ignore-db")
    it.put({"repair.exclude.list": ".*children"})
    it.expect_equal("children")


def a_foreign_key_counts_at_its_place_in_the_binlog(it: Capture) -> None:
    leave_cascades_to_innodb(it)
    it.fill("items", [1, 2, 3])
    it.sql("CREATE TABLE brief LIKE items", "INSERT INTO brief VALUES (1, 1), (2, 2)",
           "CREATE TABLE late LIKE items", "INSERT INTO late VALUES (2, 2)")
    it.start(REPAIR | {"table.exclude.list": ".*goods"})
    it.catch_up()

    key = "FOREIGN KEY (n) REFERENCES {} (id) ON DELETE CASCADE".format
    with it.stopped():
        it.sql(f"ALTER TABLE brief ADD CONSTRAINT parent {key('items')}", "RENAME TABLE items TO goods",
               "DELETE FROM goods WHERE id = 1", "ALTER TABLE brief DROP FOREIGN KEY parent",
               f"ALTER TABLE late ADD {key('goods')}")
    it.expect_equal("brief")
    expect_no_repair(it, "late")


def a_cascade_into_a_table_without_a_key_stops_the_task(it: Capture) -> None:
    if not it.is_mariadb:
        return
    it.fill("items", [1, 2])
    it.sql("CREATE TABLE notes (n int, FOREIGN KEY (n) REFERENCES items (id) ON DELETE CASCADE)",
           "INSERT INTO notes VALUES (1)")
    it.start(REPAIR)
    it.expect("r1 r2")

    it.sql("DELETE FROM items WHERE id = 1")
    it.expect_status("FAILED", f"{it.name}.notes", "repair.exclude.list")
    it.put({"repair.exclude.list": ".*notes"})
    it.expect("r1 r2 d1")


def offsets_without_foreign_keys_are_completed(it: Capture) -> None:
    """Earlier releases have stored none."""
    if not it.is_mariadb:
        return
    it.fill("items", [1, 2, 3])
    create_child(it, "children", "items", "ON DELETE CASCADE")
    it.start(REPAIR)
    it.catch_up()

    with it.stopped():
        offsets = it.worker.call("GET", f"{it.path}/offsets")["offsets"]
        [entry] = [entry for entry in offsets if entry["partition"].get("table") == "children"]
        definition = json.loads(entry["offset"]["definition"])
        del definition["foreign_keys"]
        entry["offset"]["definition"] = json.dumps(definition)
        it.worker.call("PATCH", f"{it.path}/offsets", {"offsets": [entry]})
        it.sql("DELETE FROM items WHERE id = 1")
    it.expect_equal("children")


def a_logged_cascade_needs_no_repair(it: Capture) -> None:
    if not it.sql("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'"):
        return
    it.fill("items", [1, 2, 3])
    create_child(it, "children", "items", "ON DELETE CASCADE")
    it.start()
    it.catch_up()
    it.sql("DELETE FROM items WHERE id = 1")
    expect_no_repair(it, "children")


CHECKS = [a_cascade_is_repaired_through_tables_that_are_not_captured, a_foreign_key_counts_at_its_place_in_the_binlog,
          a_cascade_through_a_table_that_the_user_cannot_read_is_not_missed,
          a_database_that_the_binlog_lacks_stops_the_task,
          a_cascade_into_a_table_without_a_key_stops_the_task, offsets_without_foreign_keys_are_completed,
          a_logged_cascade_needs_no_repair]
