"""Debezium's events into the sink, with the configurations that people paste."""

from servers import Postgres
from sink import UPSERT

LARGE = "SELECT string_agg(md5(n::text), '') FROM generate_series(1, 1000) n"


def change_a_row_with_a_large_value(it, source, table, copy):
    """PostgreSQL sends the large value only with the first insert."""
    def expect_copy():
        it.expect(f"SELECT id, name, story FROM {copy} ORDER BY id",
                  source.sql(f"SELECT id, name, story FROM {table} ORDER BY id"))

    expect_copy()
    for statement in (f"INSERT INTO {table} VALUES (2, 'b', ({LARGE}))", f"UPDATE {table} SET name = 'c'",
                      f"UPDATE {table} SET id = 3 WHERE id = 2", f"DELETE FROM {table} WHERE id = 1"):
        source.sql(statement)
        expect_copy()


def create_table(source, table):
    source.sql(f"CREATE SCHEMA stock; CREATE TABLE {table} (id int PRIMARY KEY, name text, story text);"
               f"INSERT INTO {table} VALUES (1, 'a', ({LARGE}))")


def captured_envelopes_pass_a_table_router(it):
    with Postgres() as source:
        create_table(source, "stock.votes")
        it.worker.put("votes-in", source.capture("poll") | {
            "tasks.max": "1", "transforms": "route",
            "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
            "transforms.route.topic.regex": r"poll\.stock\.(.*)", "transforms.route.topic.replacement": "routed_$1"})
        it.worker.put("votes-out", {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": "routed_votes",
            "connection.url": it.database.jdbc, "connection.username": it.login["connection.user"],
            "connection.password": "secret", "insert.mode": "upsert", "delete.enabled": "true",
            "primary.key.mode": "record_key", "schema.evolution": "basic", "collection.name.format": "${source.table}"})
        change_a_row_with_a_large_value(it, source, "stock.votes", "votes")


def captured_rows_keep_their_unchanged_large_values(it):
    with Postgres() as source:
        create_table(source, "stock.people")
        it.sql("CREATE SCHEMA replica")
        url = it.either(f"{it.database.jdbc}?currentSchema=replica&", it.database.jdbc.replace("shop", "replica?"))
        it.worker.put("people-in", source.capture("crm") | {"tasks.max": "1", "schema.include.list": "stock"})
        it.worker.put("people-out", {
            "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "crm.stock.people",
            "connection.url": f"{url}user={it.login['connection.user']}&password=secret", "table.name.format": "people",
            "auto.create": "true", "insert.mode": "upsert", "delete.enabled": "true", "pk.mode": "record_key",
            "pk.fields": "id", "transforms": "unwrap", "transforms.unwrap.drop.tombstones": "false",
            "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"})
        change_a_row_with_a_large_value(it, source, "stock.people", "replica.people")


def a_tombstone_after_a_changed_key_loses_no_large_value(it):
    with Postgres() as source:
        create_table(source, "stock.tales")
        it.worker.put("tales-in", source.capture("library"))
        it.sink("library.stock.tales", UPSERT | {"table.name.format": "tales"})
        change_a_row_with_a_large_value(it, source, "stock.tales", "tales")


CHECKS = [captured_envelopes_pass_a_table_router, captured_rows_keep_their_unchanged_large_values,
          a_tombstone_after_a_changed_key_loses_no_large_value]
