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
        """Adds a column with a default, which PostgreSQL does not log, and follows the advice of the warning."""
        with self.orders.schema_lock:
            if len(self.columns) == ADDED_COLUMNS_MAX:
                self._drop()
            self._add("int DEFAULT 7")

        wait_for("the warning snapshot_needed", self._is_snapshot_needed, 120, interval=2)
        deployment = self.orders.deployment
        deployment.cli_as("shop", f"connect snapshot {CAPTURE} public.orders")
        wait_for("the end of the warning", lambda: not self._is_snapshot_needed(), 120, interval=2)

    def _is_snapshot_needed(self) -> bool:
        status = self.orders.deployment.workers[0].call("shop", "GET", f"/connectors/{CAPTURE}/status")
        return "snapshot_needed" in str(status)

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
