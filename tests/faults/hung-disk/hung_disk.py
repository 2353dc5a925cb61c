"""Hangs one disk of three and measures who is acknowledged: `hung_disk.py HIGHWATER [OPTIONS]`. See `run`."""

import argparse
import glob
import os
import socket
import subprocess
import sys
import tempfile
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from ports import free_ports

NODES, PARTITIONS, TOPIC = 3, 6, "records"
CALM_S, HANG_S, CALM_AFTER_S, LIMIT_S, READY_S = 2, 15, 3, 5, 120
SYNCS = "fsync,fdatasync,sync_file_range"
CHANGES = "pwrite64,pwritev,pwritev2,fallocate,ftruncate,/rename,/unlink,/mkdir"
# Kafka writes to files as it does to sockets: only calls on files of its data directory are delayed.
KAFKA_CHANGES = "write,writev,pwrite64,msync,ftruncate"
# What a client that cares would set.
CLIENT = {"acks": "all", "linger.ms": 0, "socket.timeout.ms": 1000, "retry.backoff.ms": 50, "retry.backoff.max.ms": 100,
          "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 200, "topic.metadata.refresh.fast.interval.ms": 100,
          "topic.metadata.refresh.interval.ms": 250, "message.timeout.ms": 60000, "log_level": 0}
CLIENTS = {"tuned": CLIENT, "default": {"log_level": 0}}
# Every so often a record is too large for the WAL, so that it needs an fsync.
LARGE_EVERY, LARGE_BYTES = 10, 50_000


class Brokers:
    """Three brokers of one kind on loopback; they end with the test."""

    def __init__(self):
        self.scratch = tempfile.TemporaryDirectory(prefix="hung-disk-")
        self.dir, self.processes = self.scratch.name, []
        self.ports = free_ports(2 * NODES)
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self.ports[:NODES])

    def __enter__(self):
        for node in range(NODES):
            log = open(f"{self.dir}/{node}.log", "wb")
            self.processes.append(subprocess.Popen(self.command(node), stdout=log, stderr=log, stdin=subprocess.DEVNULL))
            self.await_answer(node)
        return self

    def __exit__(self, failure, *_):
        for node, process in enumerate(self.processes):
            process.kill()
            process.wait()
            if failure:
                with open(f"{self.dir}/{node}.log", errors="replace") as log:
                    sys.stderr.write(f"--- broker {node + 1}:\n{''.join(log.readlines()[-15:])}")
        self.scratch.cleanup()

    def await_answer(self, node):
        end = time.monotonic() + READY_S
        while time.monotonic() < end and self.processes[node].poll() is None:
            try:
                return socket.create_connection(("127.0.0.1", self.ports[node]), 1).close()
            except OSError:
                time.sleep(0.05)
        raise RuntimeError(f"broker {node + 1} does not answer")


class Highwater(Brokers):
    def __init__(self, binary):
        super().__init__()
        self.binary = binary

    def command(self, node):
        public, internal = self.ports[node], self.ports[NODES + node]
        lines = [f"node.id = {node + 1}", 'cluster.id = "highwaterHungDisk0000w"', f'log.dirs = "{self.dir}/{node}"',
                 f'listeners = "PLAINTEXT://127.0.0.1:{public},INTERNAL://127.0.0.1:{internal}"']
        if node > 0:
            lines.append(f'controller.quorum.bootstrap.servers = "127.0.0.1:{self.ports[NODES]}"')
        with open(f"{self.dir}/{node}.toml", "w") as file:
            file.write("\n".join(lines) + "\n")
        return [self.binary, "serve", "--config", f"{self.dir}/{node}.toml"]

    def hang(self, node, calls):
        return delay(self.processes[node].pid, SYNCS if calls == "sync" else f"{SYNCS},{CHANGES}", [])


class Kafka(Brokers):
    def __init__(self):
        super().__init__()
        self.voters = ",".join(f"{node + 1}@127.0.0.1:{self.ports[NODES + node]}" for node in range(NODES))

    def await_answer(self, node):
        # None of them answers before most of them are there.
        if node == NODES - 1:
            for each in range(NODES):
                super().await_answer(each)

    def command(self, node):
        home = f"{self.dir}/{node}"
        os.makedirs(home)
        with open(f"{home}/server.properties", "w") as file:
            file.write(f"""process.roles=broker,controller
node.id={node + 1}
controller.quorum.voters={self.voters}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
listeners=PLAINTEXT://127.0.0.1:{self.ports[node]},CONTROLLER://127.0.0.1:{self.ports[NODES + node]}
log.dirs={home}/data
min.insync.replicas=2
offsets.topic.replication.factor=3
""")
        java = ["java", "-Xmx1G", "-cp", os.environ["KAFKA_CLASSPATH"],
                f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"]
        subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "highwaterHungDisk0000w", "-c",
                        f"{home}/server.properties"], check=True, stdout=subprocess.DEVNULL)
        return [*java, "kafka.Kafka", f"{home}/server.properties"]

    def hang(self, node, calls):
        files = [path for path in glob.glob(f"{self.dir}/{node}/data/**", recursive=True) if os.path.isfile(path)]
        return delay(self.processes[node].pid, SYNCS if calls == "sync" else f"{SYNCS},{KAFKA_CHANGES}", files)


