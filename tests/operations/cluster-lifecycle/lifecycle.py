"""The life of a cluster whose nodes share one configuration file: `lifecycle.py HIGHWATER`. See `run`."""

import math
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer
from harness import Broker, wait_for
from live import read_topic
from net_cluster import READY_S, Network

FIRST = (1, 2, 3)
FOURTH = 4
TOPIC = "orders"
PARTITIONS = 24
RECORD_BYTES = 5000
RECORDS_PER_S = 200
STALL_MAX_S = 1.0
# With the throttle, a node that was down for this long needs seconds to catch up, as it would with a real backlog.
DOWN_S = 4
THROTTLE_BYTES_PER_S = 2 * RECORD_BYTES * RECORDS_PER_S
POLL_S = 0.02
BLOCK_BYTES = 4096


class Node(Broker):
    """A broker in a namespace. Its settings are in the file beside its working directory."""

    stop_seconds = READY_S
    command_seconds = 5 * READY_S

    def arguments(self) -> list[str]:
        return ["serve", "--config", "../server.properties", *self.flags]

    def topic_bytes(self) -> int:
        """In whole blocks, because a replica that was written with direct I/O ends with padding."""
        sizes = 0
        for segment in self.dir.glob(f"highwater-data/partitions/{TOPIC}-*/*.log"):
            try:
                sizes += math.ceil(segment.stat().st_size / BLOCK_BYTES) * BLOCK_BYTES
            except FileNotFoundError:
                continue  # The replica has moved away since.
        return sizes


class Site:
    """Nodes in namespaces. Only the working directory tells them apart, and the fourth's node.id."""

    def __init__(self, binary: str, directory: Path, network: Network) -> None:
        self.directory = directory
        self.network = network
        self.nodes: dict[int, Node] = {}
        for number in network.nodes:
            namespace = ["ip", "netns", "exec", network.namespace(number)]
            self.nodes[number] = Node(binary=binary, prefix=namespace, folder=directory / str(number))
            self.nodes[number].name = f"node {number}"
        self.address_offset = 0
        self.configure()

    def host(self, node: int) -> str:
        return str(self.network.address("o", node + self.address_offset))

    def bootstrap(self) -> str:
        return ",".join(f"{self.host(node)}:9092" for node in FIRST)

    def configure(self) -> None:
        for number, node in self.nodes.items():
            node.bootstrap = f"{self.host(number)}:9092"
            node.metrics = f"{self.host(number)}:9404"

        voters = ",".join(f"{node}@{self.host(node)}:9093" for node in FIRST)
        (self.directory / "server.properties").write_text(
            f"controller.quorum.voters={voters}\n"
            "controller.listener.names=CONTROLLER\n"
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
            "metrics.listener=0.0.0.0:9404\n"
            "unsafe.allow.unauthenticated.nodes=true\n"
            f"follower.replication.throttled.rate={THROTTLE_BYTES_PER_S}\n"
        )

    def move_all(self) -> None:
        old = {node: self.host(node) for node in self.network.nodes}
        self.address_offset += 10
        for node, host in old.items():
            self.network.inside(node, "address", "delete", f"{host}/24", "dev", "etho")
            self.network.inside(node, "address", "add", f"{self.host(node)}/24", "dev", "etho")
        self.configure()

    def await_ready(self, *numbers: int) -> None:
        def is_ready(node: Node) -> bool:
            node.assert_running()
            return node.reports_ready()

        wait_for(f"/ready on {numbers}", lambda: all(is_ready(self.nodes[it]) for it in numbers), READY_S, POLL_S)

    def run(self, *words: str) -> None:
        print(self.nodes[FIRST[0]].run(*words, "--bootstrap", self.bootstrap()).stdout, end="", flush=True)

    def topic_bytes(self, numbers: Iterable[int]) -> int:
        return sum(self.nodes[number].topic_bytes() for number in numbers)


