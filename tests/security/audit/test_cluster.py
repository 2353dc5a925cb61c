"""The audit topic while its cluster grows, fails and shrinks."""

import signal
import struct
import unittest

from brokers import AuditedBroker, Connection, array, replicas, string
from harness import wait_for


class ChangingCluster(unittest.TestCase):
    def test_the_log_outlives_the_first_node_and_blocks_no_drain(self):
        first = self.enterContext(AuditedBroker())
        first.add_user("root")
        first.ask("topic create t1")
        first.ask("topic delete t1")
        first.records()

        second = self.enterContext(AuditedBroker(2, first))
        third = self.enterContext(AuditedBroker(3, first))
        wait_for("three replicas", lambda: replicas(first) == (1, 2, 3))
        first.ask("cluster health --can-stop 1 --wait 60")
        second.ask("topic create t2 --replication-factor 2")
        second.records()

        first.kill()
        third.ask("topic create t3 --replication-factor 2")
        records = third.records("--resource t* --outcome succeeded")
        self.assertEqual(
            [(record["resource"], record["node"]) for record in records], [("t1", 1), ("t1", 1), ("t2", 2), ("t3", 3)]
        )

        # With one replica left, the topic takes no records.
        second.kill()
        self.assertEqual(third.request("GET", "/subjects", user="nobody")[0], 401)
        self.assertGreater(third.metric("highwater_audit_records_pending"), 0)
        second.start()
        first.start()
        self.assertEqual(len(third.records("--principal nobody")), 1)

        wait_for("three replicas", lambda: replicas(second) == (1, 2, 3))
        self.assertIn("no replicas left", second.ask("broker drain 3"))
        self.assertEqual(replicas(second), (1, 2))

    def test_a_request_in_progress_is_recorded_after_a_crash(self):
        first = self.enterContext(AuditedBroker())
        first.add_user("root")
        first.ask("topic create orders")
        second = self.enterContext(AuditedBroker(2, first))
        wait_for("the user", lambda: second.request("GET", "/subjects")[0] == 200)

        # The request waits for the frozen controller.
        with Connection(second, "root") as client:
            first.process.send_signal(signal.SIGSTOP)
            client.send(20, 1, array([string("orders")]) + struct.pack(">i", 60_000))
            wait_for("the stored record", lambda: b"DeleteTopics" in (second.data / ".audit").read_bytes())
            second.kill()
        first.process.send_signal(signal.SIGCONT)
        second.start()

        (deletion,) = [record for record in second.records("--resource orders") if record["node"] == 2]
        self.assertEqual((deletion["operation"], deletion["outcome"]), ("DeleteTopics", "unknown"))
        self.assertIn("crashed", deletion["detail"])
