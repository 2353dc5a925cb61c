"""The stores, and a broker that runs the commands of docs/restore.md."""

import json
import os
import time

from harness import Broker, Server, free_ports, wait_for
from servers import Minio, consume, produce

BUCKET = "lake"
DELETE_DELAY_SECONDS = 2
EVICTED = "-c remote.storage.enable=true -c local.retention.ms=500"
SHORT_TIMERS = ("remote.storage.restore.point.interval.ms=1000", "remote.storage.upload.interval.ms=1000",
                f"remote.storage.delete.delay.ms={DELETE_DELAY_SECONDS * 1000}")


class SeaweedFs(Minio):
    """It has the same keys and the same client."""

    def command(self):
        credentials = [{"accessKey": self.keys["aws.access.key.id"], "secretKey": self.keys["aws.secret.access.key"]}]
        identity = {"name": "test", "credentials": credentials, "actions": ["Admin"]}
        (self.dir / "s3.json").write_text(json.dumps({"identities": [identity]}))

        names = [f"{part}.port{kind}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        ports = [f"-{name}={port}" for name, port in zip(["s3.port.grpc", *names], free_ports(7), strict=True)]
        return [os.environ["WEED"], "-logtostderr", "server", f"-dir={self.dir}", "-ip=127.0.0.1", *ports,
                "-master.telemetry=false", "-master.volumeSizeLimitMB=100", "-volume.max=30",
                "-s3", f"-s3.port={self.port}", "-s3.port.iceberg=0", "-s3.config=s3.json",
                "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]

    def is_ready(self):
        return Server.is_ready(self)


def store_settings(store, prefix):
    return [f"remote.storage.url=s3://{BUCKET}/{prefix}", f"remote.storage.s3.endpoint={store.url}",
            f"remote.storage.s3.access.key.id={store.keys['aws.access.key.id']}",
            f"remote.storage.s3.secret.access.key={store.keys['aws.secret.access.key']}"]


class Node(Broker):
    def __init__(self, *settings):
        super().__init__("num.shards=1", "http.listeners=", "offsets.topic.num.partitions=1", *SHORT_TIMERS, *settings)

    def restore(self, *flags):
        return json.loads(self.run("cluster", "restore", "--json", *self.configuration(), *flags).stdout)

    def bucket(self, *words, check=True):
        return self.run("bucket", *words, *self.configuration()[1:], check=check)

    def generations(self):
        rows = map(json.loads, self.bucket("list", "--json").stdout.splitlines())
        return {row["generation"]: row for row in rows}

    def health(self):
        return json.loads(self.run("cluster", "health", "--json", check=False).stdout or "{}")

    def await_role(self, is_production):
        """Returns its generation."""
        def generation():
            tiers = self.health().get("tiered_storage") or {}
            has_role = tiers.get("production") and (tiers["production"] == tiers["generation"]) == is_production
            return has_role and tiers["generation"]

        return self.wait_for(lambda: f"the role in {self.health()}", generation, interval=0.5)

    def await_point(self):
        """Waits until the newest point has all that was acknowledged."""
        began = time.monotonic()

        def is_current():
            waited_ms = (time.monotonic() - began) * 1000
            age_ms = (self.health().get("tiered_storage") or {}).get("restore_point_age_ms")
            return age_ms is not None and age_ms < waited_ms

        wait_for(lambda: f"a point in {self.health()}", is_current, interval=0.5)

    def write(self, topic, numbers):
        produce(self.bootstrap, topic, [(str(number), f"{number:0500}") for number in numbers])

    def offset_of(self, topic, number):
        """A restore leaves a gap, so a record's number is not its offset."""
        return next(message.offset() for message in consume(self.bootstrap, topic) if int(message.value()) == number)

    def assert_has(self, topic, numbers):
        found = sorted(int(message.value()) for message in consume(self.bootstrap, topic))
        assert found == list(numbers), f"{topic} has {len(found)} records from {found[:1]} instead of {numbers}"
