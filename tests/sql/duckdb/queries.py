"""Generates queries over the stream `t` and the table `u`. Both systems get the same text, apart from `DIALECT`."""

import random
import re
from dataclasses import dataclass

# A placeholder, its text here, and its text in DuckDB. docs/sql/language.md lists these differences.
DIALECT = {"@div": ("/", "//"), "@count_distinct(": ("COUNT_DISTINCT(", "COUNT(DISTINCT "), "@array": ("ARRAY", "")}
COLUMNS = {"int": ["t.a", "t.b", "t.g"], "double": ["t.d"], "decimal": ["t.m"], "text": ["t.s"], "bool": ["t.f"]}
JOINED = {"int": ["u.w"], "text": ["u.name"]}
WORDS = ["", "a", "ab", "Ab c", " tea ", "żółw", "10%", "it's"]
LITERALS = {"int": ["0", "1", "2", "7", "(-3)"], "double": ["CAST(0.5 AS DOUBLE)", "CAST(-2 AS DOUBLE)"],
            "decimal": ["1.50", "0.25", "(-7.10)"], "text": ["'" + it.replace("'", "''") + "'" for it in WORDS],
            "bool": ["TRUE", "FALSE"]}
# In a form, a type in braces is an expression of that type. `same` is the form's own, and `any` one chosen for it.
COMMON = ["COALESCE({same}, {same})", "CASE WHEN {bool} THEN {same} ELSE {same} END", "IFNULL({same}, {same})",
          "NULLIF({same}, {same})", "CASE {any} WHEN {any} THEN {same} ELSE {same} END",
          "CASE WHEN {bool} THEN {same} END"]
NUMERIC = ["({same} + {same})", "({same} - {same})", "(- {same})", "ABS({same})", "GREATEST({same}, {same})",
           "LEAST({same}, {same})"]
FORMS = {
    "int": [*NUMERIC, "({int} * {int})", "({int} @div NULLIF({int}, 0))", "({int} % NULLIF({int}, 0))", "LEN({text})",
            "INSTR({text}, 'a')", "CAST(SIGN({double}) AS INT)", "CAST(FLOOR({double}) AS BIGINT)",
            "(@array[{int}, {int}, {int}])[2]"],
    "double": [*NUMERIC, "({double} * {double})", "({double} / 4)", "({double} + {int})", "CAST({int} AS DOUBLE)",
               "CEIL({double})", "FLOOR({double})"],
    "decimal": [*NUMERIC, "({decimal} * 3)", "({decimal} + {int})", "ROUND({decimal}, 1)"],
    "text": ["({text} || {text})", "CONCAT({text}, {text})", "UCASE({text})", "LCASE({text})", "TRIM({text})",
             "SUBSTRING({text}, 2, 3)", "REPLACE({text}, 'a', {text})", "CAST({int} AS STRING)", "LPAD({text}, 4, '.')",
             "CONCAT_WS('-', {text}, {text})"],
    "bool": [*(f"({{any}} {it} {{any}})" for it in ("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM")),
             "({bool} AND {bool})", "({bool} OR {bool})", "(NOT {bool})", "({any} IS NULL)", "({any} IS NOT NULL)",
             "({any} BETWEEN {any} AND {any})", "({any} IN ({any}, {any}))", "({any} NOT IN ({any}, {any}))",
             "({text} LIKE '%a%')", "({text} NOT LIKE '_b%')", "({int} < {double})", "({int} >= {decimal})"],
}
AGGREGATES = ["COUNT(*)", "COUNT({any})", "@count_distinct({int})", "SUM({int})", "SUM({double})", "AVG({int})",
              "MIN({any})", "MAX({any})", "(SUM({int}) + COUNT(*))", "SUM(t.m)"]


@dataclass
class Query:
    text: str
    is_ordered: bool = False
    # STREAM or TABLE, if it can be a persistent query.
    kind: str | None = None

    def render(self, is_ours):
        return re.sub("|".join(map(re.escape, DIALECT)), lambda it: DIALECT[it[0]][not is_ours], self.text)


