"""The life of a cluster whose nodes share one configuration file: `lifecycle.py HIGHWATER`. See `run`."""

import http.client
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer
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


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + READY_S
    while not holds():
        assert time.monotonic() < end, f"after {READY_S} s there is no sign of {what}"
        time.sleep(0.02)


class Cluster:
    """Nodes in namespaces. Only the working directory tells them apart, and the fourth's node.id."""

    def __init__(self, binary: str, directory: Path, network: Network) -> None:
        self.binary, self.directory, self.network = binary, directory, network
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.address_offset = 0
        self.configure()

    def host(self, node: int) -> str:
        return str(self.network.address("o", node + self.address_offset))

    def bootstrap(self) -> str:
        return ",".join(f"{self.host(node)}:9092" for node in FIRST)

    def configure(self) -> None:
        voters = ",".join(f"{node}@{self.host(node)}:9093" for node in FIRST)
        (self.directory / "server.properties").write_text(
            f"controller.quorum.voters={voters}\n"
            "controller.listener.names=CONTROLLER\n"
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
            "metrics.listener=0.0.0.0:9404\n"
            "unsafe.allow.unauthenticated.nodes=true\n"
            f"follower.replication.throttled.rate={THROTTLE_BYTES_PER_S}\n"
        )

    def start(self, node: int, *flags: str) -> None:
        home = self.directory / str(node)
        home.mkdir(exist_ok=True)
        serve = [self.binary, "serve", "--config", "../server.properties", *flags]
        with (home / "log").open("ab") as log:
            self.processes[node] = subprocess.Popen(
                ["ip", "netns", "exec", self.network.namespace(node), *serve],
                cwd=home,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def stop(self, node: int) -> None:
        self.processes[node].terminate()
        assert self.processes[node].wait(READY_S) == 0, f"node {node} did not stop cleanly"

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def move_all(self) -> None:
        old = {node: self.host(node) for node in self.network.nodes}
        self.address_offset += 10
        for node, host in old.items():
            self.network.inside(node, "address", "delete", f"{host}/24", "dev", "etho")
            self.network.inside(node, "address", "add", f"{self.host(node)}/24", "dev", "etho")
        self.configure()

    def is_ready(self, node: int) -> bool:
        assert self.processes[node].poll() is None, f"node {node} has ended"
        connection = http.client.HTTPConnection(self.host(node), 9404, timeout=READY_S)
        try:
            connection.request("GET", "/ready")
            return connection.getresponse().status == http.client.OK
        except OSError:
            return False
        finally:
            connection.close()

    def await_ready(self, *nodes: int) -> None:
        wait_for(f"/ready on {nodes}", lambda: all(self.is_ready(node) for node in nodes))

    def run(self, *command: str) -> None:
        subprocess.run([self.binary, *command, "--bootstrap", self.bootstrap()], check=True, timeout=5 * READY_S)

    def log(self, node: int) -> str:
        return (self.directory / str(node) / "log").read_text(errors="replace")

    def topic_bytes(self, node: int) -> int:
        partitions = self.directory / str(node) / "highwater-data" / "partitions"
        sizes = 0
        for segment in partitions.glob(f"{TOPIC}-*/*.log"):
            try:
                sizes += segment.stat().st_size
            except FileNotFoundError:
                continue  # The replica has moved away since.
        return sizes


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


def form(cluster: Cluster) -> None:
    for node in reversed(FIRST):
        cluster.start(node)
    cluster.await_ready(*FIRST)
    throttled = "follower.replication.throttled.replicas=*"
    cluster.run("topic", "create", TOPIC, f"--partitions={PARTITIONS}", "--replication-factor=3", "--config", throttled)


def restart_under_load(cluster: Cluster) -> dict[tuple[int, int], bytes]:
    load = Load(cluster.bootstrap())
    load.start()
    wait_for("writes to every partition", lambda: len(load.acknowledged) > 2 * RECORDS_PER_S)
    # The producer's own start is no stall of the cluster.
    load.wait_max_s = 0.0
    for node in FIRST:
        cluster.stop(node)
        time.sleep(DOWN_S)
        cluster.start(node)
        cluster.await_ready(node)
        print(f"Node {node} is restarted; the longest wait of a write is {load.wait_max_s:.2f} s.", flush=True)
    load.finish()
    assert load.wait_max_s <= STALL_MAX_S, f"a write waited {load.wait_max_s:.2f} s"
    return load.acknowledged


def move(cluster: Cluster) -> None:
    cluster.kill_all()
    cluster.move_all()
    begin = time.monotonic()
    for node in FIRST:
        cluster.start(node)
    cluster.await_ready(*FIRST)
    print(f"All nodes are ready on new addresses after {time.monotonic() - begin:.1f} s.", flush=True)


def grow(cluster: Cluster) -> None:
    cluster.start(FOURTH, f"--set=node.id={FOURTH}")
    cluster.await_ready(FOURTH)
    replicated = sum(cluster.topic_bytes(node) for node in FIRST)
    cluster.run("cluster", "rebalance")
    nodes = cluster.network.nodes
    wait_for("the removal of moved replicas", lambda: sum(map(cluster.topic_bytes, nodes)) <= replicated)
    share = cluster.topic_bytes(FOURTH) / replicated
    print(f"The fourth node has {share:.1%} of the bytes.", flush=True)
    assert 0.25 * 0.9 <= share <= 0.25 * 1.1


def check(cluster: Cluster) -> None:
    form(cluster)
    acknowledged = restart_under_load(cluster)
    move(cluster)
    assert read_topic(cluster.bootstrap(), TOPIC, PARTITIONS) == acknowledged, "records differ after the move"
    grow(cluster)
    assert read_topic(cluster.bootstrap(), TOPIC, PARTITIONS) == acknowledged, "records differ after the rebalance"
    bootstraps = sum(cluster.log(node).count("bootstrapped a new cluster") for node in cluster.processes)
    assert bootstraps == 1, f"{bootstraps} clusters were bootstrapped"
    print(f"One cluster has kept all {len(acknowledged)} records.", flush=True)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    network = Network((*FIRST, FOURTH))
    with tempfile.TemporaryDirectory(prefix="highwater-lifecycle-") as directory:
        cluster = Cluster(os.path.abspath(sys.argv[1]), Path(directory), network)
        try:
            network.up()
            check(cluster)
        except BaseException:
            for node in cluster.processes:
                sys.stderr.write(f"--- node {node}:\n{cluster.log(node)[-3000:]}")
            raise
        finally:
            cluster.kill_all()
            network.down()


main()
