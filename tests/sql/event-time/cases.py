"""The persistent queries, each with a batch query for DuckDB. All columns of a result are integers."""

from dataclasses import dataclass, replace


@dataclass
class Case:
    topics: set[str]
    # They create the source `{name}`, whose values have the columns of `expected`.
    statements: str
    expected: str
    # Only the last record of each key counts. Otherwise every row must be written exactly once.
    has_updates: bool = False

    def sql(self, name: str, partitions: int) -> str:
        # One partition behaves as in Kafka Streams: matches overtake unmatched records by up to the join's window.
        return self.statements.format(name=name, unmatched_grace=1 if partitions == 1 else 0)


def hopping(rows: str, size_ms: int, advance_ms: int) -> str:
    return f"""
        SELECT who AS k, (ts // {advance_ms} - back) * {advance_ms} AS began, began + {size_ms} AS ended,
               count(*) AS n, sum(amount) AS total
        FROM {rows}, range({size_ms // advance_ms}) hops(back) GROUP BY k, began"""


def sessions(rows: str, gap_ms: int) -> str:
    return f"""
        WITH gaps AS (SELECT *, ts - lag(ts) OVER (PARTITION BY who ORDER BY ts) AS gap FROM {rows}),
             numbered AS (SELECT *, count(*) FILTER (gap > {gap_ms}) OVER (PARTITION BY who ORDER BY ts) AS session
                          FROM gaps)
        SELECT who AS k, min(ts) AS began, max(ts) AS ended, count(*) AS n, sum(amount) AS total
        FROM numbered GROUP BY who, session"""


def aggregation(source: str, shape: str, emit: str) -> str:
    return f"""
        CREATE TABLE {{name}} AS
        SELECT who, AS_VALUE(who) AS k, WINDOWSTART AS began, WINDOWEND AS ended, COUNT(*) AS n, SUM(amount) AS total
        FROM {source} WINDOW {shape} GROUP BY who EMIT {emit};"""


TUMBLING = "TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS)"
HOPPING = "HOPPING (SIZE 10 SECONDS, ADVANCE BY 5 SECONDS, GRACE PERIOD 0 SECONDS)"
SESSION = "SESSION (3 SECONDS, GRACE PERIOD 0 SECONDS)"
# The windows of the last record stay open.
CLOSED = "(FROM clicks WHERE id >= 0)"
# Of several changes at one time, the last counts.
VERSIONS = "(FROM users QUALIFY id = max(id) OVER (PARTITION BY who, ts))"
AS_OF = f"c ASOF LEFT JOIN {VERSIONS} u ON c.who = u.who AND c.ts >= u.ts"


def windows(shape: str, emit: str, expected: str) -> Case:
    return Case({"clicks"}, aggregation("clicks", shape, emit), expected, has_updates=emit == "CHANGES")


def stream_stream(kind: str) -> Case:
    key = "COALESCE(c.who, v.who)" if kind == "FULL" else "c.who"
    select = f"c.id AS click, v.id AS seen FROM clicks c {kind} JOIN views v"
    return Case(
        {"clicks", "views"},
        f"CREATE STREAM {{name}} AS SELECT {key} AS who, {select} WITHIN 1 SECOND GRACE PERIOD 0 SECONDS "
        "ON c.who = v.who;",
        f"SELECT {select} ON c.who = v.who AND v.ts BETWEEN c.ts - 1000 AND c.ts + 1000")


def stream_table(kind: str) -> Case:
    select = "c.id AS click, u.version AS version FROM clicks"
    return Case(
        {"clicks", "users"},
        f"CREATE STREAM {{name}} AS SELECT c.who, {select} c {kind} JOIN users u ON c.who = u.who;",
        f"SELECT {select} {AS_OF} WHERE {kind == 'LEFT'} OR u.version IS NOT NULL")


def table_table(kind: str, column: str) -> Case:
    key = "COALESCE(a.who, u.who)" if kind == "FULL" else "a.who"
    columns = "a.version AS account, u.version AS version"
    return Case(
        {"accounts", "users"},
        f"CREATE TABLE {{name}} AS SELECT {key} AS who, {columns} FROM accounts a {kind} JOIN users u "
        f"ON a.{column} = u.who;",
        f"SELECT {columns} FROM last_accounts a {kind} JOIN last_users u ON a.{column} = u.who",
        has_updates=True)


def chain() -> Case:
    """Three queries, each with another key."""
    statements = """
        CREATE STREAM {name}_moved AS SELECT * FROM clicks PARTITION BY amount;
        CREATE STREAM {name}_joined AS SELECT c.who AS clicker, COALESCE(u.version % 50, -1) AS who, c.amount AS amount
        FROM {name}_moved c LEFT JOIN users u ON c.who = u.who;"""
    joined = f"(SELECT coalesce(u.version % 50, -1) AS who, c.amount, c.ts FROM {CLOSED} {AS_OF})"
    return Case({"clicks", "users"}, statements + aggregation("{name}_joined", TUMBLING, "FINAL"),
                hopping(joined, 10_000, 10_000))


def window_behind_join() -> Case:
    """Unmatched records are pending whenever the input pauses."""
    select = "SELECT c.who AS who, c.amount AS amount"
    statements = (f"CREATE STREAM {{name}}_joined AS {select} FROM clicks c LEFT JOIN views v "
                  "WITHIN 1 SECOND GRACE PERIOD 0 SECONDS ON c.who = v.who;")
    joined = (f"({select}, greatest(c.ts, v.ts) AS ts FROM {CLOSED} c LEFT JOIN views v "
              "ON c.who = v.who AND v.ts BETWEEN c.ts - 1000 AND c.ts + 1000)")
    shape = "TUMBLING (SIZE 500 MILLISECONDS, GRACE PERIOD {unmatched_grace} SECONDS)"
    return Case({"clicks", "views"}, statements + aggregation("{name}_joined", shape, "FINAL"),
                hopping(joined, 500, 500))


def combined(case: Case) -> Case:
    """The same queries with partial aggregates, and with coalesced updates."""
    properties = "SET 'highwater.combine.rows' = 'true'; SET 'highwater.coalesce.updates' = 'true';"
    return replace(case, statements=properties + case.statements)


CASES = {
    "tumbling": windows(TUMBLING, "CHANGES", hopping("clicks", 10_000, 10_000)),
    "tumbling-final": windows(TUMBLING, "FINAL", hopping(CLOSED, 10_000, 10_000)),
    "hopping": windows(HOPPING, "CHANGES", hopping("clicks", 10_000, 5_000)),
    "hopping-final": windows(HOPPING, "FINAL", hopping(CLOSED, 10_000, 5_000)),
    "session": windows(SESSION, "CHANGES", sessions("clicks", 3_000)),
    "session-final": windows(SESSION, "FINAL", sessions(CLOSED, 3_000)),
    "streams-inner": stream_stream("INNER"),
    "streams-left": stream_stream("LEFT"),
    "streams-full": stream_stream("FULL"),
    "stream-table-inner": stream_table("INNER"),
    "stream-table-left": stream_table("LEFT"),
    "tables-inner": table_table("INNER", "who"),
    "tables-left": table_table("LEFT", "who"),
    "tables-full": table_table("FULL", "who"),
    "foreign-key-inner": table_table("INNER", "friend"),
    "foreign-key-left": table_table("LEFT", "friend"),
    "chain": chain(),
    "window-behind-join": window_behind_join(),
}
CASES |= {f"{name}-combined": combined(CASES[name]) for name in ("hopping-final", "session", "session-final", "chain")}
