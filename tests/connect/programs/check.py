"""check.py EXAMPLES PLUGINS, which are the folders of plugin.path."""

import json
import os
import signal
import sqlite3
import sys
import threading
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from harness import Broker, wait_for
from servers import Worker, consume, produce, wait_for_messages

TABLES = ["orders", "refunds"]
TOKEN = "s3cret-token"
CAUSES = {
    "hang": "has not responded to poll within 3s",
    "noise": "has not responded to poll within 3s",
    "garbage": "invalid response to poll (expected value at line 1 column 1): Welcome to version 2!",
    "flood": "the line is longer than",
    "exit": "RuntimeError: the disk is on fire",
}


def sql(path, statement, rows=None):
    with closing(sqlite3.connect(path, timeout=30)) as database, database:
        return (database.executemany(statement, rows) if rows else database.execute(statement)).fetchall()


def processes():
    """The id, the parent and the group of each process that has not ended."""
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, parent, group = path.read_text().rpartition(")")[2].split()[:3]
            if state != "Z":
                yield int(path.parent.name), int(parent), int(group)


def groups(worker):
    return {group for _, parent, group in processes() if parent == worker.process.pid}


def members(of):
    return [pid for pid, _, group in processes() if group in of]


def wait_for_end(of):
    wait_for(lambda: f"end of the processes {members(of)}", lambda: not members(of), 10)


def kill_only(worker):
    """SIGKILL for the worker alone. `Worker.kill` would end its children too."""
    started = groups(worker)
    assert started
    worker.process.kill()
    worker.process.wait()
    wait_for_end(started)


class Pipeline:
    """From one database through topics into another, with the examples. The source deletes what is confirmed."""

    def __init__(self, worker):
        self.source, self.target, self.written = worker.dir / "source.db", worker.dir / "target.db", 0
        sql(self.source, "PRAGMA journal_mode=WAL")
        sql(self.target, "PRAGMA journal_mode=WAL")
        for table in TABLES:
            sql(self.source, f"CREATE TABLE {table} (id INTEGER PRIMARY KEY AUTOINCREMENT, note TEXT)")
        self.write()
        worker.put("in", {"connector.class": "example.SqliteSource", "database": "source.db", "tasks.max": 2,
                          "tables": ",".join(TABLES), "topic.prefix": "shop.", "delete.rows": True})
        worker.put("out", {"connector.class": "SqliteSink", "database": "target.db", "tasks.max": 2,
                           "topics": ",".join(f"shop.{table}" for table in TABLES), "errors.tolerance": "all",
                           "errors.deadletterqueue.topic.name": "rejected",
                           "errors.deadletterqueue.topic.replication.factor": 1})
        for name in ("in", "out"):
            worker.wait_for_tasks(name, count=2)

    def write(self):
        for table in TABLES:
            sql(self.source, f"INSERT INTO {table} (note) VALUES (?)", [("größe\n🙂",)] * 20)
        self.written += 20

    @contextmanager
    def load(self):
        def repeat():
            while not done.wait(0.02):
                self.write()
        done, thread = threading.Event(), threading.Thread(target=repeat)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def copied(self):
        return sql(self.target, "SELECT count(*) FROM records")[0][0]

    def wait_for_new_rows(self):
        """Returns once rows that are written from now on have arrived."""
        wanted = len(TABLES) * (self.written + 40)
        wait_for(lambda: f"{wanted} rows, but {self.copied()}", lambda: self.copied() >= wanted)

    def check(self, broker):
        for table in TABLES:
            wait_for(f"empty {table}", lambda table=table: not sql(self.source, f"SELECT 1 FROM {table}"))
        wait_for("last row", lambda: self.copied() >= len(TABLES) * self.written)
        expected = [{"id": number + 1, "note": "größe\n🙂"} for number in range(self.written)]
        for table in TABLES:
            produced = [json.loads(message.value()) for message in consume(broker.bootstrap, f"shop.{table}")]
            stored = sql(self.target, f"SELECT value FROM records WHERE topic = 'shop.{table}'")
            for where, rows in (("topic", produced), ("target", [json.loads(value) for (value,) in stored])):
                assert sorted(rows, key=lambda row: row["id"]) == expected, f"{len(rows)} of {self.written} in {where}"


