"""Kafka's tools against three brokers of highwater: tools.py DIRECTORY HIGHWATER TOOLS_JAVA [STORY...], see run."""

import json
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

from ports import free_ports

WORK, HIGHWATER, TOOLS = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
CLUSTER_ID = "toolsOfThreeBrokers00w"
PACKAGE = "org.apache.kafka.tools."
TIME_LIMIT = 30
# What is moved under a throttle, in bytes and in bytes a second.
MOVED, RATE = 6_000_000, 2_000_000


class Cluster:
    """Three brokers on loopback."""

    def __init__(self):
        ports = free_ports(6)
        self.clients, self.internal = dict(enumerate(ports[:3], 1)), dict(enumerate(ports[3:], 1))
        self.processes = {}
        for broker in (1, 2, 3):
            self.start(broker)

    def start(self, broker, joins=1):
        listeners = f"PLAINTEXT://127.0.0.1:{self.clients[broker]},INTERNAL://127.0.0.1:{self.internal[broker]}"
        settings = {"node.id": broker, "cluster.id": CLUSTER_ID, "listeners": listeners, "num.shards": 1}
        # Leaders are where the tools have put them.
        settings["auto.leader.rebalance.enable"] = "false"
        if broker not in (joins, 1):
            settings["controller.quorum.bootstrap.servers"] = f"127.0.0.1:{self.internal[joins]}"
        sets = [word for key, value in settings.items() for word in ("--set", f"{key}={value}")]
        log = open(WORK / f"{broker}.log", "a")
        command = [HIGHWATER, "serve", "--data", WORK / str(broker), *sets]
        self.processes[broker] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, broker):
        process = self.processes.pop(broker)
        process.send_signal(signal.SIGTERM)
        assert process.wait(TIME_LIMIT) == 0, f"broker {broker} did not stop as it should"

    def address(self, *brokers):
        return ",".join(f"127.0.0.1:{self.clients[broker]}" for broker in brokers or (1, 2, 3))

    def end(self):
        for process in self.processes.values():
            process.kill()
            process.wait()


class Tools:
    """Kafka's tools, in one JVM."""

    def __init__(self, cluster):
        self.cluster, self.passed = cluster, 0
        start = ["bash", "-c", f"kafka_java {TOOLS} 2> {WORK}/java.log"]
        self.java = subprocess.Popen(start, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, tool, *words):
        """What a tool prints, and its exit code."""
        name = PACKAGE + tool
        # ClusterTool's options belong to its subcommands.
        front = 1 if tool == "ClusterTool" else 0
        words = [name, *words[:front], "--bootstrap-server", self.cluster.address(), *words[front:]]
        self.java.stdin.write("\t".join(words) + "\n")
        self.java.stdin.flush()
        printed = []
        for line in self.java.stdout:
            if line.startswith("\x04"):
                return "".join(printed), int(line[1:])
            printed.append(line)
        raise SystemExit("the JVM ended: " + (WORK / "java.log").read_text()[-2000:])

    def shows(self, pattern, tool, *words, status=0):
        """A tool prints what matches and ends well; returns the match."""
        printed, ended = self.run(tool, *words)
        found = re.search(pattern, printed, re.S)
        if not found or ended != status:
            raise SystemExit(f"{tool} {' '.join(words)}: exit code {ended}, and no «{pattern}» in:\n{printed[-3000:]}")
        self.passed += 1
        return found

    def comes_to_show(self, pattern, tool, *words):
        """A tool prints what matches, after a while."""
        deadline = time.monotonic() + TIME_LIMIT
        while True:
            printed, ended = self.run(tool, *words)
            if ended == 0 and re.search(pattern, printed, re.S):
                self.passed += 1
                return
            if time.monotonic() > deadline:
                raise SystemExit(f"{tool} {' '.join(words)}: no «{pattern}» in {TIME_LIMIT} s:\n{printed[-3000:]}")
            time.sleep(0.2)

    def topics(self, pattern, *words, **more):
        return self.shows(pattern, "TopicCommand", *words, **more)

    def configs(self, pattern, kind, name, *words, **more):
        entity = ["--entity-default"] if name is None else ["--entity-name", str(name)]
        return self.shows(pattern, "ConfigCommand", "--entity-type", kind, *entity, *words, **more)


