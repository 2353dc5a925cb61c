"""A share group with accepted, released, rejected and undelivered records, and its dead letters."""

from confluent_kafka import AcknowledgeType, ShareConsumer
from harness import wait_for
from workload import Workload

OUTCOMES = {"accepted": AcknowledgeType.ACCEPT, "released": AcknowledgeType.RELEASE, "rejected": AcknowledgeType.REJECT}
JOBS = ["accepted", "rejected", "released", "accepted", "accepted", "released", "rejected", "accepted"]
CONFIG = {
    "share.auto.offset.reset": "earliest",
    "share.delivery.count.limit": "7",
    "errors.deadletterqueue.topic.name": "dlq.jobs",
    "errors.deadletterqueue.copy.record.enable": "true",
}


def write(workload: Workload, topic_config: dict) -> None:
    workload.create_topic("jobs", topic_config)
    workload.create_topic("dlq.jobs", {"errors.deadletterqueue.group.enable": "true", **topic_config})
    workload.target.cli("group alter workers " + " ".join(f"-c {key}={value}" for key, value in CONFIG.items()))

    jobs = workload.write(workload.producer(), "jobs", [(f"job {index}", job) for index, job in enumerate(JOBS)])
    work(workload)
    released = [job for job in jobs if job["value"] == "released"]
    rejected = [job for job in jobs if job["value"] == "rejected"]
    await_letters(workload, rejected)
    undelivered = workload.write(workload.producer(), "jobs", [("job 8", "undelivered")])

    partition = {"topic": "jobs", "partition": 0, "start_offset": released[0]["offset"]}
    workload.written["queue"] = {
        "group": {"group": "workers", "type": "share", "config": CONFIG, "partitions": [partition]},
        "deliveries": with_delivery_count(released, 2) + with_delivery_count(undelivered, 1),
        "redriven": with_delivery_count(rejected, 1),
    }


def work(workload: Workload) -> None:
    config = {"group.id": "workers", "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(workload.config | config) as consumer:
        consumer.subscribe(["jobs"])
        records = wait_for("the jobs", lambda: list(consumer.poll(1.0)))
        assert len(records) == len(JOBS), "the jobs are one batch"

        for record in records:
            consumer.acknowledge(record, OUTCOMES[record.value().decode()])
        errors = consumer.commit_sync()
        assert not any(errors.values()), errors


def await_letters(workload: Workload, rejected: list[dict]) -> None:
    def are_written() -> bool:
        (partition,) = workload.rows("group describe workers")[0]["partitions"]
        return partition["pending_dead_letters"] == 0

    wait_for("the dead letters", are_written)
    letters = workload.rows("consume dlq.jobs --exit-at-end")
    assert [letter["key"] for letter in letters] == [job["key"] for job in rejected], letters
    workload.written["records"] += letters
    workload.log("dlq.jobs")["end_offset"] = len(letters)


def with_delivery_count(jobs: list[dict], count: int) -> list[dict]:
    return [job | {"delivery_count": count} for job in jobs]
