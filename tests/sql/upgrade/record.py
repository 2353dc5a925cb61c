"""record.py OLD: writes the fixture with the binaries of the previous release."""

import os
import subprocess
import sys

import confluent_kafka
import scenario
from harness import Broker, wait_for
from instances import highwater


def block_repartitions(broker: Broker, topics: list[str]) -> confluent_kafka.Producer:
    """Opens a transaction in each partition, so that no task reads what is written afterwards."""
    blocker = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "blocker"})
    blocker.init_transactions()
    blocker.begin_transaction()
    for topic in topics:
        for partition in range(scenario.PARTITIONS):
            blocker.produce(topic, b"aborted", partition=partition)
    assert blocker.flush(60) == 0
    return blocker


def record(broker: Broker) -> None:
    def is_written(topic: str) -> bool:
        times = highwater(broker.bootstrap, "consume", topic, "--exit-at-end", "--format", r"%T\n").split()
        return {str(event.time) for event in scenario.events(scenario.UNREAD)} <= set(times)

    highwater(broker.bootstrap, "topic", "create", "words-in", "windows-in", "--partitions", scenario.PARTITIONS)
    with (scenario.sql_server(broker) as server, scenario.application(broker, "words") as words,
          scenario.application(broker, "windows") as windows):
        server.run(scenario.SCRIPT)
        scenario.write(broker, scenario.PROCESSED)
        scenario.expect_streams_results(broker, scenario.PROCESSED.stop)
        scenario.expect_sql_results(broker, scenario.PROCESSED.stop)

        listed = highwater(broker.bootstrap, "topic", "list").split()
        topics = [name for name in listed if name.endswith("-repartition")]
        assert len(topics) == 4, topics
        blocker = block_repartitions(broker, topics)
        scenario.write(broker, scenario.UNREAD)
        wait_for("unread records", lambda: all(map(is_written, topics)))
        for program in (server, words, windows):
            program.stop()
        blocker.abort_transaction()


def main() -> None:
    os.environ.update(HIGHWATER=f"{sys.argv[1]}/highwater", EXAMPLES=f"{sys.argv[1]}/examples")
    with Broker(*scenario.BROKER_KEYS) as broker:
        record(broker)
        assert broker.stop() == 0
        subprocess.run(["tar", "--exclude=data/reserve", "-cJf", scenario.FIXTURE.resolve(), "data", "sql",
                        "words/state", "windows/state"], cwd=broker.dir, check=True)


if __name__ == "__main__":
    main()
