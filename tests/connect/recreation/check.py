"""Connectors whose topics are deleted and created again."""

import json
import sqlite3
import threading
from collections.abc import Callable, Iterable
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker, wait_for
from servers import Worker, consume, produce

EXAMPLES = Path(__file__).resolve().parents[3] / "examples" / "connect"
Json = dict[str, Any]


class Endpoint(HTTPServer):
    """Keeps one number for each idempotency key."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.numbers: dict[str, int] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Endpoint

    def do_POST(self) -> None:
        self.server.numbers[self.headers["Idempotency-Key"]] = int(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(204)
        self.end_headers()


class Scene:
    """A broker that is the mirror's source and target, and a worker."""

    def __init__(self, broker: Broker, worker: Worker) -> None:
        self.bootstrap = broker.bootstrap
        self.worker = worker
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})

    def create(self, topic: str, numbers: Iterable[int]) -> None:
        self.admin.create_topics([NewTopic(topic, 1)])[topic].result(60)
        self.write(topic, numbers)

    def write(self, topic: str, numbers: Iterable[int]) -> None:
        produce(self.bootstrap, topic, [(None, str(number)) for number in numbers])

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result(60)

    def stop(self, name: str) -> None:
        self.worker.call("PUT", f"/connectors/{name}/stop")
        self.worker.wait_for_tasks(name, count=0)

    def resume(self, name: str) -> None:
        self.worker.call("PUT", f"/connectors/{name}/resume")

    def mirror(self, topic: str) -> Json:
        return {"connector.class": "MirrorSourceConnector", "topics": topic, "refresh.topics.interval.seconds": 1,
                "source.cluster.bootstrap.servers": self.bootstrap, "target.cluster.bootstrap.servers": self.bootstrap}

    def copied(self, topic: str) -> list[int]:
        return [int(message.value()) for message in consume(self.bootstrap, f"source.{topic}")]

    def warnings(self, name: str) -> str:
        return json.dumps([task.get("warnings") for task in self.worker.status(name).get("tasks", [])])

    def wait_for_warning(self, name: str, text: str) -> None:
        wait_for(lambda: f"{text!r} in {self.worker.status(name)}", lambda: text in self.warnings(name))

    def wait_for_numbers(self, name: str, read: Callable[[], list[int]], expected: list[int]) -> None:
        wait_for(lambda: f"{expected} but {read()}: {self.worker.status(name)}",
                 lambda: sorted(read()) == sorted(expected))

    def wait_for_position_with_id(self, name: str) -> Json:
        def positions() -> list[Json]:
            stored = self.worker.call("GET", f"/connectors/{name}/offsets")["offsets"]
            return [position for position in stored if "topic_id" in position["offset"]]
        return wait_for("a position with a topic id", positions)[0]


def rows(path: Path) -> list[int]:
    with closing(sqlite3.connect(path)) as database:
        return [int(value) for (value,) in database.execute("SELECT value FROM records")]


def every_record_of_each_incarnation_arrives_once(scene: Scene, endpoint: Endpoint) -> None:
    lake = scene.worker.dir / "lake"
    database = scene.worker.dir / "sink.db"
    sink = {"topics": "orders", "value.converter": "JsonConverter", "value.converter.schemas.enable": False}
    configs = {
        "mirror": scene.mirror("orders"),
        "objects": sink | {"connector.class": "S3SinkConnector", "store.url": f"file://{lake}", "flush.size": 1,
                           "format.class": "JsonFormat"},
        "program": sink | {"connector.class": "example.SqliteSink", "database": str(database)},
        "http": sink | {"connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector",
                        "http.url": f"http://127.0.0.1:{endpoint.server_port}"},
    }
    readers = {
        "mirror": lambda: scene.copied("orders"),
        "objects": lambda: [int(path.read_text()) for path in lake.glob("topics/orders/*/*.json")],
        "program": lambda: rows(database),
        "http": lambda: list(endpoint.numbers.values()),
    }

    expected = list(range(3))
    scene.create("orders", expected)
    for name, config in configs.items():
        scene.worker.put(name, config)
    for name, read in readers.items():
        scene.worker.wait_for_tasks(name)
        scene.wait_for_numbers(name, read, expected)

    # Each new topic has the same values at the same offsets, and ends after or before the stored position.
    for count, stopped in [(5, list(configs)), (8, []), (2, list(configs))]:
        for name in stopped:
            scene.stop(name)
        scene.delete("orders")
        scene.create("orders", range(count))
        for name in stopped:
            scene.resume(name)

        expected += range(count)
        for name, read in readers.items():
            scene.wait_for_numbers(name, read, expected)

    for name in ("mirror", "objects", "program"):
        scene.wait_for_warning(name, "deleted and created again")


