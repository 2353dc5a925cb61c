"""No process outlives its test, and a failure says why."""

import contextlib
import io
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness import Broker, Cluster, wait_for

SETTINGS = ["num.shards=1", "http.listeners="]
# A test that prints the process id of its paused broker, and then hangs.
HANGING_TEST = """
import pathlib, signal, sys
from harness import Broker
with Broker("num.shards=1", folder=pathlib.Path(sys.argv[1])) as broker:
    broker.pause()
    print(broker.process.pid, flush=True)
    signal.pause()
"""


def has_ended(pid: int) -> bool:
    try:
        return "State:\tZ" in Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True


class Failures(unittest.TestCase):
    def setUp(self) -> None:
        self.shown = self.enterContext(contextlib.redirect_stderr(io.StringIO()))

    def test_a_failing_test_shows_the_logs_and_leaves_nothing(self) -> None:
        with self.assertRaisesRegex(TimeoutError, "a miracle"), Cluster(*SETTINGS, size=2) as cluster:
            wait_for("a miracle", lambda: False, seconds=0)

        for node, broker in cluster.brokers.items():
            self.assertTrue(has_ended(broker.process.pid))
            self.assertFalse(broker.dir.exists())
            self.assertIn(f"--- broker {node} ", self.shown.getvalue())
        self.assertIn("serving on", self.shown.getvalue())

    def test_a_killed_test_takes_its_broker_with_it(self) -> None:
        folder = self.enterContext(tempfile.TemporaryDirectory())
        with subprocess.Popen([sys.executable, "-c", HANGING_TEST, folder], stdout=subprocess.PIPE) as test:
            try:
                pid = int(test.stdout.readline())
                self.assertFalse(has_ended(pid))
            finally:
                test.send_signal(signal.SIGKILL)
        wait_for("the end of the broker", lambda: has_ended(pid))

    def test_a_broker_that_cannot_start_fails_with_its_error(self) -> None:
        with self.assertRaisesRegex(AssertionError, "(?s)has ended with.*num.shards"), Broker("num.shards=many"):
            pass