class Load(threading.Thread):
    """Writes numbered records to all partitions in turn, and notes how long each waits for its acknowledgement."""

    def __init__(self, bootstrap: str) -> None:
        super().__init__(daemon=True)
        # By default librdkafka itself backs off for up to a second before a retry, and ten before a reconnect.
        backoffs = {"retry.backoff.ms": 20, "retry.backoff.max.ms": 100, "reconnect.backoff.max.ms": 100}
        settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 2}
        self.producer = Producer(settings | backoffs)
        self.acknowledged: dict[tuple[int, int], bytes] = {}
        self.errors: list[KafkaError] = []
        self.wait_max_s = 0.0
        self.is_over = threading.Event()

    def run(self) -> None:
        begin, number = time.monotonic(), 0
        while not self.is_over.is_set():
            while number < (time.monotonic() - begin) * RECORDS_PER_S:
                value = str(number).encode().ljust(RECORD_BYTES)
                self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self.note)
                number += 1
            self.producer.poll(0.01)

    def note(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.errors.append(error)
            return
        self.acknowledged[message.partition(), message.offset()] = message.value()
        self.wait_max_s = max(self.wait_max_s, message.latency())

    def finish(self) -> None:
        self.is_over.set()
        self.join()
        assert self.producer.flush(READY_S) == 0, "writes are still unacknowledged"
        assert not self.errors, self.errors[:5]


def form(site: Site) -> None:
    for node in reversed(FIRST):
        site.nodes[node].launch()
    site.await_ready(*FIRST)
    throttled = "follower.replication.throttled.replicas=*"
    site.run("topic", "create", TOPIC, f"--partitions={PARTITIONS}", "--replication-factor=3", "--config", throttled)


def restart_under_load(site: Site) -> dict[tuple[int, int], bytes]:
    load = Load(site.bootstrap())
    load.start()
    wait_for("writes to every partition", lambda: len(load.acknowledged) > 2 * RECORDS_PER_S, READY_S)
    # The producer's own start is no stall of the cluster.
    load.wait_max_s = 0.0
    for node in FIRST:
        assert site.nodes[node].stop() == 0, f"node {node} did not stop cleanly"
        time.sleep(DOWN_S)
        site.nodes[node].launch()
        site.await_ready(node)
        print(f"Node {node} is restarted; the longest wait of a write is {load.wait_max_s:.2f} s.", flush=True)
    load.finish()
    assert load.wait_max_s <= STALL_MAX_S, f"a write waited {load.wait_max_s:.2f} s"
    return load.acknowledged


def move(site: Site) -> None:
    for node in FIRST:
        site.nodes[node].kill()
    site.move_all()
    begin = time.monotonic()
    for node in FIRST:
        site.nodes[node].launch()
    site.await_ready(*FIRST)
    print(f"All nodes are ready on new addresses after {time.monotonic() - begin:.1f} s.", flush=True)


def grow(site: Site) -> None:
    site.nodes[FOURTH].flags = [f"--set=node.id={FOURTH}"]
    site.nodes[FOURTH].launch()
    site.await_ready(FOURTH)
    replicated = site.topic_bytes(FIRST)
    site.run("cluster", "rebalance")
    wait_for("the removal of moved replicas", lambda: site.topic_bytes(site.nodes) <= replicated, READY_S)
    share = site.nodes[FOURTH].topic_bytes() / replicated
    print(f"The fourth node has {share:.1%} of the bytes.", flush=True)
    assert 0.25 * 0.9 <= share <= 0.25 * 1.1


def check(site: Site) -> None:
    form(site)
    acknowledged = restart_under_load(site)
    move(site)
    assert read_topic(site.bootstrap(), TOPIC, PARTITIONS) == acknowledged, "records differ after the move"
    grow(site)
    assert read_topic(site.bootstrap(), TOPIC, PARTITIONS) == acknowledged, "records differ after the rebalance"
    bootstraps = sum(node.log().count("bootstrapped a new cluster") for node in site.nodes.values())
    assert bootstraps == 1, f"{bootstraps} clusters were bootstrapped"
    print(f"One cluster has kept all {len(acknowledged)} records.", flush=True)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    network = Network((*FIRST, FOURTH))
    with tempfile.TemporaryDirectory(prefix="highwater-lifecycle-") as directory, ExitStack() as cleanup:
        site = Site(sys.argv[1], Path(directory), network)
        cleanup.callback(network.down)
        network.up()
        for node in site.nodes.values():
            cleanup.push(node)
        check(site)


main()
