#!/usr/bin/env python3
"""A sink that appends records to a SQLite database, exactly once. docs/connect/programs.md has the protocol.

Rows, offsets and topic ids are written in one transaction, and only by the process that has opened their partition
last.
"""

import json
import sqlite3
import sys
import uuid
from typing import Any

Json = dict[str, Any]

DESCRIPTION: Json = {
    "protocol": 1,
    "class": "example.SqliteSink",
    "summary": "Appends records to the table `records` of a SQLite database, and rejects tombstones.",
    "direction": "sink",
    "exactly_once": True,
    "keys": [{"name": "database", "type": "path", "required": True, "doc": "The database's file."}],
}
TABLES = """
    CREATE TABLE IF NOT EXISTS records (topic TEXT, key TEXT, value TEXT);
    CREATE TABLE IF NOT EXISTS offsets (sink TEXT, topic TEXT, partition INTEGER, next INTEGER, owner TEXT,
                                        PRIMARY KEY (sink, topic, partition));
    CREATE TABLE IF NOT EXISTS topic_ids (sink TEXT, topic TEXT, partition INTEGER, topic_id TEXT,
                                          PRIMARY KEY (sink, topic, partition));
"""


class Fenced(Exception):
    pass


class Task:
    def __init__(self, start: Json) -> None:
        self.database = sqlite3.connect(start["config"]["database"], timeout=20)
        self.database.executescript(TABLES)
        self.identity = {"sink": json.dumps([start["group"], start["connector"]]), "owner": str(uuid.uuid4())}
        self.rows: list[tuple[str, str, str]] = []
        self.topic_ids: dict[str, str] = {}

    def open(self, params: Json) -> Json:
        claim = """INSERT INTO offsets VALUES (:sink, :topic, :partition, :offset, :owner)
                   ON CONFLICT DO UPDATE SET owner = :owner RETURNING next"""
        find_id = "SELECT topic_id FROM topic_ids WHERE (sink, topic, partition) = (:sink, :topic, :partition)"
        self.topic_ids |= params.get("topic_ids", {})

        offsets = []
        with self.database:
            for position in params["partitions"]:
                [(stored,)] = self.database.execute(claim, position | self.identity).fetchall()
                # The worker compares the ids, and starts over in a topic that was created again.
                for (topic_id,) in self.database.execute(find_id, position | self.identity):
                    position["topic_id"] = topic_id
                if stored is not None:
                    offsets.append(position | {"offset": stored})
        return {"offsets": offsets}

    def put(self, params: Json) -> Json:
        # The rows wait for the next flush, which comes about once a second and has their offsets.
        rejected = []
        for index, record in enumerate(params["records"]):
            if record["value"] is None:
                rejected.append({"index": index, "message": "a tombstone cannot be appended"})
            else:
                self.rows.append((record["topic"], json.dumps(record["key"]), json.dumps(record["value"])))
        return {"rejected": rejected}

    def flush(self, params: Json) -> Json:
        advance = """UPDATE offsets SET next = :offset
                     WHERE (sink, topic, partition, owner) = (:sink, :topic, :partition, :owner)"""
        store_id = "REPLACE INTO topic_ids VALUES (:sink, :topic, :partition, :topic_id)"
        with self.database:
            for position in params["offsets"]:
                if self.database.execute(advance, position | self.identity).rowcount != 1:
                    raise Fenced(f"another task has taken over {position['topic']}-{position['partition']}")
                if topic_id := self.topic_ids.get(position["topic"]):
                    self.database.execute(store_id, position | self.identity | {"topic_id": topic_id})
            self.database.executemany("INSERT INTO records VALUES (?, ?, ?)", self.rows)
        self.rows.clear()
        return {"offsets": params["offsets"]}


def main() -> None:
    task: Task
    for line in sys.stdin:
        request = json.loads(line)
        method, params = request["method"], request["params"]
        response: Json = {"result": {}}
        try:
            match method:
                case "describe":
                    response = {"result": DESCRIPTION}
                case "start":
                    task = Task(params)
                case "open":
                    response = {"result": task.open(params)}
                case "put":
                    response = {"result": task.put(params)}
                case "flush":
                    response = {"result": task.flush(params)}
                case "close":
                    pass  # The flush before it has left no rows.
                case _:
                    response = {"error": {"message": f"unknown method {method}"}}
        except (sqlite3.Error, Fenced) as error:
            response = {"error": {"message": str(error)}}
        print(json.dumps({"id": request["id"]} | response), flush=True)


if __name__ == "__main__":
    main()
