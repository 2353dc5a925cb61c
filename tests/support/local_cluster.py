"""A cluster of real processes that `highwater cluster` runs in a directory of its own."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time


def has_ended(pid):
    """A process that was killed keeps its files and ports until its last thread is gone, which may wait for a disk."""
    try:
        return os.listdir(f"/proc/{pid}/task") == [str(pid)] and is_zombie(pid)
    except (FileNotFoundError, ProcessLookupError):
        return True


def is_zombie(pid):
    with open(f"/proc/{pid}/stat") as file:
        return file.read().rpartition(")")[2].split()[0] == "Z"


class LocalCluster:
    """Ends with the test, however that ends."""

    def __init__(self, binary, nodes=3, settings=()):
        self.binary, self.nodes = binary, nodes
        self.flags = [flag for setting in settings for flag in ("--set", setting)]
        self.dir = tempfile.mkdtemp(prefix="highwater-cluster-")
        self.bootstrap = None

    def __enter__(self):
        self.start("--nodes", str(self.nodes), "--port", "0")
        self.bootstrap = ",".join(row["address"] for row in self.status())
        return self

    def __exit__(self, failure, *_):
        for broker in range(1, self.nodes + 1):
            if self.is_running(broker):
                self.kill(broker)
            if failure and os.path.exists(f"{self.dir}/{broker}/broker.log"):
                with open(f"{self.dir}/{broker}/broker.log", errors="replace") as log:
                    sys.stderr.write(f"--- broker {broker}:\n{''.join(log.readlines()[-15:])}")
        shutil.rmtree(self.dir)

    def command(self, name, *flags):
        return subprocess.run([self.binary, "cluster", name, "--dir", self.dir, *flags], stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True)

    def start(self, *flags):
        """Starts what is down, or only what is named; returns when it serves."""
        done = self.command("start", "--detach", *self.flags, *flags)
        if done.returncode:
            raise RuntimeError(done.stderr)

    def start_only(self, *brokers):
        self.start(*(flag for broker in brokers for flag in ("--only", str(broker))))

    def status(self):
        """A row for each broker."""
        return [json.loads(line) for line in self.command("status", "--json").stdout.splitlines()]

    def controller(self):
        return next(row["broker"] for row in self.status() if row["controller"])

    def pid(self, broker):
        with open(f"{self.dir}/{broker}/pid") as file:
            return int(file.read())

    def is_running(self, broker):
        try:
            with open(f"/proc/{self.pid(broker)}/cmdline") as file:
                return self.dir in file.read()
        except (FileNotFoundError, ValueError):
            return False

    def signal(self, broker, number):
        os.kill(self.pid(broker), number)

    def kill(self, *brokers, is_clean=False):
        """kill -9, or SIGTERM, of all at once. Returns when nothing of them is left, not even a port that they listened on."""
        pids = [self.pid(broker) for broker in brokers]
        for pid in pids:
            os.kill(pid, signal.SIGTERM if is_clean else signal.SIGKILL)
        while not all(has_ended(pid) for pid in pids):
            time.sleep(0.005)

    def wipe(self, broker):
        """Everything that a broker has is gone."""
        shutil.rmtree(f"{self.dir}/{broker}")
