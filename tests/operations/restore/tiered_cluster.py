"""Three brokers with a folder as their store. Anonymous clients may do everything, and users what their ACLs say."""

import os
import shutil
from pathlib import Path

from harness import AUTHORIZER, Cluster, wait_for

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
    AUTHORIZER,
    "super.users=User:ANONYMOUS",
]


class TieredCluster(Cluster):
    command_seconds = 180

    def __init__(self, work: Path) -> None:
        self.bucket = work / "bucket"
        self.bucket.mkdir()
        key = work / "master.key"
        key.touch(0o600)
        key.write_text(os.urandom(32).hex())

        super().__init__(*SETTINGS, f"remote.storage.url=file://{self.bucket}", f"encryption.master.keys.file={key}",
                         lists_voters=False)
        self.registry = self[1].registry
        self.sasl_addresses = [broker.add_listener("SASL_PLAINTEXT") for broker in self]

    def await_health(self) -> None:
        self.wait_for_brokers()
        self.cli("cluster health --wait 120 --disk-used-max 100")

    def await_point(self) -> None:
        """Returns when the next restore point has been stored."""
        known = set(self.bucket.glob("**/points/cuts/*"))
        wait_for("new restore point", lambda: set(self.bucket.glob("**/points/cuts/*")) - known)

    def copy_bucket(self, target: Path) -> None:
        for broker in self:
            broker.pause()
        shutil.copytree(self.bucket, target)
        for broker in self:
            broker.resume()

    def destroy(self) -> None:
        self.kill()
        self.wipe()

    def restore(self) -> str:
        """Returns the command's report once the new cluster is healthy."""
        report = self.run("cluster", "restore", "--allow-uncovered", *self[1].configuration()).stdout
        for broker in self:
            broker.start()
        self.await_health()
        return report
