"""Racks, voters and links of real clusters. Times have only lower bounds, which hold on a busy machine too."""

import os
import time
import unittest

from harness import Cluster, wait_for

SETTINGS = ["num.shards=1", "http.listeners=", "log.write.ahead.bytes=1048576"]
NODES = {1, 2, 3}


class Racks(unittest.TestCase):
    def test_a_rack_is_reported_lost_and_replaced(self) -> None:
        cluster = self.enterContext(Cluster(*SETTINGS, size=5, racks="abc", voters=[3, 4, 5]))
        self.assertEqual(cluster.quorum().voters, {3, 4, 5})
        self.assertEqual(cluster.add(rack="c"), 6)
        cluster.wait_for_brokers()
        self.assertEqual(cluster.metadata().racks, {1: "a", 2: "b", 3: "c", 4: "a", 5: "b", 6: "c"})

        cluster.cli("topic create orders --partitions 2 --replication-factor 3")
        cluster.cli("produce orders", "tea\n")
        rack = cluster.rack("a")
        cluster.kill(*rack)
        self.assertEqual(cluster.running(), [2, 3, 5, 6])
        cluster.wait_for_brokers()
        self.assertIn(cluster.controller(), {3, 5})

        cluster.wipe(*rack)
        self.assertFalse(any(cluster[node].data.exists() for node in rack))
        cluster.start(*rack)
        cluster.restart(6)
        cluster.wait_until_in_sync(replicas_min=3)
        self.assertEqual(cluster[6].log().count("serving on"), 2)
        self.assertEqual(cluster.cli("consume orders --from earliest --count 1"), "tea\n")


class Links(unittest.TestCase):
    """The topic has a partition on each broker, and acknowledges only what all three have."""

    @classmethod
    def setUpClass(cls) -> None:
        # With the default session, a slow link or a busy machine could change the leaders.
        cls.cluster = cls.enterClassContext(Cluster(*SETTINGS, "broker.session.timeout.ms=4000", has_links=True))
        cls.cluster.cli("topic create orders --partitions 3 --replication-factor 3 --config min.insync.replicas=3")

    def setUp(self) -> None:
        self.addCleanup(self.cluster.links.heal)
        self.cluster.wait_until_in_sync()
        self.controller = self.cluster.controller()

    def partitions(self):
        return self.cluster.metadata(self.controller).topics["orders"]

    def choose_leader(self) -> tuple[int, int]:
        """A partition with its leader, which is not the controller."""
        def leaders() -> list[tuple[int, int]]:
            return [(index, it.leader) for index, it in self.partitions().items() if it.leader != self.controller]

        return wait_for("a leader beside the controller", leaders)[0]

    def seconds_to_produce(self, partition: int, value: str) -> float:
        began = time.monotonic()
        self.cluster.cli(f"produce orders --partition {partition} --compression none", f"{value}\n")
        return time.monotonic() - began

    def test_a_delay_slows_each_acknowledgement(self) -> None:
        self.cluster.links.delay(NODES, NODES, seconds=0.3)
        # The record travels to the followers, and their next fetch back to the leader.
        self.assertGreaterEqual(self.seconds_to_produce(0, "tea"), 2 * 0.3)

    def test_a_limit_is_shared_by_the_followers(self) -> None:
        value = os.urandom(100_000).hex()
        self.cluster.links.limit(NODES, NODES, bytes_per_second=len(value))
        self.assertGreaterEqual(self.seconds_to_produce(0, value), 1.9)

    def test_a_one_way_cut_spares_the_connections_of_the_other_side(self) -> None:
        partition, leader = self.choose_leader()
        (follower,) = NODES - {leader, self.controller}
        self.cluster.links.cut_one_way([leader], [follower])
        self.seconds_to_produce(partition, "tea")

    def test_the_leader_changes_while_it_is_cut_off_and_returns_to_the_isr(self) -> None:
        partition, leader = self.choose_leader()
        others = NODES - {leader}
        self.cluster.links.cut([leader], others)
        wait_for("another leader", lambda: self.partitions()[partition].leader in others)
        self.assertTrue(self.cluster[leader].is_running())
        self.assertNotIn(leader, self.cluster.metadata(self.controller).racks)

        self.cluster.links.heal()
        self.cluster.wait_for_brokers()
        self.cluster.wait_until_in_sync(replicas_min=3)
        self.seconds_to_produce(partition, "tea")
