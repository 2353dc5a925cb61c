"""What an application does in one run. It depends on nothing but the seed."""

from dataclasses import dataclass, field
from random import Random

from values import WIDER, can_be_large, constant, random_type, random_value

STEPS = 40
PARTITIONS_MAX = 3
# Few names, so that a column often gets the name that another has had.
NAMES = ["a", "b", "c", "d", "e", "f", "g", '"order"', '"größe"', '"x y"']


@dataclass
class Column:
    name: str
    kind: str
    was_padded: bool = False
    """Whether a larger scale has appended zeros to its numbers, which PostgreSQL does not log."""


@dataclass
class Table:
    """Its first two columns are unique and not null. If it has partitions, the first selects them by its thousands."""

    name: str
    columns: list[Column]
    partitions: list[str] = field(default_factory=list)

    def definition(self, name: str) -> str:
        first, second, *others = (f"{column.name} {column.kind}" for column in self.columns)
        return f"CREATE TABLE {name} ({first} PRIMARY KEY, {second} NOT NULL, {', '.join(others)})"

    def unused_names(self) -> list[str]:
        return [name for name in NAMES if all(column.name != name for column in self.columns)]


class Scenario:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.is_via_root = self.random.random() < 0.5
        self.has_unlogged_changes = self.random.random() < 0.3
        self.last_number = 0

        self.plain, self.parted = self.new_table("t"), self.new_table("p")
        self.tables = [self.plain, self.parted]
        # Otherwise the sink creates this copy too.
        self.replica_setup = self.plain.definition("t") if self.random.random() < 0.5 else ""
        self.setup = [self.plain.definition("t"), self.parted.definition("p") + " PARTITION BY RANGE (id)",
                      self.create_partition(self.parted)]
        for table in self.tables:
            self.setup += [*(self.store_out_of_line(table, column) for column in table.columns), self.insert(table)]

    def new_table(self, name: str) -> Table:
        others = [Column(column, random_type(self.random)) for column in NAMES[:4]]
        return Table(name, [Column("id", "integer"), Column("code", "integer"), *others])

    def copies(self) -> dict[str, Table]:
        """The relations that have a topic and a copy."""
        return {"t": self.plain} | dict.fromkeys(["p"] if self.is_via_root else self.parted.partitions, self.parted)

    def transaction(self) -> str:
        weights = {
            self.insert: 8, self.update: 10, self.update_key: 4, self.delete: 2, self.truncate: 0.5,
            self.add_column: 2, self.drop_column: 2, self.rename_column: 2, self.swap_names: 1, self.widen: 3,
            self.set_default: 1, self.change_key: 1, self.change_identity: 1, self.create_partition: 0.5,
            self.attach_partition: 1, self.use_other_tables: 0.5, self.rewrite_rows: 2 * self.has_unlogged_changes,
        }
        actions = self.random.choices(list(weights), list(weights.values()), k=self.random.choice([1, 1, 3]))
        table = self.random.choice(self.tables)
        return "; ".join(filter(None, [action(table) for action in actions]))

    def last_writes(self) -> str:
        """A migration reaches a copy with the next row."""
        partitions = [self.insert_into(self.parted, "p", index) for index in range(len(self.parted.partitions))]
        return "; ".join([self.insert(self.plain), *partitions])

    def new_number(self) -> int:
        self.last_number += 1
        return self.last_number

    def some_partition(self, table: Table) -> int:
        return self.random.randrange(max(1, len(table.partitions)))

    def some_rows(self, table: Table) -> str:
        return f"{table.columns[1].name} % 3 = {self.random.randrange(3)}"

    def some_column(self, table: Table) -> Column:
        return self.random.choice(table.columns[2:])

    def insert(self, table: Table) -> str:
        return self.insert_into(table, table.name, self.some_partition(table))

    def insert_into(self, table: Table, relation: str, partition: int) -> str:
        rows = []
        for number in (self.new_number(), self.new_number()):
            values = [random_value(self.random, column.kind) for column in table.columns[2:]]
            rows.append(f"({1000 * partition + number}, {number}, {', '.join(values)})")
        return f"INSERT INTO {relation} VALUES {', '.join(rows)}"

    def update(self, table: Table) -> str:
        column = self.some_column(table)
        value = random_value(self.random, column.kind)
        return f"UPDATE {table.name} SET {column.name} = {value} WHERE {self.some_rows(table)}"

    def update_key(self, table: Table) -> str:
        name = self.random.choice(table.columns[:2]).name
        value = 1000 * self.some_partition(table) + self.new_number()
        return f"UPDATE {table.name} SET {name} = {value} WHERE {name} = (SELECT min({name}) FROM {table.name})"

    def delete(self, table: Table) -> str:
        return f"DELETE FROM {table.name} WHERE {self.some_rows(table)}"

    def truncate(self, table: Table) -> str:
        return f"TRUNCATE {table.name}"

    def store_out_of_line(self, table: Table, column: Column) -> str:
        return f"ALTER TABLE {table.name} ALTER {column.name} SET STORAGE EXTERNAL" if can_be_large(column.kind) else ""

    def add_column(self, table: Table, has_default: bool = False) -> str:
        if not table.unused_names():
            return ""
        column = Column(table.unused_names()[0], random_type(self.random))
        table.columns.append(column)
        default = f" DEFAULT {constant(self.random, column.kind)}" if has_default else ""
        storage = self.store_out_of_line(table, column)
        return f"ALTER TABLE {table.name} ADD {column.name} {column.kind}{default}; {storage}"

    def drop_column(self, table: Table) -> str:
        if len(table.columns) == 3:
            return ""
        column = self.some_column(table)
        table.columns.remove(column)
        return f"ALTER TABLE {table.name} DROP {column.name}"

    def rename_column(self, table: Table) -> str:
        names = table.unused_names()
        return rename(table, self.random.choice(table.columns), self.random.choice(names)) if names else ""

    def swap_names(self, table: Table) -> str:
        first, second = self.random.sample(table.columns, 2)
        renames = [(first, "swapped"), (second, first.name), (first, second.name)]
        return "; ".join(rename(table, column, name) for column, name in renames)

    def widen(self, table: Table) -> str:
        # The column that selects a partition cannot be altered.
        candidates = [column for column in table.columns[bool(table.partitions):] if column.kind in WIDER]
        if not candidates:
            return ""
        column = self.random.choice(candidates)
        column.was_padded |= column.kind == "numeric(6,2)"
        column.kind = WIDER[column.kind]
        return f"ALTER TABLE {table.name} ALTER {column.name} TYPE {column.kind}"

    def set_default(self, table: Table) -> str:
        column = self.some_column(table)
        return f"ALTER TABLE {table.name} ALTER {column.name} SET DEFAULT {constant(self.random, column.kind)}"

    def change_key(self, table: Table) -> str:
        first, second = (column.name for column in table.columns[:2])
        key = self.random.choice([first, f"{second}, {first}", *([] if table.partitions else [second])])
        return f"ALTER TABLE {table.name} DROP CONSTRAINT {table.name}_pkey, ADD PRIMARY KEY ({key})"

    def change_identity(self, table: Table) -> str:
        identity = self.random.choice(["DEFAULT", "FULL", *([] if table.partitions else ["USING INDEX by_code"])])
        statements = [f"ALTER TABLE {name} REPLICA IDENTITY {identity}" for name in [table.name, *table.partitions]]
        if "INDEX" in identity:
            statements.insert(0, f"CREATE UNIQUE INDEX IF NOT EXISTS by_code ON t ({table.columns[1].name})")
        return "; ".join(statements)

    def create_partition(self, _: Table) -> str:
        index = len(self.parted.partitions)
        if index == PARTITIONS_MAX:
            return ""
        self.parted.partitions.append(f"p{index}")
        return f"CREATE TABLE p{index} PARTITION OF p {bounds(index)}"

    def attach_partition(self, _: Table) -> str:
        index = len(self.parted.partitions)
        if index == PARTITIONS_MAX:
            return ""
        name = f"p{index}"
        self.parted.partitions.append(name)
        has_rows = self.has_unlogged_changes or not self.is_via_root
        rows = self.insert_into(self.parted, name, index) if has_rows else ""
        attach = f"ALTER TABLE p ATTACH PARTITION {name} {bounds(index)}"
        return f"CREATE TABLE {name} (LIKE p INCLUDING ALL); {rows}; {attach}"

    def use_other_tables(self, _: Table) -> str:
        """A publication of these tables would make PostgreSQL reject some of the statements."""
        return ("CREATE TABLE other (n int PRIMARY KEY); INSERT INTO other VALUES (1); ALTER TABLE other SET UNLOGGED;"
                "CREATE TABLE keyless AS TABLE other; UPDATE keyless SET n = 2; DELETE FROM keyless;"
                "CREATE TEMPORARY TABLE scratch (n int) ON COMMIT DROP; DROP TABLE other, keyless, scratch")

    def rewrite_rows(self, table: Table) -> str:
        """A migration that changes rows without logging them."""
        if self.random.random() < 0.5:
            return self.add_column(table, has_default=True)
        column = self.some_column(table)
        column.kind = self.random.choice([column.kind, "text", random_type(self.random)])
        value = constant(self.random, column.kind)
        alter = f"ALTER {column.name}"
        return f"ALTER TABLE {table.name} {alter} DROP DEFAULT, {alter} TYPE {column.kind} USING {value}"


def rename(table: Table, column: Column, name: str) -> str:
    statement = f"ALTER TABLE {table.name} RENAME {column.name} TO {name}"
    column.name = name
    return statement


def bounds(partition: int) -> str:
    return f"FOR VALUES FROM ({1000 * partition}) TO ({1000 * partition + 1000})"
