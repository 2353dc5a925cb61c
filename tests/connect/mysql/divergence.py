"""A topic mirrors its table, if necessary after a repair, or else the task stops."""

from capture import ITEMS, Capture
from databases import MySql8
from servers import consume


def ddl_that_changes_rows_is_repaired(it):
    it.fill("items", [1, 2])
    it.start()
    it.catch_up()
    it.sql("ALTER TABLE items ADD twice int AS (id * 2) STORED")
    it.expect_equal("items")


def a_new_key_is_repaired(it):
    """Consumers that store rows by key kept each row under its old key too."""
    it.sql("INSERT INTO items VALUES (1, 10), (2, 20)")
    it.start()
    it.catch_up()
    it.sql("ALTER TABLE items DROP PRIMARY KEY, ADD PRIMARY KEY (n)", "DELETE FROM items WHERE id = 1")
    it.expect_equal("items")


def a_snapshot_that_an_earlier_release_has_advised_is_taken(it):
    it.fill("items", [1])
    it.start({"snapshot.mode": "no_data"})
    it.catch_up()
    with it.stopped():
        offsets = it.worker.call("GET", f"{it.path}/offsets")["offsets"]
        [entry] = [entry for entry in offsets if entry["partition"].get("table") == "items"]
        entry["offset"] |= {"snapshot_needed": "has had rows changed by DDL", "warned": True}
        it.worker.call("PATCH", f"{it.path}/offsets", {"offsets": [entry]})
    it.expect_equal("items")
    assert "snapshot_needed" not in str(it.worker.call("GET", f"{it.path}/offsets"))


def ddl_restarts_a_running_snapshot(it):
    it.fill("items", range(300))
    it.sql("CREATE TABLE signals (id serial, type text, data text)")
    keys = {"snapshot.mode": "no_data", "signal.data.collection": f"{it.name}.signals"}
    it.start(keys | {"incremental.snapshot.chunk.size": 2})
    signal = "INSERT INTO signals (type, data) VALUES ('{}-snapshot', '{}')".format
    it.sql(signal("execute", '{"data-collections": [".*items"]}'), "DO SLEEP(0.3)", signal("pause", ""))
    it.catch_up()
    assert 0 < len(it.events()) < 300, "the table must be partly read"

    it.put(keys)
    it.sql("ALTER TABLE items ADD twice int AS (id * 2) STORED", signal("resume", ""))
    it.expect_equal("items")


def a_table_that_is_granted_or_included_later_is_read(it):
    user = "narrow@'127.0.0.1'"
    it.sql("CREATE TABLE hidden LIKE items", f"CREATE USER {user} IDENTIFIED BY 'secret'",
           f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}",
           f"GRANT SELECT ON items TO {user}", f"GRANT SELECT ON marks TO {user}")
    for table in ("hidden", "items"):
        it.fill(table, [1])
    it.start({"database.user": "narrow", "table.include.list": ".*marks,.*hidden"})
    it.expect_status(".*hidden in table.include.list matches no table")
    it.catch_up()
    with it.stopped():
        it.sql(f"GRANT SELECT ON hidden TO {user}", "CREATE TABLE fresh LIKE items", f"GRANT SELECT ON fresh TO {user}")
        it.put({"database.user": "narrow"})
    it.expect_equal("hidden", "items")


def a_shared_topic_stops_the_task(it):
    it.start()
    it.sql("CREATE TABLE `订单` LIKE items", "CREATE TABLE `用户` LIKE items")
    it.catch_up()
    it.sql("INSERT INTO `用户` (id) VALUES (1)")
    it.expect_status("FAILED", "share the topic")
    assert not it.events("__")

    it.put({"table.exclude.list": f"{it.name}.订单"})
    it.wait("the row", lambda: len(it.events("__")) == 1)


MOODS = """CREATE TABLE moods (id int PRIMARY KEY, mood enum('fine', '😀', 'why?', '😢'), tags set('a🍎', 'b', 'c?'))
           COLLATE utf8mb4_bin"""


def labels_with_emojis_and_question_marks_are_exact(it: Capture) -> None:
    """The servers describe both alike."""
    it.sql(MOODS, "INSERT INTO moods VALUES (1, '😀', 'a🍎,c?')")
    it.start()
    it.catch_up()
    it.sql("INSERT INTO moods VALUES (2, '😢', 'a🍎'), (3, 'why?', 'b,c?')")
    it.expect_equal("moods")

    with it.stopped():
        it.sql("INSERT INTO moods VALUES (4, '😀', '')")
    it.expect_equal("moods")
    assert not it.repairs("moods")


