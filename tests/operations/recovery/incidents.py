"""What a cluster must get over by itself: `incidents.py HIGHWATER [NAME...]`. See `run`."""

import contextlib
import glob
import os
import re
import shutil
import socket
import subprocess
import sys
import threading
import time

from nodes import Nodes, wait_for

TOPIC = "orders"
RECORDS = [f"record {number}" for number in range(500)]


def partitions(nodes, asked):
    return [row for topic in nodes.ask(asked, "topic", "describe", TOPIC) for row in topic["partitions"]]


def await_in_sync(nodes, asked, count):
    wait_for(f"{count} replicas in sync", lambda: {len(row["isr"]) for row in partitions(nodes, asked)} == {count})


def write(nodes, asked, lines, *flags):
    done = nodes.run(asked, "produce", TOPIC, *flags, lines=lines)
    assert done.returncode == 0, done.stderr


def assert_all_is_there(nodes):
    await_in_sync(nodes, 1, 3)
    read = nodes.run(1, "consume", TOPIC, "--from", "earliest", "--exit-at-end").stdout.splitlines()
    assert read == RECORDS, f"{len(read)} of {len(RECORDS)} records are read"


def logs_of(nodes, node):
    return glob.glob(f"{nodes.dir}/{node}/partitions/{TOPIC}-*")


@contextlib.contextmanager
def three_with_records(binary, *topic_flags):
    with Nodes(binary) as nodes:
        nodes.found()
        assert nodes.ask(1, "topic", "create", TOPIC, *topic_flags)
        await_in_sync(nodes, 1, 3)
        write(nodes, 1, RECORDS)
        yield nodes


def emptied_leader(binary):
    """All brokers crash, and the leader comes back without its log and its recovery points: the others keep their records."""
    with three_with_records(binary) as nodes:
        leader = partitions(nodes, 1)[0]["leader"]
        nodes.kill(*nodes.ids)
        for directory in (*logs_of(nodes, leader), f"{nodes.dir}/{leader}/recovery-points"):
            shutil.rmtree(directory)
        second, third = (node for node in nodes.ids if node != leader)
        # It must be the first to register, so the majority that it needs is made by a node that is no broker for now.
        nodes.start(leader)
        nodes.start(second, is_broker=False)
        nodes.await_brokers(leader, 1)
        nodes.start(third)
        nodes.await_brokers(leader, 2)
        nodes.kill(second)
        nodes.start(second)
        assert_all_is_there(nodes)


def killed_page_caches(binary):
    """All replicas of a topic that counts on the page cache are killed with -9: it is served again, whole."""
    with three_with_records(binary, "--config", "flush=page-cache") as nodes:
        nodes.kill(*nodes.ids)
        for node in nodes.ids:
            nodes.start(node)
        assert_all_is_there(nodes)


def deleted_meanwhile(binary):
    """A topic is deleted while a broker is down: its data leave that broker's disk too."""
    with three_with_records(binary) as nodes:
        nodes.processes[3].terminate()
        nodes.processes[3].wait()
        assert nodes.ask(1, "topic", "delete", TOPIC) and logs_of(nodes, 3)
        nodes.start(3)
        wait_for("the directory's removal", lambda: not logs_of(nodes, 3))


def voters_die_in_turn(binary):
    """Of five nodes, two of the three voters die one after the other: the metadata go on."""
    settings = ["controller.quorum.voter.count = 3", "controller.quorum.voter.silence.max.ms = 2000"]
    with Nodes(binary, 5, settings) as nodes:
        nodes.found()
        asked, *dying = sorted(nodes.voters(1))
        for node in dying:
            nodes.kill(node)
            wait_for("a new voter", lambda: len(voters := nodes.voters(asked)) == 3 and node not in voters)
            for topic in (f"without-{node}", f"still-without-{node}"):
                assert nodes.ask(asked, "topic", "create", topic)


def failover_of_many(binary):
    """A broker takes over from another, with 1,000 partitions whose segments roll: none of its shards waits for a sync."""
    with three_with_records(binary, "--partitions", "1000", "--config", "segment.ms=1") as nodes:
        keyed, trace = [f"{number}:value" for number in range(3000)], f"{nodes.dir}/trace"
        command = ["strace", "-f", "-Y", "-e", "trace=fsync,fdatasync", "-o", trace, "-p", str(nodes.processes[2].pid)]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
            try:
                assert "attached" in tracer.stderr.readline()
                nodes.kill(3)
                for _ in range(2):
                    write(nodes, 1, keyed, "--key-separator", ":")
            finally:
                tracer.terminate()
                tracer.communicate()
        with open(trace) as file:
            threads = re.findall(r"<([a-z]+)-\d+> +f(?:data)?sync\(", file.read())
        assert set(threads) == {"sync"}, f"{threads.count('shard')} of {len(threads)} syncs are made by shards"


def narrow_link(binary):
    """A follower's link needs longer for one batch than a fetch may be silent: the batch arrives."""
    bytes_per_s, record_bytes = 64_000, 900_000

    def carry(source, target):
        with contextlib.suppress(OSError), target:
            while piece := source.recv(4096):
                target.sendall(piece)
                time.sleep(len(piece) / bytes_per_s)

    def relay(listener, address):
        with contextlib.suppress(OSError):
            while near := listener.accept()[0]:
                far = socket.create_connection(address.split(":"))
                for ends in ((near, far), (far, near)):
                    threading.Thread(target=carry, args=ends, daemon=True).start()

    with Nodes(binary, 2) as nodes, socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=(listener, nodes.internal(1)), daemon=True).start()
        advertised = f"PLAINTEXT://{nodes.public(1)},INTERNAL://127.0.0.1:{listener.getsockname()[1]}"
        nodes.start(1, settings=[f'advertised.listeners = "{advertised}"'])
        nodes.await_brokers(1, 1)
        nodes.start(2, 1)
        nodes.await_brokers(1, 2)
        assert nodes.ask(1, "topic", "create", TOPIC, "--partitions", "2")
        led = next(row["partition"] for row in partitions(nodes, 1) if row["leader"] == 1)
        write(nodes, 1, ["x" * record_bytes], "--partition", str(led), "--acks", "1")
        copied = lambda: sum(os.path.getsize(path) for log in logs_of(nodes, 2) for path in glob.glob(f"{log}/*.log"))
        wait_for("the follower's copy", lambda: copied() > record_bytes)


INCIDENTS = emptied_leader, killed_page_caches, deleted_meanwhile, voters_die_in_turn, failover_of_many, narrow_link


def main(binary, *names):
    by_name = {incident.__name__: incident for incident in INCIDENTS}
    for name in names or by_name:
        by_name[name](binary)
        print(by_name[name].__doc__, flush=True)


main(*sys.argv[1:])
