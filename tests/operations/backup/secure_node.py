"""A single node with TLS, passwords, ACLs and a master key, and clients for it."""

import base64
import json
import os
import re
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from confluent_kafka import Consumer, Producer
from ports import free_ports

HIGHWATER = os.environ["HIGHWATER"]
TIMEOUT = 60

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


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.02)


class Node:
    """Runs inside a `with` block, and is killed at its end. Nodes in the same folder share their master key."""

    def __init__(self, data: Path, *settings: str) -> None:
        self.data = data
        self.log = data.with_suffix(".log")
        self.login = data / "admin.properties"
        self.key = data.parent / "master.key"
        if not self.key.exists():
            self.key.touch(0o600)
            self.key.write_text(os.urandom(32).hex())

        self.bootstrap, internal, self.http = (f"127.0.0.1:{port}" for port in free_ports(3))
        own = [
            f"listeners=SASL_SSL://{self.bootstrap},INTERNAL://{internal}",
            f"http.listeners=https://{self.http}",
            f"encryption.master.keys.file={self.key}",
        ]
        self.serve = ["serve", "--secure", f"--data={data}", *(f"--set={it}" for it in [*SETTINGS, *own, *settings])]

    def __enter__(self) -> Self:
        with self.log.open("w") as log:
            self.process = subprocess.Popen([HIGHWATER, *self.serve], stdout=log, stderr=log)
        try:
            wait_until("the node serves", self.is_serving)
        except BaseException as failure:
            self.__exit__(failure)
            raise
        self.password = re.findall(r'password="(.*)"', self.login.read_text())[0]
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        if failure:
            print(self.log.read_text()[-3000:], file=sys.stderr)

    def is_serving(self) -> bool:
        assert self.process.poll() is None, "the node has exited"
        status = [HIGHWATER, "status", "-b", self.bootstrap, "--config", self.login]
        return self.login.exists() and subprocess.run(status, capture_output=True).returncode == 0

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0

    def cli(self, command: str, stdin: str = "") -> str:
        return highwater(*command.split(), "-b", self.bootstrap, "--config", self.login, stdin=stdin)

    def config(self, **keys: object) -> dict[str, object]:
        """The administrator's client configuration. An underscore in a key stands for a dot."""
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.data / "tls/ca.pem"),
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

    def registry(self, path: str, body: object = None) -> Any:
        credentials = base64.b64encode(f"admin:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{self.http}{path}", data, headers)
        trust = ssl.create_default_context(cafile=self.data / "tls/ca.pem")
        with urllib.request.urlopen(request, context=trust, timeout=TIMEOUT) as response:
            return json.load(response)
