"""Three brokers with a folder as their store. Anonymous clients may do everything, and users what their ACLs say."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from confluent_kafka.admin import AdminClient
from ports import free_ports
from servers import Server, wait_for

HIGHWATER = os.environ["HIGHWATER"]
INTERVAL_SECONDS = 6
SETTINGS = [
    f"remote.storage.restore.point.interval.ms={INTERVAL_SECONDS * 1000}",
    "remote.storage.upload.interval.ms=1000",
    "log.retention.check.interval.ms=500",
    "num.shards=1",
    "metrics.listener=",
    "http.security.listener.name=PLAINTEXT",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "group.initial.rebalance.delay.ms=0",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]


def highwater(*args: str, stdin: str = "") -> str:
    done = subprocess.run([HIGHWATER, *args], input=stdin, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, f"{args}: {done.stdout}{done.stderr}"
    return done.stdout


class Node(Server):
    def __init__(self, number: int, settings: list[str]) -> None:
        super().__init__()
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.sasl, self.internal, self.http = (f"127.0.0.1:{port}" for port in free_ports(3))
        own = [
            f"node.id={number}",
            f"listeners=PLAINTEXT://{self.bootstrap},SASL_PLAINTEXT://{self.sasl},INTERNAL://{self.internal}",
            f"http.listeners=http://{self.http}",
        ]
        self.flags = [f"--data={self.dir}/data", *(f"--set={setting}" for setting in [*SETTINGS, *own, *settings])]

    def command(self) -> list[str]:
        return [HIGHWATER, "serve", *self.flags]


class TieredCluster:
    def __init__(self, work: Path) -> None:
        self.bucket = work / "bucket"
        self.bucket.mkdir()
        key = work / "master.key"
        key.touch(0o600)
        key.write_text(os.urandom(32).hex())

        shared = [f"remote.storage.url=file://{self.bucket}", f"encryption.master.keys.file={key}"]
        first = Node(1, [*shared, "controller.quorum.founding.delay.ms=0"])
        joining = [*shared, f"controller.quorum.bootstrap.servers={first.internal}"]
        self.nodes = [first, Node(2, joining), Node(3, joining)]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.registry = f"http://{first.http}"

    def cli(self, command: str, stdin: str = "") -> str:
        return highwater(*command.split(), "-b", self.bootstrap, stdin=stdin)

    def await_brokers(self) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        wait_for("three brokers", lambda: len(admin.list_topics(timeout=60).brokers) == len(self.nodes))
        self.cli("cluster health --wait 120")

    def await_point(self) -> None:
        """Returns when the next restore point has been stored."""
        known = set(self.bucket.glob("**/points/cuts/*"))
        wait_for("new restore point", lambda: set(self.bucket.glob("**/points/cuts/*")) - known)

    def copy_bucket(self, target: Path) -> None:
        self.signal(signal.SIGSTOP)
        shutil.copytree(self.bucket, target)
        self.signal(signal.SIGCONT)

    def signal(self, number: int) -> None:
        for node in self.nodes:
            node.process.send_signal(number)

    def destroy(self) -> None:
        self.signal(signal.SIGKILL)
        for node in self.nodes:
            node.process.wait()
            shutil.rmtree(node.dir / "data")

    def restore(self) -> str:
        """Returns the command's report once the new cluster is healthy."""
        report = highwater("cluster", "restore", *self.nodes[0].flags)
        for node in self.nodes:
            node.start()
        self.await_brokers()
        return report