def faulty(fault, timeout_ms=3000):
    return {"connector.class": "test.Faulty", "fault": fault, "token": TOKEN, "program.timeout.ms": timeout_ms}


def wait_for_cause(worker, name, cause):
    """On a busy machine, an earlier attempt may time out while Python starts."""
    def trace():
        found = worker.wait_for_tasks(name, "FAILED")["tasks"][0]["trace"]
        return cause in found and found
    return wait_for(lambda: f"{cause!r} in {worker.status(name)}", trace)


def only_declared_classes_can_be_selected(worker, plugins):
    classes = {plugin["class"] for plugin in worker.call("GET", "/connector-plugins")}
    assert {"example.SqliteSource", "example.SqliteSink", "test.Faulty"} <= classes, classes
    assert "connector-broken.sh" in worker.log() and "a library is missing" in worker.log(), worker.log()
    for config in ({"connector.class": f"{plugins}/connector-faulty.py", "fault": "hang"},
                   {"connector.class": "example.SqliteSink", "topics": "t", "database": "../elsewhere.db"}):
        assert worker.request("PUT", "/connectors/refused/config", config).status_code == 400, config


def faults_stay_in_their_tasks(worker, pipeline):
    healthy, started = groups(worker), set()
    for fault in CAUSES:
        worker.put(fault, faulty(fault))
    for fault, cause in CAUSES.items():
        trace = wait_for_cause(worker, fault, cause)
        assert fault == "noise" or "connecting with [hidden]" in trace, trace
        started |= groups(worker) - healthy
    pipeline.wait_for_new_rows()
    started |= groups(worker) - healthy
    for fault in CAUSES:
        worker.call("DELETE", f"/connectors/{fault}")
    wait_for_end(started)
    assert started and healthy <= groups(worker), "the examples have not been restarted"
    assert TOKEN not in worker.log()


def kills_lose_and_repeat_nothing(worker, pipeline):
    # This one ignores the end of its input, so only its guard can end it.
    before = groups(worker)
    worker.put("stuck", faulty("hang", 600_000))
    wait_for("guard, program and child", lambda: len(members(groups(worker) - before)) == 3)
    for _ in range(3):
        kill_only(worker)
        worker.start()
        pipeline.wait_for_new_rows()
    for group in groups(worker):
        os.killpg(group, signal.SIGKILL)
    pipeline.wait_for_new_rows()


def main(examples, plugins):
    settings = {f"{side}.converter.schemas.enable": "false" for side in ("key", "value")}
    settings |= {"plugin.path": f"{examples},{plugins}", "session.timeout.ms": 6000}
    with Broker() as broker, Worker(broker.bootstrap, settings) as worker:
        only_declared_classes_can_be_selected(worker, plugins)
        pipeline = Pipeline(worker)
        with pipeline.load():
            pipeline.wait_for_new_rows()
            faults_stay_in_their_tasks(worker, pipeline)
            print(f"{len(CAUSES)} faulty programs failed only their own tasks")
            kills_lose_and_repeat_nothing(worker, pipeline)
        pipeline.check(broker)
        print(f"{pipeline.copied()} rows arrived once, after 3 kills of the worker and 1 of the programs")
        produce(broker.bootstrap, "shop.orders", [(b"0", None)])
        assert [message.key() for message in wait_for_messages(broker.bootstrap, "rejected", 1)] == [b"0"]
        started = groups(worker)
        assert worker.stop() == 0
        wait_for_end(started)


if __name__ == "__main__":
    main(*sys.argv[1:])
