"""Topics with the rows of a query of DuckDB."""

import os
import subprocess

from sql_server import declare


def export(judge, query, broker, server, name, partitions=4):
    """Declares a stream, and writes the rows to it as JSON. Returns the file that has the same lines."""
    columns = ", ".join(f"{column} {kind}" for column, kind, *_ in judge.execute(f"DESCRIBE {query}").fetchall())
    server.run(declare(name, columns, partitions))

    path = broker.dir / f"{name}.json"
    judge.execute(f"COPY ({query}) TO '{path}'")
    with path.open("rb") as lines:
        subprocess.run([os.environ["HIGHWATER"], "produce", "-b", broker.bootstrap, name], stdin=lines, check=True)
    return path
