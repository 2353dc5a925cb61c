"""Trailing transaction markers and aborted records are no lag: markers.py HIGHWATER."""

import json
import sys
from urllib.request import urlopen

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import Cluster, wait_for

# One on each broker, so that the group's coordinator leads one and has to ask for the others.
PARTITIONS = range(3)
WAIT_S = 20


def get(address: str, path: str) -> str:
    with urlopen(f"http://{address}{path}") as response:
        return response.read().decode()


def observe(cluster: Cluster) -> dict[str, object]:
    lines = [line for broker in cluster for line in get(broker.metrics, "/metrics").splitlines()]
    gauges = {line.split("{")[0]: float(line.split()[-1]) for line in lines if line.startswith("highwater_group_lag")}
    described = json.loads(cluster.cli("group describe readers --json"))["partitions"]

    http = cluster[1].http
    cluster_id = json.loads(get(http, "/v1/metadata/id"))["id"]
    summary = json.loads(get(http, f"/v3/clusters/{cluster_id}/consumer-groups/readers/lag-summary"))
    page = json.loads(get(http, "/console/api/group?name=readers"))
    return {
        "ends": {row["end_offset"] for row in described},
        "is_behind": gauges.get("highwater_group_lag_seconds") != 0,
        "lags": [
            gauges.get("highwater_group_lag_records"),
            sum(row["lag"] for row in described),
            summary["total_lag"],
            sum(row["lag"] for row in page["offsets"]),
        ],
    }


def expect(cluster: Cluster, end: int, lag: int) -> None:
    """Markers are written after a transaction's end is acknowledged, so this waits for the end offset."""
    expected = {"ends": {end}, "is_behind": lag > 0, "lags": [lag * len(PARTITIONS)] * 4}
    wait_for(lambda: f"{expected}, but {observe(cluster)}", lambda: observe(cluster) == expected, WAIT_S, interval=0.2)
    observed = observe(cluster)
    assert observed == expected, (observed, expected)


def begin(producer: Producer, count: int) -> None:
    producer.begin_transaction()
    for partition in list(PARTITIONS) * count:
        producer.produce("payments", b"paid", partition=partition)
    producer.flush()


def main() -> None:
    settings = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
    with Cluster(*settings, binary=sys.argv[1]) as cluster:
        cluster.cli(f"topic create payments --partitions {len(PARTITIONS)}")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
        producer.init_transactions()
        begin(producer, 2)
        producer.commit_transaction()

        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "readers"})
        consumer.commit(offsets=[TopicPartition("payments", index, 2) for index in PARTITIONS], asynchronous=False)
        consumer.close()
        expect(cluster, end=3, lag=0)

        begin(producer, 20)
        expect(cluster, end=23, lag=21)
        producer.abort_transaction()
        expect(cluster, end=24, lag=0)

        begin(producer, 1)
        producer.commit_transaction()
        expect(cluster, end=26, lag=24)
    print("lag: the metrics, the command line, the REST proxy and the console agree")


if __name__ == "__main__":
    main()
