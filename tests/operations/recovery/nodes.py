"""Nodes on this machine, configured by files as docs/cluster.md shows, and asked through the command line."""

import json
import subprocess
import sys
import tempfile
import time

from live import READY_S
from ports import free_ports

CLUSTER_ID = "highwaterExample00000w"


def wait_for(what, holds, seconds=READY_S):
    end = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < end, f"after {seconds} s there is no sign of {what}"
        time.sleep(0.1)


class Nodes:
    """They end with the test, however that ends. `settings` are lines for the files of all of them."""

    def __init__(self, binary, count=3, settings=()):
        self.binary, self.ids, self.settings = binary, range(1, count + 1), settings
        self.scratch = tempfile.TemporaryDirectory(prefix="highwater-nodes-")
        self.dir, self.ports, self.processes = self.scratch.name, free_ports(2 * count), {}

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.kill(*self.processes)
        for node in self.processes if failure else ():
            sys.stderr.write(f"--- node {node}:\n{self.said(node)[-2000:]}")
        self.scratch.cleanup()

    def public(self, node):
        return f"127.0.0.1:{self.ports[node - 1]}"

    def internal(self, node):
        return f"127.0.0.1:{self.ports[-node]}"

    def start(self, node, *others, settings=(), is_broker=True):
        """`others` are those that its configuration names."""
        public = f"PLAINTEXT://{self.public(node)}," if is_broker else ""
        lines = [f"node.id = {node}", f'cluster.id = "{CLUSTER_ID}"', f'log.dirs = "{self.dir}/{node}"',
                 f'listeners = "{public}INTERNAL://{self.internal(node)}"', *self.settings, *settings]
        if not is_broker:
            lines.append('process.roles = "controller"')
        if others:
            named = ",".join(self.internal(other) for other in others)
            lines.append(f'controller.quorum.bootstrap.servers = "{named}"')
        with open(f"{self.dir}/{node}.toml", "w") as file:
            file.write("\n".join(lines) + "\n")
        with open(f"{self.dir}/{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen([self.binary, "serve", "--config", f"{self.dir}/{node}.toml"],
                                                    stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def found(self):
        """Starts all, and waits until the first one is dispensable. It is not while votes change hands: until then, what is decided
        needs the old voters too. A change that was decided after another one shows that this is over."""
        self.start(1)
        self.await_brokers(1, 1)
        for node in self.ids[1:]:
            self.start(node, 1)
        self.await_brokers(1, len(self.ids))
        wait_for("three voters", lambda: len(self.voters(1)) == 3)
        for topic in ("one", "another"):
            assert self.ask(1, "topic", "create", topic), f"the topic {topic} is not created"

    def kill(self, *nodes):
        """kill -9, of all of them at once."""
        for node in nodes:
            self.processes[node].kill()
        for node in nodes:
            self.processes[node].wait()

    def run(self, asked, *command, lines=()):
        command = [self.binary, *command, "--bootstrap", self.public(asked)]
        text = "".join(f"{line}\n" for line in lines)
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=2 * READY_S)

    def ask(self, asked, *command):
        """What a command says with `--json`, or nothing if it fails."""
        done = self.run(asked, *command, "--json")
        return [json.loads(line) for line in done.stdout.splitlines()] if done.returncode == 0 else []

    def await_brokers(self, asked, count):
        """Waits until a node knows so many brokers."""
        wait_for(f"{count} brokers", lambda: [len(it["brokers"]) for it in self.ask(asked, "cluster", "describe")] == [count])

    def voters(self, asked):
        return {row["node"] for row in self.ask(asked, "quorum", "status") if row["role"] in ("leader", "voter")}

    def said(self, node):
        with open(f"{self.dir}/{node}.log", errors="replace") as log:
            return log.read()
