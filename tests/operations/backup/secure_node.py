"""A single node with TLS, passwords, ACLs and a master key, and clients for it."""

import base64
import json
import os
import re
import ssl
import subprocess
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer
from harness import TlsBroker

HIGHWATER = os.environ["HIGHWATER"]
TIMEOUT = 60
POLL_S = 0.02

# Retention and compaction run all the time, also in the coordinators' topics.
SETTINGS = [
    "num.shards=2",
    "metrics.listener=",
    "log.write.ahead.bytes=1048576",
    "log.retention.check.interval.ms=100",
    "log.cleaner.backoff.ms=100",
    "log.cleaner.max.compaction.lag.ms=1000",
    "log.segment.bytes=1048576",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=3",
]


def highwater(*args: object, code: int = 0, under: Sequence[str] = (), stdin: str = "") -> str:
    """Runs a command that must exit with `code`. Returns its output, or its error if it fails."""
    command = [*under, HIGHWATER, *map(str, args)]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert done.returncode == code, f"{command} exited with {done.returncode}: {done.stderr}"
    return done.stderr if code else done.stdout


class Node(TlsBroker):
    """It can be entered again. Nodes whose data is in the same folder share their master key."""

    start_seconds = TIMEOUT
    poll_seconds = POLL_S

    def __init__(self, data: Path, *settings: str) -> None:
        self.key = data.parent / "master.key"
        if not self.key.exists():
            self.key.touch(0o600)
            self.key.write_text(os.urandom(32).hex())

        super().__init__(*SETTINGS, f"encryption.master.keys.file={self.key}", *settings,
                         folder=data.with_suffix(".node"))
        self.data = data

    def start(self) -> None:
        super().start()
        self.password = re.findall(r'password="(.*)"', self.admin_file.read_text())[0]

    def config(self, **keys: object) -> dict[str, object]:
        """The administrator's client configuration. An underscore in a key stands for a dot."""
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca_file),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "admin",
            "sasl.password": self.password,
            "retry.backoff.ms": 10,
            "log_level": 2,
        } | {key.replace("_", "."): value for key, value in keys.items()}

    def producer(self, **keys: object) -> Producer:
        return Producer(self.config(enable_idempotence=True, linger_ms=0, **keys))

    def transactional(self, name: str) -> Producer:
        """A producer whose transactions do not time out during the test."""
        producer = self.producer(transactional_id=name, transaction_timeout_ms=900_000)
        producer.init_transactions(TIMEOUT)
        return producer

    def consumer(self, group: str, **keys: object) -> Consumer:
        keys = {"enable_auto_commit": False, "auto_offset_reset": "earliest", "check_crcs": True} | keys
        return Consumer(self.config(group_id=group, fetch_wait_max_ms=20, **keys))

    def call_registry(self, path: str, body: object = None) -> Any:
        credentials = base64.b64encode(f"admin:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.registry + path, data, headers)
        trust = ssl.create_default_context(cafile=self.ca_file)
        with urllib.request.urlopen(request, context=trust, timeout=TIMEOUT) as response:
            return json.load(response)