def quorum(tools):
    """All three vote, and each has all that was decided."""
    tools.comes_to_show(r'CurrentVoters:\s+\[({"id": \d[^}]*}(, )?){3}\]', "MetadataQuorumCommand", "describe", "--status")
    tools.shows(rf"ClusterId:\s+{CLUSTER_ID}\nLeaderId:\s+1\nLeaderEpoch:\s+\d+\nHighWatermark:\s+\d+\n",
                "MetadataQuorumCommand", "describe", "--status")
    tools.comes_to_show(r"NodeId.*Lag.*Status.*\n1\s.*\s0\s.*Leader\s.*\n2\s.*\s0\s.*Follower\s.*\n3\s.*\s0\s.*Follower",
                        "MetadataQuorumCommand", "describe", "--replication")


def topics(tools):
    """Topics have three replicas where nobody says how many, and can get more partitions."""
    tools.comes_to_show(r"from brokers 1,2,3", "LogDirsCommand", "--describe")
    tools.topics("Created topic orders", "--create", "--topic", "orders", "--partitions", "3")
    tools.topics(r"PartitionCount: 3\s+ReplicationFactor: 3", "--describe", "--topic", "orders")
    tools.topics("", "--alter", "--topic", "orders", "--partitions", "6")
    described = tools.topics(r"PartitionCount: 6\s.*", "--describe", "--topic", "orders")[0]
    leaders = re.findall(r"Leader: (\d)\s+Replicas: (\d),\d,\d\s+Isr: \d,\d,\d", described)
    assert len(leaders) == 6 and all(leader == preferred for leader, preferred in leaders), described
    assert sorted(leader for leader, _ in leaders) == list("112233"), "leaders are spread evenly"


def configurations(tools):
    """Some configuration of brokers can change while they run."""
    tools.configs("Completed updating", "topics", "orders", "--alter", "--add-config", "retention.ms=7200000")
    tools.configs("retention.ms=7200000", "topics", "orders", "--describe")
    tools.configs("Completed updating", "brokers", 2, "--alter", "--add-config", "log.retention.ms=3600000")
    tools.configs("log.retention.ms=3600000.*DYNAMIC_BROKER_CONFIG", "brokers", 2, "--describe")
    tools.configs("Completed updating", "brokers", None, "--alter", "--add-config", "message.max.bytes=500000")
    tools.configs("message.max.bytes=500000.*DYNAMIC_DEFAULT_BROKER_CONFIG", "brokers", None, "--describe")
    tools.configs("max.message.bytes=500000", "topics", "orders", "--describe", "--all")
    tools.configs("Completed updating", "brokers", None, "--alter", "--add-config", "log.cleaner.backoff.ms=20000")
    tools.configs("Completed updating", "brokers", 2, "--alter", "--add-config", "log.cleaner.backoff.ms=10000")
    tools.configs(r"log.cleaner.backoff.ms=10000 [^\n]*synonyms={DYNAMIC_BROKER_CONFIG:log.cleaner.backoff.ms=10000, "
                  r"DYNAMIC_DEFAULT_BROKER_CONFIG:log.cleaner.backoff.ms=20000, DEFAULT_CONFIG:log.cleaner.backoff.ms=15000}",
                  "brokers", 2, "--describe")
    tools.configs("must be at least 1", "brokers", 2, "--alter", "--add-config", "producer.id.expiration.ms=0", status=1)
    tools.configs("cannot be updated dynamically", "brokers", 2, "--alter", "--add-config", "num.shards=2", status=1)
    tools.configs("Completed updating", "brokers", None, "--alter", "--delete-config", "message.max.bytes")


def log_directories(tools):
    printed = tools.shows(r"{.*}", "LogDirsCommand", "--describe", "--topic-list", "orders")[0]
    brokers = json.loads(printed)["brokers"]
    copies = {broker["broker"]: sorted(copy["partition"] for log in broker["logDirs"] for copy in log["partitions"])
              for broker in brokers}
    everything = [f"orders-{index}" for index in range(6)]
    assert copies == {1: everything, 2: everything, 3: everything}, copies


def reassignment(tools, partition_replicas):
    """A file that says where partitions of `moved` are to be."""
    rows = [{"topic": "moved", "partition": index, "replicas": replicas}
            for index, replicas in partition_replicas.items()]
    path = WORK / "reassignment.json"
    path.write_text(json.dumps({"version": 1, "partitions": rows}))
    return str(path)


