"""Migrations of the captured table. The columns that the queries read keep their names."""

import itertools
import logging
from random import Random

from harness import wait_for
from orders import CAPTURE, Orders

ADDED_COLUMNS_MAX = 3


class Migrations:
    def __init__(self, orders: Orders, random: Random) -> None:
        self.orders = orders
        self.random = random
        self.columns = orders.added_columns
        self.names = (f"extra_{number}" for number in itertools.count())

    def migrate(self) -> None:
        """Runs one migration that needs no snapshot."""
        choices = [self._widen, self._rewrite]
        if self.columns:
            choices += [self._rename, self._drop]
        if len(self.columns) < ADDED_COLUMNS_MAX:
            choices.append(self._add)

        with self.orders.schema_lock:
            self.random.choice(choices)()

    def backfill(self) -> None:
        """Adds a column with a default, which PostgreSQL does not log, so that the connector repairs the table."""
        earlier = self._offset("repair_of")
        with self.orders.schema_lock:
            if len(self.columns) == ADDED_COLUMNS_MAX:
                self._drop()
            self._add("int DEFAULT 7")

        wait_for("the repair", lambda: self._offset("repair_of") != earlier, 120, interval=2)
        wait_for("the end of the repair", lambda: not self._offset("snapshots_of")["remaining_tables"], 120, interval=2)

    def _offset(self, field: str) -> dict | None:
        """The offset of the source partition that has this field."""
        offsets = self.orders.deployment.workers[0].call("shop", "GET", f"/connectors/{CAPTURE}/offsets")["offsets"]
        return next((entry["offset"] for entry in offsets if field in entry["partition"]), None)

    def _add(self, definition: str = "int") -> None:
        self.columns.append(next(self.names))
        self._execute(f"ALTER TABLE orders ADD {self.columns[-1]} {definition}")

    def _rename(self) -> None:
        self.columns.append(next(self.names))
        self._execute(f"ALTER TABLE orders RENAME {self.columns.pop(0)} TO {self.columns[-1]}")

    def _drop(self) -> None:
        self._execute(f"ALTER TABLE orders DROP {self.columns.pop(0)}")

    def _widen(self) -> None:
        self._execute(f"ALTER TABLE orders ALTER {self.random.choice(['cents', *self.columns])} TYPE bigint")

    def _rewrite(self) -> None:
        self._execute("VACUUM FULL orders")

    def _execute(self, statement: str) -> None:
        logging.info("  %s", statement)
        self.orders.source.execute(statement)