class Generator:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.is_joined = False

    def fill(self, form, same=None, depth=2):
        names = {"same": same, "any": self.random.choice(list(COLUMNS))}
        return re.sub(r"\{(\w+)\}", lambda it: self.expression(names.get(it[1], it[1]), depth), form)

    def expression(self, kind, depth):
        if depth and self.random.random() < 0.7:
            return self.fill(self.random.choice(FORMS[kind] * 2 + COMMON), kind, depth - 1)
        columns = COLUMNS[kind] + (JOINED.get(kind, []) if self.is_joined else [])
        return self.random.choice(columns if self.random.random() < 0.7 else LITERALS[kind])

    def columns(self, forms):
        chosen = self.random.choices(forms, k=self.random.randint(1, 3))
        return [f"{self.fill(form)} AS c{number}" for number, form in enumerate(chosen)]

    def source(self, joins):
        join = self.random.choice(joins)
        self.is_joined = bool(join)
        return "t " + self.fill(join)

    def where(self):
        return self.fill(self.random.choice(["TRUE", "{bool}", "({bool} OR {bool})"]))

    def streaming(self):
        source = self.source(["", "", "JOIN u ON t.g = u.g", "LEFT JOIN u ON t.g = u.g"])
        if self.random.random() < 0.5:
            columns = ["t.g" if self.is_joined else "t.id", *self.columns(["{any}"])]
            return Query(f"SELECT {', '.join(columns)} FROM {source} WHERE {self.where()}", kind="STREAM")
        # A persistent query drops the rows whose group is NULL.
        key, having = self.random.choice(["t.g", "t.s", "t.a % 3", "t.a > 0"]), self.random.choice([0, 0, 5, 20])
        return Query(f"SELECT {key} AS k, {', '.join(self.columns(AGGREGATES))} FROM {source} WHERE {self.where()} "
                     f"AND ({key}) IS NOT NULL GROUP BY {key} HAVING COUNT(*) > {having}", kind="TABLE")

    def plain(self):
        source = self.source(["", "", *(f"{kind} JOIN u ON {condition}" for kind in ("", "LEFT", "RIGHT", "FULL OUTER")
                                        for condition in ("t.g = u.g AND {bool}", "t.a < u.w AND t.id < 40"))])
        where = self.random.choice([self.where(), self.where(), self.fill("{int} IN (SELECT v.w FROM u v)"),
                                    self.fill("{int} NOT IN (SELECT v.w FROM u v WHERE v.g < 3)"),
                                    self.fill("{int} > (SELECT AVG(v.w) FROM u v)")])
        shape, rest = self.random.choice(["rows", "distinct", "total", "groups"]), f"FROM {source} WHERE {where}"
        columns = self.columns(["{any}"] if shape in ("rows", "distinct") else AGGREGATES)
        if shape == "groups":
            columns.append(self.fill("{any}", depth=1) + " AS k")
            rest += f" GROUP BY {len(columns)}"
        text = f"SELECT {'DISTINCT ' * (shape == 'distinct')}{', '.join(columns)} {rest}"
        text = self.random.choice([text, f"WITH q AS ({text}) SELECT * FROM q WHERE c0 IS NOT NULL",
                                   f"SELECT * FROM ({text}) q"])
        if self.random.random() < 0.5:
            return Query(text)
        order = [f"{number + 1} {self.random.choice(['ASC', 'DESC'])} NULLS {self.random.choice(['FIRST', 'LAST'])}"
                 for number in range(len(columns))]
        limit = self.random.choice(["", " LIMIT 7", " LIMIT 5 OFFSET 3"])
        return Query(f"{text} ORDER BY {', '.join(order)}{limit}", is_ordered=True)


def generate(seed):
    return Generator(seed).streaming() if seed % 4 == 0 else Generator(seed).plain()
