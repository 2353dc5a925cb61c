"""What administrators do to the tables of a busy application. It depends on nothing but the seed.

These tables have the columns `id`, `n` and `note`.
"""

from collections.abc import Callable
from random import Random

TABLES = ["accounts", "entries", "children", "logs", "outbox"]
COLUMNS = "id int PRIMARY KEY, n int, note text"
# Transactions are numbered above this, so their rows are in the newer partition.
FIRST_NUMBER = 100
# The value of the excluded column `accounts.secret`.
SECRET = "not-for-topics"
CHECKSUMS = ("CREATE TABLE percona.checksums (db char(64), tbl char(64), chunk int, this_cnt int, this_crc char(40), "
             "master_cnt int, PRIMARY KEY (db, tbl, chunk))")


class Maintenance:
    """A subclass has a server's own statements and operations."""

    def __init__(self, seed: int) -> None:
        self.random = Random(f"maintenance {seed}")
        self.writes_nul = False
        self.has_cascade = self.random.random() < 0.4
        self.last_number = FIRST_NUMBER
        self.copies = ["accounts", "entries", "children"]

    def create_entries(self) -> str:
        raise NotImplementedError

    def own_operations(self) -> list[Callable[[], str]]:
        raise NotImplementedError

    def setup(self) -> str:
        action = self.random.choice(["CASCADE", "SET NULL"])
        reference = f", FOREIGN KEY (n) REFERENCES parents (id) ON DELETE {action}" if self.has_cascade else ""
        return "; ".join([
            f"CREATE TABLE accounts ({COLUMNS}, secret varchar(20))", f"CREATE TABLE outbox ({COLUMNS})",
            f"CREATE TABLE parents ({COLUMNS})", f"CREATE TABLE children ({COLUMNS}{reference})", self.create_entries(),
            *(fill(table, range(6)) for table in ("accounts", "parents", "children", "entries")),
            f"UPDATE accounts SET secret = '{SECRET}'"])

    def step(self) -> str:
        if self.random.random() < 0.5:
            return self.transfer()
        return self.random.choice([self.truncate, self.restore, self.delete_parent, *self.own_operations()])()

    def transfer(self) -> str:
        self.last_number += 1
        return f"BEGIN; {'; '.join(transfer(self.last_number))}; COMMIT"

    def truncate(self) -> str:
        return "TRUNCATE entries"

    def restore(self) -> str:
        return f"DROP TABLE IF EXISTS entries; {self.create_entries()}; {self.load(fill('entries', range(3, 9)))}"

    def load(self, insert: str) -> str:
        return insert

    def delete_parent(self) -> str:
        return f"DELETE FROM parents WHERE id = {self.random.randrange(6)}"


class PostgresMaintenance(Maintenance):
    OLD_PARTITION = "CREATE TABLE entries_old PARTITION OF entries FOR VALUES FROM (0) TO (100)"

    def __init__(self, seed: int, is_via_root: bool) -> None:
        super().__init__(seed)
        self.is_via_root = is_via_root

    def create_entries(self) -> str:
        if not self.is_via_root:
            return f"CREATE TABLE entries ({COLUMNS})"
        return (f"CREATE TABLE entries ({COLUMNS}) PARTITION BY RANGE (id); {self.OLD_PARTITION}; "
                "CREATE TABLE entries_new PARTITION OF entries DEFAULT")

    def own_operations(self) -> list[Callable[[], str]]:
        return [self.remove_partition] if self.is_via_root else []

    def remove_partition(self) -> str:
        return self.random.choice(["TRUNCATE entries_old", f"DROP TABLE entries_old; {self.OLD_PARTITION}"])


