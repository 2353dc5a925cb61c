"""A container here is a process with the image's user, variables and entry point, in namespaces of its own."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml
from net_cluster import Network

BIN, PACKAGING = map(Path, sys.argv[1:3])
PATIENCE_S = 90
# Mounts the programs, the hosts and the volume, as an engine would, and drops root.
ENGINE = """
mount --bind "$WORK/bin" /usr/local/bin && mount --bind "$WORK/hosts" /etc/hosts && mount -t tmpfs none /var/lib &&
mkdir -p "$VOLUME" && mount --bind "$WORK/$NAME" "$VOLUME" && hostname "$NAME" && cd "$VOLUME" &&
exec setpriv --reuid "${AS%:*}" --regid "${AS#*:}" --clear-groups env -i PATH=/usr/local/bin:/usr/bin:/bin "$@"
"""


def instructions(name):
    """The arguments of an instruction in the Dockerfile's last stage."""
    stage = (PACKAGING / "container/Dockerfile").read_text().rsplit("\nFROM ", 1)[1]
    return re.findall(rf"^{name} (.*)$", stage, re.MULTILINE)


@dataclass
class Container:
    names: list
    env: dict
    args: list
    # Exits 0 inside the container once it is ready.
    probe: list
    # The owner and the mode of its volume.
    volume: tuple = (1000, 0, 0o770)


class Pod:
    def __init__(self, work, namespace, container):
        self.work, self.namespace, self.container = work, namespace, container
        self.name, self.process = container.names[0], None
        (work / self.name).mkdir()
        os.chown(work / self.name, *container.volume[:2])
        os.chmod(work / self.name, container.volume[2])

    def command(self, *words):
        engine = {"WORK": self.work, "NAME": self.name, "VOLUME": instructions("VOLUME")[0],
                  "AS": instructions("USER")[0]}
        variables = dict(line.split("=", 1) for line in instructions("ENV")) | self.container.env
        return ["ip", "netns", "exec", self.namespace, "unshare", "--uts",
                "env", *(f"{k}={v}" for k, v in engine.items()),
                "sh", "-c", ENGINE, "sh", *(f"{k}={v}" for k, v in variables.items()), *words]

    def start(self):
        words = json.loads(instructions("ENTRYPOINT")[0]) + (self.container.args or json.loads(instructions("CMD")[0]))
        with (self.work / f"{self.name}.log").open("a") as log:
            self.process = subprocess.Popen(self.command(*words), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def run(self, *words, text=""):
        return subprocess.run(self.command(*words), input=text, capture_output=True, text=True, timeout=60, check=False)

    def output(self, *words, text=""):
        result = self.run(*words, text=text)
        assert result.returncode == 0, result
        return result.stdout

    def wait_until_ready(self):
        deadline = time.monotonic() + PATIENCE_S
        while self.run(*self.container.probe).returncode:
            assert self.process.poll() is None and time.monotonic() < deadline, f"{self.name} is not ready"
            time.sleep(0.2)

    def get(self, host, path):
        """The body of a response from port 8081."""
        request = f"GET {path} HTTP/1.0\\r\\nHost: {host}\\r\\n\\r\\n"
        script = f"exec 3<> /dev/tcp/127.0.0.1/8081; printf '{request}' >&3; cat <&3"
        return self.output("bash", "-c", script).split("\n\n")[1]


@contextmanager
def running(containers):
    network, pods = Network(range(1, len(containers) + 1)), []
    with tempfile.TemporaryDirectory(prefix="highwater-containers-") as folder:
        work = Path(folder)
        (work / "bin").mkdir(mode=0o755)
        for program in ["highwater", "highwater-connect", "highwater-sql", PACKAGING / "container/is-ready"]:
            shutil.copy(BIN / program, work / "bin")
        hosts = [f"{network.address('i', node)} {' '.join(it.names)}\n" for node, it in enumerate(containers, 1)]
        (work / "hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))
        try:
            network.up()
            pods = [Pod(work, network.namespace(node), it) for node, it in enumerate(containers, 1)]
            for pod in pods:
                pod.start()
            for pod in pods:
                pod.wait_until_ready()
            yield pods
        except BaseException:
            for log in work.glob("*.log"):
                print(f"--- {log.name}\n{log.read_text()[-2000:]}", file=sys.stderr)
            raise
        finally:
            for pod in pods:
                pod.process.kill()
                pod.process.wait()
            network.down()


def of_compose(name):
    health = json.loads(instructions("HEALTHCHECK")[0].split(" CMD ")[1])
    services = yaml.safe_load((PACKAGING / "container" / name).read_text())["services"]
    return [Container([host], it.get("environment", {}), it.get("command"),
                      it["healthcheck"]["test"][1:] if "healthcheck" in it else health)
            for host, it in services.items()]


def survives_a_restart(pods, port):
    """Three replicas of every record, of which the second broker's are read after the first is gone."""
    def client(pod, *words, text=""):
        return pod.output("highwater", *words, "--bootstrap", f"{pod.container.names[-1]}:{port}", text=text)

    numbers = "".join(f"{n}\n" for n in range(1000))
    assert len(json.loads(client(pods[0], "cluster", "describe", "--json"))["brokers"]) == 3
    client(pods[0], "topic", "create", "numbers", "--partitions", "1", "--replication-factor", "3")
    client(pods[0], "produce", "numbers", text=numbers)
    pods[0].process.send_signal(signal.SIGTERM)
    assert pods[0].process.wait() == 0
    assert client(pods[1], "consume", "numbers", "--from", "earliest", "--exit-at-end") == numbers
    pods[0].start()
    pods[0].wait_until_ready()


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with running([Container(["plain"], {}, None, ["is-ready", "9404"])]) as (pod,):
        assert "ready" in pod.output("highwater", "status")
        assert Path(f"/proc/{pod.process.pid}").stat().st_uid == 1000
    with running(of_compose("compose.yaml")) as (broker, _, sql):
        broker.output("highwater", "produce", "notes", "--bootstrap", "localhost:9092", text='{"n": 7}\n')
        assert sql.output("highwater", "sql", "-o", "csv", "-e", "SELECT n FROM notes").split() == ["N", "7"]
        sql.output("highwater", "sql", "-e", "SHOW CONNECTORS")
        assert json.loads(broker.get("localhost", "/console/api/session"))["has_sql"]
        assert "is not allowed" in broker.get("rebound.test", "/console/api/session")
    with running(of_compose("compose-cluster.yaml")) as pods:
        survives_a_restart(pods, 19092)
    print("containers: the image's entry point and both compose files work")


if __name__ == "__main__":
    main()
