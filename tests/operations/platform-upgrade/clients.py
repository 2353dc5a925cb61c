"""A Rust consumer that uses `assign` with a group id, and a share group with dead letters."""

import subprocess
from contextlib import closing

from confluent_kafka import OFFSET_INVALID, Consumer, TopicPartition
from deployment import NEW_APPLICATION, OLD_APPLICATION, Deployment, expect

LEDGER = [f"entry-{number}" for number in range(5)]
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name=dlq.jobs"
WARNING = "dead letters of group workers: no ACL applies"


class Clients:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.cli = deployment.cli
        self.config = deployment.create_user("auditor", "Read --topic ledger --group audit") | {"group.id": "audit"}
        self.has_share_groups = not deployment.is_from_0_1_0
        self.rejected: list[str] = []

    def run_old(self) -> None:
        self.deployment.write("ledger", LEDGER)
        self._read_ledger(OLD_APPLICATION, 2, {})

        if self.has_share_groups:
            self.cli("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true")
            self.cli(f"group alter workers -c share.auto.offset.reset=earliest -c {DEAD_LETTER_TOPIC} "
                     "-c errors.deadletterqueue.copy.record.enable=true")
            self._reject_job()

    def upgrade(self) -> None:
        settings = {"enable.auto.commit": "false"} if self.deployment.is_from_0_1_0 else {}
        self._read_ledger(NEW_APPLICATION, 4, settings)

        if self.has_share_groups:
            self._reject_job()
            assert WARNING in self._health(), self._health()

            self.cli(f"group alter workers -c {DEAD_LETTER_TOPIC}")
            self._reject_job()
            assert WARNING not in self._health(), self._health()

    def _read_ledger(self, program: str, count: int, settings: dict[str, str]) -> None:
        keys = [f"{key}={value}" for key, value in (self.config | settings).items()]
        output = subprocess.check_output([program, "assign", str(count), *keys], text=True, timeout=60)
        assert output.split() == LEDGER[:count], output

        with closing(Consumer(self.config)) as consumer:
            (committed,) = consumer.committed([TopicPartition("ledger", 0)], 60)
        assert committed.offset == (OFFSET_INVALID if self.deployment.is_from_0_1_0 else count), committed

    def _reject_job(self) -> None:
        job = f"job-{len(self.rejected)}"
        self.deployment.write("jobs", [job])
        assert self.cli("consume jobs --share-group workers --reject --count 1").split() == [job]

        self.rejected.append(job)
        expect("the dead letters", lambda: self.deployment.values("dlq.jobs"), self.rejected)

    def _health(self) -> str:
        return self.cli("cluster health --wait 60 --disk-used-max 100")
