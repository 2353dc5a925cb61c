"""Instances of the workload program, and the command line beside them. It uses only the standard library."""

import os
import re
import subprocess
import urllib.request
from pathlib import Path

from harness import Server

PATIENCE_S = 90


def example(name):
    return os.path.abspath(f"{os.environ['EXAMPLES']}/{name}")


def workload(*arguments):
    return [example("streams-workload"), *map(str, arguments)]


def highwater(bootstrap, *arguments, text=None):
    command = [os.environ["HIGHWATER"], *map(str, arguments), "--bootstrap", bootstrap]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, check=True).stdout.decode(errors="replace")


class Instance(Server):
    """It starts when it is created, and keeps its state folder and its log when it is started again."""

    program = "streams-workload"

    def __init__(self, folder, arguments, keys):
        super().__init__(Path(folder))
        self.name = self.dir.name
        self.address = f"127.0.0.1:{self.port}"
        self.arguments = arguments
        self.keys = {"state.dir": self.dir / "state", "application.server": self.address} | keys
        self.start()

    def __enter__(self):
        return self

    def command(self):
        return [example(self.program), *self.arguments, *(f"{key}={value}" for key, value in self.keys.items())]

    def start(self):
        """Does not wait, because some instances are expected to fail."""
        self.launch()

    def stop(self):
        assert super().stop() == 0

    def metric(self, name):
        """The sum over its labels; 0 while it does not serve."""
        try:
            with urllib.request.urlopen(f"http://{self.address}/metrics", timeout=30) as response:
                text = response.read().decode()
        except OSError:
            return 0
        return sum(map(int, re.findall(rf"^highwater_streams_{name}{{.*}} (\d+)$", text, re.MULTILINE)))

    def expect_failure(self, *phrases):
        assert self.process.wait(PATIENCE_S) == 1
        assert all(phrase in self.log().splitlines()[-1] for phrase in phrases), phrases
