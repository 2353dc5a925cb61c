"""What the binlog can contain."""

from servers import SMALL_COMMITS, consume


def changes_arrive_with_the_older_keys(it):
    it.fill("items", [1])
    config = it.config() | {"database.history.kafka.topic": "unused", "skipped.operations": "none"}
    config["database.server.name"] = config.pop("topic.prefix")
    config["database.whitelist"] = config.pop("database.include.list")
    it.worker.put(it.name, config | {"heartbeat.interval.ms": 100, "column.blacklist": ".*[.]n"})
    it.wait("offset", it.offset)
    it.sql("INSERT INTO items VALUES (2, 0)", "UPDATE items SET n = 1 WHERE id = 1", "FLUSH BINARY LOGS",
           "UPDATE items SET id = 3 WHERE id = 2", "DELETE FROM items WHERE id = 1", "TRUNCATE items")
    it.expect("r1 c2 u1 d2 c3 d1 t")

    messages = consume(it.bootstrap, f"{it.name}.{it.name}.items")
    assert [message.key() for message in messages if not message.value()] == [b'{"id":2}', b'{"id":1}']
    read, created, *_ = it.events()
    assert (read["source"]["snapshot"], read["after"], created["after"]) == ("last", {"id": 1}, {"id": 2})
    [event] = it.sql("SHOW BINLOG EVENTS IN '{file}' FROM {pos} LIMIT 1".format(**created["source"]))
    assert event[2].startswith("Write_rows"), event
    assert it.values(f"__debezium-heartbeat.{it.name}")


def ddl_while_stopped_applies_at_its_place(it):
    it.start()
    with it.stopped():
        it.sql("INSERT INTO items VALUES (1, 1)", "ALTER TABLE items ADD s text FIRST",
               "INSERT INTO items VALUES ('é', 2, 2)", "ALTER TABLE items DROP n", "INSERT INTO items VALUES ('x', 3)",
               "CREATE TABLE copy SELECT id FROM items", "DROP TABLE copy")
    it.catch_up()
    rows = [event["after"] for event in it.events()]
    assert rows == [{"id": 1, "n": 1}, {"s": "é", "id": 2, "n": 2}, {"s": "x", "id": 3}], rows
    assert len(it.events("copy")) == 3
    kinds = [record["tableChanges"][0]["type"] for record in it.values(it.name)]
    assert kinds == ["CREATE", "CREATE", "ALTER", "ALTER", "CREATE", "DROP"], kinds


def a_table_from_another_database_is_looked_up(it):
    it.sql("CREATE TABLE shop.outside (id int PRIMARY KEY, n int)", "INSERT INTO shop.outside VALUES (1, 0)")
    it.start()
    it.sql("RENAME TABLE shop.outside TO inside", "BEGIN", "INSERT INTO items VALUES (1, 0)",
           "INSERT INTO inside VALUES (2, 0)", "COMMIT")
    it.expect("c1")
    it.expect_equal("inside")
    assert it.events("inside")[0]["op"] == "c"


def a_table_like_one_of_another_database_has_all_its_changes(it):
    """The server no longer had the table's first definition, so the changes before the next DDL were skipped."""
    it.sql("CREATE TABLE shop.template (id int PRIMARY KEY, n int)")
    it.start()
    it.catch_up()
    with it.stopped():
        it.sql("CREATE TABLE tenant LIKE shop.template", "INSERT INTO tenant VALUES (1, 1)",
               "CREATE INDEX i ON tenant (n)", "INSERT INTO tenant VALUES (2, 2)", "ALTER TABLE tenant DROP n",
               "INSERT INTO tenant VALUES (3)")
    it.catch_up()
    changes = [(event["op"], event["after"]) for event in it.events("tenant")]
    assert changes == [("c", {"id": 1, "n": 1}), ("c", {"id": 2, "n": 2}), ("c", {"id": 3})], changes
    assert "tenant" not in it.status()


def only_committed_rows_of_xa_and_savepoints_arrive(it):
    it.sql("CREATE TABLE plain (id int) ENGINE = MyISAM")
    it.start()
    for id in (1, 2):
        it.sql(f"XA START '{id}'", f"INSERT INTO items VALUES ({id}, 0)", f"XA END '{id}'", f"XA PREPARE '{id}'")
    it.sql("XA START '3'", "INSERT INTO items VALUES (3, 0)", "XA END '3'", "XA COMMIT '3' ONE PHASE")
    it.expect("c3")
    with it.stopped():
        it.sql("XA ROLLBACK '1'", "XA COMMIT '2'")

    it.sql("BEGIN", "INSERT INTO plain VALUES (1)", "INSERT INTO items VALUES (4, 0)", "SAVEPOINT a",
           "INSERT INTO items VALUES (5, 0)", "ROLLBACK TO A", "INSERT INTO items VALUES (6, 0)", "COMMIT")
    it.expect("c3 c2 c4 c6")
    assert "prepared" not in it.offset()


