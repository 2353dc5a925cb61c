"""What an application of MySQL or MariaDB does in one run. It depends on nothing but the seed."""

from random import Random

from scenario import Column

# Few names, so that a column often gets the name that another has had.
NAMES = ["a", "b", "c", "d", "e", "f", "order", "größe", "x y"]
SAMPLES = {
    "TINYINT": ["-128", "1"],
    "SMALLINT UNSIGNED": ["65535"],
    "INT": ["-7", "2147483647"],
    "INT UNSIGNED": ["4294967295"],
    "BIGINT": ["-9223372036854775807"],
    "FLOAT": ["0.5", "-1024"],
    "DOUBLE": ["0.30000000000000004", "1e308"],
    "DECIMAL(6,2)": ["1.25", "-9999.99"],
    "DECIMAL(40,5)": ["1.23456", "9" * 35],
    "VARCHAR(5) CHARSET latin1": ["''", "'Köln€'"],
    "VARCHAR(300) CHARSET utf8mb4": ["'longer than five'", r"'it''s \\'"],
    "TEXT CHARSET utf8mb4": ["'😀'", "REPEAT('large', 600)"],
    "ENUM('s', 'm')": ["'s'", "'m'"],
    "ENUM('xs', 'm', 's')": ["'xs'", "'s'"],
    "SET('x', 'y')": ["'x,y'", "''"],
    "BLOB": ["x'00ff27'", "''"],
    "DATE": ["'2024-02-29'", "'1000-01-01'"],
    "DATETIME": ["'1969-12-31 23:59:59'"],
    "DATETIME(6)": ["'9999-12-31 23:59:59.999999'"],
    "TIMESTAMP(3)": ["'2024-10-27 02:30:00.010'"],
    "YEAR": ["2155"],
}
WIDER = {
    "TINYINT": "INT", "SMALLINT UNSIGNED": "INT UNSIGNED", "INT": "BIGINT", "INT UNSIGNED": "BIGINT",
    "BIGINT": "DECIMAL(40,5)", "FLOAT": "DOUBLE", "DECIMAL(6,2)": "DECIMAL(40,5)", "DATETIME": "DATETIME(6)",
    "VARCHAR(5) CHARSET latin1": "VARCHAR(300) CHARSET utf8mb4", "VARCHAR(300) CHARSET utf8mb4": "TEXT CHARSET utf8mb4",
    "ENUM('s', 'm')": "ENUM('xs', 'm', 's')",
}
# These can have no default, or old rows get it only with a new snapshot.
WITHOUT_DEFAULT = ("TEXT", "BLOB", "SET", "TIMESTAMP", "YEAR")


class BinlogScenario:
    """The table is `t`. The first two of `columns` are unique and not null, wherever they are in the table."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.last_number = 0
        others = [Column(name, self.random.choice(list(SAMPLES))) for name in NAMES[:4]]
        self.columns = [Column("id", "INT"), Column("code", "INT"), *others]
        definitions = ", ".join(map(self.definition, self.columns))
        self.setup = [f"CREATE TABLE t ({definitions}, PRIMARY KEY (id))", self.insert()]

    def transaction(self) -> str:
        weights = {self.insert: 8, self.update: 8, self.update_key: 3, self.delete: 2, self.truncate: 0.5,
                   self.alter: 10, self.migrate_online: 2}
        [action] = self.random.choices(list(weights), list(weights.values()))
        return action()

    def last_writes(self) -> str:
        """A migration reaches the copy with the next row."""
        return self.insert()

    def new_number(self) -> int:
        self.last_number += 1
        return self.last_number

    def definition(self, column: Column) -> str:
        return f"`{column.name}` {column.kind} {'NOT NULL' if column in self.columns[:2] else 'NULL'}"

    def value(self, column: Column) -> str:
        return "NULL" if self.random.random() < 0.15 else self.random.choice(SAMPLES[column.kind])

    def some_rows(self) -> str:
        return f"`{self.columns[1].name}` % 3 = {self.random.randrange(3)}"

    def unused_names(self) -> list[str]:
        return [name for name in NAMES if all(column.name != name for column in self.columns)]

    def placement(self, column: Column) -> str:
        other = self.random.choice([other for other in self.columns if other is not column])
        return self.random.choice(["", " FIRST", f" AFTER `{other.name}`"])

    def insert(self) -> str:
        numbers = [self.new_number(), self.new_number()]
        rows = [f"({number}, {number}, {', '.join(map(self.value, self.columns[2:]))})" for number in numbers]
        return f"INSERT INTO t ({listed(self.columns)}) VALUES {', '.join(rows)}"

    def update(self) -> str:
        column = self.random.choice(self.columns[2:])
        return f"UPDATE t SET `{column.name}` = {self.value(column)} WHERE {self.some_rows()}"

    def update_key(self) -> str:
        name = self.random.choice(self.columns[:2]).name
        return f"UPDATE t SET `{name}` = {self.new_number()} ORDER BY `{name}` LIMIT 1"

    def delete(self) -> str:
        return f"DELETE FROM t WHERE {self.some_rows()}"

    def truncate(self) -> str:
        return "TRUNCATE t"

    def alter(self, table: str = "t") -> str:
        clauses = [self.add_column, self.drop_column, self.rename_column, self.swap_names, self.widen, self.change_key]
        return f"ALTER TABLE {table} {self.random.choice(clauses)() or 'FORCE'}"

    def migrate_online(self) -> str:
        """As gh-ost and pt-online-schema-change do, it alters and fills a copy, and then swaps the tables."""
        old_names = {id(column): column.name for column in self.columns}
        alteration = self.alter("_t_new")
        kept = [column for column in self.columns if id(column) in old_names]
        selected = ", ".join(f"`{old_names[id(column)]}`" for column in kept)
        return (f"CREATE TABLE _t_new LIKE t; {alteration}; "
                f"INSERT INTO _t_new ({listed(kept)}) SELECT {selected} FROM t; "
                "RENAME TABLE t TO _t_old, _t_new TO t; DROP TABLE _t_old")

    def add_column(self) -> str:
        if not self.unused_names():
            return ""
        column = Column(self.unused_names()[0], self.random.choice(list(SAMPLES)))
        self.columns.append(column)
        default = "NULL" if column.kind.startswith(WITHOUT_DEFAULT) else self.value(column)
        return f"ADD {self.definition(column)} DEFAULT {default}{self.placement(column)}"

    def drop_column(self) -> str:
        if len(self.columns) == 3:
            return ""
        return f"DROP `{self.columns.pop(self.random.randrange(2, len(self.columns))).name}`"

    def rename_column(self) -> str:
        names = self.unused_names()
        return self.rename(self.random.choice(self.columns), self.random.choice(names)) if names else ""

    def swap_names(self) -> str:
        first, second = self.random.sample(self.columns, 2)
        return ", ".join(self.rename(column, name) for column, name in [(first, second.name), (second, first.name)])

    def rename(self, column: Column, name: str) -> str:
        clause = f"RENAME COLUMN `{column.name}` TO `{name}`"
        column.name = name
        return clause

    def widen(self) -> str:
        column = self.random.choice(self.columns)
        column.kind = WIDER.get(column.kind, column.kind)
        return f"MODIFY {self.definition(column)}{self.placement(column)}"

    def change_key(self) -> str:
        key = self.random.sample(self.columns[:2], self.random.choice([1, 2]))
        return f"DROP PRIMARY KEY, ADD PRIMARY KEY ({listed(key)})"


def listed(columns: list[Column]) -> str:
    return ", ".join(f"`{column.name}`" for column in columns)
