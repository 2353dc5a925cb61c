"""Brokers and processes that end with an ExitStack."""

import os
import subprocess
import tempfile
import time
from pathlib import Path

from ports import free_ports

HIGHWATER = os.path.abspath(os.environ["HIGHWATER"])
TIME_LIMIT = 90


def directory(stack):
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="highwater-tools-")))


def spawn(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def wait_until(condition, what):
    deadline = time.monotonic() + TIME_LIMIT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


class Broker:
    """Anybody may do anything at `address`. At `sasl_address`, users need ACLs."""

    def __init__(self, stack):
        self.stack = stack
        self.dir = directory(stack)
        port, sasl_port, self.http_port = free_ports(3)
        self.address = f"127.0.0.1:{port}"
        self.sasl_address = f"127.0.0.1:{sasl_port}"

    def start(self):
        self.serve(
            f"--set=listeners=PLAINTEXT://{self.address},SASL_PLAINTEXT://{self.sasl_address}",
            "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "--set=super.users=User:ANONYMOUS",
        )
        self.wait()
        return self

    def serve(self, *flags):
        command = [
            HIGHWATER,
            "serve",
            f"--data={self.dir}/data",
            f"--set=http.listeners=http://127.0.0.1:{self.http_port}",
            "--set=group.initial.rebalance.delay.ms=0",
            "--set=offsets.topic.num.partitions=2",
            *flags,
        ]
        with open(self.dir / "log", "w") as log:
            self.process = spawn(self.stack, command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait(self, *flags):
        def serves():
            assert self.process.poll() is None, (self.dir / "log").read_text()
            command = [HIGHWATER, "topic", "list", "-b", self.address, *flags]
            return subprocess.run(command, capture_output=True).returncode == 0

        wait_until(serves, "the broker")
