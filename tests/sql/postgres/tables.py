"""The tables that both servers have. Their rows are valid in both languages."""

from sql_server import declare

TABLES = {
    "sales": (
        ("id INT, buyer INT, region VARCHAR, amount DECIMAL(10,2), qty INT, score DOUBLE, paid BOOLEAN, "
         "at TIMESTAMP, bytes INT, doc VARCHAR"),
        ["""1, 1, 'north', 10.75, 2, 1.26, true, '2024-03-09T23:30:00', 1500000000,
            '{"os":"ios","geo":{"zip":"10"}}'""",
         """2, 1, 'south', 5.50, 1, 2.5, false, '2024-03-10T06:59:00', 1500000000, '{"os":"web"}'""",
         "3, 2, 'north', 99.99, 3, 7.125, true, '2024-03-10T07:01:00', 1200, '{}'",
         "4, NULL, NULL, NULL, 0, NULL, NULL, '2024-03-11T00:00:00', 20, NULL",
         """5, 2, 'south', -3.60, 3, 0.4, true, '2024-04-01T12:00:00', 300, '{"os":"ios"}'"""]),
    "buyers": (
        "buyer INT, name VARCHAR, mail VARCHAR",
        ["1, 'ann', 'a_n@example.org'", "2, 'bob', 'bob@example.com'", "3, 'cy', 'cy@example.org'"]),
    "members": (
        "id INT PRIMARY KEY, name VARCHAR, tags ARRAY<VARCHAR>",
        ["1, 'ann', ARRAY['a']", "2, 'ann', NULL", "3, NULL, ARRAY['b']"]),
    "events": (
        "id BIGINT, big BIGINT, day DATE, clock TIME, note VARCHAR, tags ARRAY<VARCHAR>, nums ARRAY<INT>",
        ["1, 9223372036854775807, '2024-02-29', '23:59:59', 'Größe 12', ARRAY['a', 'b c'], ARRAY[1, 2, 3]",
         "2, 9223372036854775806, '2023-12-31', '00:00:00', '', ARRAY['b'], ARRAY[2, NULL]",
         "3, -7, '1999-01-04', '12:30:00', ' 42 ', ARRAY['a', NULL], ARRAY[5]",
         "4, NULL, NULL, NULL, NULL, NULL, NULL"]),
    "pairs": (
        "a INT, b INT, c INT",
        ["2, 1, 1", "1, 1, 2", "3, 2, -1", "0, NULL, 0", "1, 1, 2", "NULL, 2, 3", "2, 0, NULL"]),
    "sparse": (
        "a INT, b INT, c BIGINT",
        ["1, NULL, 2", "NULL, NULL, NULL", "4, 1, NULL", "NULL, 2, 1", "2, 2, 0", "1, 3, NULL"]),
}
POSTGRES_TYPES = {"ARRAY<VARCHAR>": "text[]", "ARRAY<INT>": "int[]", "VARCHAR": "text", "DOUBLE": "float8"}


def load(server, postgres) -> None:
    """Creates the tables in a SQL server, and through a connection to PostgreSQL."""
    for name, (columns, rows) in TABLES.items():
        insert = f"INSERT INTO {name} VALUES " + ", ".join(f"({row})" for row in rows) + ";"
        kind = "TABLE" if "PRIMARY KEY" in columns else "STREAM"
        server.run(declare(name, columns, kind=kind) + insert)

        translated = columns
        for ours, theirs in POSTGRES_TYPES.items():
            translated = translated.replace(ours, theirs)
        postgres.execute(f"CREATE TABLE {name} ({translated}); {insert}")
