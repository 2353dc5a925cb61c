"""SpoolDir's sources through a worker."""

import json
import time
from pathlib import Path

from harness import Broker, wait_for
from servers import Worker, consume, wait_for_messages

TIMESTAMP = {"type": "INT64", "name": "org.apache.kafka.connect.data.Timestamp", "version": 1}


def config(name: str, kind: str) -> dict:
    return {"connector.class": f"com.github.jcustenborder.kafka.connect.spooldir.SpoolDir{kind}SourceConnector",
            "topic": name, "input.path": name, "finished.path": f"{name}/done", "error.path": f"{name}/error",
            "input.file.pattern": r".*\.txt"}


def start(worker: Worker, name: str, kind: str, keys: dict) -> Path:
    """Returns the connector's input folder."""
    (worker.dir / name).mkdir()
    worker.put(name, config(name, kind) | keys)
    return worker.dir / name


def deliver(path: Path, text: str) -> None:
    upload = path.with_suffix(".part")
    upload.write_text(text)
    upload.rename(path)


def wait_until_empty(folder: Path) -> None:
    wait_for(f"cleanup of {folder.name}", lambda: not list(folder.glob("*.txt*")))


def payloads(broker: Broker, topic: str) -> list:
    return [json.loads(message.value())["payload"] for message in consume(broker.bootstrap, topic)]


def rows_arrive_once_across_kills(broker: Broker, worker: Worker) -> None:
    keys = {"schema.generation.enabled": True, "csv.first.row.as.header": True, "batch.size": 20,
            "file.minimum.age.ms": 0, "empty.poll.wait.ms": 10, "transaction.boundary": "interval",
            "transaction.boundary.interval.ms": 20}
    folder = start(worker, "rows", "Csv", keys)
    rows = 5000

    def is_within_a_file() -> bool:
        offsets = worker.call("GET", "/connectors/rows/offsets")["offsets"]
        return any(entry["offset"].get("offset", rows) < rows for entry in offsets)

    for first in range(0, 3 * rows, rows):
        deliver(folder / "a.txt", "n\n" + "".join(f"{number}\n" for number in range(first, first + rows)))
        wait_for("a commit", lambda: is_within_a_file() or not (folder / "a.txt").exists())
        worker.kill()
        committed = len(consume(broker.bootstrap, "rows"))
        print(f"killed after {committed} rows")
        assert len(list(folder.glob("done/*"))) * rows <= committed
        worker.start()
        wait_until_empty(folder)

    assert [int(row["n"]) for row in payloads(broker, "rows")] == list(range(3 * rows))
    assert len(list(folder.glob("done/*"))) == 3


def a_slow_writer_loses_nothing(broker: Broker, worker: Worker) -> None:
    folder = start(worker, "slow", "LineDelimited", {"cleanup.policy": "DELETE"})
    with open(folder / "a.txt", "wb", buffering=0) as file:
        file.write(b"one\ntw")
        wait_for("a warning", lambda: "still open for writing" in str(worker.status("slow")))
        file.write(b"o\nthree\n")

    wait_until_empty(folder)
    assert payloads(broker, "slow") == ["one", "two", "three"]
    wait_for("the end of the warning", lambda: "warnings" not in str(worker.status("slow")))


def a_malformed_file_halts_until_it_is_corrected(broker: Broker, worker: Worker) -> None:
    key = {"id": {"type": "INT64", "isOptional": False}}
    keys = {"key.schema": json.dumps({"name": "Key", "type": "STRUCT", "fieldSchemas": key}),
            "value.schema": json.dumps({"name": "Value", "type": "STRUCT", "fieldSchemas": key | {"at": TIMESTAMP}}),
            "timestamp.mode": "FIELD", "timestamp.field": "at", "file.minimum.age.ms": 0}
    folder = start(worker, "typed", "Json", keys)
    seconds = int(time.time()) - 3600
    first = json.dumps({"id": 1, "at": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(seconds))})

    deliver(folder / "a.txt", first + '\n{"id": 2, "at": "soon"}')
    wait_for("the cause", lambda: "field at: the value is not a timestamp" in str(worker.status("typed")))
    (message,) = wait_for_messages(broker.bootstrap, "typed", 1)
    assert json.loads(message.key())["payload"] == {"id": 1}
    assert message.timestamp()[1] == seconds * 1000
    assert dict(message.headers())["file.name"] == b"a.txt"

    deliver(folder / "a.txt", first + "\n" + json.dumps({"id": 2, "at": seconds * 1000}))
    wait_until_empty(folder)
    assert [row["id"] for row in payloads(broker, "typed")] == [1, 2]


def a_malformed_file_can_be_set_aside(broker: Broker, worker: Worker) -> None:
    keys = {"halt.on.error": False, "file.minimum.age.ms": 0, "input.path.walk.recursively": True,
            "cleanup.policy.maintain.relative.path": True}
    folder = start(worker, "aside", "SchemaLessJson", keys)
    (folder / "sub").mkdir()
    deliver(folder / "a.txt", '{"n": 1}\n{"n":')
    deliver(folder / "sub/b.txt", '{"n": 2}')

    wait_for("both moves", lambda: (folder / "error/a.txt").exists() and (folder / "done/sub/b.txt").exists())
    wait_for("a warning", lambda: "moved to error.path" in str(worker.status("aside")))
    assert sorted(payloads(broker, "aside")) == ['{"n":1}', '{"n":2}']


def a_file_whose_record_fails_in_a_transform_is_kept(broker: Broker, worker: Worker) -> None:
    keys = {"errors.tolerance": "all", "cleanup.policy": "DELETE", "file.minimum.age.ms": 0,
            "schema.generation.enabled": True, "transforms": "cast", "transforms.cast.spec": "n:int32",
            "transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Value"}
    folder = start(worker, "cast", "Json", keys)
    deliver(folder / "a.txt", '{"n": "one"}')
    deliver(folder / "b.txt", '{"n": "2"}')

    wait_until_empty(folder)
    assert payloads(broker, "cast") == [{"n": 2}]
    assert [path.name for path in (folder / "error").iterdir()] == ["a.txt"]


def folders_must_be_allowed(broker: Broker, worker: Worker) -> None:
    for key in ("input.path", "finished.path", "error.path"):
        outside = config("outside", "LineDelimited") | {key: str(broker.dir / "outside")}
        response = worker.request("PUT", "/connectors/outside/config", outside)
        assert response.status_code == 400 and "outside the folders" in response.text, response.text


def main() -> None:
    with Broker() as broker, Worker(broker.bootstrap) as worker:
        for test in (a_slow_writer_loses_nothing, a_malformed_file_halts_until_it_is_corrected,
                     a_malformed_file_can_be_set_aside, a_file_whose_record_fails_in_a_transform_is_kept,
                     folders_must_be_allowed, rows_arrive_once_across_kills):
            test(broker, worker)
            print(f"ok {test.__name__}", flush=True)


if __name__ == "__main__":
    main()