def compressed_events_are_read(it):
    variable = "log_bin_compress" if it.is_mariadb else "binlog_transaction_compression"
    it.start()
    it.sql(f"SET GLOBAL {variable} = ON")
    it.stack.callback(it.sql, f"SET GLOBAL {variable} = OFF")
    it.sql(f"ALTER TABLE items ADD s text COMMENT '{'long ' * 100}'",
           "INSERT INTO items VALUES (1, 0, REPEAT('a', 999))", "UPDATE items SET n = 1", "DELETE FROM items")
    it.expect("c1 u1 d1")
    assert it.events()[-1]["before"] == {"id": 1, "n": 1, "s": "a" * 999}


def a_large_transaction_resumes_in_its_middle(it):
    count = 100_000
    it.start(SMALL_COMMITS | {"provide.transaction.metadata": True})
    it.fill("items", range(count))
    it.wait("offset inside the transaction", lambda: "sent" in it.offset())
    it.crash()
    it.catch_up()

    places = [(event["after"]["id"], event["transaction"]["total_order"]) for event in it.events()]
    assert places == [(id, id + 1) for id in range(count)]
    assert [record["event_count"] for record in it.values(f"{it.name}.transaction")][:2] == [None, count]


def expect_failure_until_tolerated(it, setting, remedy):
    it.fill("items", [1])
    it.start()
    it.sql(f"SET SESSION {setting}", "/* note */ UPDATE items SET n = 1")
    it.expect_status("FAILED", f"{it.name}.items", remedy)
    it.put({"errors.tolerance": "all"})
    it.fill("items", [2])
    it.expect("r1 c2")


def a_write_in_statement_format_fails(it):
    expect_failure_until_tolerated(it, "binlog_format = STATEMENT", "binlog_format=ROW")


def a_partial_row_image_fails(it):
    expect_failure_until_tolerated(it, "binlog_row_image = MINIMAL", "binlog_row_image=FULL")


def a_statement_on_a_view_raises_a_warning(it):
    it.fill("items", [1])
    it.start({"table.include.list": ".*items"})
    it.sql("CREATE VIEW shop.disguise AS SELECT * FROM items", "USE shop", "SET binlog_format = STATEMENT",
           "UPDATE disguise SET n = 1")
    it.expect_status("RUNNING", "logged as a statement")


def a_table_that_is_swapped_is_repaired(it):
    it.fill("items", [1])
    it.start({"table.include.list": ".*items,.*marks"})
    it.catch_up()
    it.sql("CREATE TABLE reloaded LIKE items", "INSERT INTO reloaded VALUES (2, 0)",
           "RENAME TABLE items TO former, reloaded TO items")
    it.expect_equal("items")


def a_generated_key_is_read_although_the_server_hides_it(it):
    if it.is_mariadb:
        return
    it.sql("SET GLOBAL show_gipk_in_create_table_and_information_schema = OFF")
    it.stack.callback(it.sql, "SET GLOBAL show_gipk_in_create_table_and_information_schema = ON")
    generate = "SET sql_generate_invisible_primary_key = ON"
    it.sql(generate, "CREATE TABLE earlier (n int)")
    it.start()
    it.catch_up()
    it.sql(generate, "CREATE TABLE later (n int)", "CREATE TABLE twin LIKE later")
    for table in ("earlier", "later", "twin"):
        it.sql(f"ALTER TABLE {table} ADD tenant bigint unsigned NOT NULL FIRST", f"INSERT INTO {table} VALUES (7, 8)")
        it.catch_up()
        assert [event["after"] for event in it.events(table)] == [{"my_row_id": 1, "tenant": 7, "n": 8}], table


def a_statement_that_only_reads_captured_tables_is_passed(it):
    it.sql("CREATE TABLE sums (tbl varchar(64), chunk int, this_crc int, this_cnt int, PRIMARY KEY (tbl))",
           "CREATE TABLE shop.totals (n int)")
    it.start()
    it.catch_up()
    it.sql("SET binlog_format = STATEMENT", "DELETE FROM sums WHERE tbl = 'items'",
           "REPLACE INTO sums SELECT 'items', 1, 0, count(*) FROM items",
           "INSERT INTO shop.totals SELECT count(*) FROM items")
    it.fill("items", [1])
    it.expect("c1")
    it.wait("the checksum", lambda: it.copy("sums") == [("items", 1, 0, 0)])


CHECKS = [changes_arrive_with_the_older_keys, ddl_while_stopped_applies_at_its_place,
          a_table_from_another_database_is_looked_up, only_committed_rows_of_xa_and_savepoints_arrive,
          compressed_events_are_read, a_large_transaction_resumes_in_its_middle, a_write_in_statement_format_fails,
          a_partial_row_image_fails, a_statement_on_a_view_raises_a_warning,
          a_generated_key_is_read_although_the_server_hides_it,
          a_table_that_is_swapped_is_repaired, a_table_like_one_of_another_database_has_all_its_changes,
          a_statement_that_only_reads_captured_tables_is_passed]
