"""Three brokers in network namespaces of their own, whose links and routes can be taken away. Needs root.

Every namespace has two links: an inside one, over which brokers talk to each other, and an outside one for clients. Each
broker has the short configuration file that docs/cluster.md shows, and joins by the address of broker 1 and the cluster's id.
"""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time

NODES = (1, 2, 3)
CLUSTER_ID = "highwaterNamespaces00w"
READY_S = 60


def ip(*words, check=True):
    subprocess.run(["ip", *words], check=check, stdout=subprocess.DEVNULL,
                   stderr=None if check else subprocess.DEVNULL, stdin=subprocess.DEVNULL)


class Network:
    """Bridges, links and namespaces, named after this process."""

    def __init__(self, nodes=NODES):
        self.nodes = nodes
        self.name = f"hw{os.getpid() % 100000}"
        third = os.getpid() % 120
        self.subnet = {"i": f"10.213.{third}", "o": f"10.213.{third + 120}"}

    def namespace(self, node):
        return f"{self.name}n{node}"

    def address(self, side, node):
        return f"{self.subnet[side]}.{node}"

    def up(self):
        for side in "io":
            ip("link", "add", f"{self.name}{side}", "type", "bridge")
            ip("link", "set", f"{self.name}{side}", "up")
        ip("address", "add", f"{self.subnet['o']}.254/24", "dev", f"{self.name}o")
        for node in self.nodes:
            ip("netns", "add", self.namespace(node))
            self.inside(node, "link", "set", "lo", "up")
            for side in "io":
                outer = f"{self.name}{side}{node}"
                ip("link", "add", outer, "type", "veth", "peer", "name", f"eth{side}", "netns", self.namespace(node))
                ip("link", "set", outer, "master", f"{self.name}{side}", "up")
                self.inside(node, "address", "add", f"{self.address(side, node)}/24", "dev", f"eth{side}")
                self.inside(node, "link", "set", f"eth{side}", "up")

    def down(self):
        for node in self.nodes:
            ip("netns", "delete", self.namespace(node), check=False)
        for side in "io":
            for node in self.nodes:
                ip("link", "delete", f"{self.name}{side}{node}", check=False)
            ip("link", "delete", f"{self.name}{side}", check=False)

    def inside(self, node, *words, check=True):
        ip("-n", self.namespace(node), *words, check=check)

    def link(self, node, sides, is_up):
        """The cable of a node, inside, outside or both."""
        for side in sides:
            ip("link", "set", f"{self.name}{side}{node}", "up" if is_up else "down")

    def blackhole(self, node, other, is_on):
        """What a node sends to another vanishes; the other direction works."""
        self.inside(node, "route", "add" if is_on else "delete", "blackhole", f"{self.address('i', other)}/32", check=is_on)


class NetCluster:
    """Brokers in a network; all ends with the test, however that ends."""

    def __init__(self, binary):
        self.binary, self.net, self.processes = binary, Network(), {}
        self.scratch = tempfile.TemporaryDirectory(prefix="highwater-net-")
        self.dir = self.scratch.name
        self.bootstrap = ",".join(f"{self.net.address('o', node)}:9092" for node in NODES)

    def __enter__(self):
        # Whoever is told to end takes its namespaces with it.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
        try:
            self.net.up()
            for node in NODES:
                self.configure(node)
                self.start(node)
                # The first one founds the cluster that the others join.
                self.await_answer(node)
            while len(self.describe()["brokers"]) < len(NODES):
                time.sleep(0.05)
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, failure, *_):
        for node in self.processes:
            self.kill(node)
            if failure:
                with open(f"{self.dir}/{node}.log", errors="replace") as log:
                    sys.stderr.write(f"--- broker {node}:\n{''.join(log.readlines()[-15:])}")
        self.net.down()
        self.scratch.cleanup()

    def configure(self, node):
        joins = [f'controller.quorum.bootstrap.servers = "{self.net.address("i", 1)}:9093"'] if node > 1 else []
        lines = [f"node.id = {node}", f'cluster.id = "{CLUSTER_ID}"', f'log.dirs = "{self.dir}/{node}"',
                 f'listeners = "PLAINTEXT://0.0.0.0:9092,INTERNAL://{self.net.address("i", node)}:9093"',
                 f'advertised.listeners = "PLAINTEXT://{self.net.address("o", node)}:9092"', *joins,
                 "unsafe.allow.unauthenticated.nodes = true"]
        with open(f"{self.dir}/{node}.toml", "w") as file:
            file.write("\n".join(lines) + "\n")

    def start(self, node):
        log = open(f"{self.dir}/{node}.log", "ab")
        self.processes[node] = subprocess.Popen(
            ["ip", "netns", "exec", self.net.namespace(node), self.binary, "serve", "--config", f"{self.dir}/{node}.toml"],
            stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        log.close()

    def await_answer(self, node):
        """Waits until a broker accepts clients."""
        end = time.monotonic() + READY_S
        while True:
            try:
                return socket.create_connection((self.net.address("o", node), 9092), 1).close()
            except OSError:
                if time.monotonic() > end or self.processes[node].poll() is not None:
                    raise RuntimeError(f"broker {node} does not answer") from None
                time.sleep(0.02)

    def pid(self, node):
        return self.processes[node].pid

    def signal(self, node, number):
        self.processes[node].send_signal(number)

    def kill(self, node):
        self.signal(node, signal.SIGKILL)
        self.processes[node].wait()

    def describe(self):
        """The cluster, as somebody outside sees it."""
        command = [self.binary, "cluster", "describe", "--json", "--bootstrap", self.bootstrap]
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=READY_S).stdout)

    def controller(self):
        """The node that was last elected, by what the brokers have logged."""
        elected = []
        for node in NODES:
            with open(f"{self.dir}/{node}.log", errors="replace") as log:
                terms = re.findall(r"leads the metadata quorum, .*term: (\d+)", log.read())
            elected += [(int(term), node) for term in terms]
        return max(elected)[1]
