"""Random queries, as trees that can be shrunk.

Every relation has the integer columns a, b and c. A query has only one valid result: whatever depends on the order of
rows sorts by all columns. Shrinking preserves that, since it replaces only whole nodes.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from string import Formatter

# The templates of each kind of node, with their weights. A field names another kind, or one of these:
#
#   t, u, v          new aliases
#   column, own      a column of any alias in scope, and of the innermost one
#
# A field such as `{test:tu}` adds aliases to the scope. `{test:=t}` replaces the scope.
LEAVES = {
    "number": {"{column}": 8, "{constant}": 2},
    "constant": {"0": 2, "1": 3, "2": 3, "3": 1, "(-1)": 1, "null::int": 2},
    "test": {
        "({own} = {column})": 5,
        "({own} {compare} {number})": 5,
        "({constant} {ordering} {own})": 2,
        "({column} is {not}null)": 2,
        "({column} {not}in ({list}))": 2,
        "{truth}": 1,
    },
    "truth": {"true": 1, "false": 1, "null::bool": 1},
    "relation": {
        "pairs": 6,
        "sparse": 6,
        "(select * from pairs where a > 9)": 1,
        "(select * from pairs where false)": 1,
        "(select a, {constant} b, coalesce(c, 1) c from sparse)": 2,
        "(select {constant} a, {constant} b, {constant} c)": 1,
        "(select * from (values (1, 1, 2), (2, null, 1), (null, 1, 0), (2, 2, 1)) v(a, b, c))": 4,
        "(select a, count(*) b, max(c) c from sparse group by a)": 2,
    },
    "query": {"select {outputs:t} from {relation} {t} where {filter:t}": 1},
}
BRANCHES = {
    "number": {
        "({number} {operator} {number})": 4,
        "(- {number})": 1,
        "({number} % 2)": 1,
        "abs({number})": 1,
        "{choice}({number}, {number})": 5,
        "case when {test} then {number} else {number} end": 3,
        "case when {test} then {number} when {test} then {number} end": 1,
        "case {number} when {number} then {number} end": 1,
        "({number})::{type}::int": 1,
        "({test})::int": 3,
        "(select {aggregate:=t} from {relation} {t} where {test:t})": 3,
        "(select {own:t} from {relation} {t} where {test:t} order by 1{direction} limit 1)": 1,
    },
    "test": {
        "({test} and {test})": 5,
        "({test} or {test})": 5,
        "(not {test})": 3,
        "({test} is {not}{outcome})": 2,
        "({test} {compare} {test})": 1,
        "coalesce({test}, {test})": 1,
        "case when {test} then {test} else {test} end": 1,
        "case when {test} then {truth} when {test} then {truth} end": 1,
        "({number} {compare} {number})": 4,
        "({number} is {not}null)": 1,
        "({number} {not}between {number} and {number})": 1,
        "({number} {not}in ({column}, {number}))": 1,
        "({same} {not}in ({list}) {connective} {same} {not}in ({list}))": 2,
        "({same} {compare} {constant} {connective} {same} {compare} {constant})": 2,
        "({constant} {ordering} {same} and {same} {ordering} {number})": 2,
        "(({same} = 1 or {same} = {constant}) {connective} {same} {not}in ({list}))": 1,
        "(({number})::{type} {compare} {fraction})": 2,
        "(({number} * 0.7)::{type} {compare} {constant})": 1,
        "(({number})::text {compare} {text})": 1,
        "(({number})::text {not}like {text})": 1,
        "({subquery_test})": 6,
    },
    "relation": {"({query:=})": 1},
    "query": {
        "select {distinct}{outputs:t} from {relation} {t} where {filter:t}": 5,
        "select {distinct}{outputs:tu} from {relation} {t} {join} {relation} {u} on {on:=tu} where {filter:tu}": 8,
        "select {outputs:tuv} from {relation} {t} {join} {relation} {u} on {on:=tu} "
        "{join} {relation} {v} on {on:=tuv} where {filter:tuv}": 4,
        "select a, {number:tu} b, {number:tu} c from {relation} {t} {join} {relation} {u} using (a)": 1,
        "select {outputs:tu} from {relation} {t}, {relation} {u} where {filter:tu}": 1,
        "select {outputs:tu} from {relation} {t} {left}join lateral ({query:t}) {u} on {filter:tu}": 2,
        "({query}) {set_operator} ({query})": 4,
        "select {aggregate:=t} a, {aggregate:=t} b, {constant} c from {relation} {t} where {filter:t}": 1,
        "select {number:=t} + 0 a, {aggregate:=t} b, {aggregate:=t} c from {relation} {t} group by 1": 2,
        "select a, b, {aggregate:=t} c from {fenced} {t} group by {groups} having {having}": 3,
        "select a, b, grouping(a, b) c from {fenced} {t} group by {groups}": 1,
        "select distinct on (a) * from {relation} {t} order by {order}": 1,
        "select a, b, {row_function} over ({partition:=t}order by {order}{rows})::int c "
        "from (select distinct * from {relation} {u}) {t}": 2,
        "select {own:t} a, {window:=t} b, {window:=t} c from {relation} {t} where {filter:t}": 3,
        "select * from ({query}) {t} order by {any_order} {limit}": 4,
    },
}
# These do not count towards the depth.
PHRASES = {
    "statement": ["{query}", "select * from ({query}) {t} order by {any_order}"],
    # PostgreSQL itself sorts grouping sets wrongly if it inlines two keys as the same expression.
    "fenced": ["(select * from {relation} {t} offset 0)"],
    "outputs": ["{number} a, {number} b, {column} c", "{column} a, {column} b, {number} c"],
    "filter": ["true", "true", "{test}", "{test}", "{test}", "{subquery_test}"],
    "on": ["{equality}", "{equality}", "{equality} and {test}", "{test}"],
    "subquery_test": [
        "{not}exists (select 1 from {relation} {t} where {test:t})",
        "{number} {not}in (select {own:t} from {relation} {t} where {test:t})",
        "{number} {not}in (select {own:t} from ({query}) {t})",
        "({number}, {number}) {not}in (select a, b from {relation} {t})",
        "{number} {ordering} {quantifier} (select {own:t} from {relation} {t} where {test:t})",
    ],
    "aggregate": [
        "count(*)",
        "{function}({distinct}{own})::int",
        "{function}({distinct}{number})::int",
        "{function}({own}) filter (where {test})::int",
    ],
    "window": [
        "{rank}() over ({partition}order by {own}{direction})",
        "{function}({number}) over ({partition})::int",
        "{function}({own}) over ({partition}order by {own}{direction}{peers})::int",
    ],
    "partition": ["", "partition by {own} "],
    "peers": ["", " range between {frame}", " groups between {frame}"],
    "rows": ["", " rows between {frame}"],
    "frame": ["1 preceding and current row", "current row and unbounded following", "1 following and 2 following",
              "unbounded preceding and 1 preceding"],
    "row_function": ["row_number()", "lag(c)", "lead(c, 2, 0)", "first_value(c)", "last_value(c)", "nth_value(c, 2)",
                     "ntile(3)", "{function}(c)"],
    "groups": ["a, b", "rollup(a, b)", "cube(a, b)", "a, rollup(b)", "grouping sets ((a), (b), (a))"],
    "having": ["true", "{truth}", "a is {not}null", "b {compare} {constant}", "count(*) > 1"],
    "order": ["a{direction}, b{direction}, c{direction}"],
    "any_order": ["{order}", "c{direction}, a{direction}, b", "b{direction}, c, a{direction}"],
    "direction": ["", "", " desc", " nulls first", " desc nulls last"],
    "limit": ["limit 1", "limit 3", "limit 5", "offset 2", "limit 2 offset 1"],
    "list": ["{constant}, {constant}", "{constant}, {constant}, 4, 5"],
    "join": ["join", "left join", "right join", "full join"],
    "set_operator": ["union all", "union all", "union", "intersect", "intersect all", "except", "except all"],
    "compare": ["{ordering}", "{ordering}", "{ordering}", "is {not}distinct from"],
    "ordering": ["=", "=", "<>", "<", "<=", ">", ">="],
    "type": ["int", "smallint", "bigint", "numeric(12, 1)", "numeric(12, 0)", "float8", "real"],
    "fraction": ["1.5", "2.0", "0.96", "0", "3000000000", "1::float8"],
    "text": ["'1'", "'01'", "'%'", "'_'", "null"],
    "function": ["count", "sum", "min", "max"],
    "choice": ["coalesce", "coalesce", "nullif", "greatest", "least"],
    "operator": ["+", "-", "*", "&", "|", "#"],
    "outcome": ["true", "false", "null"],
    "rank": ["rank", "dense_rank"],
    "connective": ["and", "or"],
    "quantifier": ["any", "all"],
    "distinct": ["", "", "distinct "],
    "left": ["", "left "],
    "not": ["", "not "],
}
BRANCH_PROBABILITY = {"number": 0.3, "test": 0.6, "relation": 0.55, "query": 1}
SIMPLEST = {
    "number": "1",
    "test": "true",
    "filter": "true",
    "having": "true",
    "relation": "pairs",
    "query": "select * from pairs",
    "aggregate": "count(*)",
    "window": "1",
    "join": "join",
    "distinct": "",
    "direction": "",
    "partition": "",
}
DEPTH = 3
CHARACTERS_MAX = 700


@dataclass
class Node:
    kind: str
    parts: list["Node | str"]

    def __str__(self) -> str:
        return "".join(map(str, self.parts))

    def descendants(self) -> Iterator["Node"]:
        for part in self.parts:
            if isinstance(part, Node):
                yield part
                yield from part.descendants()

    def replacements(self) -> list["Node"]:
        """Shorter nodes of the same kind. Some refer to aliases that are then out of scope."""
        nodes = [node for node in self.descendants() if node.kind == self.kind]
        if self.kind in SIMPLEST:
            nodes.insert(0, Node(self.kind, [SIMPLEST[self.kind]]))
        return [node for node in nodes if len(str(node)) < len(str(self))]


class Generator:
    def __init__(self, seed: int):
        self.random = random.Random(seed)
        self.alias_count = 0

    def statement(self) -> Node:
        while True:
            self.alias_count = 0
            statement = self.node("statement", [], DEPTH)
            if len(str(statement)) <= CHARACTERS_MAX:
                return statement

    def node(self, kind: str, scope: list[str], depth: int) -> Node:
        if kind in PHRASES:
            return Node(kind, self.expand(self.random.choice(PHRASES[kind]), scope, depth))

        is_branch = depth > 0 and self.random.random() < BRANCH_PROBABILITY.get(kind, 0)
        weights = BRANCHES[kind] if is_branch else LEAVES[kind]
        [template] = self.random.choices(list(weights), list(weights.values()))
        return Node(kind, self.expand(template, scope, depth if kind == "relation" else depth - 1))

    def expand(self, template: str, scope: list[str], depth: int) -> list[Node | str]:
        names = {letter: self.new_alias() for letter in "tuv" if f"{{{letter}}}" in template}
        if "{same}" in template:
            names["same"] = self.column(scope)

        parts: list[Node | str] = []
        for text, field, letters, _ in Formatter().parse(template):
            parts.append(text)
            if field in names:
                parts.append(names[field])
            elif field:
                inherited = [] if letters.startswith("=") else scope
                added = [names[letter] for letter in letters.lstrip("=")]
                parts.append(self.field(field, inherited + added, depth))
        return parts

    def field(self, name: str, scope: list[str], depth: int) -> Node | str:
        match name:
            case "column":
                return self.column(scope)
            case "own":
                return self.column(scope[-1:])
            case "equality":
                return f"{self.column(scope[:-1])} = {self.column(scope[-1:])}"
        return self.node(name, scope, depth)

    def column(self, scope: list[str]) -> str:
        return f"{self.random.choice(scope)}.{self.random.choice('abc')}"

    def new_alias(self) -> str:
        self.alias_count += 1
        return f"t{self.alias_count}"
