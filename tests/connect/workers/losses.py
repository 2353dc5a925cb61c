"""A worker reports the records that it skips or misses, and damage to its own topics."""

import os
import subprocess

import requests
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions
from harness import Broker, wait_for
from servers import Worker, consume, produce, wait_for_messages

STRINGS = {"value.converter": "StringConverter"}


def highwater(broker: Broker, command: str) -> str:
    arguments = [os.environ["HIGHWATER"], *command.split(), "-b", broker.bootstrap]
    return subprocess.check_output(arguments, text=True)


def write(broker: Broker, topic: str, values: str) -> None:
    produce(broker.bootstrap, topic, [(None, value) for value in values.split()])


def start_sink(worker: Worker, topic: str, keys: dict[str, str]) -> None:
    worker.put(topic, {"connector.class": "FileStreamSink", "topics": topic, "file": topic} | keys)


def wait_for_file(worker: Worker, name: str, values: str) -> None:
    path = worker.dir / name
    wait_for(lambda: f"{values} from {worker.status(name)}",
             lambda: path.exists() and path.read_text().split() == values.split())


def wait_for_warning(worker: Worker, name: str, kind: str, text: str) -> None:
    (warning,) = wait_for(f"warning of {name}", lambda: worker.status(name)["tasks"][0].get("warnings"))
    assert warning["kind"] == kind and text in warning["message"], warning
    wait_for("line in the log", lambda: f"task {name}-0: {kind}: " in worker.log())
    series = f'highwater_connect_warnings{{connector="{name}",task="0",kind="{kind}"}} 1'
    assert series in worker.request("GET", "/metrics").text
    for command in (["status", name], ["list"]):
        arguments = [os.environ["HIGHWATER"], "connect", *command, "--url", worker.url]
        assert text in subprocess.run(arguments, capture_output=True, text=True, check=True).stderr


def wait_for_readiness(worker: Worker, text: str) -> None:
    wait_for(f"'{text}' from /ready", lambda: text in worker.request("GET", "/ready").text)


def a_skipped_record_is_shown_until_it_is_acknowledged(broker: Broker, worker: Worker) -> None:
    write(broker, "numbers", "1 { 3")
    keys = {"value.converter": "JsonConverter", "value.converter.schemas.enable": "false", "errors.tolerance": "all"}
    start_sink(worker, "numbers", keys)
    wait_for_file(worker, "numbers", "1 3")
    wait_for_warning(worker, "numbers", "skipped_record", "offset 1 of numbers-0")

    worker.call("PUT", "/connectors/numbers/stop")
    wait_for("warning without its task", lambda: worker.status("numbers")["connector"].get("warnings"))
    worker.kill()
    worker.start()
    start_sink(worker, "numbers", keys | {"errors.log.enable": "true"})
    worker.call("PUT", "/connectors/numbers/resume")
    worker.wait_for_tasks("numbers", "RUNNING")
    (warning,) = worker.status("numbers")["tasks"][0]["warnings"]
    assert warning["until"] == "acknowledged", warning

    assert worker.call("DELETE", "/connectors/numbers/warnings?kind=lost_input") == {"acknowledged": 0}
    subprocess.check_call([os.environ["HIGHWATER"], "connect", "acknowledge", "numbers", "--url", worker.url])
    assert "warnings" not in worker.status("numbers")["tasks"][0]

    write(broker, "numbers", "{")
    wait_for_warning(worker, "numbers", "skipped_record", "offset 3 of numbers-0")


def wait_for_failure(worker: Worker, name: str, text: str) -> None:
    wait_for(lambda: f"'{text}' in {worker.status(name)}",
             lambda: any(text in task.get("trace", "") for task in worker.status(name)["tasks"]))


def a_value_is_kept_or_stops_its_sink(broker: Broker, worker: Worker) -> None:
    """An unsigned id was once written as -1, and a cast dropped the high bits."""
    wide = f'{{"id":{2**64 - 1},"n":1}}'
    write(broker, "wide", f'{wide} {{"id":2,"n":3000000000}} {{"id":3,"n":3}}')
    keys = {"value.converter": "JsonConverter", "value.converter.schemas.enable": "false", "format": "jsonl",
            "transforms": "cast", "transforms.cast.type": "Cast$Value", "transforms.cast.spec": "n:int32"}
    start_sink(worker, "wide", keys)
    wait_for_failure(worker, "wide", "field 'n': this int64 is outside the range of int32")
    path = worker.dir / "wide"
    assert not path.exists() or set(path.read_text().split()) <= {wide}

    start_sink(worker, "wide", keys | {"errors.tolerance": "all", "file": "tolerant"})
    wait_for_file(worker, "tolerant", f'{wide} {{"id":3,"n":3}}')


