"""A change takes effect only after its record is durable, unless the disk hangs or fails."""

import contextlib
import struct
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor

from brokers import AuditedBroker, Connection, array, string
from harness import wait_for

UNSYNCED = "highwater_audit_unsynced_changes_total"
SCHEMA = {"schema": '"int"'}


class Durability(unittest.TestCase):
    def setUp(self):
        self.broker = self.enterContext(AuditedBroker())
        self.broker.add_user("root")
        self.broker.ask("topic create orders --partitions 1")
        self.assertEqual(self.broker.request("POST", "/subjects/first/versions", {"schema": '"long"'})[0], 200)
        self.broker.records()
        self.file = self.broker.data / ".audit"

    @contextlib.contextmanager
    def syncs(self, fault):
        """Injects a fault into the syncs of the audit file alone."""
        paths = [f"--trace-path={self.file}", f"--trace-path={self.file}.new"]
        command = ["strace", "-f", "-o/dev/null", f"-p{self.broker.process.pid}", *paths, "--trace=fdatasync"]
        with subprocess.Popen([*command, f"--inject=fdatasync:{fault}"], stderr=subprocess.PIPE, text=True) as tracer:
            try:
                while "attached" not in (line := tracer.stderr.readline()):
                    self.assertTrue(line, "strace has ended")
                yield
            finally:
                # It does not end on SIGTERM while it delays a killed process.
                tracer.kill()

    def wait_until_written(self, text):
        wait_for("the written record", lambda: text in self.file.read_bytes(), interval=0.01)

    def outcomes(self, resource, operation):
        records = self.broker.records(f"--resource {resource}")
        return [record["outcome"] for record in records if record["operation"] == operation]

    def test_a_power_loss_before_the_sync_leaves_no_change(self):
        durable = self.file.read_bytes()
        with (
            Connection(self.broker, "root") as admin,
            Connection(self.broker, "root") as other,
            ThreadPoolExecutor() as pool,
            self.syncs("delay_enter=60s"),
        ):
            admin.send(20, 1, array([string("orders")]) + struct.pack(">i", 60_000))
            pool.submit(self.broker.request, "POST", "/subjects/second/versions", SCHEMA)
            self.wait_until_written(b"DeleteTopics")
            self.wait_until_written(b'"second"')

            # Changes that did not wait would have been made by now.
            for _ in range(20):
                other.describe("orders")
            self.assertEqual(self.broker.metric(UNSYNCED), 0)
            self.broker.process.kill()

        self.broker.process.wait()
        self.file.write_bytes(durable)
        self.broker.start()
        self.assertIn("orders", self.broker.ask("topic list"))
        self.assertEqual(self.broker.request("GET", "/subjects"), (200, ["first"]))

    def test_a_crash_between_a_change_and_its_outcome_leaves_a_record(self):
        self.broker.ask("topic delete orders")
        self.assertEqual(self.broker.request("POST", "/subjects/second/versions", SCHEMA)[0], 200)
        self.broker.kill()

        # Only the lines that the changes have waited for are certain to survive a power loss.
        lines = self.file.read_bytes().split(b"\n")
        awaited = [line for line in lines if b"crashed" in line and (b"DeleteTopics" in line or b'"second"' in line)]
        self.file.write_bytes(b"\n".join(awaited))
        self.broker.start()
        self.assertIn("unknown", self.outcomes("orders", "DeleteTopics"))
        self.assertIn("unknown", self.outcomes("second", "Register"))

    def test_a_hung_or_full_disk_blocks_no_change(self):
        for name, fault in [("hung", "delay_enter=60s"), ("full", "error=ENOSPC")]:
            with self.subTest(name):
                before = self.broker.metric(UNSYNCED)
                with self.syncs(fault):
                    self.broker.ask(f"topic create {name}")
                    self.assertEqual(self.broker.request("POST", f"/subjects/{name}/versions", SCHEMA)[0], 200)
                    self.assertEqual(self.broker.metric(UNSYNCED), before + 2)

                self.assertEqual(self.outcomes(name, "CreateTopics"), ["succeeded"])
                self.assertEqual(self.outcomes(name, "Register"), ["succeeded"])
        self.assertIn("before their audit records are durable", self.broker.log())
