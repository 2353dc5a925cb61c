"""Machines that are network namespaces, each with a shell, a working directory and at most one server."""

import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from net_cluster import Network

PATIENCE_S = 90


def until(what, test):
    deadline = time.monotonic() + PATIENCE_S
    while not (found := test()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)
    return found


class Machine:
    def __init__(self, network, number, home, programs):
        self.namespace = network.namespace(number)
        self.address = network.address("i", number)
        self.home = home
        self.environment = {"PATH": f"{programs}:{os.environ['PATH']}"}
        self.server = None
        self.server_command = None

        home.mkdir()
        (home / "log").touch()
        # A broker advertises the address of its default route, which leads no further than the bridge.
        network.inside(number, "route", "add", "default", "dev", "ethi")

    def shell(self, script):
        command = ["ip", "netns", "exec", self.namespace, "bash", "-ec", script]
        return {"args": command, "cwd": self.home, "env": self.environment, "stdin": subprocess.DEVNULL}

    def run(self, script):
        return subprocess.run(**self.shell(script), capture_output=True, text=True, timeout=2 * PATIENCE_S)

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
        known = len(self.log())
        with open(self.home / "log", "ab") as log:
            self.server = subprocess.Popen(**self.shell(f"exec {self.server_command}"), stdout=log, stderr=log)

        def is_listening():
            assert self.server.poll() is None, "the server has ended"
            return any(line in self.log()[known:] for line in ("serving on", "REST API on"))

        until("a server to listen", is_listening)

    def kill(self):
        if self.server:
            self.server.kill()
            self.server.wait()

    def log(self):
        return (self.home / "log").read_text(errors="replace")


@contextmanager
def machines(count, programs):
    """The machines by their numbers. Their logs are printed after a failure."""
    network = Network(range(1, count + 1))
    with tempfile.TemporaryDirectory(prefix="highwater-platform-") as scratch, ExitStack() as cleanup:
        cleanup.callback(network.down)
        network.up()
        numbered = {number: Machine(network, number, Path(scratch, str(number)), programs) for number in network.nodes}
        for machine in numbered.values():
            cleanup.callback(machine.kill)

        try:
            yield numbered
        except BaseException:
            for number, machine in numbered.items():
                print(f"--- machine {number}:\n{machine.log()[-2500:]}", file=sys.stderr)
            raise
