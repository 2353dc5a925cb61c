"""A PostgreSQL server that stored offsets fit, although a fixture is too small for its data directory.

Offsets have OIDs, transaction ids and LSNs. Tables and publications therefore get the same OIDs at every run. The
recording skips ahead once in transaction ids and LSNs. A test first repeats the recorded changes and then skips ahead
twice, so those changes precede every stored offset, and new ones follow it.
"""

import subprocess

from servers import Postgres

FIRST_TABLE_OID = 17_000
OIDS_PER_TABLE = 100
# The other objects of a dump are restored below it.
FIRST_PUBLICATION_OID = 19_000
# More than a recording uses.
SKIPPED_TRANSACTIONS = 1000
# Each large object takes one OID.
SKIP_TO_OID = """
CREATE PROCEDURE shop.skip_to_oid(next int8) LANGUAGE plpgsql AS $$
DECLARE taken oid := 0;
BEGIN
  WHILE taken::int8 + 1 < next LOOP taken := lo_create(0); PERFORM lo_unlink(taken); END LOOP;
END $$"""
PUBLICATIONS = """
SELECT CASE WHEN oid - 1 = lag(oid) OVER (ORDER BY oid) THEN '' ELSE format('CALL shop.skip_to_oid(%s); ', oid) END
  || statement
FROM (SELECT oid::int8, format('CREATE PUBLICATION %I %s WITH (publish = %L, publish_via_partition_root = %L);',
        pubname, CASE WHEN puballtables THEN 'FOR ALL TABLES' END,
        CASE WHEN pubupdate THEN 'insert, update, delete, truncate' ELSE 'insert, truncate' END, pubviaroot::text)
      FROM pg_publication
      UNION ALL
      SELECT r.oid::int8, format('ALTER PUBLICATION %I ADD TABLE %s;', pubname, prrelid::regclass)
      FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid) AS objects (oid, statement)
ORDER BY oid"""


class RebuiltPostgres(Postgres):
    """The scenario creates its tables in the schema `shop`. A dump has what the connectors have created."""

    def __init__(self) -> None:
        super().__init__("fsync=off")
        self._next_table_oid = FIRST_TABLE_OID

    def start(self) -> None:
        super().start()
        self.sql(f"CREATE SCHEMA shop; CREATE DOMAIN shop.code AS int; {SKIP_TO_OID}")

    def create_table(self, name: str, columns: str) -> None:
        self.sql(f"CALL shop.skip_to_oid({self._next_table_oid}); CREATE TABLE shop.{name} ({columns})")
        self._next_table_oid += OIDS_PER_TABLE

    def skip_ahead(self) -> None:
        """Goes to the OIDs of publications, to the next round transaction id, and to the next segment of the WAL."""
        self.sql(f"CALL shop.skip_to_oid({FIRST_PUBLICATION_OID})")
        self.sql(f"DO $$ BEGIN WHILE txid_current() % {SKIPPED_TRANSACTIONS} > 0 LOOP COMMIT; END LOOP; END $$")
        self.sql("SELECT pg_switch_wal()")

    def dump(self) -> str:
        command = [self.bin / "pg_dump", "--inserts", "--no-publications", "--exclude-schema=shop", self.uri]
        # A backslash starts a command of psql.
        lines = [line for line in subprocess.check_output(command, text=True).splitlines() if line[:1] != "\\"]
        lines.append("RESET search_path;")
        lines += [statement for (statement,) in self.sql(PUBLICATIONS)]
        return "\n".join(lines) + "\n"

    def restore(self, dump: str) -> None:
        self.sql(dump)
