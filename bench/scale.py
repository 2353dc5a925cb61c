"""Lets one broker grow: `scale.py HIGHWATER DIR [SVG]`. See `scale`."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from urllib.request import ProxyHandler, build_opener

import machine
import report
from compare import Broker
from ports import free_ports

PARTITIONS, TOPIC_PARTITIONS_MAX, PRODUCERS = (1_000, 10_000, 30_000, 100_000), 10_000, (100, 1_000, 10_000)
IDLE_S = 5


class Node:
    """A broker that can be started again."""

    def __init__(self, binary, directory):
        port, self.metrics = free_ports(2)
        self.binary, self.directory, self.address = binary, directory, f"127.0.0.1:{port}"

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def start(self):
        self.process = subprocess.Popen([self.binary, "serve", "--data", self.directory, "--listen", self.address, "--set",
                                         f"metrics.listener=127.0.0.1:{self.metrics}", "--set", "log.level=error"])
        self.usage = Broker(f"highwater={self.address}={self.process.pid}")
        while self.process.poll() is None:
            try:
                return self.get("/ready")
            except OSError:
                time.sleep(0.005)
        sys.exit("the broker does not start")

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0, "the broker does not stop in good order"

    def get(self, target):
        return build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{self.metrics}{target}", timeout=60).read()

    def ask(self, *words):
        command = [self.binary, *map(str, words), "--bootstrap", self.address, "--json", "--timeout", "120"]
        return json.loads(subprocess.check_output(command))


def milliseconds(work):
    began = time.monotonic()
    work()
    return 1000 * (time.monotonic() - began)


def with_partitions(node, count):
    row = {"partitions": count, "stop, ms": milliseconds(node.stop)}
    os.sync()
    row["start, ms"] = milliseconds(node.start)
    before = node.usage.cpu_s()
    time.sleep(IDLE_S)
    row |= {"idle CPU, % of a core": 100 * (node.usage.cpu_s() - before) / IDLE_S, "memory, MiB": node.usage.rss_mib()}
    changes = (milliseconds(lambda: node.ask("topic", "create", f"one-{count}-{number}")) for number in range(5))
    return row | {"topic creation, ms": median(changes), "metrics scrape, ms": median(milliseconds(lambda: node.get("/metrics")) for _ in range(5))}


def with_producers(node, count):
    os.sync()
    machine.await_steady(Path(node.directory).parent)
    before = node.usage.cpu_s()
    row = node.ask("bench", "write", "load", "--producers", count, "--rate", 3000, "--record-bytes", 100, "--warm-up", 5, "--seconds", 3)
    cpu_us = 1e6 * (node.usage.cpu_s() - before) / row["records_in_all"]
    return {"producers": count, "p50, ms": row["p50_ms"], "p99, ms": row["p99_ms"], "CPU per record, µs": cpu_us,
            "memory, MiB": node.usage.rss_mib()}


def main(binary, directory, svg=None):
    with Node(binary, f"{directory}/partitions") as node:
        rows, made = [], 0
        for count in PARTITIONS:
            while made < count:
                name, partitions = f"many-{made}", min(count - made, TOPIC_PARTITIONS_MAX)
                node.ask("topic", "create", name, "--partitions", partitions)
                node.ask("bench", "write", name, "--rate", partitions, "--warm-up", 0, "--seconds", 1)
                made += partitions
            rows.append(with_partitions(node, count))
    print(report.plain_table(rows), flush=True)
    if svg:
        Path(svg).write_text(report.curves(rows))
    with Node(binary, f"{directory}/producers") as node:
        node.ask("topic", "create", "load", "--partitions", 6)
        print(report.plain_table([with_producers(node, count) for count in PRODUCERS]))


if __name__ == "__main__":
    main(*sys.argv[1:])
