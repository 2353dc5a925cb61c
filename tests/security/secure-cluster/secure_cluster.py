"""See `run`. Each machine is a network namespace with a working directory of its own."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time

from net_cluster import Network

MACHINES = (1, 2, 3, 4)
PATIENCE_S = 30
ADMIN = ("--config", "highwater-data/admin.properties")


class Machines:
    """All that runs on them ends with the test, however that ends."""

    def __init__(self, binary):
        self.binary, self.net, self.brokers = binary, Network(MACHINES), {}
        self.scratch = tempfile.TemporaryDirectory(prefix="highwater-secure-")

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
        try:
            self.net.up()
            for machine in MACHINES:
                # A broker advertises the address by which its machine reaches others. The route leads no further than the bridge.
                self.net.inside(machine, "route", "add", "default", "dev", "ethi")
                os.mkdir(self.home(machine))
        except BaseException:
            self.__exit__(None)
            raise
        return self

    def __exit__(self, failure, *_):
        for machine in list(self.brokers):
            self.kill(machine)
        for machine in MACHINES if failure else ():
            sys.stderr.write(f"--- machine {machine}:\n{self.said(machine)[-2000:]}")
        self.net.down()
        self.scratch.cleanup()

    def home(self, machine):
        return f"{self.scratch.name}/{machine}"

    def command(self, machine, words):
        return ["ip", "netns", "exec", self.net.namespace(machine), self.binary, *words]

    def start(self, machine, *words):
        with open(f"{self.home(machine)}/log", "wb") as log:
            self.brokers[machine] = subprocess.Popen(
                self.command(machine, words), cwd=self.home(machine), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, machine):
        broker = self.brokers.pop(machine)
        broker.kill()
        broker.wait()

    def run(self, machine, *words, stdin=""):
        return subprocess.run(self.command(machine, words), cwd=self.home(machine), input=stdin, capture_output=True, text=True,
                              timeout=2 * PATIENCE_S)

    def output(self, machine, *words, stdin=""):
        done = self.run(machine, *words, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def said(self, machine):
        path = f"{self.home(machine)}/log"
        if not os.path.exists(path):
            return ""
        with open(path, errors="replace") as log:
            return log.read()

    def await_line(self, machine, pattern):
        wait_for(f"machine {machine} to log {pattern!r}", lambda: re.search(pattern, self.said(machine)))

    def await_refusal(self, stranger, reason):
        """Waits until the first machine logs that it has refused another."""
        self.await_line(1, f"machine refused.*{re.escape(self.net.address('i', stranger))}.*{reason}")

    def broker_ids(self):
        return sorted(broker["id"] for broker in json.loads(self.output(1, "status", "--json", *ADMIN))["brokers"])


def wait_for(what, is_there):
    end = time.monotonic() + PATIENCE_S
    while not is_there():
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.05)


def documented(page):
    """The arguments of the page's three commands from `serve --secure` on."""
    with open(page) as text:
        commands = [line.split("#")[0].split()[1:] for line in text if line.startswith("$highwater ")]
    return commands[commands.index(["serve", "--secure"]):][:3]


def found_and_join(machines, found, invite, join):
    """Returns the commands that the second and the third machine were started with."""
    machines.start(1, *found)
    machines.await_line(1, "serving on")
    joins = {}
    for machine in (2, 3):
        token = machines.output(1, *invite)
        joins[machine] = [word.replace("TOKEN", token) for word in join]
        machines.start(machine, *joins[machine])
    wait_for("three brokers", lambda: machines.broker_ids() == [1, 2, 3])
    machines.output(1, "topic", "create", "orders", "--partitions", "3", "--replication-factor", "3", *ADMIN)
    machines.output(1, "produce", "orders", *ADMIN, stdin="a secret\n")
    for machine in (1, 2, 3):
        through = ("--bootstrap", f"{machines.net.address('i', machine)}:9092")
        assert machines.output(1, "consume", "orders", "--exit-at-end", *ADMIN, *through) == "a secret"
        assert os.stat(f"{machines.home(machine)}/highwater-data").st_mode & 0o077 == 0, "only the broker's user gets in"
    print("three machines are a cluster")
    return joins


def strangers_stay_out(machines, used):
    first, cluster = machines.net.address("i", 1), json.loads(machines.output(1, "status", "--json", *ADMIN))["cluster_id"]
    assert "it speaks TLS" in machines.run(4, "topic", "list", "--bootstrap", first).stderr
    with open(f"{machines.home(4)}/no-login.properties", "w") as properties:
        properties.write(f"security.protocol=SSL\nssl.truststore.location={machines.home(1)}/highwater-data/tls/ca.pem\n")
    assert machines.run(4, "cluster", "invite", "--bootstrap", first, "--config", "no-login.properties", "--timeout", "1").returncode == 1
    print("a client without TLS or without a login gets nothing")

    machines.start(4, "serve", "--data", "without-token", "--listen", "127.0.0.1:9092", "--listen", "INTERNAL://0.0.0.0:9093", "--set", "node.id=4",
                   "--set", f"cluster.id={cluster}", "--set", f"controller.quorum.bootstrap.servers={first}:9093")
    machines.await_refusal(4, "does not speak TLS")
    machines.kill(4)
    assert "is used, expired or unknown" in machines.run(4, *used).stderr
    machines.await_refusal(4, "already used by node 2")
    assert machines.broker_ids() == [1, 2, 3]
    print("a machine without a token, or with a used one, stays out")


def forgotten_stays_out(machines, join):
    machines.kill(3)
    wait_for("broker 3 to be forgotten", lambda: machines.run(1, "broker", "forget", "3", *ADMIN).returncode == 0)
    machines.start(3, *join)
    machines.await_refusal(3, "was unregistered")
    assert machines.broker_ids() == [1, 2]
    print("a broker that was forgotten stays out")


def main(binary, page):
    with Machines(binary) as machines:
        joins = found_and_join(machines, *documented(page))
        strangers_stay_out(machines, joins[2])
        forgotten_stays_out(machines, joins[3])
        assert not any(join[-1] in machines.said(machine) for join in joins.values() for machine in MACHINES), "a log has a token"


if __name__ == "__main__":
    main(*sys.argv[1:])
