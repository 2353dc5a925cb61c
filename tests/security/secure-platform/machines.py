"""Machines that are network namespaces, each with a shell, a working directory and at most one server."""

import os
import subprocess
from contextlib import ExitStack, contextmanager

from harness import Server
from net_cluster import Network

PATIENCE_S = 90
POLL_S = 0.2


class Machine(Server):
    inherited_environment = {}
    start_seconds = PATIENCE_S
    poll_seconds = POLL_S

    def __init__(self, network, number, programs):
        super().__init__()
        self.name = f"machine {number}"
        self.namespace = network.namespace(number)
        self.address = network.address("i", number)
        self.environment = {"PATH": f"{programs}:{os.environ['PATH']}"}
        self.server_command = None

        # A broker advertises the address of its default route, which leads no further than the bridge.
        network.inside(number, "route", "add", "default", "dev", "ethi")

    def shell(self, script):
        return ["ip", "netns", "exec", self.namespace, "bash", "-ec", script]

    def run(self, script):
        return subprocess.run(self.shell(script), cwd=self.dir, env=self.environment, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=2 * PATIENCE_S)

    def output(self, script):
        done = self.run(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}"
        return done.stdout.strip()

    def fails(self, command, message):
        done = self.run(f"exec {command}")
        assert done.returncode != 0 and message in done.stderr, done

    def start(self, command=None):
        """Starts a server, by default with the last command, and waits until it listens."""
        self.kill()
        self.server_command = command or self.server_command
        super().start()

    def command(self):
        return self.shell(f"exec {self.server_command}")

    def is_ready(self):
        return any(line in self.log_since_start() for line in ("serving on", "REST API on"))


@contextmanager
def machines(count, programs):
    """The machines by their numbers. Their logs are printed after a failure."""
    network = Network(range(1, count + 1))
    with ExitStack() as cleanup:
        cleanup.callback(network.down)
        network.up()
        yield {number: cleanup.push(Machine(network, number, programs)) for number in network.nodes}