def moves(tools):
    """Replicas move to other brokers, no faster than they may."""
    tool = "reassign.ReassignPartitionsCommand"
    tools.topics("Created topic", "--create", "--topic", "moved", "--replica-assignment", "1:2,2:3")
    tools.shows(r"records sent", "ProducerPerformance", "--topic", "moved", "--num-records", str(MOVED // 1000),
                "--record-size", "1000", "--throughput", "-1", "--producer-props", "acks=all", "linger.ms=50")
    file = reassignment(tools, {0: [2, 3], 1: [3, 1]})
    began = time.monotonic()
    tools.shows(r"throttle limit was set to \d+ B/s.*Successfully started partition reassignments for moved-0,moved-1",
                tool, "--reassignment-json-file", file, "--execute", "--throttle", str(RATE))
    tools.configs(f"leader.replication.throttled.rate={RATE}", "brokers", 1, "--describe")
    tools.shows(r"moved-\d: replicas: ", tool, "--list")
    tools.comes_to_show(r"moved-0 is completed.*moved-1 is completed.*Clearing broker-level throttles",
                        tool, "--reassignment-json-file", file, "--verify")
    took = time.monotonic() - began
    assert took > MOVED / 2 / RATE * 0.8, f"{MOVED / 2} bytes to each of two brokers went in {took:.1f} s"
    tools.shows(r"No partition reassignments found", tool, "--list")
    tools.topics(r"Replicas: 2,3\s+Isr: (2,3|3,2).*Replicas: 3,1\s+Isr: (1,3|3,1)", "--describe", "--topic", "moved")
    printed, _ = tools.run("ConfigCommand", "--entity-type", "brokers", "--entity-name", "1", "--describe")
    assert "throttled" not in printed, printed


def elections(tools):
    """Who comes back gets its leadership back when it is asked for."""
    elect = ["LeaderElectionCommand", "--election-type", "preferred"]
    tools.cluster.stop(2)
    tools.topics(r"Leader: [13]\s+Replicas: 2,3", "--describe", "--topic", "moved")
    tools.shows("PreferredLeaderNotAvailable", *elect, "--topic", "moved", "--partition", "0", status=1)
    tools.cluster.start(2)
    tools.comes_to_show(r"Replicas: 2,3\s+Isr: (2,3|3,2)\s", "TopicCommand", "--describe", "--topic", "moved")
    tools.shows(r"Successfully completed leader election \(PREFERRED\) for partitions.*moved-0", *elect,
                "--all-topic-partitions")
    tools.topics(r"Leader: 2\s+Replicas: 2,3", "--describe", "--topic", "moved")
    tools.shows("Valid replica already elected for partitions", *elect, "--topic", "moved", "--partition", "0")


def drain(tools):
    """Our own tool moves everything off a broker that has another place to go."""
    def left(*words):
        command = [HIGHWATER, "broker", "drain", "1", "--no-wait", "--json", "--bootstrap", tools.cluster.address(2)]
        return json.loads(subprocess.run([*command, *words], check=True, capture_output=True, text=True).stdout)

    tools.topics(r"Replicas: 3,1\s", "--describe", "--topic", "moved")
    within_limit(lambda: left()["replicas"] == 6 and left(), "orders has replicas on all three brokers")
    assert left() == {"broker": 1, "replicas": 6, "leaders": 0, "stuck": 6}, left()
    tools.topics(r"Replicas: 3,2\s", "--describe", "--topic", "moved")
    command = [HIGHWATER, "broker", "drain", "1", "--undo", "--bootstrap", tools.cluster.address(2)]
    subprocess.run(command, check=True)
    tools.passed += 1


def controller_files(broker, directory, port):
    """What Kafka's tool wants to know of a controller: its configuration, beside what a directory of Kafka's has."""
    log_dir = WORK / f"kafka-{broker}"
    log_dir.mkdir(exist_ok=True)
    (log_dir / "meta.properties").write_text(
        f"version=1\ncluster.id={CLUSTER_ID}\nnode.id={broker}\ndirectory.id={directory}\n")
    path = log_dir / "controller.properties"
    path.write_text(f"process.roles=controller\nnode.id={broker}\nlog.dirs={log_dir}\n"
                    f"controller.listener.names=INTERNAL\nlisteners=INTERNAL://127.0.0.1:{port}\n"
                    "listener.security.protocol.map=INTERNAL:PLAINTEXT\n")
    return str(path)


def voters(tools):
    """Votes are taken and given by hand, the leader's too."""
    tool, cluster = "MetadataQuorumCommand", tools.cluster
    printed = tools.shows(".*Leader.*", tool, "describe", "--replication")[0]
    directories = {int(node): directory for node, directory in re.findall(r"^(\d)\s+(\S{22})\s", printed, re.M)}

    def remove(broker, directory=None):
        return ["remove-controller", "--controller-id", str(broker),
                "--controller-directory-id", directory or directories[broker]]

    def add(broker):
        return ["--command-config", controller_files(broker, directories[broker], cluster.internal[broker]), "add-controller"]

    def members():
        command = [HIGHWATER, "quorum", "status", "--json", "--bootstrap", cluster.address()]
        rows = [json.loads(line) for line in subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()]
        return {row["node"]: row["role"] for row in rows}

    tools.shows("DuplicateVoterException", tool, *add(2), status=1)
    tools.shows("VoterNotFoundException", tool, *remove(2, directories[3]), status=1)
    leader = next(node for node, role in members().items() if role == "leader")
    other = next(node for node in members() if node != leader)
    tools.shows(rf"Removed\s+KRaft controller {other} ", tool, *remove(other))
    assert members()[other] == "learner", members()
    tools.shows(rf'CurrentObservers:\s+\[{{"id": {other}', tool, "describe", "--status")
    tools.shows(rf"Added\s+controller {other} ", tool, *add(other))
    assert sorted(members().values()) == ["leader", "voter", "voter"], members()
    tools.shows(rf"Removed\s+KRaft controller {leader} ", tool, *remove(leader))
    assert members()[leader] == "learner" and "leader" in members().values(), members()
    subprocess.run([HIGHWATER, "quorum", "add", str(leader), "--bootstrap", cluster.address()], check=True)
    assert sorted(members().values()) == ["leader", "voter", "voter"], members()


def recover(tools):
    """The last of three voters goes on alone, and another node joins it anew."""
    cluster = tools.cluster
    for broker in (1, 2, 3):
        cluster.processes.pop(broker).kill()
    command = [HIGHWATER, "quorum", "recover", "--data", str(WORK / "3")]
    assert subprocess.run(command, capture_output=True).returncode == 2, "it wants to be told that it is meant"
    done = subprocess.run([*command, "--yes", "--json"], check=True, capture_output=True, text=True)
    assert sorted(member["node"] for member in json.loads(done.stdout)["lost"]) == [1, 2], done.stdout
    cluster.start(3)
    tools.comes_to_show(r"CurrentVoters:\s+\[{\"id\": 3[^}]*}\]", "MetadataQuorumCommand", "describe", "--status")
    subprocess.run([HIGHWATER, "quorum", "rejoin", "--data", str(WORK / "2"), "--yes"], check=True)
    cluster.start(2, joins=3)
    tools.comes_to_show(r"CurrentObservers:\s+\[{\"id\": 2", "MetadataQuorumCommand", "describe", "--status")
    tools.comes_to_show(r"Replicas: 2,3\s+Isr: (2,3|3,2)\s", "TopicCommand", "--describe", "--topic", "moved")


def within_limit(is_true, what):
    deadline = time.monotonic() + TIME_LIMIT
    while not is_true():
        assert time.monotonic() < deadline, f"not in {TIME_LIMIT} s: {what}"
        time.sleep(0.2)


def farewell(tools):
    """A broker is forgotten once it has stopped."""
    tools.shows("stop it first", "ClusterTool", "unregister", "--id", "3", status=1)
    tools.comes_to_show("Broker 1 is no longer registered", "ClusterTool", "unregister", "--id", "1")
    tools.shows("broker 1 is not registered", "ClusterTool", "unregister", "--id", "1", status=1)


STORIES = [quorum, topics, configurations, log_directories, moves, elections, drain, voters, recover, farewell]


def main(wanted):
    cluster = Cluster()
    try:
        tools = Tools(cluster)
        for story in [story for story in STORIES if not wanted or story.__name__ in wanted]:
            began = time.monotonic()
            story(tools)
            print(f"{story.__name__}: {time.monotonic() - began:.1f} s")
        cluster.stop(min(cluster.processes))
        print(f"cluster tools: {tools.passed} checks passed")
    except BaseException:
        for log in sorted(WORK.glob("*.log")):
            print(f"--- {log.name}\n" + "\n".join(log.read_text().splitlines()[-8:]))
        raise
    finally:
        cluster.end()


main(sys.argv[4:])
