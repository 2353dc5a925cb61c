"""Large statements in PostgreSQL's dialect: they spill, or fail alone. The spill folder is a small file system, which
also has the state of a persistent query."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import psycopg
from harness import Broker, wait_for
from sql_server import SqlServer, declare

MEMORY_BYTES = 32 << 20
DISK_BYTES = 128 << 20
# It sorts a kilobyte for each row.
SORT = "SELECT n, n || repeat('x', 1000) AS text FROM generate_series(1, {}) s(n) ORDER BY 2"


def spill_files(server, folder):
    found = []
    for link in Path(f"/proc/{server.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found.append(str(link.readlink()))
    return [path for path in found if path.startswith(f"{folder}/") and path.endswith("(deleted)")]


def check(server, folder):
    server.run(declare("clicks", "page STRING KEY, n INT"))
    server.run("CREATE TABLE totals AS SELECT page, SUM(n) AS n FROM clicks GROUP BY page;")
    connection = server.connect(dbname="highwater_pg", autocommit=True)
    numbers = [number for number, _ in connection.execute(SORT.format(40_000))]
    assert numbers == sorted(range(1, 40_001), key=lambda number: f"{number}x")

    with contextlib.suppress(psycopg.errors.DiskFull):
        connection.execute(SORT.format(1_000_000))
        raise AssertionError("a gigabyte was sorted on a small disk")
    assert not spill_files(server, folder)

    leaving = server.connect(dbname="highwater_pg")
    leaving.execute(f"DECLARE sorted CURSOR FOR {SORT.format(40_000)}")
    leaving.execute("FETCH 1 FROM sorted")
    assert spill_files(server, folder)
    leaving.close()
    wait_for("removal of the spill files", lambda: not spill_files(server, folder))

    server.run("INSERT INTO clicks VALUES ('a', 2), ('b', 1), ('a', 3);")
    lookup = "SELECT page, n FROM totals WHERE page IN ('a', 'c')"
    wait_for("total", lambda: connection.execute(lookup).fetchall() == [("a", 5)])
    plan = str(connection.execute(f"EXPLAIN {lookup}").fetchall())
    assert "DataSourceExec" in plan and "topic=" not in plan, f"the keys are not looked up: {plan}"


def main():
    # The mount ends with its namespace.
    if sys.argv[-1] != "--unshared":
        os.execvp("unshare", ["unshare", "--map-root-user", "--mount", sys.executable, *sys.argv, "--unshared"])
    folder = Path(sys.argv[2]) / "small"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", folder], check=True)

    settings = {"highwater.query.memory.bytes": MEMORY_BYTES, "ksql.streams.state.dir": folder}
    with Broker() as broker, SqlServer(broker, settings) as server:
        check(server, folder)
    print("spills: a full disk and a client that leaves end only their statements")


if __name__ == "__main__":
    main()
