"""What the operators do, by the manual's procedures. Each operation begins and ends with a healthy cluster."""

import itertools
import json
import logging
import os
import re
from random import Random

from applications import Applications
from deployment import RACKS, Deployment
from drill import hold_new_point, release_point, run_drill
from harness import wait_for
from migrations import Migrations
from processes import NEW_HIGHWATER, Node, Service

ENCRYPTED_TOPICS = ("bank-transfers", "shop-db.public.orders", "shop-jobs")
POINTS_REWRAPPED = "all restore points are under the first master key"
# The names of methods, by whether they restart processes.
RESTARTING = ("rotate_master_key", "rotate_node_key", "crash_rack", "wipe_rack")
STEADY = ("drain", "freeze_rack", "migrate", "drill")


class Operations:
    def __init__(self, deployment: Deployment, applications: Applications, random: Random) -> None:
        self.deployment = deployment
        self.applications = applications
        self.random = random
        self.migrations = Migrations(applications.orders, random)
        self.key_versions = itertools.count(2)
        self.complaints: list[str] = []

    def perform(self, name: str) -> None:
        logging.info(name)
        getattr(self, name)()

        for process in self.deployment.processes:
            process.assert_running()
        self.deployment.await_health()
        self.applications.await_results()

    def upgrade(self) -> None:
        self.deployment.binary = NEW_HIGHWATER
        for process in self.deployment.processes:
            process.binary = NEW_HIGHWATER

        first_half, second_half = self._split_brokers()
        self._restart(first_half)
        self._rotate_data_key()
        self.applications.await_results()
        self._restart(second_half)
        self._restart(self.deployment.services)

    def rotate_master_key(self) -> None:
        key_file = self.deployment.key_file
        new_key = os.urandom(32).hex()
        key_file.write_text(f"{new_key}\n{key_file.read_text()}")

        first_half, second_half = self._split_brokers()
        self._restart(first_half)
        self._do_chores()
        point = hold_new_point(self.deployment)
        # A broker of the second half can still store a point under the old key.
        assert not any(POINTS_REWRAPPED in node.log_since_start() for node in first_half)
        self._restart(second_half)
        wait_for("the retirement of the old master key", self._is_old_key_retired, 300, interval=2)

        key_file.write_text(new_key)
        self._restart(self.deployment.nodes)
        self.complaints += release_point(self.deployment, point)

    def rotate_node_key(self) -> None:
        node = self.random.choice(self.deployment.nodes)
        self._stop(node)
        self.deployment.invite(node)
        node.start()

    def crash_rack(self) -> None:
        for process in self._kill_rack():
            process.start()

    def wipe_rack(self) -> None:
        for process in self._kill_rack():
            if isinstance(process, Node):
                process.wipe()
                self.deployment.invite(process)
            process.start()

    def freeze_rack(self) -> None:
        """Unlike a crash, this closes no connection, and the processes return with their outdated state."""
        processes = self._choose_rack()
        for process in processes:
            process.pause()

        self._work_without_rack()
        for process in processes:
            process.resume()

    def drain(self) -> None:
        node = self.random.choice(self.deployment.nodes)
        placement = self._placement()
        logging.info("  draining %s", node.name)
        self.deployment.cli(f"broker drain {node.number} --no-wait")
        self._do_chores()
        self.deployment.cli(f"broker drain {node.number}")
        self.applications.await_results()

        self.deployment.cli(f"broker drain {node.number} --undo")
        self.deployment.cli("cluster rebalance")

        # The rebalance evens out sizes, so it returns only a few large replicas. The judge of resources would then
        # compare a broker that has 8 replicas with the same broker that has 46.
        self.deployment.cli("reassignment start --file -", placement)

    def migrate(self) -> None:
        self.migrations.backfill()
        self.migrations.migrate()

    def drill(self) -> None:
        self.complaints += run_drill(self.deployment, self.applications)

    def _placement(self) -> str:
        """The current replicas of all partitions, as a file for `reassignment start`."""
        names = [json.loads(line)["topic"] for line in self.deployment.cli("topic list --internal --json").splitlines()]
        topics = map(json.loads, self.deployment.run("topic", "describe", "--json", *names).stdout.splitlines())
        partitions = [{"topic": topic["topic"], "partition": row["partition"], "replicas": row["replicas"]}
                      for topic in topics for row in topic["partitions"]]
        return json.dumps({"version": 1, "partitions": partitions})

    def _is_old_key_retired(self) -> bool:
        """Whether the brokers have logged all that docs/encryption.md says to wait for."""
        logs = [node.log_since_start() for node in self.deployment.nodes]
        rewrapped = logged_offset("data keys wrapped anew", "".join(logs))
        erased = min(logged_offset("retired keys are erased", log) for log in logs)
        return 0 <= rewrapped <= erased and POINTS_REWRAPPED in logs[0]

    def _split_brokers(self) -> tuple[list[Node], list[Node]]:
        nodes = self.random.sample(self.deployment.nodes, len(self.deployment.nodes))
        middle = len(nodes) // 2
        return nodes[:middle], nodes[middle:]

    def _restart(self, processes: list[Node] | list[Service]) -> None:
        for process in processes:
            self._stop(process)
            process.start()
            self.deployment.await_health()

    def _stop(self, process: Node | Service) -> None:
        if isinstance(process, Node):
            self.deployment.await_health(f"--can-stop {process.number}")
        logging.info("  restarting %s", process.name)
        process.assert_running()
        assert process.stop() == 0, f"{process.name} has exited with {process.process.returncode} after SIGTERM"

    def _choose_rack(self) -> list[Node | Service]:
        """The processes of a rack, once the cluster says that it can do without their brokers."""
        rack = self.random.choice(RACKS)
        numbers = [node.number for node in self.deployment.nodes if node.rack == rack]
        self.deployment.await_health(" ".join(f"--can-stop {number}" for number in numbers))
        logging.info("  losing rack %s", rack)
        return [process for process in self.deployment.processes if process.rack == rack]

    def _kill_rack(self) -> list[Node | Service]:
        processes = self._choose_rack()
        for process in processes:
            process.crash()
        self._work_without_rack()
        return processes

    def _work_without_rack(self) -> None:
        self.applications.await_results()
        self._do_chores()
        self.applications.await_results()
        logging.info("  the rack returns")

    def _do_chores(self) -> None:
        """What the teams do in the middle of an operation, of which they know nothing."""
        self.migrations.migrate()
        self._rotate_data_key()
        self.complaints += self.applications.transfers.judge_replay()

    def _rotate_data_key(self) -> None:
        topic = self.random.choice(ENCRYPTED_TOPICS)
        logging.info("  rotating the data key of %s", topic)
        self.deployment.cli(f"topic alter {topic} -c encryption.key.version={next(self.key_versions)}")


def logged_offset(message: str, log: str) -> int:
    """The highest offset with which the message was logged, or -1."""
    return max(map(int, re.findall(rf"{message}.*offset: (\d+)", log)), default=-1)