def any_worker_shows_and_acknowledges_a_warning(broker: Broker, worker: Worker) -> None:
    wait_for_warning(worker, "wide", "skipped_record", "outside the range")
    wait_for("committed offset", lambda: worker.call("GET", "/connectors/wide/offsets")["offsets"])
    subject = worker.status("wide")["tasks"][0]["warnings"][0]["subject"]

    with Worker(broker.bootstrap) as other:
        wait_for("warning on the other worker", lambda: "outside the range" in str(other.status("wide")))
        assert other.request("DELETE", "/connectors/absent/warnings").status_code == 404
        assert other.call("DELETE", f"/connectors/wide/warnings?subject={subject}") == {"acknowledged": 1}
        wait_for("end of the warning", lambda: "warnings" not in str(worker.status("wide")))
        other.stop()
    worker.call("DELETE", "/connectors/wide")


def a_source_skips_a_record_that_is_too_large(broker: Broker, worker: Worker) -> None:
    highwater(broker, "topic create small --config max.message.bytes=5000")
    (worker.dir / "small").write_text(f"{'a' * 2000}\n{'b' * 6000}\nc\n")
    keys = {"connector.class": "FileStreamSource", "file": "small", "topic": "small", "errors.tolerance": "all"}
    worker.put("small", keys | STRINGS)
    assert [len(message.value()) for message in wait_for_messages(broker.bootstrap, "small", 2)] == [2000, 1]
    wait_for_warning(worker, "small", "skipped_record", "max.message.bytes is 5000")


def an_unknown_filter_is_rejected(worker: Worker) -> None:
    config = {"connector.class": "FileStreamSink", "topics": "a", "file": "a", "transforms": "mask",
              "transforms.mask.type": "ReplaceField$Value"} | STRINGS
    for key in ("field.blacklist", "transforms.mask.exlude", "value.converter.encrypt.fields"):
        response = worker.request("PUT", "/connectors/a/config", config | {key: "pin"})
        assert response.status_code == 400 and f"1 error(s):\n{key}:" in response.json()["message"], response.text


def a_sink_stops_at_deleted_records(broker: Broker, admin: AdminClient, worker: Worker) -> None:
    write(broker, "events", "a b")
    start_sink(worker, "events", STRINGS)
    wait_for_file(worker, "events", "a b")
    worker.call("PUT", "/connectors/events/pause")
    worker.wait_for_tasks("events", "PAUSED")

    write(broker, "events", "c d e")
    for future in admin.delete_records([TopicPartition("events", 0, 4)]).values():
        future.result()
    worker.call("PUT", "/connectors/events/resume")
    wait_for_failure(worker, "events", "offsets 2 to 3 of events-0 were deleted")
    wait_for_file(worker, "events", "a b")

    advice = worker.wait_for_tasks("events", "FAILED")["tasks"][0]["trace"].split("run: highwater ")[1]
    subprocess.check_call([os.environ["HIGHWATER"], *advice.split(), "--url", worker.url])
    wait_for_file(worker, "events", "a b e")
    wait_for_warning(worker, "events", "lost_input", "offsets 2 to 3 of events-0")

    key = "consumer.override.auto.offset.reset"
    subprocess.check_call([os.environ["HIGHWATER"], "connect", "set", "events", "--unset", key, "--url", worker.url])
    assert key not in worker.call("GET", "/connectors/events/config")


def a_running_sink_reads_all_of_a_recreated_topic(broker: Broker, admin: AdminClient, worker: Worker) -> None:
    write(broker, "orders", "a b")
    start_sink(worker, "orders", STRINGS)
    wait_for_file(worker, "orders", "a b")

    # The worker must not see that the topic is missing for a moment.
    worker.pause()
    admin.delete_topics(["orders"])["orders"].result()
    write(broker, "orders", "c d e")
    worker.resume()
    wait_for_file(worker, "orders", "a b c d e")
    wait_for_warning(worker, "orders", "lost_input", "created again")


def a_source_continues_in_a_topic_with_fewer_partitions(broker: Broker, worker: Worker) -> None:
    """Its records once waited two minutes for the partitions of the deleted topic, without a warning."""
    highwater(broker, "topic create shrinking --partitions 8")
    path = worker.dir / "shrinking"
    path.write_text("first\n")
    keys = {"connector.class": "FileStreamSource", "file": "shrinking", "topic": "shrinking"}
    worker.put("shrinking", keys | STRINGS | {"producer.override.batch.size": "1"})
    wait_for_messages(broker.bootstrap, "shrinking", 1)

    highwater(broker, "topic delete shrinking")
    with path.open("a") as file:
        file.writelines(f"{number}\n" for number in range(20))
    messages = wait_for_messages(broker.bootstrap, "shrinking", 20)
    assert [int(message.value()) for message in messages] == list(range(20))
    worker.call("DELETE", "/connectors/shrinking")


def copy_line(broker: Broker, worker: Worker, line: str) -> list[bytes]:
    """Appends a line to the source's file, and returns the topic's values once it is among them."""
    with open(worker.dir / "lines", "a") as file:
        file.write(f"{line}\n")

    def values() -> list[bytes]:
        return [message.value() for message in consume(broker.bootstrap, "lines")]
    wait_for(lambda: f"{line} from {worker.status('lines')}", lambda: line.encode() in values())
    return values()


