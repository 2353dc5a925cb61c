"""Generates queries over the streams `t` and `r` and the table `u`.

Both systems get the same text, with two exceptions: `«ours¦DuckDB's»` has a text for each, and DuckDB takes a function
`@NAME` from dialect.sql. docs/sql/language.md lists these differences.
"""

import random
import re
from dataclasses import dataclass

COLUMNS = {"int": ["t.a", "t.b", "t.g", "t.p«->¦.»x"], "double": ["t.d"], "decimal": ["t.m", "t.p«->¦.»z«->¦.»price"],
           "text": ["t.s", "t.p«->¦.»y"], "bool": ["t.f"], "timestamp": ["t.seen"], "date": ["t.born"],
           "time": ["t.opens"]}
JOINED = {"u": {"int": ["u.w"], "text": ["u.name"]}, "r": {"int": ["r.w"], "decimal": ["r.paid"]}}
# What `any` is drawn from.
SCALARS = ["int", "double", "decimal", "text", "bool"] * 2 + ["timestamp", "date", "time"]
WORDS = ["", "a", "ab", "Ab c", " tea ", "żółw", "10%", "it's"]
LITERALS = {
    "int": ["0", "1", "2", "7", "(-3)"],
    "double": ["CAST(0.5 AS DOUBLE)", "CAST(-2 AS DOUBLE)"],
    "decimal": ["1.50", "0.25", "(-7.10)", "0.125"],
    "text": ["'" + word.replace("'", "''") + "'" for word in WORDS],
    "bool": ["TRUE", "FALSE"],
    "timestamp": ["CAST('2024-02-29T23:59:59.999' AS TIMESTAMP)", "CAST('1969-12-31T12:00:00.001' AS TIMESTAMP)"],
    "date": ["CAST('2024-02-29' AS DATE)", "CAST('1969-12-31' AS DATE)"],
    "time": ["CAST('00:00:00' AS TIME)", "CAST('23:59:30' AS TIME)"],
}
# In a form, a type in braces is an expression of that type. `same` is the form's own, and `any` one chosen for it.
COMMON = ["COALESCE({same}, {same})", "CASE WHEN {bool} THEN {same} ELSE {same} END", "IFNULL({same}, {same})",
          "@NULLIF({same}, {same})", "CASE {any} WHEN {any} THEN {same} ELSE {same} END",
          "CASE WHEN {bool} THEN {same} END", "(«STRUCT¦struct_pack»(x := {any}, y := {same}))«->¦.»y"]
ORDERED = ["GREATEST({same}, {same})", "LEAST({same}, {same})"]
NUMERIC = [*ORDERED, "({same} + {same})", "({same} - {same})", "(- {same})", "ABS({same})"]
FORMS = {
    "int": [*NUMERIC, "({int} * {int})", "({int} «/¦//» NULLIF({int}, 0))", "({int} % NULLIF({int}, 0))",
            "@LEN({text})", "@INSTR({text}, 'a')", "CAST(SIGN({double}) AS INT)", "CAST(FLOOR({double}) AS BIGINT)",
            "(«ARRAY¦»[{int}, {int}, {int}])[2]", "(@UNIX_TIMESTAMP({timestamp}) % 97)", "(@UNIX_DATE({date}) % 97)"],
    "double": [*NUMERIC, "({double} * {double})", "({double} / 4)", "({double} + {int})", "CAST({int} AS DOUBLE)",
               "CEIL({double})", "FLOOR({double})"],
    "decimal": [*NUMERIC, "({decimal} * 3)", "({decimal} + {int})", "@ROUND({decimal}, 1)", "({decimal} * t.m)",
                "({decimal} % 1.25)", "CAST({decimal} AS DECIMAL(12, 1))", "CAST({int} AS DECIMAL(14, 3))"],
    "text": ["({text} || {text})", "CONCAT({text}, {text})", "UCASE({text})", "LCASE({text})", "TRIM({text})",
             "SUBSTRING({text}, 2, 3)", "REPLACE({text}, 'a', {text})", "CAST({int} AS STRING)", "LPAD({text}, 4, '.')",
             "CONCAT_WS('-', {text}, {text})", "CAST({date} AS STRING)", "CAST({decimal} AS STRING)",
             "«FORMAT_TIMESTAMP¦strftime»({timestamp}, «'dd.MM.yyyy HH:mm:ss.SSS'¦'%d.%m.%Y %H:%M:%S.%g'»)"],
    "bool": [*(f"({{any}} {operator} {{any}})" for operator in ("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM")),
             "({bool} AND {bool})", "({bool} OR {bool})", "(NOT {bool})", "({any} IS NULL)", "({any} IS NOT NULL)",
             "({any} BETWEEN {any} AND {any})", "({any} IN ({any}, {any}))", "({any} NOT IN ({any}, {any}))",
             "({text} LIKE '%a%')", "({text} NOT LIKE '_b%')", "({int} < {double})", "({int} >= {decimal})",
             "({timestamp} > '2024-03-01T00:00:00')", "({date} <= {timestamp})", "(t.p IS NULL)"],
    "timestamp": [*ORDERED, "@TIMESTAMPADD(«HOURS¦'hours'», {int}, {same})", "CAST({date} AS TIMESTAMP)",
                  "@TIMESTAMPSUB(«MILLISECONDS¦'ms'», {int}, {same})", "@FROM_UNIXTIME({int})",
                  "@FROM_UNIXTIME(«t.ROWTIME¦t.ms»)"],
    "date": [*ORDERED, "@DATEADD(«DAYS¦'days'», {int}, {same})", "@DATESUB(«DAYS¦'days'», {int}, {same})",
             "CAST({timestamp} AS DATE)", "@FROM_DAYS(CAST({int} AS INT))"],
    "time": [*ORDERED, "@TIMEADD(«MINUTES¦'minutes'», {int}, {same})", "@TIMESUB(«HOURS¦'hours'», {int}, {same})",
             "CAST({timestamp} AS TIME)"],
}
STRUCTS = ["t.p", "t.p«->¦.»z", "«STRUCT¦struct_pack»(x := {any}, y := {decimal})", "CASE WHEN {bool} THEN t.p END"]
VALUES = ["{any}"] * 20 + STRUCTS
AGGREGATES = ["COUNT(*)", "COUNT({any})", "@COUNT_DISTINCT({int})", "@COUNT_DISTINCT({any})", "@SUM({int})",
              "SUM({double})", "AVG({int})", "MIN({any})", "MAX({any})", "(@SUM({int}) + COUNT(*))", "SUM({decimal})"]