def a_question_mark_in_a_large_set_is_read(it: Capture) -> None:
    members = "".join(f"'m{number}', " for number in range(63))
    it.sql(f"CREATE TABLE tags (id int PRIMARY KEY, tag set({members}'why?')) CHARSET utf8mb4")
    it.start()
    it.catch_up()
    it.sql("INSERT INTO tags VALUES (1, 'why?')")
    it.expect_equal("tags")


def labels_are_read_with_select_or_their_values_name_the_grant(it: Capture) -> None:
    """Only MySQL 8 needs the grant. Values without a doubtful label pass meanwhile."""
    user = "moody@'127.0.0.1'"
    it.sql(MOODS.replace(", '😢'", ""), f"CREATE USER {user} IDENTIFIED BY 'secret'", f"GRANT SELECT ON * TO {user}",
           f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}",
           "INSERT INTO moods VALUES (1, 'why?', 'c?')")
    it.start({"database.user": "moody"})
    it.catch_up()
    it.sql("INSERT INTO moods VALUES (2, 'fine', 'b')")
    it.expect_equal("moods")

    it.sql("INSERT INTO moods VALUES (3, '😀', 'c?')")
    if isinstance(it.server, MySql8):
        it.expect_status("FAILED", "moods.", "CREATE TEMPORARY TABLES")
        it.sql(f"GRANT CREATE TEMPORARY TABLES ON * TO {user}")
    it.expect_equal("moods")


def stored_labels_that_cannot_be_read_are_not_trusted(it: Capture) -> None:
    """0.1.6 has stored described labels as the binlog's DDL stores exact ones."""
    user = "trusting@'127.0.0.1'"
    it.sql(f"CREATE USER {user} IDENTIFIED BY 'secret'", f"GRANT SELECT ON * TO {user}",
           f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}")
    it.start({"database.user": "trusting"})
    it.catch_up()
    it.sql(MOODS.replace(", '😢'", ""), "INSERT INTO moods VALUES (1, 'why?', 'b')")
    it.expect_equal("moods")

    with it.stopped():
        it.sql("INSERT INTO moods VALUES (2, 'fine', 'b')")
    if isinstance(it.server, MySql8):
        it.wait("the repair", lambda: it.repairs("moods"))

    it.sql("INSERT INTO moods VALUES (3, 'why?', 'b')")
    if isinstance(it.server, MySql8):
        it.expect_status("FAILED", "moods.", "CREATE TEMPORARY TABLES")
        it.sql(f"GRANT CREATE TEMPORARY TABLES ON * TO {user}")
    it.expect_equal("moods")


def an_excluded_column_stays_hidden_when_renamed(it):
    it.start({"column.exclude.list": ".*items.secret"})
    it.catch_up()
    it.sql("ALTER TABLE items RENAME COLUMN n TO secret", "ALTER TABLE items CHANGE secret plain int")
    it.fill("items", [1])
    it.catch_up()
    with it.stopped():
        it.sql("CREATE TABLE _items_new (id int PRIMARY KEY, plain int)",
               "RENAME TABLE items TO _items_old, _items_new TO items")
        it.fill("items", [2])
    it.catch_up()
    assert [event["after"] for event in it.events()] == [{"id": 1}, {"id": 2}]
    assert "_items_old was" not in it.status()


def columns_with_one_field_name_fail(it):
    it.sql("CREATE TABLE twins (`a-b` int UNIQUE, a_b int)", "INSERT INTO twins VALUES (NULL, 2)")
    it.put({"field.name.adjustment.mode": "avro"})
    it.expect_status("FAILED", "the same field name")
    it.put()
    messages = it.wait("row", lambda: consume(it.bootstrap, f"{it.name}.{it.name}.twins"))
    assert messages[0].key() is None, "a unique column with nulls is no key"


def a_key_that_could_merge_rows_is_an_error(it):
    keys = {"times": ("datetime(6)", "'2020-01-01 00:00:00.001'", "'2020-01-01 00:00:00.001001'"),
            "sums": ("decimal(30)", 10**25, 10**25 + 1),
            "signs": ("varchar(1) CHARACTER SET cp932", "x'81e0'", "x'8790'")}
    for table, (kind, exact, _) in keys.items():
        it.sql(f"CREATE TABLE {table} (id {kind} PRIMARY KEY, n int)", f"INSERT INTO {table} VALUES ({exact}, 1)")
    it.start({"time.precision.mode": "connect", "decimal.handling.mode": "double"})
    it.catch_up()

    remedies = {"times": {"decimal.handling.mode": "double"}, "sums": {}, "signs": {"errors.tolerance": "all"}}
    for table, (_, _, rounded) in keys.items():
        it.sql(f"INSERT INTO {table} VALUES ({rounded}, 2)")
        it.expect_status("FAILED", f"{table}.id", "could merge rows")
        it.put(remedies[table])
        it.catch_up()
    # The first two remedies change the key's schema, so repairs read those tables again.
    inserted = [[event["after"]["n"] for event in it.events(table) if event["op"] == "c"] for table in keys]
    assert inserted == [[2], [2], []], inserted


