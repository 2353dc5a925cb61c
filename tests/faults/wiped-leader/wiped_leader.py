"""Wipes the last leader: `wiped_leader.py HIGHWATER`. See `run`."""

import sys
import threading
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from live import READY_S, read_topic
from local_cluster import LocalCluster

TOPIC, PARTITIONS = "records", 4
LOAD_S = 2


class Writer(threading.Thread):
    """Writes with acks=all until it is stopped; remembers where each acknowledged record lies."""

    def __init__(self, bootstrap):
        super().__init__(daemon=True)
        self.stopping, self.acknowledged = threading.Event(), {}
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 1,
                                  "queue.buffering.max.messages": 1000, "log_level": 0})

    def run(self):
        number = 0
        while not self.stopping.is_set():
            try:
                value = b"%d" % number
                self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self.on_delivery)
                number += 1
                self.producer.poll(0)
            except BufferError:
                self.producer.poll(0.01)
        # What is on its way now is answered by nobody.
        self.producer.purge()
        self.producer.poll(1)

    def on_delivery(self, error, message):
        if error is None:
            self.acknowledged[message.partition(), message.offset()] = message.value()


def leaders(admin):
    partitions = admin.list_topics(TOPIC, 30).topics[TOPIC].partitions
    return {partition: partitions[partition].leader for partition in partitions}


def await_leaders(admin, brokers):
    """Waits until all leaders are among these. (librdkafka's look-up of offsets stays with the leader it knew first.)"""
    end = time.monotonic() + READY_S
    while not set(leaders(admin).values()) <= set(brokers):
        assert time.monotonic() < end, f"leaders are {leaders(admin)}, running are {brokers}"
        time.sleep(0.05)


def run(binary, comes_back):
    """One life and one death of a cluster; returns how many acknowledged records are not where they were."""
    with LocalCluster(binary) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result()
        writer = Writer(cluster.bootstrap)
        writer.start()
        time.sleep(LOAD_S)
        wiped = leaders(admin)[0]
        led = sum(leader == wiped for leader in leaders(admin).values())
        cluster.kill(1, 2, 3)
        writer.stopping.set()
        writer.join()
        cluster.wipe(wiped)
        survivors = [broker for broker in (1, 2, 3) if broker != wiped]
        begin = time.monotonic()
        cluster.start_only(*survivors, *([wiped] if comes_back else []))
        await_leaders(admin, survivors)
        ready = time.monotonic() - begin
        found = read_topic(cluster.bootstrap, TOPIC, PARTITIONS)
        lost = sum(found.get(place) != value for place, value in writer.acknowledged.items())
        print(f"broker {wiped} wiped, leader of {led} of {PARTITIONS} partitions, {'three' if comes_back else 'two'} brokers "
              f"started, all led after {ready:.1f} s: {len(writer.acknowledged)} acknowledged, {lost} lost", flush=True)
        return lost + (not writer.acknowledged)


def main():
    failed = sum(run(sys.argv[1], comes_back) for comes_back in (False, True))
    print(f"wiped-leader: {'FAILED' if failed else 'nothing lost'}")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main()
