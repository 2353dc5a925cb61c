"""The result of a query in either system, in a form in which equal means of the same type and value."""

import datetime
import functools
import itertools
import json
import re
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import duckdb
from sql_server import SqlServer

PARSERS = {"timestamp": datetime.datetime.fromisoformat, "date": datetime.date.fromisoformat,
           "time": datetime.time.fromisoformat, "double": float, "decimal": Decimal}


@dataclass
class Table:
    names: list[str] = field(default_factory=list)
    types: list[str] = field(default_factory=list)
    rows: list[str] = field(default_factory=list)
    error: str = ""

    def difference(self, expected: "Table", is_ordered: bool) -> str:
        """Empty if there is none."""
        if self.error:
            return self.error
        if (self.names, self.types) != (expected.names, expected.types):
            return f"the columns {self.names} {self.types}, and in DuckDB {expected.names} {expected.types}"

        arrange = list if is_ordered else sorted
        for ours, theirs in itertools.zip_longest(arrange(self.rows), arrange(expected.rows)):
            if ours != theirs:
                return f"{ours} among {len(self.rows)} rows, and in DuckDB {theirs} among {len(expected.rows)}"
        return ""


def of_judge(judge: duckdb.DuckDBPyConnection, query: str) -> Table:
    rows = judge.execute(query).fetchall()
    names = [column[0].upper() for column in judge.description]
    types = [type_name(column[1]) for column in judge.description]
    return Table(names, types, [repr([canonical(value) for value in row]) for row in rows])


def of_server(server: SqlServer, query: str) -> Table:
    response = server.post("/query-stream", query + ";")
    lines = [json.loads(line, parse_float=Decimal) for line in response.content.splitlines()]
    if "message" in lines[-1]:
        return Table(error=lines[-1]["message"])

    header, *rows = lines
    types = [parse_type(name) for name in header["columnTypes"]]
    rows = [repr([canonical(parse(value, kind)) for value, kind in zip(row, types, strict=True)]) for row in rows]
    return Table(header["columnNames"], [type_name(kind) for kind in types], rows)


@functools.cache
def parse_type(name: str) -> Any:
    return duckdb.sqltype(name.translate(str.maketrans("<>`", '()"')))


def type_name(kind: Any) -> str:
    """Of a decimal only the scale counts. SQL leaves the precision of a result to each system."""
    return re.sub(r"DECIMAL\(\d+,", "DECIMAL(_,", str(kind).upper())


def parse(value: Any, kind: Any) -> Any:
    """The value that JSON stands for."""
    if value is None:
        return None
    if kind.id == "struct":
        return {name: parse(value[name], inner) for name, inner in kind.children}
    return PARSERS[kind.id](value) if kind.id in PARSERS else value


def canonical(value: Any) -> Any:
    """A mean may differ in its last digits, and a zero in its sign."""
    if isinstance(value, dict):
        return {name.upper(): canonical(inner) for name, inner in value.items()}
    return round(value, 9) + 0.0 if isinstance(value, float) else value
