"""Runs each line of the files in `queries` on both servers, and compares names, types and rows, or the SQLSTATE.

The order of the rows counts if the statement has an ORDER BY outside of brackets. Each file has its own sessions, so a
SET lasts until its end. A line may end with one of these comments:

    -- refused                  PostgreSQL has a result, and we must have an error
    -- error                    both must have an error, with any SQLSTATE
    -- digits                   numbers must agree in 12 digits, and not in their text
    -- types                    as `digits`, and the types of the columns may differ
    -- differs: REASON => a|b   a difference that the manual lists; we must have these rows, and PostgreSQL must not
    -- rows: a|b;c|d            PostgreSQL cannot run it, and we must have these rows
    -- parameters: ["1", null]  it is prepared, and the inferred types are compared too

In stated rows, `...` stands for any text.
"""

import json
import math
import re
import sys
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import psycopg
import tables
from harness import Broker
from psycopg.pq import DiagnosticField, ExecStatus
from servers import Postgres
from sql_server import SqlServer

QUERIES = Path(__file__).parent / "queries"
LINE = re.compile(r"(.*?)(?:\s+-- (refused|error|digits|types|differs|rows|parameters)\b:? ?(.*))?")
BRACKETS = re.compile(r"\([^()]*\)")
INTERNAL_ERROR = "XX000"
SESSION_OPTIONS = {"dbname": "highwater_pg", "autocommit": True}


@dataclass
class Failure:
    state: str
    message: str = field(compare=False)


@dataclass
class Table:
    names: list[str]
    types: list[int]
    rows: list[list[str | None]]
    parameters: list[int]


def is_ordered(statement: str) -> bool:
    while BRACKETS.search(statement):
        statement = BRACKETS.sub("", statement)
    return "order by" in statement.lower()


def execute(connection, statement: str, parameters: list[str | None] | None):
    """The result of libpq, and the types of the parameters."""
    if parameters is None:
        return connection.exec_(statement.encode()), []

    prepared = connection.prepare(b"", statement.encode())
    if prepared.status == ExecStatus.FATAL_ERROR:
        return prepared, []
    description = connection.describe_prepared(b"")
    values = [None if value is None else value.encode() for value in parameters]
    return connection.exec_prepared(b"", values), [description.param_type(at) for at in range(description.nparams)]


def outcome(connection, statement: str, parameters: list[str | None] | None,
            keeps_order: bool = False) -> Table | Failure:
    result, parameter_types = execute(connection.pgconn, statement, parameters)
    if result.status == ExecStatus.FATAL_ERROR:
        state = result.error_field(DiagnosticField.SQLSTATE)
        assert state, f"the connection was lost in: {statement}"
        return Failure(state.decode(), result.error_field(DiagnosticField.MESSAGE_PRIMARY).decode()[:300])

    columns = range(result.nfields)
    rows = []
    for row in range(result.ntuples):
        values = [result.get_value(row, column) for column in columns]
        rows.append([None if value is None else value.decode() for value in values])
    if not keeps_order and not is_ordered(statement):
        rows.sort(key=repr)
    return Table([result.fname(at).decode() for at in columns], [result.ftype(at) for at in columns], rows,
                 parameter_types)


def is_close(found: str | None, expected: str | None) -> bool:
    try:
        return found == expected or math.isclose(float(found), float(expected), rel_tol=1e-12)
    except (TypeError, ValueError):
        return False


def has_close_rows(found: Table, expected: Table) -> bool:
    if found.names != expected.names or len(found.rows) != len(expected.rows):
        return False
    return all(all(map(is_close, ours, theirs)) for ours, theirs in zip(found.rows, expected.rows, strict=True))


def has_rows(result: Table | Failure, stated: str) -> bool:
    if isinstance(result, Failure):
        return False
    text = ";".join("|".join(value or "" for value in row) for row in result.rows)
    return bool(re.fullmatch(".*".join(map(re.escape, stated.split("..."))), text, re.DOTALL))


def is_accepted(found: Table | Failure, expected: Table | Failure, mark: str | None, detail: str) -> bool:
    match mark, found, expected:
        case ("refused", Failure(), Table()) | ("error", Failure(), Failure()):
            return found.state != INTERNAL_ERROR
        case "digits", Table(), Table():
            return found.types == expected.types and has_close_rows(found, expected)
        case "types", Table(), Table():
            return has_close_rows(found, expected)
        case "differs", Table(), _:
            _reason, has_answer, answer = detail.partition(" =>")
            return bool(has_answer) and has_rows(found, answer.strip()) and not has_rows(expected, answer.strip())
        case "rows", Table(), _:
            return has_rows(found, detail)
        case None | "parameters", _, _:
            return found == expected
    return False


def compare(path: Path, ours, theirs) -> int:
    """Prints the lines of a file that fail, and returns their number."""
    count = 0
    failures = 0
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if not line or line.startswith("--"):
            continue
        statement, mark, detail = LINE.fullmatch(line).groups()
        parameters = json.loads(detail) if mark == "parameters" else None
        found = outcome(ours, statement, parameters)
        expected = outcome(theirs, statement, parameters)

        count += 1
        if not is_accepted(found, expected, mark, detail):
            failures += 1
            print(f"{path.name}:{number}: {line}\n  found    {found}\n  expected {expected}")
    print(f"{path.stem}: {count - failures} of {count} statements pass")
    return failures


@contextmanager
def loaded_servers(settings: dict | None = None):
    """A SQL server with these settings and a PostgreSQL, both with the tables."""
    with (Broker() as broker, SqlServer(broker, settings) as server,
          Postgres("timezone=UTC", "fsync=off", "jit=off") as postgres):
        postgres.sql("CREATE DATABASE highwater_pg TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'")
        with psycopg.connect(postgres.uri, **SESSION_OPTIONS) as theirs:
            tables.load(server, theirs)
        yield server, postgres


@contextmanager
def sessions(server: SqlServer, postgres: Postgres):
    """A read-only connection to each server."""
    with server.connect(**SESSION_OPTIONS) as ours, psycopg.connect(postgres.uri, **SESSION_OPTIONS) as theirs:
        theirs.execute("SET default_transaction_read_only = on")
        yield ours, theirs


def main() -> None:
    paths = [QUERIES / f"{name}.sql" for name in sys.argv[1:]] or sorted(QUERIES.glob("*.sql"))
    failures = 0
    with loaded_servers() as (server, postgres):
        for path in paths:
            with sessions(server, postgres) as (ours, theirs):
                failures += compare(path, ours, theirs)
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
