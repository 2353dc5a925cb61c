"""Upgrades the platform in the manual's order: see `run`."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from connect import Connect
from deployment import Deployment
from servers import Postgres
from sql import Sql

INSERT_INTERVAL_S = 0.05


@contextmanager
def load(database: Postgres) -> Iterator[None]:
    """Inserts rows with consecutive ids meanwhile, and at least one."""
    def insert() -> None:
        database.sql("INSERT INTO items DEFAULT VALUES")

    def keep_inserting() -> None:
        while not is_over.wait(INSERT_INTERVAL_S):
            insert()

    is_over = threading.Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(keep_inserting)
        try:
            yield
        finally:
            is_over.set()
        writer.result()
    insert()


def main() -> None:
    def expect_results(step: str) -> None:
        [(count,)] = database.sql("SELECT count(*) FROM items")
        connect.expect_results(range(1, count + 1))
        sql.expect_results(range(1, count + 1))
        print(f"platform-upgrade: exact results of {count} rows {step}", flush=True)

    with ExitStack() as stack:
        database = stack.enter_context(Postgres())
        database.sql("CREATE TABLE items (id serial PRIMARY KEY)")
        deployment = Deployment(stack)
        with load(database):
            connect = Connect(deployment, database)
            sql = Sql(deployment)
        expect_results("on the old version")

        steps = [("broker", deployment, [1, 2, 3]), ("worker", connect, [0, 1]), ("SQL server", sql, [0, 1])]
        for name, part, members in steps:
            for member in members:
                with load(database):
                    part.upgrade(member)
                expect_results(f"after the upgrade of {name} {member}")


if __name__ == "__main__":
    main()
