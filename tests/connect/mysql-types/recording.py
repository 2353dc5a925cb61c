"""Captures the same writes with several workers, in every mode."""

import json
from contextlib import contextmanager

from harness import wait_for
from servers import consume
from tables import create, insert, tables

JSON = "org.apache.kafka.connect.json.JsonConverter"
COMMON = {"key.converter": JSON, "value.converter": JSON, "value.converter.replace.null.with.default": False,
          "extended.headers.enabled": False, "include.schema.changes": False, "skipped.operations": "none",
          "enable.time.adjuster": True, "zero.date.handling.mode": "substitute"}
WITHOUT_EDGES = {"table.exclude.list": r"shop\.edges.*"}
MODES = {
    "usual": {},
    "texts": WITHOUT_EDGES | {"decimal.handling.mode": "string", "binary.handling.mode": "hex",
                              "time.precision.mode": "isostring", "bigint.unsigned.handling.mode": "precise"},
    "plain": WITHOUT_EDGES | {"decimal.handling.mode": "double", "binary.handling.mode": "base64",
                              "time.precision.mode": "connect"},
    "micro": WITHOUT_EDGES | {"time.precision.mode": "microseconds", "binary.handling.mode": "base64-url-safe"},
    "nano": WITHOUT_EDGES | {"time.precision.mode": "nanoseconds"},
}
# With a snapshot, the definition comes from the server. A later table's comes from the statement that creates it.
SUFFIXES = ["", "_later"]
FIRST_STREAMED_ID = 10


def record(database, bootstrap, workers):
    """The records by the worker's name, the mode and the table."""
    server = type(database).__name__
    connectors = {f"{side}_{mode}_{server}": (side, mode) for side in workers for mode in MODES}

    def await_markers(count):
        for name, (side, _) in connectors.items():
            await_records(workers[side], name, bootstrap, f"{name}.shop.the_end", count)

    for table, columns in tables(server).items():
        database.sql(create(table, columns))
        database.sql(insert(table, columns, 0))
    database.sql("CREATE TABLE the_end (id INT PRIMARY KEY)")
    database.sql("INSERT INTO the_end VALUES (1)")
    for name, (side, mode) in connectors.items():
        history = {"schema.history.internal.kafka.bootstrap.servers": bootstrap,
                   "schema.history.internal.kafka.topic": f"history.{name}"}
        workers[side].put(name, database.capture(name) | COMMON | history | MODES[mode])
    await_markers(1)

    for table, columns in tables(server).items():
        database.sql(create(f"{table}_later", columns))
        for suffix in SUFFIXES:
            database.sql(insert(table + suffix, columns, FIRST_STREAMED_ID))
    for statement in ("UPDATE required SET tiny = 0 WHERE id = 1", "UPDATE required SET id = 99 WHERE id = 2",
                      "DELETE FROM required WHERE id = 0", "TRUNCATE required", "INSERT INTO the_end VALUES (2)"):
        database.sql(statement)
    await_markers(2)

    records = {}
    for name, (side, mode) in connectors.items():
        for table in (table + suffix for table in tables(server) for suffix in SUFFIXES):
            messages = consume(bootstrap, f"{name}.shop.{table}")
            records[side, mode, table] = [parse(message, name) for message in messages]
        workers[side].call("DELETE", f"/connectors/{name}")
    return records


def await_records(worker, connector, bootstrap, topic, count):
    def has_all():
        status = worker.status(connector)
        assert "FAILED" not in str(status), status
        return len(consume(bootstrap, topic)) >= count
    wait_for(lambda: f"{count} records in {topic}: {worker.status(connector)}", has_all, 240)


def parse(message, prefix):
    def load(data):
        return data and json.loads(data.decode().replace(prefix, "PREFIX"))

    headers = {name: load(data) for name, data in message.headers() or []}
    return {"key": load(message.key()), "value": load(message.value()), "headers": headers}


@contextmanager
def capturing(database, bootstrap, worker, schema, label):
    """Captures a database until the block's writes have arrived. Yields a function that reads a table's records."""
    name = f"{schema}_{label}_{type(database).__name__}"

    def await_marker():
        database.sql(f"INSERT INTO {schema}.the_end VALUES ()")
        [(count,)] = database.sql(f"SELECT count(*) FROM {schema}.the_end")
        await_records(worker, name, bootstrap, f"{name}.{schema}.the_end", count)

    database.sql(f"CREATE DATABASE IF NOT EXISTS {schema} CHARACTER SET latin1")
    database.sql(f"CREATE TABLE IF NOT EXISTS {schema}.the_end (id INT AUTO_INCREMENT PRIMARY KEY)")
    worker.put(name, database.capture(name) | COMMON | {"database.include.list": schema})
    await_marker()
    yield lambda table: [parse(message, name) for message in consume(bootstrap, f"{name}.{schema}.{table}")]
    await_marker()
    worker.call("DELETE", f"/connectors/{name}")