def a_request_without_a_stream_is_rejected(it):
    request = '{"type": "execute-snapshot", "data": {"data-collections": [".*"]}}'
    it.start({"snapshot.mode": "initial_only", "signal.request.1": request})
    it.wait("rejection", lambda: "no table whose changes" in str(it.worker.call("GET", f"{it.path}/offsets")))


def gtids_that_are_used_again_fail(it):
    reset = "RESET MASTER" if it.is_mariadb else "RESET BINARY LOGS AND GTIDS"

    def reset_binlog():
        it.wait("no reader", lambda: "Binlog Dump" not in str(it.sql("SHOW PROCESSLIST")))
        it.sql("DO SLEEP(1)", reset)

    reset_binlog()
    it.start({"snapshot.mode": "initial"})
    it.catch_up()
    with it.stopped():
        reset_binlog()
        # The same GTIDs end at the same position of a file with the same name.
        it.sql("INSERT INTO marks VALUES (0)", "INSERT INTO items VALUES (1, 0)")
    it.expect_status("FAILED", "reset or restored")
    it.put({"snapshot.mode": "when_needed"})
    it.wait("rows", it.events)
    it.expect("r1", with_repairs=False)


def an_excluded_column_stays_hidden_in_copies_and_renamed_tables(it):
    it.fill("items", [1])
    it.sql("CREATE TABLE _items_gho SELECT * FROM items")
    it.start({"column.exclude.list": f"{it.name}.items.n"})
    it.catch_up()
    it.sql("RENAME TABLE items TO goods", "ALTER TABLE goods RENAME COLUMN n TO m")
    it.catch_up()
    with it.stopped():
        it.sql("CREATE TABLE _goods_new (id int PRIMARY KEY, m int)", "INSERT INTO _goods_new SELECT * FROM goods",
               "RENAME TABLE goods TO archive, _goods_new TO goods", "UPDATE goods SET m = 1",
               "UPDATE archive SET m = 1")
    it.catch_up()
    for table in ("_items_gho", "_goods_new", "goods", "archive"):
        assert {str(event["after"]) for event in it.events(table)} == {str({"id": 1})}, table


def copies_lose_the_rows_of_a_table_that_is_emptied(it: Capture) -> None:
    keyless = "CREATE TABLE log (id int, n int)"
    it.sql(keyless, "INSERT INTO log VALUES (1, 0)", "INSERT INTO items VALUES (1, 0)")
    it.start()
    it.catch_up()
    it.sql("DROP TABLE items, log")
    it.expect_equal()
    assert it.copy("items") == it.copy("log") == [(1, 0)]

    with it.stopped():
        it.sql(ITEMS, keyless, "INSERT INTO items VALUES (2, 0)")
    it.expect_equal("items", "log")

    with it.stopped():
        it.sql("TRUNCATE items", "INSERT INTO items VALUES (3, 0)")
    it.expect_equal("items")


LABEL_CHECKS = [labels_with_emojis_and_question_marks_are_exact, a_question_mark_in_a_large_set_is_read,
                labels_are_read_with_select_or_their_values_name_the_grant,
                stored_labels_that_cannot_be_read_are_not_trusted]
CHECKS = [*LABEL_CHECKS,
          ddl_that_changes_rows_is_repaired, a_snapshot_that_an_earlier_release_has_advised_is_taken,
          a_new_key_is_repaired, ddl_restarts_a_running_snapshot,
          a_table_that_is_granted_or_included_later_is_read, a_shared_topic_stops_the_task,
          an_excluded_column_stays_hidden_when_renamed, columns_with_one_field_name_fail,
          a_request_without_a_stream_is_rejected, gtids_that_are_used_again_fail,
          an_excluded_column_stays_hidden_in_copies_and_renamed_tables,
          copies_lose_the_rows_of_a_table_that_is_emptied,
          a_key_that_could_merge_rows_is_an_error]