KEYS = ["t.g", "t.s", "t.a % 3", "t.a > 0", "t.born", "t.p«->¦.»y"]


@dataclass
class Query:
    text: str
    is_ordered: bool = False
    # STREAM or TABLE, if it can be a persistent query.
    kind: str | None = None

    def render(self, is_ours: bool) -> str:
        text = self.text
        # The innermost alternatives come first.
        while "«" in text:
            text = re.sub("«([^«¦»]*)¦([^«¦»]*)»", r"\1" if is_ours else r"\2", text)
        return text.replace("@", "" if is_ours else "our_")


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.joined_columns: dict[str, list[str]] = {}

    def fill(self, form: str, same: str = "", depth: int = 2) -> str:
        names = {"same": same, "any": self.random.choice(SCALARS)}
        return re.sub(r"\{(\w+)\}", lambda kind: self.expression(names.get(kind[1], kind[1]), depth), form)

    def expression(self, kind: str, depth: int) -> str:
        if depth and self.random.random() < 0.7:
            return self.fill(self.random.choice(FORMS[kind] * 2 + COMMON), kind, depth - 1)
        columns = COLUMNS[kind] + self.joined_columns.get(kind, [])
        return self.random.choice(columns if self.random.random() < 0.7 else LITERALS[kind])

    def columns(self, forms: list[str]) -> list[str]:
        chosen = self.random.choices(forms, k=self.random.randint(1, 3))
        return [f"{self.fill(form)} AS c{number}" for number, form in enumerate(chosen)]

    def source(self, joins: list[str]) -> str:
        join = self.random.choice(joins)
        self.joined_columns = JOINED["u"] if join else {}
        return "t " + self.fill(join)

    def where(self) -> str:
        return self.fill(self.random.choice(["TRUE", "{bool}", "({bool} OR {bool})"]))

    def streaming(self) -> Query:
        return self.random.choice([self.projection, self.aggregation, self.windows, self.stream_join])()

    def projection(self) -> Query:
        source = self.source(["", "", "JOIN u ON t.g = u.g", "LEFT JOIN u ON t.g = u.g"])
        columns = ["t.g AS k" if self.joined_columns else "t.id", *self.columns(VALUES)]
        return Query(f"SELECT {', '.join(columns)} FROM {source} WHERE {self.where()}", kind="STREAM")

    def aggregation(self) -> Query:
        source = self.source(["", "", "JOIN u ON t.g = u.g", "LEFT JOIN u ON t.g = u.g"])
        key = self.random.choice(KEYS)
        having = self.random.choice([0, 0, 5, 20])
        return Query(f"SELECT {key} AS k, {', '.join(self.columns(AGGREGATES))} FROM {source} WHERE {self.where()} "
                     f"GROUP BY {key} HAVING COUNT(*) > {having}", kind="TABLE")

    def windows(self) -> Query:
        key = self.random.choice(KEYS)
        where = f"WHERE {self.where()}"
        size = self.random.choice([3, 7, 20, 60])
        advance = self.random.choice([2, 3]) if size < 20 else 15
        window, rows = self.random.choice([
            (f"TUMBLING (SIZE {size} SECONDS", f"hopping({size}000, {size}000)"),
            (f"HOPPING (SIZE {size} SECONDS, ADVANCE BY {advance} SECONDS", f"hopping({size}000, {advance}000)"),
            (f"SESSION ({size} SECONDS", sessions(key, where, size * 1000)),
        ])
        return Query(f"SELECT {key} AS k, WINDOWSTART AS began, WINDOWEND AS ended, "
                     f"{', '.join(self.columns(AGGREGATES))} "
                     f"FROM «t WINDOW {window}, GRACE PERIOD 0 SECONDS)¦{rows} t» {where} "
                     f"GROUP BY {key}«¦, began, ended»", kind="TABLE")

    def stream_join(self) -> Query:
        self.joined_columns = JOINED["r"]
        kind = self.random.choice(["INNER", "LEFT", "RIGHT", "FULL OUTER"])
        # Both streams have the key `id`, and any other is repartitioned.
        column = self.random.choice(["id", "g", "g"])
        key = {"FULL OUTER": f"COALESCE(t.{column}, r.{column})", "RIGHT": f"r.{column}"}.get(kind, f"t.{column}")
        before, after = self.random.choices([1, 2, 10], k=2)
        return Query(f"SELECT {key} AS k, {', '.join(self.columns(VALUES))} FROM t {kind} JOIN r "
                     f"«WITHIN ({before} SECONDS, {after} SECONDS) GRACE PERIOD 0 SECONDS¦» ON t.{column} = r.{column}"
                     f"«¦ AND r.ms BETWEEN t.ms - {before}000 AND t.ms + {after}000» WHERE {self.where()}",
                     kind="STREAM")

    def plain(self) -> Query:
        source = self.source(["", "", *(f"{kind} JOIN u ON {condition}" for kind in ("", "LEFT", "RIGHT", "FULL OUTER")
                                        for condition in ("t.g = u.g AND {bool}", "t.a < u.w AND t.id < 40"))])
        where = self.random.choice([self.where(), self.where(), self.fill("{int} IN (SELECT v.w FROM u v)"),
                                    self.fill("{int} NOT IN (SELECT v.w FROM u v WHERE v.g < 3)"),
                                    self.fill("{int} > (SELECT AVG(v.w) FROM u v)")])
        rest = f"FROM {source} WHERE {where}"

        shape = self.random.choice(["rows", "distinct", "total", "groups"])
        is_ordered = self.random.random() < 0.5
        # No clause says where the NULL in a struct is sorted.
        values = ["{any}"] if is_ordered else VALUES
        columns = self.columns(values if shape in ("rows", "distinct") else AGGREGATES)
        if shape == "groups":
            columns.append(self.fill(self.random.choice(values), depth=1) + " AS k")
            rest += f" GROUP BY {len(columns)}"

        text = f"SELECT {'DISTINCT ' * (shape == 'distinct')}{', '.join(columns)} {rest}"
        text = self.random.choice([text, f"WITH q AS ({text}) SELECT * FROM q WHERE c0 IS NOT NULL",
                                   f"SELECT * FROM ({text}) q"])
        if not is_ordered:
            return Query(text)

        order = [f"{number + 1} {self.random.choice(['ASC', 'DESC'])} NULLS {self.random.choice(['FIRST', 'LAST'])}"
                 for number in range(len(columns))]
        limit = self.random.choice(["", " LIMIT 7", " LIMIT 5 OFFSET 3"])
        return Query(f"{text} ORDER BY {', '.join(order)}{limit}", is_ordered=True)


def sessions(key: str, where: str, gap_ms: int) -> str:
    """For DuckDB: the rows of `t` with the bounds of their sessions."""
    gaps = f"SELECT *, {key} AS owner, ms - lag(ms) OVER (PARTITION BY {key} ORDER BY ms) AS gap FROM t {where}"
    numbered = f"SELECT *, count(*) FILTER (gap > {gap_ms}) OVER (PARTITION BY owner ORDER BY ms) AS nth FROM ({gaps})"
    return (f"(SELECT *, min(ms) OVER own AS windowstart, max(ms) OVER own AS windowend FROM ({numbered}) "
            "WINDOW own AS (PARTITION BY owner, nth))")


def generate(seed: int) -> Query:
    return Generator(seed).streaming() if seed % 4 == 0 else Generator(seed).plain()
