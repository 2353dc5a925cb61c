"""A definition that has followed DDL equals the server's.

Each case of statements.sql ends with an insert of defaults. Its streamed record must equal that of a later snapshot,
which reads the definition and the row from the server.
"""

from pathlib import Path

from debezium import differences
from recording import capturing


def cases(server):
    """The statements of each case for this server, by the name of its table."""
    found = {}
    for number, case in enumerate(Path("statements.sql").read_text().strip().split("\n\n")[1:]):
        if not case.startswith("-- only") or case.startswith(f"-- only {server}"):
            found[f"t{number}"] = f"{case}\nINSERT INTO $t VALUES ()".replace("$t", f"t{number}").split(";\n")
    return found


def essence(record):
    return {"key": record["key"], "schema": record["value"]["schema"], "row": record["value"]["payload"]["after"]}


def check(database, bootstrap, worker):
    server = type(database).__name__
    with capturing(database, bootstrap, worker, "ddl", "stream") as read_stream:
        for statements in cases(server).values():
            with database.connect(database="ddl") as connection, connection.cursor() as cursor:
                for statement in statements:
                    cursor.execute(statement)
    with capturing(database, bootstrap, worker, "ddl", "snapshot") as read_snapshot:
        streamed = {table: read_stream(table)[-1] for table in cases(server)}

    found = []
    for table, record in streamed.items():
        [read] = read_snapshot(table)
        assert [one["value"]["payload"]["op"] for one in (record, read)] == ["c", "r"], table
        found += differences(essence(record), essence(read), table)
    assert not found, "\n".join(found)
    print(f"mysql-types: {len(streamed)} definitions equal those of {server}")
