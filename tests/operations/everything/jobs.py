"""The shop's queue: a share group with order by key, retries and dead letters."""

import logging
from random import Random

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Message, Producer, ShareConsumer
from deployment import TIERED, Deployment, Endpoint
from judges import Delivery, judge_deliveries, judge_exact
from loops import BURST_SECONDS, BURST_SIZE, Flow, Loops

TOPIC = "shop-jobs"
DEAD_LETTERS = "dlq.shop-jobs"
GROUP = "shop-workers"
KEYS = 20
KINDS = 8 * ["good"] + ["fails once", "poison"]


class Jobs:
    def __init__(self, deployment: Deployment, random: Random) -> None:
        self.deployment = deployment
        self.random = random
        # A job's number is its index.
        self.kinds: list[str] = []
        self.stored: list[int] = []
        self.released: set[int] = set()
        self.done: set[int] = set()
        self.deliveries: list[Delivery] = []
        self.flow = Flow("jobs")
        self.flows = [self.flow]

        deployment.cli(f"topic create {TOPIC} --partitions 2 {TIERED}")
        deployment.cli(f"topic create {DEAD_LETTERS} {TIERED} -c errors.deadletterqueue.group.enable=true")
        self._configure_group()

        client = deployment.endpoint.client("shop")
        self.producer = Producer(client | {"enable.idempotence": True, "on_delivery": self._note_stored})
        # A second worker could hold a delivery of a former leader, which the judge would take for a repetition.
        self.consumer = ShareConsumer(client | {"group.id": GROUP, "share.acknowledgement.mode": "explicit"})

    def _configure_group(self) -> None:
        settings = ["share.auto.offset.reset=earliest", "share.ordering=key", "share.retry.backoff.ms=500",
                    f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
                    "errors.deadletterqueue.copy.record.enable=true"]
        self.deployment.cli_as("shop", f"group alter {GROUP} -c {' -c '.join(settings)}")

    def start(self, writers: Loops, readers: Loops) -> None:
        self.consumer.subscribe([TOPIC])
        writers.start(self._submit, BURST_SECONDS)
        readers.start(self._work, 0.1)

    def judge(self) -> list[str]:
        endpoint = self.deployment.endpoint
        jobs = range(len(self.kinds))
        poison = [job for job in jobs if self.kinds[job] == "poison"]
        return [*judge_exact("the stored jobs", read_jobs(endpoint, TOPIC), jobs),
                *judge_exact("the finished jobs", self.done, jobs),
                # A new leader may write a letter again: see docs/queues.md.
                *judge_exact("the dead letters", set(read_jobs(endpoint, DEAD_LETTERS)), poison),
                *judge_deliveries(self.deliveries)]

    def judge_restored(self, endpoint: Endpoint, count_min: int) -> list[str]:
        required = set(self.stored[:count_min])
        found = [job for job in read_jobs(endpoint, TOPIC) if job in required]
        return judge_exact("the restored jobs", found, required)

    def _submit(self) -> None:
        for _ in range(BURST_SIZE):
            job = len(self.kinds)
            self.kinds.append(self.random.choice(KINDS))
            self.flow.submit(job)
            self.producer.produce(TOPIC, str(job), key=str(self.random.randrange(KEYS)))
        self.producer.poll(0)

    def _note_stored(self, error: KafkaError | None, message: Message) -> None:
        assert not error, f"job {message.value()}: {error}"
        self.stored.append(int(message.value()))

    def _work(self) -> None:
        try:
            self._process(list(self.consumer.poll(1)))
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            logging.info("the queue's worker got %s", error)

    def _process(self, records: list[Message]) -> None:
        for record in records:
            assert not record.error(), record.error()
            self.consumer.acknowledge(record, self._run(int(record.value())))

        outcomes = self.consumer.commit_sync() if records else {}
        confirmed = {partition.partition for partition, error in outcomes.items() if not error}
        for record in records:
            job = int(record.value())
            self.deliveries.append(Delivery(job, record.key(), job in self.done and record.partition() in confirmed))

    def _run(self, job: int) -> AcknowledgeType:
        if self.kinds[job] == "fails once" and job not in self.released:
            self.released.add(job)
            return AcknowledgeType.RELEASE

        self.done.add(job)
        self.flow.complete(job)
        return AcknowledgeType.REJECT if self.kinds[job] == "poison" else AcknowledgeType.ACCEPT


def read_jobs(endpoint: Endpoint, topic: str) -> list[int]:
    return [int(message.value()) for message in endpoint.read("shop", topic)]
