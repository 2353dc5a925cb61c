"""Three servers, of which one is killed while records arrive."""

import collections
import contextlib
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Broker, wait_for
from servers import consume, produce
from sql_server import SqlServer, declare

KEYS, BATCHES, BATCH = 30, 60, 500
SCRIPT = declare("events", "id STRING KEY, n INT", 6) + """
CREATE STREAM copies AS SELECT * FROM events;
CREATE TABLE totals AS SELECT id, COUNT(*) AS n FROM copies GROUP BY id;
"""


def load(broker):
    for batch in range(BATCHES):
        produce(broker.bootstrap, "events", [(f"k{n % KEYS}", json.dumps({"n": n}))
                                             for n in range(batch * BATCH, (batch + 1) * BATCH)])
        time.sleep(0.2)


def tasks(server):
    return sum(map(int, re.findall(r"highwater_sql_query_tasks\S+ (\d+)", server.get("/metrics").text)))


def counts(server):
    """By a lookup of each key, or None while one fails."""
    found = [server.try_rows(f"SELECT n FROM totals WHERE id = 'k{key}';") for key in range(KEYS)]
    return [rows[0][0] for rows in found] if all(rows and isinstance(rows, list) for rows in found) else None


def check(mode):
    with Broker() as broker, contextlib.ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        script = SCRIPT if mode == "headless" else None
        servers = [stack.enter_context(SqlServer(broker, script=script)) for _ in range(3)]
        if script:
            assert "headless" in servers[0].post("/ksql", "DROP TABLE totals;").json()["message"]
        else:
            servers[0].run(SCRIPT)
        wait_for("even share of the tasks", lambda: [tasks(server) for server in servers] == [4, 4, 4])
        loading = pool.submit(load, broker)
        before = wait_for("counts", lambda: counts(servers[1]))
        servers[0].kill()
        killed = time.monotonic()
        assert not loading.done()
        wait_for("counts that grow again", lambda: (now := counts(servers[1])) and min(now) > max(before) + 100, 15)
        seconds = time.monotonic() - killed
        if not script:
            servers[2].run("CREATE TABLE later AS SELECT id, COUNT(*) AS n FROM events GROUP BY id;")
        servers[0].start()
        loading.result()
        for server in servers:
            wait_for("exact counts", lambda server=server: counts(server) == [BATCHES * BATCH // KEYS] * KEYS)
        if not script:
            servers[0].wait_for_rows("SELECT SUM(n) FROM later;", [[BATCHES * BATCH]])
        copies = collections.Counter(json.loads(it.value())["N"] for it in consume(broker.bootstrap, "COPIES"))
        assert copies == collections.Counter(range(BATCHES * BATCH))
        print(f"{mode}: {len(copies):,} records once; all keys had new counts {seconds:.1f} s after the kill")


if __name__ == "__main__":
    check("interactive")
    check("headless")