def delay(pid, calls, files):
    """Lets system calls of a process begin only when the returned one has ended."""
    only = [word for path in files for word in ("-P", path)]
    command = ["strace", "-f", "-qqq", "-o", "/dev/null", "-p", str(pid), *only, "-e", f"trace={calls}",
               "-e", f"inject={calls}:delay_enter={10 * HANG_S}s"]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL)


def await_healthy(admin):
    """Waits until every replica is in sync; returns who leads each partition."""
    end = time.monotonic() + READY_S
    while time.monotonic() < end:
        known = admin.list_topics(TOPIC, 5).topics[TOPIC].partitions
        if len(known) == PARTITIONS and all(len(one.isrs) == NODES and one.leader > 0 for one in known.values()):
            return {partition: known[partition].leader for partition in known}
        time.sleep(0.1)
    sys.exit("the cluster does not heal")


def gaps(brokers, node, calls, client):
    """Produces to all partitions while the disk of a broker hangs; returns the longest time without an acknowledgement of each."""
    producer = Producer({"bootstrap.servers": brokers.bootstrap, **CLIENTS[client]})
    last, longest = {}, dict.fromkeys(range(PARTITIONS), 0.0)
    begin, number, hanging = time.monotonic(), 0, None

    def note(partition, now):
        if hanging:
            longest[partition] = max(longest[partition], now - max(last[partition], begin + CALM_S))
        last[partition] = now

    def on_delivery(error, message):
        if error is None:
            note(message.partition(), time.monotonic())

    while (now := time.monotonic()) < begin + CALM_S + HANG_S:
        if hanging is None and now > begin + CALM_S:
            assert len(last) == PARTITIONS, "some partition was never acknowledged"
            hanging = brokers.hang(node, calls)
        if len(producer) < 50 * PARTITIONS:
            value = (b"%d" % number).ljust(LARGE_BYTES if calls == "sync" and number % LARGE_EVERY == 0 else 0)
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, value, partition=partition, on_delivery=on_delivery)
            number += 1
        producer.poll(0.01)
    for partition in range(PARTITIONS):
        note(partition, time.monotonic())
    hanging.terminate()
    hanging.wait()
    producer.purge()
    producer.poll(0.1)
    return longest


def main():
    arguments = argparse.ArgumentParser()
    arguments.add_argument("binary")
    arguments.add_argument("--rounds", type=int, default=1)
    arguments.add_argument("--calls", choices=["all", "sync"], default="all")
    arguments.add_argument("--client", choices=list(CLIENTS), default="tuned")
    arguments.add_argument("--kafka", action="store_true")
    arguments = arguments.parse_args()
    worst = 0
    with Kafka() if arguments.kafka else Highwater(arguments.binary) as brokers:
        admin = AdminClient({"bootstrap.servers": brokers.bootstrap, "log_level": 0, "socket.timeout.ms": 2000})
        while len(admin.list_topics(timeout=5).brokers) < NODES:
            time.sleep(0.1)
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, NODES)])[TOPIC].result()
        for turn in range(arguments.rounds * NODES):
            node = turn % NODES
            leaders = await_healthy(admin)
            longest = gaps(brokers, node, arguments.calls, arguments.client)
            of = {led: [longest[at] for at in longest if (leaders[at] == node + 1) == led] for led in (True, False)}
            shown = [f"{max(of[led]):.1f} s" if of[led] else "none" for led in (True, False)]
            print(f"disk of broker {node + 1} hangs: partitions that it led {shown[0]}, the others {shown[1]}", flush=True)
            worst = max(worst, *longest.values())
            time.sleep(CALM_AFTER_S)
    print(f"longest time without an acknowledgement: {worst:.1f} s")
    sys.exit(worst > LIMIT_S and not arguments.kafka)


if __name__ == "__main__":
    main()