def offsets_survive_new_partitions(broker: Broker, admin: AdminClient, worker: Worker) -> None:
    worker.put("lines", {"connector.class": "FileStreamSource", "file": "lines", "topic": "lines"} | STRINGS)
    copy_line(broker, worker, "a")
    admin.create_partitions([NewPartitions("connect-offset", 7)])["connect-offset"].result()
    for line in "bc":
        worker.call("PUT", "/connectors/lines/pause")
        worker.wait_for_tasks("lines", "PAUSED")
        worker.call("PUT", "/connectors/lines/resume")
        copy_line(broker, worker, line)
    offsets = [message for message in consume(broker.bootstrap, "connect-offset") if b'["lines"' in message.key()]
    assert len({message.partition() for message in offsets}) == 2, "the key must move to another partition"

    worker.stop()
    worker.start()
    assert copy_line(broker, worker, "d") == [b"a", b"b", b"c", b"d"]


def a_restart_ends_the_transaction_of_a_crashed_task(broker: Broker, worker: Worker) -> None:
    """The worker once waited for that transaction's timeout before it started the task that would end it."""
    worker.kill()
    keys = {"transactional.id": "connect-lines-0", "transaction.timeout.ms": 600_000}
    crashed = Producer(keys | {"bootstrap.servers": broker.bootstrap})
    crashed.init_transactions(60)
    crashed.begin_transaction()
    for message in consume(broker.bootstrap, "connect-offset"):
        crashed.produce("connect-offset", key=message.key(), value=None, partition=message.partition())
    crashed.produce("lines", "uncommitted")
    assert crashed.flush(60) == 0

    worker.start()
    assert "sources wait until topic connect-offset is read" in worker.log()
    assert copy_line(broker, worker, "next") == [b"a", b"b", b"c", b"d", b"next"]


def a_wrong_policy_blocks_changes_until_it_is_corrected(broker: Broker, worker: Worker) -> None:
    highwater(broker, "topic alter connect-config --config cleanup.policy=delete")
    wait_for_readiness(worker, "cleanup.policy=delete")
    assert worker.request("DELETE", "/connectors/events").status_code == 503

    highwater(broker, "topic alter connect-config --config cleanup.policy=compact")
    wait_for_readiness(worker, "ready")
    worker.call("DELETE", "/connectors/events")


def a_source_never_recreates_the_offsets_topic(broker: Broker, admin: AdminClient, worker: Worker) -> None:
    admin.delete_topics(["lines"])["lines"].result()
    assert copy_line(broker, worker, "e") == [b"e"]

    admin.delete_topics(["connect-offset"])["connect-offset"].result()
    with open(worker.dir / "lines", "a") as file:
        file.write("f\n")
    wait_for_readiness(worker, "connect-offset was deleted")
    wait_for("failure", lambda: "was deleted" in worker.status("lines")["tasks"][0].get("trace", ""))
    assert "connect-offset" not in admin.list_topics(timeout=30).topics

    admin.create_partitions([NewPartitions("connect-config", 2)])["connect-config"].result()
    wait_for_readiness(worker, "connect-config has 2 partitions")


def keys_turn_routes_off(broker: Broker) -> None:
    keys = {"admin.listeners": "", "topic.tracking.allow.reset": "false", "bootstrap.servers": None,
            "access.control.allow.origin": "*", "access.control.allow.methods": "GET"}
    worker = Worker(broker.bootstrap, keys, "limited")
    worker.environment = {"HIGHWATER_BOOTSTRAP": broker.bootstrap}
    with worker:
        assert worker.request("GET", "/admin/loggers").status_code == 403
        assert worker.request("PUT", "/connectors/a/topics/reset").status_code == 403
        from_page = {"Origin": "http://localhost"}
        for method, expected in (("GET", 404), ("DELETE", 403)):
            response = requests.request(method, f"{worker.url}/connectors/a", headers=from_page, timeout=60)
            assert response.status_code == expected, response.text


def main() -> None:
    with Broker() as broker, Worker(broker.bootstrap) as worker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        keys_turn_routes_off(broker)
        an_unknown_filter_is_rejected(worker)
        a_skipped_record_is_shown_until_it_is_acknowledged(broker, worker)
        a_value_is_kept_or_stops_its_sink(broker, worker)
        any_worker_shows_and_acknowledges_a_warning(broker, worker)
        a_source_skips_a_record_that_is_too_large(broker, worker)
        a_sink_stops_at_deleted_records(broker, admin, worker)
        a_running_sink_reads_all_of_a_recreated_topic(broker, admin, worker)
        a_source_continues_in_a_topic_with_fewer_partitions(broker, worker)
        offsets_survive_new_partitions(broker, admin, worker)
        a_restart_ends_the_transaction_of_a_crashed_task(broker, worker)
        a_wrong_policy_blocks_changes_until_it_is_corrected(broker, worker)
        a_source_never_recreates_the_offsets_topic(broker, admin, worker)
    print("the worker reported skipped and deleted records, and damage to its topics")


if __name__ == "__main__":
    main()