class BinlogMaintenance(Maintenance):
    OLD_PARTITION = "PARTITION old VALUES LESS THAN (100)"
    NEW_PARTITION = "PARTITION recent VALUES LESS THAN MAXVALUE"

    def __init__(self, seed: int, is_mariadb: bool) -> None:
        super().__init__(seed)
        self.is_mariadb = is_mariadb
        self.writes_nul = seed % 10 == 0

    def create_entries(self) -> str:
        return f"CREATE TABLE entries ({COLUMNS}) PARTITION BY RANGE (id) ({self.OLD_PARTITION}, {self.NEW_PARTITION})"

    def own_operations(self) -> list[Callable[[], str]]:
        usual = [self.remove_partition, self.checksum, self.migrate_online, self.use_invisible_key]
        return [*usual, self.write_nul] if self.writes_nul else usual

    def load(self, insert: str) -> str:
        """As in the output of mysqldump."""
        return (f"LOCK TABLES entries WRITE; /*!40000 ALTER TABLE entries DISABLE KEYS */; {insert}; "
                "/*!40000 ALTER TABLE entries ENABLE KEYS */; UNLOCK TABLES")

    def remove_partition(self) -> str:
        drop = ("DROP PARTITION old; ALTER TABLE entries REORGANIZE PARTITION recent "
                f"INTO ({self.OLD_PARTITION}, {self.NEW_PARTITION})")
        return f"ALTER TABLE entries {self.random.choice(['TRUNCATE PARTITION old', drop])}"

    def checksum(self) -> str:
        """As pt-table-checksum does, it logs its reads as statements."""
        return ("SET binlog_format = STATEMENT; "
                "REPLACE INTO `percona`.`checksums` (db, tbl, chunk, this_cnt, this_crc) SELECT DATABASE(), "
                "'accounts', 1, COUNT(*), BIT_XOR(CRC32(CONCAT_WS('#', id, n, secret))) FROM `accounts`; "
                "UPDATE `percona`.`checksums` SET master_cnt = 6 "
                "WHERE db = DATABASE() AND tbl = 'accounts' AND chunk = 1; SET binlog_format = ROW")

    def migrate_online(self) -> str:
        """The copy is captured, and a trigger keeps it current while the application writes."""
        new, old = self.random.choice([("_accounts_new", "_accounts_old"), ("_accounts_gho", "_accounts_del")])
        into = f"INTO {new} (id, n, note, secret)"
        writes = self.transfer()
        return "; ".join([
            f"CREATE TABLE {new} LIKE accounts", f"ALTER TABLE {new} ADD added{self.last_number} int FIRST",
            f"CREATE TRIGGER follow AFTER UPDATE ON accounts FOR EACH ROW REPLACE {into} "
            "VALUES (NEW.id, NEW.n, NEW.note, NEW.secret)", writes,
            f"INSERT LOW_PRIORITY IGNORE {into} SELECT id, n, note, secret FROM accounts LOCK IN SHARE MODE",
            f"RENAME TABLE accounts TO {old}, {new} TO accounts", f"DROP TABLE IF EXISTS {old}"])

    def use_invisible_key(self) -> str:
        writes = f"{fill('logs', range(2))}; UPDATE logs SET n = n + 7; DELETE FROM logs ORDER BY my_row_id LIMIT 1"
        if "logs" in self.copies:
            return writes
        self.copies.append("logs")
        columns = "id int, n int, note text"
        if self.is_mariadb:
            return f"CREATE TABLE logs (my_row_id bigint AUTO_INCREMENT INVISIBLE PRIMARY KEY, {columns}); {writes}"
        return f"SET sql_generate_invisible_primary_key = ON; CREATE TABLE logs ({columns}); " \
               f"SET sql_generate_invisible_primary_key = OFF; {writes}"

    def write_nul(self) -> str:
        return rf"UPDATE accounts SET note = 'a\0b' WHERE id = {self.random.randrange(6)}"


def transfer(number: int) -> list[str]:
    """The writes of one transaction. Successive ones lock their tables in opposite orders."""
    writes = [f"UPDATE accounts SET n = {number} WHERE id = {number % 6}", fill("entries", [number]),
              f"{fill('outbox', [number])}; DELETE FROM outbox WHERE id = {number}"]
    return writes if number % 2 else writes[::-1]


def fill(table: str, ids: range | list[int]) -> str:
    return f"INSERT INTO {table} (id, n) VALUES {', '.join(f'({number}, {number})' for number in ids)}"