def the_mirror_stores_positions_of_idle_topics_and_adopts_those_without_ids(scene: Scene) -> None:
    scene.create("idle", range(3))
    scene.worker.put("idle", scene.mirror("idle") | {"consumer.auto.offset.reset": "latest"})
    position = scene.wait_for_position_with_id("idle")

    scene.stop("idle")
    scene.worker.call("PATCH", "/connectors/idle/offsets", {"offsets": [position | {"offset": {"offset": 2}}]})
    scene.resume("idle")
    assert scene.wait_for_position_with_id("idle") == position

    scene.stop("idle")
    scene.write("idle", [3])
    scene.resume("idle")
    scene.wait_for_numbers("idle", lambda: scene.copied("idle"), [3])


def the_mirror_reports_what_it_cannot_copy(scene: Scene) -> None:
    scene.worker.put("late", scene.mirror("late"))
    scene.wait_for_warning("late", "no topic of the source is selected")
    scene.create("late", [0])
    scene.wait_for_numbers("late", lambda: scene.copied("late"), [0])
    wait_for("end of the warning", lambda: "stalled_input" not in scene.warnings("late"))

    scene.stop("late")
    scene.write("late", [1, 2])
    for deletion in scene.admin.delete_records([TopicPartition("late", 0, 2)]).values():
        deletion.result(60)
    scene.delete("source.late")
    scene.resume("late")
    wait_for("failure", lambda: "no longer has offset 1 of late-0" in str(scene.worker.status("late")))
    assert 2 not in scene.copied("late")

    scene.worker.call("PATCH", "/connectors/late/config", {"consumer.auto.offset.reset": "earliest"})
    scene.wait_for_warning("late", "deleted before their copy")
    scene.wait_for_warning("late", "source.late was deleted in the target")
    scene.wait_for_numbers("late", lambda: scene.copied("late"), [2])

    scene.delete("late")
    scene.wait_for_warning("late", "no longer lists")
    assert "no longer lists" in scene.worker.log()


def the_deletion_of_a_marker_does_not_stop_the_mirror(scene: Scene) -> None:
    scene.create("marked", [])
    producer = Producer({"bootstrap.servers": scene.bootstrap, "transactional.id": "marked"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("marked", "0")
    producer.commit_transaction(60)

    scene.worker.put("marked", scene.mirror("marked"))
    wait_for("position of the marker", lambda: scene.wait_for_position_with_id("marked")["offset"]["offset"] == 1)
    scene.stop("marked")
    for deletion in scene.admin.delete_records([TopicPartition("marked", 0, 2)]).values():
        deletion.result(60)
    scene.write("marked", [1])
    scene.resume("marked")
    scene.wait_for_numbers("marked", lambda: scene.copied("marked"), [0, 1])


def the_copy_of_a_truncation_announces_only_a_repair_that_follows(scene: Scene) -> None:
    """Sinks skipped it and kept its rows, since they expected a notice. Without offset syncs, none is copied."""
    scene.create("truncated", [])
    producer = Producer({"bootstrap.servers": scene.bootstrap})
    producer.produce("truncated", '{"op": "t"}', headers={"__highwater.announced": "true", "other": "kept"})
    assert producer.flush(60) == 0

    scene.worker.put("truncated", scene.mirror("truncated"))
    [copy] = wait_for("the copy", lambda: consume(scene.bootstrap, "source.truncated"))
    assert copy.headers() == [("__highwater.announced", b"true"), ("other", b"kept")], copy.headers()

    keys = {"source.cluster.alias": "unsynced", "emit.offset-syncs.enabled": False}
    scene.worker.put("unsynced", scene.mirror("truncated") | keys)
    [copy] = wait_for("the copy", lambda: consume(scene.bootstrap, "unsynced.truncated"))
    assert copy.headers() == [("other", b"kept")], copy.headers()


def main() -> None:
    with Broker() as broker, Worker(broker.bootstrap, {"plugin.path": EXAMPLES}) as worker, Endpoint() as endpoint:
        scene = Scene(broker, worker)
        the_mirror_stores_positions_of_idle_topics_and_adopts_those_without_ids(scene)
        the_mirror_reports_what_it_cannot_copy(scene)
        the_deletion_of_a_marker_does_not_stop_the_mirror(scene)
        the_copy_of_a_truncation_announces_only_a_repair_that_follows(scene)
        every_record_of_each_incarnation_arrives_once(scene, endpoint)
    print("recreation: passed")


if __name__ == "__main__":
    main()
